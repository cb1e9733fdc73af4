"""After gate closure, an owner cannot void the offer that its agent has sealed. Under protocol version 1 it could."""

import pytest

from coordinator.extensions.contracts.pseudonyms import NewPseudonym, change_pseudonym
from coordinator.interval.chain.region import CONNECTION, MANDATE
from coordinator.interval.chain.region_records import Mandate, NamedResource, Resource
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine.view import reading_context
from tests.coordinator.extensions.contracts.economy_support import Region
from tests.coordinator.interval.test_interval_region import FIRST, SECOND, UNIT, books, state
from tests.coordinator.interval.test_scores import convict
from tests.coordinator.interval.test_sealing import opened, seal, sealing_region, submit


def after_gate_closure(version=2):
    region = Region()
    chain = region.chain = sealing_region(least_score=501, version=version)
    region.register("key-good", "key-bad")
    convict(chain, "key-bad")
    assert chain.block((MANDATE, Mandate("unit", "bob").encode()), signer="alice") == [""]
    offers = opened(chain, "bob", unit=UNIT)
    assert seal(chain, "bob", offers) == state(chain, Topic(FIRST, Step.GATE), b"") == ""
    return region, offers


@pytest.mark.parametrize(("version", "counted"), [(1, {}), (2, {"unit": UNIT})])
def test_a_lower_score_counts_from_the_next_gate_on(version, counted):
    region, offers = after_gate_closure(version)
    for _ in range(2):
        convict(region.chain, "alice")
    assert submit(region.chain, "bob", offers) == ""
    assert books(region.chain).offers(FIRST) == counted
    assert state(region.chain, Topic(SECOND, Step.GATE), b"") == ""
    assert not books(region.chain).scores.could_sell_at_gate("alice")


@pytest.mark.parametrize(("version", "counted"), [(1, {}), (2, {"unit": UNIT})])
@pytest.mark.parametrize("changed", [Resource("2", "alice"), Resource("2", "alice", highest_w=0, agent="bob")])
def test_another_agent_or_limit_counts_from_the_next_gate_on(version, counted, changed):
    region, offers = after_gate_closure(version)
    assert not any(region.sign(CONNECTION, NamedResource("unit", changed), ("alice", "carol")))
    submit(region.chain, "bob", offers)
    assert books(region.chain).offers(FIRST) == counted
    assert state(region.chain, Topic(SECOND, Step.GATE), b"") == ""
    assert not list(region.chain.state.view.items(b"sealing/at_gate/"))


def test_a_pseudonym_with_a_low_score_must_wait_until_all_offers_are_open():
    region, offers = after_gate_closure()

    def change():
        context = reading_context(region.chain.state.view)
        context.parties = ("key-good", "key-bad")
        change_pseudonym(context, NewPseudonym(*context.parties).encode())

    with pytest.raises(Rejected, match="which sealed offers count"):
        change()
    assert submit(region.chain, "bob", offers) == ""
    change()
