"""Resources that join while the chain runs, and participants with pseudonyms."""

from __future__ import annotations

from coordinator.extensions.contracts.chain import PAY_DEBT, Debt, id_of
from coordinator.extensions.contracts.pseudonyms import DEFAULTS, NEW_PSEUDONYM, NewPseudonym
from coordinator.extensions.contracts.terms import Terms
from coordinator.interval.chain.region import CONNECTION, MANDATE, OFFERS, RegionIntervals
from coordinator.interval.chain.region.sealing import SEALING
from coordinator.interval.chain.region_records import Mandate, NamedResource, Resource
from coordinator.interval.statements.schedules import Bill, Curve, Metered, Offers, Schedule, Scheduled
from coordinator.interval.statements.topics import Step, Topic
from coordinator.ledger.formats.envelope import ANY_CHAIN, Holder, KeyClaim, prove_possession
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.registry import pseudonym, reputation
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.extensions.contracts.economy_support import MODULES, Region, hour
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.test_sealing import opened, seal
from tests.coordinator.ledger.support import MILLION


def connect(region: Region, name: str, resource: Resource, parties: tuple[str, ...]) -> list[str]:
    """Let these parties agree to a connection. Return the codes of their transactions."""
    return region.sign(CONNECTION, NamedResource(name, resource), parties)


def offer(region: Region, signer: str, name: str, power_w: int) -> str:
    offers = Offers(hour(1), ((name, Curve(power_w, ())),))
    return region.chain.block((OFFERS, offers.encode()), signer=signer)[0]


def test_a_new_resource_needs_its_owner_and_the_operator_of_the_grid() -> None:
    region, roof = Region(), Resource("1", "bob", "solar", -MILLION, 2 * MILLION)
    assert connect(region, "roof", roof, ("bob",)) == ["not_party"]
    assert connect(region, "roof", roof, ("carol",)) == ["not_party"], "carol operates the grid"
    assert connect(region, "roof", roof, ("bob", "carol")) == ["", ""]
    assert offer(region, "bob", "roof", 2 * MILLION) == ""
    assert offer(region, "bob", "roof", 2 * MILLION + 1) == "bad_offer"
    assert offer(region, "bob", "roof", -MILLION - 1) == "bad_offer", "one meter for both directions"


def test_an_owner_cannot_lose_a_resource_without_agreeing() -> None:
    region, load = Region(), Resource("1", "alice", "load")
    assert connect(region, "load", load, ("alice", "carol")) == ["not_party"]
    assert connect(region, "load", load, ("alice", "bob", "carol")) == ["", "", ""]
    assert offer(region, "bob", "load", -MILLION) == "not_owner"
    assert offer(region, "alice", "load", -MILLION) == ""
    found = RegionIntervals.of(region.chain.state.view).resource("load")
    assert found == load


def test_the_bill_goes_to_the_owner_when_an_agent_makes_the_offer() -> None:
    region = Region()
    assert region.chain.block((MANDATE, Mandate("load", "carol").encode()), signer="bob") == [""]
    assert offer(region, "carol", "load", -MILLION) == ""
    assert region.state(Topic(hour(1), Step.GATE), b"") == ""
    schedule = Schedule(0, (Scheduled("load", -MILLION, 0),))
    assert region.state(Topic(hour(1), Step.SCHEDULE, 0, 1), schedule.encode()) == ""
    position = RegionIntervals.of(region.chain.state.view).position(hour(1), "load")
    assert position is not None
    assert position.owner == "bob"


def test_anybody_registers_a_key_under_its_pseudonym_and_under_no_other_name() -> None:
    region = Region()
    key = region.chain.key("household")
    for signer, name, code in (
        ("alice", "household", "not_validator"),
        ("v0", pseudonym(region.chain.key("victim")), "bad_name"),
        ("alice", pseudonym(key), ""),
        ("alice", pseudonym(key), "name_taken"),
    ):
        claim = KeyClaim(Holder.PARTICIPANT, name)
        possession = prove_possession(region.chain.signer("household"), ANY_CHAIN, claim)
        new = pb.NewParticipant(participant=name, public_key=key, possession=possession)
        assert region.chain.block(("register_participant", new.SerializeToString()), signer=signer) == [code]


def test_the_former_owner_is_billed_for_its_own_offer() -> None:
    region = Region()
    region.clear(hour(1))
    curve = Curve(-8 * MILLION, ())
    assert region.chain.block((OFFERS, Offers(hour(2), (("load", curve),)).encode()), signer="bob") == [""]
    assert region.state(Topic(hour(2), Step.GATE), b"") == ""
    assert connect(region, "load", Resource("1", "alice", "load"), ("alice", "bob", "carol")) == ["", "", ""]
    rows = (Scheduled("load", -8 * MILLION, 0),)
    assert region.state(Topic(hour(2), Step.SCHEDULE, 0, 1), Schedule(0, rows).encode()) == ""
    position = RegionIntervals.of(region.chain.state.view).position(hour(2), "load")
    assert position is not None
    assert position.owner == "bob"


def test_a_new_pseudonym_takes_debts_defaults_and_score_along() -> None:
    region, (old, new, stranger) = Region(grace_s=0), (f"key-{number}" for number in range(3))
    region.register(old, new, stranger)
    fee = Terms("fee", old, "carol", ("home",), 3600, 2**31, "7")
    assert not any(connect(region, "home", Resource("1", old, "load"), ("carol", old)))
    assert not any(region.agree(fee, parties=("carol", old)))
    for at in (hour(1), hour(2)):
        region.chain.block((OFFERS, Offers(at, (("home", Curve(-MILLION, ())),)).encode()), signer=old)
        region.state(Topic(at, Step.GATE), b"")
        region.state(Topic(at, Step.SCHEDULE, 0, 1), Schedule(0, (Scheduled("home", -MILLION, 100 << 20),)).encode())
        assert region.state(Topic(at, Step.METERED, 0, 1), Bill(1, (Metered("home", -MILLION),)).encode()) == ""
    score = RegionIntervals.of(region.chain.state.view).scores.score(old)
    assert connect(region, "home", Resource("1", new, "load"), ("carol", old, new)) == ["bad_standing"]
    assert region.sign(NEW_PSEUDONYM, NewPseudonym(old, new), (old,)) == ["not_party"]
    assert region.sign(NEW_PSEUDONYM, NewPseudonym(old, new), (old, new)) == ["", ""]
    assert region.sign(NEW_PSEUDONYM, NewPseudonym(old, stranger), (old, stranger)) == ["bad_name"]
    assert region.sign(NEW_PSEUDONYM, NewPseudonym(new, old), (old, new)) == ["bad_name"]
    assert connect(region, "home", Resource("1", stranger, "load"), ("carol", old, stranger)) == ["bad_standing"]
    assert not any(connect(region, "home", Resource("1", new, "load"), ("carol", old, new)))
    books = RegionIntervals.of(region.chain.state.view)
    assert books.scores.score(new) == books.scores.score(old) == score < 1000
    assert (books.owed(new), reputation(books.context.view, new, DEFAULTS)) == (-200, 1)
    region.give(new, 1000)
    assert region.chain.block((PAY_DEBT, Debt(id_of(fee)).encode()), signer="carol") == [""]
    assert region.state(Topic(hour(2), Step.METERED, 0, 2), Bill(1, (Metered("home", -2 * MILLION),)).encode()) == ""
    assert balance(region.chain.state.view, new, "EUR") == 1000 - 2 * 7 - 300, "late bills find the new name too"


def test_an_old_pseudonym_cannot_cause_penalties_for_the_new_one() -> None:
    region, names = Region(), ("key-old", "key-new")
    sections = {**region.chain.sections, "sealing": {"opening_s": 5, "penalty": 7}}
    chain = region.chain = IntervalChain(modules=(*MODULES, SEALING), name="A", sections=sections)
    region.register(*names)
    assert not any(region.sign(NEW_PSEUDONYM, NewPseudonym(*names), sorted(names)))
    for name, code in zip(names, ("bad_name", ""), strict=True):
        region.give(name, 7)
        assert seal(chain, name, opened(chain, name, home=Curve(-1, ()))) == code
