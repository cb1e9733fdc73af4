"""Tests of suspected meters: statements about them, estimates in bills, and corrections by check meters."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from fractions import Fraction
from itertools import pairwise

import pytest

from coordinator.interval.conduct.suspects import Suspect, Suspects
from coordinator.interval.metering.billing import Billing, DueBill
from coordinator.interval.metering.suspicion import SuspectSearch
from coordinator.interval.statements.schedules import Bill, Metered, Schedule, Scheduled
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.errors import GenesisError
from coordinator.ledger.formats.column import Column, SignedColumn
from coordinator.ledger.formats.envelope import Holder, KeyClaim, prove_possession
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.machine.registry import add_device
from gridaccord.verification import bill_rules
from protos.gridaccord.v1.ledger_pb2 import NewDevice
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.test_interval_region import FIRST, LOAD, PRICE, SECOND, books, offer, region, state
from tests.coordinator.ledger.support import MILLION

THIRD = Interval(SECOND.end_s, 3600)
RULES: dict[str, object] = {
    "period_s": 3600,
    "window_s": 86_400,
    "losses_per_mille": 0,
    "tolerance_per_mille": 5,
    "resistance_per_mille": 0,
    "substitute": "feeder",
    "unaccounted": "everyone",
    "accredited": ["carol"],
}
HOUSEHOLDS = ("load.withdrawn.1", "load.withdrawn.2", "load.withdrawn.3")


@dataclass
class Street:
    """A load with three households and a feeder meter, which all show the same energy in each hour."""

    rules: Mapping[str, object] = field(default_factory=dict)
    hourly_wh: dict[str, int] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.chain: IntervalChain = region(suspects={**RULES, **self.rules}, operator="alice")
        self.register("bob", *HOUSEHOLDS)
        self.register("alice", "load.feeder")
        self.billing = Billing(self.registers_wh)

    def register(self, owner: str, *names: str) -> None:
        view = self.chain.state.view
        for name in names:
            add_device(view, name, owner, owner, hashlib.sha256(name.encode()).digest())
        self.chain.state = replace(self.chain.state, tree=view.tree)

    def registers_wh(self, names: Sequence[str], at_s: int) -> Mapping[str, int]:
        return {name: self.hourly_wh[name] * at_s // 3600 for name in names if name in self.hourly_wh}

    def suspect(self, **missing_per_mille: int) -> str:
        """Let the validators suspect households, by number, or the `feeder`. Then schedule the load for an hour."""
        rows = [Suspect(f"load.{name.replace('h', 'withdrawn.')}", n) for name, n in sorted(missing_per_mille.items())]
        state(self.chain, Topic(SECOND, Step.GATE), b"")
        code = state(self.chain, Topic(FIRST, Step.SUSPECTS), Suspects(tuple(rows)).encode())
        assert offer(self.chain, "bob", THIRD, load=LOAD) == ""
        assert state(self.chain, Topic(THIRD, Step.GATE), b"") == ""
        schedule = Schedule(0, (Scheduled("load", -8 * MILLION, PRICE),))
        assert state(self.chain, Topic(THIRD, Step.SCHEDULE, 0, 1), schedule.encode()) == ""
        return code

    def read(self, **hourly_wh: int) -> DueBill | None:
        """Add readings, and return the bill that is due then."""
        new = {f"load.{name.replace('h', 'withdrawn.')}": energy for name, energy in hourly_wh.items()}
        self.hourly_wh |= new
        names = new or self.hourly_wh
        columns = (SignedColumn(Column(name, THIRD.start_s, THIRD.duration_s, 0, (0,), (0,)), b"") for name in names)
        self.billing.on_block(replace(self.chain.make(), batches={0: MeterBatch(bytes(16), tuple(columns))}))
        return self.billing.due(self.chain.state.view, 0)


def energy(due: DueBill | None) -> Metered:
    assert due is not None
    return due.rows[0]


def test_a_suspect_is_billed_for_the_energy_that_only_the_feeder_meter_shows() -> None:
    street = Street()
    assert street.suspect(h1=1000) == ""
    due = street.read(feeder=400, h1=100, h2=100, h3=100)
    assert energy(due) == Metered("load", -400, substituted=True, estimated_wh=100)


def test_suspects_share_missing_energy_in_proportion() -> None:
    street = Street({"losses_per_mille": 100})
    street.register("alice", "load.withdrawn.1.feeder")
    street.suspect(h1=1000, h2=250)
    assert energy(street.read(feeder=1000, h1=300, h2=400, h3=100)) == Metered("load", -900, True, 100)


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ({}, Metered("load", -399, substituted=True)),
        ({"unaccounted": "operator"}, Metered("load", -300)),
        ({"losses_per_mille": 250}, Metered("load", -300, substituted=True)),
    ],
)
def test_without_a_suspect_genesis_says_who_bears_missing_energy(
    rules: Mapping[str, object], expected: Metered
) -> None:
    street = Street(rules)
    street.suspect(feeder=333)
    assert energy(street.read(feeder=400, h1=100, h2=100, h3=100)) == expected


def test_the_schedule_can_replace_the_readings_of_suspects() -> None:
    street = Street({"substitute": "schedule"})
    street.suspect(h1=1000)
    third = 8 * MILLION // 3 + 1
    assert energy(street.read(feeder=400, h1=100, h2=100, h3=100)) == Metered("load", -200 - third, True, third)


def test_a_check_meter_of_an_accredited_participant_corrects_the_bill() -> None:
    street = Street()
    street.suspect(h1=1000)
    first = street.read(feeder=400, h1=100, h2=100, h3=100)
    assert first is not None
    bill = Topic(THIRD, Step.METERED, 0, 1)
    assert state(street.chain, bill, Bill(1, first.rows).encode()) == ""
    assert street.read() is None
    street.register("bob", "load.withdrawn.2.check")
    street.register("carol", "load.withdrawn.1.check")
    street.hourly_wh |= {"load.withdrawn.1.check": 101, "load.withdrawn.2.check": 0}
    assert street.read() == DueBill(THIRD, 2, (Metered("load", -301),)), "the owner's own check meter does not count"


def test_a_suspicion_needs_rules_a_quorum_known_meters_and_a_past_interval() -> None:
    street = Street()
    assert street.suspect(h9=500) == "unknown_device"
    now = Topic(THIRD, Step.SUSPECTS)
    assert state(street.chain, now, Suspects().encode()) == "unexpected", "the interval is not over"
    assert state(street.chain, Topic(SECOND, Step.SUSPECTS), Suspects().encode()) == ""
    assert state(street.chain, Topic(SECOND, Step.SUSPECTS), Suspects().encode()) == "unexpected"
    assert books(street.chain).suspects.at(THIRD) == Suspects()
    plain = region()
    state(plain, Topic(SECOND, Step.GATE), b"")
    assert state(plain, Topic(FIRST, Step.SUSPECTS), Suspects().encode()) == "unexpected"
    for wrong in ({"accredited": ["nobody"]}, {"substitute": "guess"}, {"period_s": 0}):
        with pytest.raises(GenesisError):
            Street(wrong)


def test_validators_state_suspects_once_a_day_and_only_if_they_have_changed() -> None:
    """Household 1 shows half. Its demand differs from hour to hour, unlike that of the others."""
    street = Street({"period_s": 86_400})
    hours = [Interval(FIRST.start_s + 3600 * n, 3600) for n in range(27)]
    shown = dict.fromkeys((*HOUSEHOLDS, "load.feeder"), 0)
    series = {FIRST.start_s: dict(shown)}
    for number, hour in enumerate(hours):
        demand = [1000 * (2 + number % 3), 1000 * (2 + number % 5), 1000 * (2 + number % 7)]
        for name, wh in zip((*HOUSEHOLDS, "load.feeder"), (demand[0] // 2, *demand[1:], sum(demand)), strict=True):
            shown[name] += wh
        series[hour.end_s] = dict(shown)
    search = SuspectSearch(lambda names, at_s: {name: series[at_s][name] for name in names if name in series[at_s]})
    found = []
    for hour, following in pairwise(hours):
        assert state(street.chain, Topic(hour, Step.GATE), b"") == ""
        due = search.due(street.chain.state.view, 0)
        if due is not None:
            found.append((hour, due))
            assert state(street.chain, Topic(due[0], Step.SUSPECTS), due[1].encode()) == ""
            assert books(street.chain).suspects.at(hour) == Suspects()
            assert books(street.chain).suspects.at(following) == due[1]
    ((hour, (last, suspects)),) = found
    assert (hour, last) == (hours[24], hours[23])
    assert suspects.missing_per_mille == {"load.feeder": 278, "load.withdrawn.1": 1000}


@pytest.mark.parametrize(("feeder_wh", "added_wh"), [(900, 100), (230, 30)])
def test_a_silent_meter_does_not_spare_a_suspect(feeder_wh: int, added_wh: int) -> None:
    street, third = Street(), 8 * MILLION // 3 + 1
    street.suspect(h1=1000)
    assert state(street.chain, Topic(Interval(THIRD.end_s, 3600), Step.GATE), b"") == ""
    assert energy(street.read(feeder=feeder_wh, h1=100, h2=100)).energy_wh == -200 - added_wh - third
    rules = books(street.chain).suspects.rules
    assert rules is not None
    audited = bill_rules.Street(feeder_wh, {"1": 100, "2": 100, "3": None}, {}, {"1": Fraction(1)}, is_short=False)
    assert bill_rules.billed_wh(audited, rules) == {"1": 100 + added_wh, "2": 100, "3": None}


@pytest.mark.parametrize(
    ("device", "holders"),
    [
        ("load.withdrawn.7", ["alice", "bob"]),  # The grid's operator may deliver the readings of a connection.
        ("load.feeder", ["alice"]),
        ("load.withdrawn.check", ["carol"]),
        ("tie-1.injected", ["alice"]),
        ("planned.injected", []),
    ],
)
@pytest.mark.parametrize("signer", ["alice", "bob", "carol"])
def test_nobody_can_take_the_name_of_anothers_meter(device: str, holders: list[str], signer: str) -> None:
    chain = region(suspects=RULES, operator="alice", ties=[{"name": "tie-1", "owner": "alice"}])
    claim = KeyClaim(Holder.DEVICE, device, signer, signer)
    possession = prove_possession(chain.signer(device), chain.chain_id, claim)
    content = NewDevice(device=device, public_key=chain.key(device), possession=possession).SerializeToString()
    assert chain.block(("register_device", content), signer=signer) == ["" if signer in holders else "not_owner"]
