"""A quorum changes the rules of a running market, with the JSON that users give to `gridaccord signal`."""

from __future__ import annotations

import json

import pytest

from coordinator.interval.chain.region import OUTAGE, are_offers_final, check_meter_name
from coordinator.interval.metering.energy import feeders, meters
from coordinator.interval.statements.decisions import NextRound
from coordinator.interval.statements.outages import Outage
from coordinator.interval.statements.schedules import RESOURCE_MAX_W, Metered
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.registry import device_of
from coordinator.ledger.machine.state import SIGNAL
from gridaccord.cli.consortium.contents import encode_change
from gridaccord_base.errors import ConfigurationError
from tests.coordinator.escrow.test_escrow_ledger import LIMIT, START, EscrowChain, Ledgers
from tests.coordinator.interval.interval_chain import COLLATERAL, QUORUM
from tests.coordinator.interval.test_billing import metered_household
from tests.coordinator.interval.test_interval_hub import HOUR, Net
from tests.coordinator.interval.test_interval_region import (
    FIRST,
    SECOND,
    UNIT,
    bill,
    books,
    offer,
    region,
    scheduled_region,
    state,
)
from tests.coordinator.interval.test_sealing import OPENING_S, PENALTY, opened, seal, sealing_region
from tests.coordinator.ledger.support import MILLION, TIME_MS


def change(chain: EscrowChain, kind: str, signers: tuple[str, ...] = QUORUM, **content: object) -> str:
    """Let validators signal a change. Return the reason for its refusal, or an empty string."""
    for name in signers:
        if chain.block((SIGNAL, encode_change(kind, json.dumps(content))), signer=name) != [""]:
            return refusal(chain)
    return ""


def refusal(chain: EscrowChain) -> str:
    return chain.blocks[-1].applied.receipts[0].detail


def pay(ledgers: Ledgers, amount: int, signer: str = "carol") -> str:
    ledgers.hub.block(("escrow_open", ledgers.opening(amount).encoded), signer=signer)
    return refusal(ledgers.hub)


def test_only_a_quorum_raises_a_limit_and_nobody_lowers_it_below_the_debt() -> None:
    ledgers, amount = Ledgers(), LIMIT + 1
    assert change(ledgers.hub, "region", QUORUM[:2], name="A", limits={"EUR": START}) == ""
    assert "gridaccord signal HOME region" in pay(ledgers, amount)
    assert change(ledgers.hub, "region", QUORUM[2:], name="A", limits={"EUR": START}) == ""
    assert pay(ledgers, amount) == ""
    for _ in ("undecided", "committed"):
        assert f"total {amount} micro-EUR" in change(ledgers.hub, "region", name="A", limits={"EUR": LIMIT})
        ledgers.relay()
    assert ledgers.balances() == (START - amount, START + amount)
    assert change(ledgers.hub, "region", name="A", limits={"EUR": amount}) == ""
    assert "would owe" in pay(ledgers, 1)
    assert "total 0 micro-EUR" in change(ledgers.hub, "region", name="B", limits={"EUR": -1})
    assert ledgers.hub_books().limit("A", "XYZ") == LIMIT
    ledgers.check()


def test_new_openers_replace_the_old_ones() -> None:
    ledgers = Ledgers()
    assert "no region 'C'" in change(ledgers.hub, "region", name="C", openers=["bob"])
    assert "not registered" in change(ledgers.hub, "region", name="A", openers=["bop"])
    assert "may not debit" in pay(ledgers, 1, "bob")
    assert change(ledgers.hub, "region", name="A", openers=["bob"]) == ""
    assert pay(ledgers, 1, "bob") == ""
    assert "may not debit" in pay(ledgers, 2, "carol")


def test_a_region_at_its_limit_is_coupled_again_with_a_higher_one() -> None:
    net = Net(step_s=60)
    assert change(net.hub, "region", name="C", limits={"EUR": 1}) == ""
    assert net.say(Step.COMMIT) == ["", "", "no_collateral"]
    assert change(net.hub, "region", name="C", limits={"EUR": COLLATERAL}) == ""
    assert net.say(Step.COMMIT, "C") == [""]
    assert "reservations" in change(net.hub, "region", name="C", limits={"EUR": 1})


def test_a_gate_moves_but_skips_no_interval_and_never_reopens() -> None:
    first, second = (Interval(TIME_MS // 1000 + ahead_s, 3600) for ahead_s in (1800, 5400))
    chain = region(stepper="", opens_s=first.start_s)
    assert books(chain).due(TIME_MS) is None
    assert "would skip" in change(chain, "interval_rules", gate_closure_s=5400)
    assert change(chain, "interval_rules", gate_closure_s=1800) == ""
    assert books(chain).due(TIME_MS) == first
    assert state(chain, Topic(first, Step.GATE), b"") == ""
    assert change(chain, "interval_rules", gate_closure_s=60) == ""
    assert offer(chain, "alice", first, unit=UNIT) == "gate_closed"
    assert offer(chain, "alice", second, unit=UNIT) == ""
    assert [books(chain).due(1000 * (second.start_s - before_s)) for before_s in (61, 60)] == [first, second]


def test_a_shorter_horizon_deletes_the_offers_beyond_it() -> None:
    """Otherwise such an offer would survive the sale of its resource."""
    chain = region()
    assert offer(chain, "alice", FIRST, unit=UNIT) == offer(chain, "alice", SECOND, unit=UNIT) == ""
    assert change(chain, "interval_rules", horizon=1) == ""
    assert offer(chain, "alice", SECOND, unit=UNIT) == "too_early"
    assert (books(chain).offers(FIRST), books(chain).offers(SECOND)) == ({"unit": UNIT}, {})


def test_a_new_spread_does_not_change_a_scheduled_interval() -> None:
    chain = scheduled_region(imbalance_spread=2 * MILLION << 20)
    assert change(chain, "interval_rules", imbalance_spread=30 * MILLION << 20) == ""
    assert bill(chain, 1, Metered("load", -9 * MILLION)) == ""
    assert balance(chain.state.view, "bob", "EUR") == -(9 * 40 + 2) * MILLION


def test_a_shorter_delay_applies_to_a_waiting_bill() -> None:
    household = metered_household("h1", stepper="")
    assert household.due(FIRST.end_s + 60) is None
    assert change(household.chain, "interval_rules", billing_delay_s=60) == ""
    assert household.due(FIRST.end_s + 60) is not None


def test_a_new_operator_takes_over_the_breakers_and_meters_of_the_grid() -> None:
    household = metered_household(operator="alice", ties=[{"name": "tie", "owner": "alice"}])
    chain, names = household.chain, ("load.feeder", "tie.injected", "unit.injected")
    household.register("alice", *names)
    before = meters(chain.state.view)
    assert change(chain, "interval_rules", operator="carol") == ""
    view = chain.state.view
    assert [device.owner for name in names if (device := device_of(view, name))] == ["carol", "carol", "alice"]
    assert (meters(view), feeders(view)) == (before, frozenset({"load.feeder"})), "bills use the same meters"
    outage = (OUTAGE, Outage("tie", SECOND.start_s, True).encode())
    assert [chain.block(outage, signer=name) for name in ("alice", "carol")] == [["not_owner"], [""]]
    check_meter_name(books(chain), "unit.feeder", "carol")
    with pytest.raises(Rejected, match="only the operator"):
        check_meter_name(books(chain), "unit.feeder", "alice")


def test_sealed_offers_follow_the_rules_at_their_gate_closure() -> None:
    chain = sealing_region()
    assert change(chain, "sealing_rules", opening_s=4 * OPENING_S, unopened_penalty=2 * PENALTY) == ""
    assert seal(chain, "alice", opened(chain, "alice", unit=UNIT)) == ""
    assert state(chain, Topic(FIRST, Step.GATE), b"") == ""
    assert change(chain, "sealing_rules", opening_s=1, unopened_penalty=9 * PENALTY) == ""
    for is_final in (False, True):
        for _ in range(2 * OPENING_S):
            chain.block()
        assert are_offers_final(chain.state.view, FIRST) == is_final
    assert balance(chain.state.view, "alice", "EUR") == -2 * PENALTY


def test_the_hub_applies_new_deadlines_and_rounds_to_the_interval_under_way() -> None:
    net = Net(step_s=600, round_limit=20)
    assert net.say(Step.COMMIT, "A", "B") == ["", ""]
    assert change(net.hub, "coupling_rules", step_s=3, round_limit=1) == ""
    assert net.waits_for == Topic(HOUR, Step.SUBMIT, 0, 1), "C is excluded"
    net.to_decision("A", "B")
    assert net.decide(NextRound((), b"more")) == ""
    assert net.ends() == [(HOUR, False)]


@pytest.mark.parametrize(
    ("kind", "name", "value"),
    [
        ("interval_rules", "gate_closure_s", 604_801),
        ("interval_rules", "billing_delay_s", 31_536_001),
        ("interval_rules", "horizon", 0),
        ("interval_rules", "imbalance_spread", -1),
        ("interval_rules", "operator", "nobody"),
        ("sealing_rules", "opening_s", 0),
        ("sealing_rules", "unopened_penalty", -1),
        ("coupling_rules", "step_s", 0),
        ("coupling_rules", "absent_s", 86_401),
        ("coupling_rules", "round_limit", 0),
    ],
)
def test_a_bad_value_is_refused_by_name(kind: str, name: str, value: object) -> None:
    chain = Net().hub if kind == "coupling_rules" else sealing_region()
    assert name in change(chain, kind, QUORUM[:1], **{name: value})


def test_an_empty_or_mistyped_change_is_refused() -> None:
    assert "is empty" in change(region(), "interval_rules")
    with pytest.raises(ConfigurationError, match="horizn"):
        change(region(), "interval_rules", horizn=5)
    with pytest.raises(ConfigurationError, match="limits"):
        encode_change("region", '{"name": "A", "limits": {"EUR": 1.5}}')
    with pytest.raises(ConfigurationError, match="content of interval_rules"):
        change(region(), "interval_rules", gate_closure_s=-1)


@pytest.mark.parametrize(
    ("data", "reason"),
    [({"highest_w": RESOURCE_MAX_W + 1}, "too large"), ({"lowest_w": 1}, "at most 0"), ({"bus": "2"}, "cannot move")],
)
def test_a_bad_resource_is_refused_with_its_cause(data: dict[str, object], reason: str) -> None:
    assert reason in change(region(), "resource", name="load", resource={"bus": "1", "owner": "bob", **data})
