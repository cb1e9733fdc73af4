"""A feeder's chain sends its curve, takes the proven instruction, and divides the power."""

import asyncio
from collections import Counter
from dataclasses import replace

import pytest

from coordinator.escrow.chain.chains import ProvenEntry
from coordinator.extensions.contracts.remittances import REMIT, Remittance
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import letters
from coordinator.interval.chain.region.feeder_books import parent_mail
from coordinator.interval.chain.region.letters import (
    FEEDER_LETTER,
    GAP_EVENT,
    PARENT_LETTER,
    FromFeeder,
    GapOfFeeder,
)
from coordinator.interval.statements.letters import Basis, Letter
from coordinator.interval.statements.topics import ALONE
from tests.coordinator.node.consortium_harness import ASSET, HUB
from tests.coordinator.node.feeders.county import County, hour, offers_at
from tests.coordinator.node.statements import executed_transactions
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

VILLAGE_AT_50 = {"feeder-lane": (-0.2, 50), "load-green": (-1, 50), "unit-chp": (0.6, 50), "unit-wind": (0.5, 1)}
"""The wind fills its cable, and has its own price behind it."""


def last_gap(county, interval):
    gaps = [GapOfFeeder.decode(payload).gap for payload in county.events("south", GAP_EVENT)]
    return next((gap for gap in reversed(gaps) if gap.interval == interval), None)


@simulated()
def test_a_lane_bids_in_a_village_that_bids_in_a_region(tmp_path):
    async def trade(county):
        await county.started()
        for number, gas_price in enumerate((50, 90, 20)):
            await county.trade(hour(number), offers_at(gas_price))
        await county.wait("all gaps", lambda: (gap := last_gap(county, hour(2))) and not gap.unproven)

    # Each chain passes many epochs, so both light clients must follow.
    with County(tmp_path, {"village": ("gamma", "eta", "theta", "iota")}, epoch_length=4) as county:
        asyncio.run(trade(county))
    assert county.schedule("village", hour(0)) == VILLAGE_AT_50
    assert county.schedule("south", hour(0))["feeder-village"] == (-0.1, 50)
    assert county.schedule("lane", hour(1)) == {"load-lane": (-0.2, 90), "unit-diesel": (0.3, 90)}
    assert county.schedule("north", hour(1))["unit-gas"] == (11.8, 90)
    assert county.schedule("village", hour(2))["unit-chp"] == (0, 20)
    assert county.schedule("north", hour(2))["unit-gas"] == (12.7, 20)
    assert last_gap(county, hour(2)).micro_per_h < 1000
    assert HubIntervals.of(county.state("alpha", HUB).view).parameters.regions == ("north", "south")
    for name, chains in {"beta": {HUB, "south"}, "gamma": {"village"}, "delta": {"lane"}}.items():
        assert {folder.name for folder in (county.home(name) / "chains").iterdir()} == chains


@simulated()
def test_a_lone_validator_acts_on_each_letter_once(tmp_path, monkeypatch):
    taken = Counter()
    take_shipments = letters.take_shipments

    def counting(mail, letter):
        taken[letter.feeder, mail.is_with_parent, letter.number] += 1
        take_shipments(mail, letter)

    async def trade(county):
        await county.started()
        await county.trade(hour(0), offers_at(50))

    monkeypatch.setattr(letters, "take_shipments", counting)
    with County(tmp_path) as county:
        asyncio.run(trade(county))
    assert {key[:2] for key in taken} == {(name, side) for name in ("village", "lane") for side in (False, True)}
    assert {*taken.values()} == {1}


@pytest.mark.heavy(keep=["True"])
@pytest.mark.parametrize("parent_clears", [True, False])
@simulated()
def test_a_payment_shares_the_block_of_the_instruction_but_waits_only_briefly_for_it(tmp_path, parent_clears):
    def letters_with_payment(county):
        executed = executed_transactions(county.ledger("gamma", "village"))
        read = (
            Letter.decode(ProvenEntry.decode(one.content).value) for one, _ in executed if one.kind == PARENT_LETTER
        )
        return [letter for letter in read if any(one.amount == 7 for one in letter.shipments.shipments)]

    async def trade(county):
        offers = offers_at(50)
        await county.started()
        for feeder in ("lane", "village"):
            await county.close_gate(feeder, hour(0), offers[feeder])
            await county.curve_arrives(feeder, hour(0))
        assert not (await county.submit("south", REMIT, Remittance("south/village", "gamma", ASSET, 7).encode())).code
        if parent_clears:
            await county.trade(hour(0), {region: offers[region] for region in ("south", "north")})
        await county.wait("the payment", lambda: letters_with_payment(county), within_s=30)
        assert (letters_with_payment(county)[0].instruction is not None) == parent_clears

    with County(tmp_path) as county:
        asyncio.run(trade(county))


@simulated()
def test_the_market_goes_on_without_a_silent_feeder_which_then_takes_the_price(tmp_path):
    async def trade(county):
        await county.started()
        county.kill("gamma")
        offers = offers_at(50)
        await county.trade(hour(0), {region: offers[region] for region in ("south", "north")})
        county.start("gamma")
        await county.started()
        await county.trade(hour(0), {"village": offers["village"]})
        await county.trade(hour(0), {"lane": offers["lane"]})
        assert parent_mail(county.books("village")).read.instruction.basis is Basis.NO_CURVE
        assert county.books("village").scheduled_topic.attempt == ALONE
        await county.trade(hour(1), offers)
        await county.wait("all gaps", lambda: (gap := last_gap(county, hour(1))) and not gap.unproven)

    with County(tmp_path) as county:
        asyncio.run(trade(county))
    assert county.schedule("south", hour(0))["feeder-village"] == (0, 50)
    assert county.schedule("village", hour(0)) == VILLAGE_AT_50 | {"feeder-lane": (0, 50)}
    assert last_gap(county, hour(0)).unproven == 2
    assert county.schedule("village", hour(1)) == VILLAGE_AT_50


@simulated()
def test_a_feeder_that_has_lost_its_parent_takes_the_last_price(tmp_path):
    async def trade(county):
        await county.started()
        await county.trade(hour(0), offers_at(90))
        county.kill("beta")
        await county.trade(hour(1), {region: offers_at(50)[region] for region in ("lane", "village")})

    with County(tmp_path, chains={"village": {"parameters": {"hub_silence_s": "5"}}}) as county:
        asyncio.run(trade(county))
    assert county.books("village").scheduled_topic.attempt == ALONE
    assert county.schedule("lane", hour(1))["unit-diesel"] == (0.3, 90)


@pytest.mark.heavy(keep=["beyond it"])
@pytest.mark.parametrize("power_w", [-700_000, 5_000_000], ids=["off the curve", "beyond it"])
@simulated()
def test_a_feeder_refuses_an_instruction_that_its_curve_does_not_allow(tmp_path, monkeypatch, power_w):
    honest = letters.Instruction

    def false_instruction(interval, honest_w, *rest):
        # A gap would excuse the power, if the parent were a feeder.
        false = replace(honest(interval, power_w, *rest), parent_gap_micro_per_h=10**12)
        return false if honest_w == -100_000 else honest(interval, honest_w, *rest)

    async def trade(county):
        await county.started()
        await county.trade(hour(0), offers_at(50))

    monkeypatch.setattr(letters, "Instruction", false_instruction)
    with County(tmp_path) as county:
        asyncio.run(trade(county))
    assert parent_mail(county.books("village")).read.instruction.power_w == power_w
    assert county.books("village").scheduled_topic.attempt == ALONE
    assert county.schedule("village", hour(0)) == VILLAGE_AT_50


@simulated()
def test_both_chains_refuse_a_letter_that_is_old_changed_or_for_another(tmp_path):
    def contents(county, region, kind):
        executed = executed_transactions(county.ledger(county.owners[region], region))
        return [one.content for one, receipt in executed if one.kind == kind and not receipt.code]

    async def attack(county):
        await county.started()
        await county.trade(hour(0), offers_at(50))
        first, *_, last = map(FromFeeder.decode, contents(county, "south", FEEDER_LETTER))
        later = replace(Letter.decode(last.letter.value), number=2**60).encode()
        of_lane = FromFeeder.decode(contents(county, "village", FEEDER_LETTER)[-1])
        (down,) = contents(county, "village", PARENT_LETTER)[-1:]
        attempts = [
            ("south", FEEDER_LETTER, first.encode(), "again"),
            ("south", FEEDER_LETTER, replace(last, letter=replace(last.letter, value=later)).encode(), "proof_refused"),
            ("south", FEEDER_LETTER, replace(of_lane, feeder="village").encode(), "proof_refused"),
            ("south", FEEDER_LETTER, of_lane.encode(), "unknown_feeder"),
            ("village", PARENT_LETTER, down, "again"),
            ("lane", PARENT_LETTER, down, "unknown_chain"),
            ("south", PARENT_LETTER, down, "no_parent"),
        ]
        for region, kind, content, code in attempts:
            assert (await county.submit(region, kind, content)).code == code

    with County(tmp_path) as county:
        asyncio.run(attack(county))


@simulated()
def test_the_first_letter_of_another_chain_with_the_same_validators_binds_no_chain(tmp_path):
    async def attack(county):
        await county.started()
        await county.close_gate("lane", hour(0), offers_at(50)["lane"])
        await county.curve_arrives("lane", hour(0))
        executed = executed_transactions(county.ledger("gamma", "village"))
        of_lane = FromFeeder.decode(next(one.content for one, _ in executed if one.kind == FEEDER_LETTER))
        reply = await county.submit("south", FEEDER_LETTER, replace(of_lane, feeder="village").encode())
        assert (reply.code, reply.detail) == ("proof_refused", "the letter belongs to another feeder or parent")
        await county.trade(hour(0), {region: offers_at(50)[region] for region in ("village", "south", "north")})

    with County(tmp_path, {"lane": ("gamma",)}) as county:
        asyncio.run(attack(county))
    assert county.schedule("village", hour(0)) == VILLAGE_AT_50


@pytest.mark.parametrize(
    ("chains", "message"),
    [
        ({"lane": {"parent": "south"}}, "chain lane: it hangs on bus green of region village, not on south"),
        ({"lane": {"parent": "vilage"}}, "chain lane: there is no other region vilage; did you mean village?"),
        ({"lane": {"openers": ["delta"]}}, "chain lane: only a region outside of any hub has a `parent`"),
    ],
)
def test_init_refuses_a_parent_that_does_not_fit(tmp_path, chains, message):
    founding = County(tmp_path, chains=chains).founding
    assert founding.code
    assert message in founding.err
