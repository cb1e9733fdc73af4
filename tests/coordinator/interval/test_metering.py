"""Tests of metered energy: the names and owners of meters, the sum over metering points, and missing readings."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from functools import partial

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.interval.chain.region_records import Position
from coordinator.interval.conduct.meter_names import parse_register_name
from coordinator.interval.metering.energy import Meters, Register, metered, metering_of, meters, meters_of_owners
from coordinator.interval.statements.schedules import Metered
from coordinator.ledger.machine.registry import add_device
from tests.coordinator.interval import test_interval_region
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.test_interval_hub import HOUR, Net
from tests.coordinator.interval.test_interval_region import FIRST, books, scheduled_region

LABELS = st.from_regex(r"[A-Za-z0-9_:-]{1,6}", fullmatch=True)
NAMES = st.lists(LABELS | st.sampled_from(["injected", "withdrawn"]), min_size=1, max_size=4).map(".".join)
POINTS = LABELS.filter(lambda label: label not in ("injected", "withdrawn"))


def row(power_w: int, meters: Meters, increase_wh: Mapping[str, int]) -> Metered:
    """Return the metered energy of the resource `load` in an hour."""
    (only,) = metered(increase_wh, meters, HOUR, {"load": Position(power_w, 0, "alice")})
    return only


def points(count: int) -> Meters:
    """Return metering points of `load`, each with both registers."""
    return {"load": [(Register(f"in{n}", 1), Register(f"out{n}", -1)) for n in range(count)]}


@pytest.mark.parametrize(("registered_by", "counts"), [("alice", True), ("bob", False)])
def test_only_the_owner_of_a_resource_can_register_its_meters(registered_by: str, counts: bool) -> None:
    view = Net().regions["A"].state.view
    for name in ("unit-A.injected", "unit-A.injected.h1", "unit-A.withdrawn.h1"):
        add_device(view, name, registered_by, "alice", hashlib.sha256(name.encode()).digest())
    h1 = (Register("unit-A.injected.h1", 1), Register("unit-A.withdrawn.h1", -1))
    assert meters(view) == ({"unit-A": [(Register("unit-A.injected", 1),), h1]} if counts else {})


@pytest.mark.slow
@given(resource=NAMES, direction=st.sampled_from([("injected", 1), ("withdrawn", -1)]), point=POINTS)
def test_the_name_of_a_register_has_one_meaning(resource: str, direction: tuple[str, int], point: str) -> None:
    word, sign = direction
    assert parse_register_name(f"{resource}.{word}") == (resource, "", sign)
    assert parse_register_name(f"{resource}.{word}.{point}") == (resource, point, sign)


@pytest.mark.parametrize(
    "name", ["load", "load.h1", "load.feeder", "load.injected.", "load.injected.a.b", "load.Injected", ""]
)
def test_devices_with_other_names_are_not_registers(name: str) -> None:
    assert parse_register_name(name) is None


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(0, 10**9), st.integers(0, 10**9)), min_size=1, max_size=20))
def test_energy_is_the_sum_over_all_points(energies: list[tuple[int, int]]) -> None:
    increase_wh = {f"in{n}": injected for n, (injected, _) in enumerate(energies)}
    increase_wh |= {f"out{n}": withdrawn for n, (_, withdrawn) in enumerate(energies)}
    expected = sum(injected - withdrawn for injected, withdrawn in energies)
    assert row(5, points(len(energies)), increase_wh) == Metered("load", expected)


def test_an_equal_share_of_the_schedule_replaces_a_missing_point() -> None:
    increase_wh = {"in0": 0, "out0": 70, "in1": 5, "out1": 20, "in2": 3}
    assert row(-300, points(3), increase_wh) == Metered("load", -70 - 15 - 100, True, 100)
    assert row(-300, points(3), {"in2": 3}) == Metered("load", -300, True, 300)
    assert row(-301, points(2), {"in0": 0, "out0": 9}) == Metered("load", -9 - 150, True, 150), "half to even"


def test_the_schedule_replaces_the_readings_of_a_resource_without_meters() -> None:
    assert row(5, {}, {}) == Metered("load", 5, substituted=True)


@pytest.mark.parametrize("register", ["in0", "out0"])
def test_an_implausible_reading_counts_as_missing(register: str) -> None:
    increase_wh = {"in0": 0, "out0": 0, "in1": 7, "out1": 0}
    assert row(10, points(2), {**increase_wh, register: 2**62}) == Metered("load", 7 + 5, True, 5)


def test_the_schedule_replaces_an_implausible_sum_of_plausible_points() -> None:
    increase_wh = {name: 2**40 if name.startswith("in") else 0 for name in ("in0", "out0", "in1", "out1")}
    assert row(5, points(2), increase_wh) == Metered("load", 5, True, 5)


def test_implausible_points_are_left_out_even_if_they_cancel_each_other() -> None:
    increase_wh = {"in0": 2**60, "out0": 0, "in1": 0, "out1": 2**60, "in2": 7, "out2": 0}
    assert row(300, points(3), increase_wh) == Metered("load", 7 + 200, True, 200)


@pytest.mark.parametrize(
    ("version", "billed"), [(2, Metered("load", -385, True, 300)), (3, Metered("load", -95, True))]
)
def test_a_lone_withdrawal_is_billed_if_the_gate_closed_under_version_3(version, billed, monkeypatch) -> None:
    monkeypatch.setattr(test_interval_region, "IntervalChain", partial(IntervalChain, version=version))
    metering = metering_of(books(scheduled_region()), FIRST)
    increase_wh = {"in0": 0, "out0": 85, "out1": 10}
    assert metering(increase_wh, points(2), HOUR, {"load": Position(-600, 0, "alice")}) == [billed]


@pytest.mark.parametrize(("version", "counts"), [(2, False), (3, True), (8, True)])
def test_the_operators_meters_count_if_the_gate_closed_under_version_3(version, counts, monkeypatch) -> None:
    monkeypatch.setattr(test_interval_region, "IntervalChain", partial(IntervalChain, version=version))
    found = {("load", "carol"): points(1)["load"]}
    own = meters_of_owners(books(scheduled_region(operator="carol")), found, {"load": "bob"}, FIRST)
    assert own == (points(1) if counts else {})
