"""Small cases with the right amount of each owner and neutral account, worked out by hand."""

from __future__ import annotations

import pytest

from coordinator.interval.chain.hub_shipments import channel
from coordinator.interval.chain.sheets.books import find_sheet
from coordinator.market.tree.layout import TOP
from tests.coordinator.interval.sheets.bench import CENT, Bench, Grid, hour

pytestmark = pytest.mark.slow

PAIR = Grid.of(lines={"ab": 100})
EXPORT = {"load-a": 10, "base-a": (100, 40), "load-b": 20}
"""a sells 20 MWh to b at 40."""
MORE_EXPORT = {"base-a": 10, "load-b": -10}
PAID_FOR_30 = {"load-a": -400, "base-a": 1600, "load-b": -1200}
TRANSIT = {"load-a": 10, "load-b": 10, "load-c": 80, "base-a": (100, 20), "peak-b": (10, 200), "peak-c": (100, 90)}
"""With 50 MW between a and b, a has the price 20, and the others have 90."""


def check(bench, right):
    """Compare all amounts once the debts are paid. Those that `right` leaves out must be 0."""
    bench.pay()
    amounts = bench.amounts()
    assert amounts == pytest.approx(dict.fromkeys(amounts, 0) | right, abs=CENT)
    assert (bench.unsettled(), bench.failures()) == ({}, [])


# Suspensions.


def test_a_solar_town_that_is_cut_off_at_night_pays_the_exporters_price():
    bench = Bench(Grid.of(lines={"ab": 30}))
    day = {"load-a": 50, "base-a": (100, 80), "load-b": 10, "base-b": (50, 0)}
    bench.run(day)
    bench.run(day | {"load-b": 30, "base-b": (0, 0)}, "b", {"base-a": 30})
    rents = {"neutral-a": 30 * 80 / 2, "neutral-b": 30 * 80 / 2}
    check(bench, {"load-a": -100 * 80, "base-a": (20 + 80) * 80, "load-b": -30 * 80} | rents)


@pytest.mark.parametrize(("lines", "town"), [({"ab": 100}, "b"), ({"ab": 100, "bc": 100}, "c")])
def test_a_held_import_in_a_dear_hour_is_paid_in_full(lines, town):
    bench = Bench(Grid.of(lines=lines), fallback="held")
    offers = {"base-a": (100, 50), "peak-a": (100, 300), f"load-{town}": 30}
    bench.run(offers)
    bench.run(offers | {"base-a": (0, 0)}, town)
    check(bench, {"base-a": 30 * 50, "peak-a": 30 * 300, f"load-{town}": -30 * 50 - 30 * 300})


def test_a_silent_transit_region_keeps_its_rent():
    bench = Bench(Grid.of(lines={"ab": 50, "bc": 100}))
    bench.run(TRANSIT)
    bench.run(TRANSIT, "b")
    # Alone, b runs its own plant at 200.
    owners = {"load-a": -400, "base-a": 2400, "load-b": -900 - 2000, "peak-b": 2000, "load-c": -14_400, "peak-c": 6300}
    check(bench, owners | {"neutral-a": 50 * 70, "neutral-b": 50 * 70})


def test_a_silent_importer_pays_its_own_price_although_a_dearer_plant_supplies_it():
    bench = Bench(Grid.of(lines={"ab": 50, "ac": 100}))
    offers = {"load-a": 10, "load-b": 80, "load-c": 10, "base-a": (100, 20), "peak-b": (100, 90)}
    bench.run(offers)
    bench.run(offers, "c", {"peak-b": 10})
    # The line from a to b earns 70 on 50 MWh, and then on 40.
    owners = {"load-a": -400, "base-a": 130 * 20, "load-b": -160 * 90, "peak-b": 70 * 90, "load-c": -20 * 20}
    check(bench, owners | {"neutral-a": 90 * 35, "neutral-b": 90 * 35})


# Deviations and bills.


def test_a_deviation_against_a_full_line_lowers_its_rent():
    bench = Bench(Grid.of(lines={"ab": 20}))
    bench.run({"base-a": (100, 10), "load-b": 50, "peak-b": (100, 150)}, more={"base-a": -5, "peak-b": 5})
    check(bench, {"base-a": 150, "load-b": -7500, "peak-b": 35 * 150, "neutral-a": 15 * 70, "neutral-b": 15 * 70})


def test_a_neighbour_with_sound_meters_does_not_pay_for_a_gap():
    """a's load takes 10 MWh more in both hours. Its meter skips a reading, so its 90 MWh are spread evenly."""
    bench = Bench(PAIR)
    billed = []
    for number, (load, price) in enumerate([(20, 15), (50, 150)]):
        billed.append(bench.trade({"load-a": load, "base-a": (load, 0), "load-b": 30, "base-b": (90, price)}))
        billed[-1]["base-b"] += 10
        bench.bill(number, billed[-1], ["load-a"])
    bench.rest()
    for number, energies in enumerate(billed):
        bench.bill(number, {**energies, "load-a": -45}, ["load-a"], "a")
    in_a = {"load-a": -45 * 165, "base-a": 20 * 15 + 50 * 150, "neutral-a": 15 * 15 - 15 * 150}
    check(bench, in_a | {"load-b": -30 * 165, "base-b": 40 * 165})


def test_energy_that_nobody_has_supplied_stays_in_its_region_until_it_is_corrected():
    bench = Bench(PAIR)
    billed = bench.run(EXPORT, more={"load-b": -10})
    check(bench, {"load-a": -400, "base-a": 1200, "load-b": -1200, "neutral-b": 400})
    bench.bill(0, {**billed, "load-b": -20}, regions="b")
    check(bench, {"load-a": -400, "base-a": 1200, "load-b": -800})


def test_a_deviation_over_a_link_is_paid():
    bench = Bench(Grid.of(links={"ab": 100}))
    bench.run(EXPORT, more=MORE_EXPORT)
    check(bench, PAID_FOR_30)


def test_islands_do_not_pay_for_each_others_energy():
    """a and b really exchange 10 MWh more. c's meter shows 7 MWh too much, which must not lessen a's payment."""
    bench = Bench(Grid.of(lines={"ab": 100, "cd": 100}))
    bench.run(EXPORT | {"base-c": (100, 70), "load-d": 30}, more=MORE_EXPORT | {"base-c": 7})
    check(bench, PAID_FOR_30 | {"base-c": 37 * 70, "neutral-c": -7 * 70, "load-d": -30 * 70})


def test_an_island_without_a_coupled_region_pays_its_own_exporter():
    bench = Bench(Grid.of(lines={"ab": 100, "cd": 100}), fallback="held")
    offers = EXPORT | {"base-c": (100, 70), "load-d": 30}
    bench.run(offers)
    bench.run(offers | {"base-c": (100, 120)}, "cd")
    check(bench, {"load-a": -800, "base-a": 2400, "load-b": -1600, "base-c": 30 * 190, "load-d": -30 * 190})


# Tie meters.


@pytest.mark.parametrize(
    ("first", "final"),
    [((30, -30), (30, 30)), ((20, 20), (30, 30)), ((30.015, 29.985), (30.015, 29.985))],
    ids=["reversed", "corrected", "within class"],
)
def test_the_last_readings_of_tie_meters_count(first, final):
    bench = Bench(PAIR, meters="schedule")
    bench.run(EXPORT, more=MORE_EXPORT)
    for readings in (first, final):
        bench.meter(0, "ab", *readings)
        bench.rest()
    check(bench, PAID_FOR_30)


def test_tie_meters_within_their_class_outweigh_the_bills():
    bench = Bench(PAIR, meters="schedule")
    bench.run(EXPORT, more={"base-a": 10})
    bench.meter(0, "ab", 30.015, 29.985)
    check(bench, PAID_FOR_30 | {"load-b": -800, "neutral-b": -400})


# Other carriers.

GAS = EXPORT | {"well-a": (200, 12), "burner-b": 50}


@pytest.mark.parametrize("kind", ["pipes", "gas_links"])
def test_each_carrier_is_paid_at_its_own_price(kind):
    """b takes 10 MWh more gas, and 10 MWh less electricity. So the sum of its energy does not deviate."""
    bench = Bench(Grid.of(lines={"ab": 100}, **{kind: {"ab": 100}}))
    bench.run(GAS, more={"well-a": 10, "burner-b": -10, "base-a": -10, "load-b": 10})
    check(bench, {"load-a": -400, "base-a": 800, "load-b": -400, "well-a": 60 * 12, "burner-b": -60 * 12})


def test_the_rent_of_a_full_pipe_follows_its_deviation_but_not_that_of_a_line():
    bench = Bench(Grid.of(lines={"ab": 100, "bc": 100}, pipes={"ab": 30}))
    offers = GAS | {"well-b": (100, 32)}
    bench.run(offers, more={"well-a": -5, "well-b": 5, "base-a": 3, "load-c": -3})
    electric = {"load-a": -400, "base-a": 33 * 40, "load-b": -800, "load-c": -3 * 40}
    gas = {"well-a": 25 * 12, "well-b": 25 * 32, "burner-b": -50 * 32, "neutral-a": 25 * 10, "neutral-b": 25 * 10}
    check(bench, electric | gas)


@pytest.mark.parametrize("kind", ["pipes", "gas_links"])
def test_a_suspended_region_pays_for_the_gas_that_its_turbine_burns(kind):
    """c has a full line, so its turbine sets its price of 2 x 12 + 2 x 10. While c is cut off, gas costs 30."""
    bench = Bench(Grid.of(lines={"ab": 100, "bc": 5}, turbines="c", **{kind: {"ac": 200}}))
    offers = {"base-a": (100, 40), "load-a": 10, "well-a": (200, 12), "burner-a": 10}
    offers |= {"load-c": 25, "turbine-c": (100, 10)}
    bench.run(offers)
    first = {"load-a": -400, "base-a": 600, "well-a": 50 * 12, "burner-a": -120, "load-c": -25 * 44, "turbine-c": 400}
    first |= {"neutral-b": 5 * 2, "neutral-c": 5 * 2}
    planned = bench.trade(offers | {"well-a": (200, 30)}, "c")
    bench.bill(1, {**planned, "load-c": -25, "turbine-c": 40, "well-a": 10 + 40, "base-a": 10 + 5})
    # The turbine sells its 20 MWh at the suspension price of 44, and pays the true price of its gas.
    second = {"load-a": -400, "base-a": 15 * 40, "well-a": 50 * 30, "burner-a": -300}
    second |= {"load-c": -20 * 44 - 5 * 40, "turbine-c": 20 * 44 - 40 * 30}
    check(bench, {name: first[name] + second.get(name, 0) for name in first})


# Groups.

ROW = {"ab": 100, "bc": 100, "cd": 100}
ACROSS = {"load-a": 10, "base-a": (100, 40), "load-b": 5, "load-c": 5, "load-d": 20}
TREES = {"two groups": [["a", "b"], ["c", "d"]], "three levels": [[["a", "b"], "c"], "d"]}


@pytest.mark.heavy(keep=["two groups"])
@pytest.mark.parametrize("tree", TREES.values(), ids=TREES)
def test_a_deviation_between_groups_and_its_correction_are_paid(tree):
    bench = Bench(Grid.of(lines=ROW), tree=tree)
    billed = bench.run(ACROSS, more={"base-a": 10, "load-d": -4})
    others = {"load-a": -400, "base-a": 2000, "load-b": -200, "load-c": -200}
    check(bench, others | {"load-d": -24 * 40, "neutral-a": -6 * 40})
    bench.bill(0, {**billed, "load-d": -30}, regions="d")
    check(bench, others | {"load-d": -30 * 40})


@pytest.mark.heavy(keep=["one group"])
@pytest.mark.parametrize(
    ("tree", "is_coupled"),
    [([["a", "b"], "c", "d"], True), ([[["a", "b"], "c"], "d"], False), ([["a", "b"], ["c", "d"]], False)],
    ids=["one group", "three levels", "two groups"],
)
def test_a_region_that_its_group_excludes_pays_a_plant_outside_of_the_group(tree, is_coupled):
    bench = Bench(Grid.of(lines=ROW), tree=tree)
    loads = {"load-a": 20, "load-b": 5, "load-c": 5, "load-d": 10}
    bench.run(loads | {"base-d": (100, 40)})
    planned = bench.trade(loads | {"base-d": (100, 300)}, "a")
    assert (hour(1) in bench.agreements(TOP)) == is_coupled
    bench.bill(1, {**planned, "base-d": 40})
    check(bench, {name: -mwh * 340 for name, mwh in loads.items()} | {"base-d": 40 * 340})


def test_an_excluded_group_keeps_its_rent_and_pays_for_its_import():
    """The group of b and c carries a's power to d. While it is cut off, d's plant supplies b's load."""
    bench = Bench(Grid.of(lines=ROW | {"ab": 50}), tree=["a", ["b", "c"], "d"])
    offers = {"load-a": 10, "base-a": (100, 20), "load-b": 10, "load-d": 80, "peak-d": (100, 90)}
    bench.run(offers)
    bench.run(offers, bench.members.keys() - {TOP}, {"peak-d": 10})
    owners = {"load-a": -400, "base-a": 2400, "load-b": -1800, "load-d": -14_400, "peak-d": 80 * 90}
    # The group has no agreement that could name the member that has earned the rent, so its members share it.
    check(bench, owners | {"neutral-a": 2 * 1750, "neutral-b": 1750 + 875, "neutral-c": 875})


# Pruning.


def test_a_declaration_for_a_deleted_sheet_is_not_paid_again():
    bench = Bench(Grid.of(lines={"ab": 100, "ac": 100}), parameters={"late_limit_s": "3600"})
    billed = bench.run(EXPORT, more=MORE_EXPORT)
    check(bench, PAID_FOR_30)
    bench.bill(0, {**billed, "load-b": -25}, regions="b")
    while find_sheet(bench.hub(), hour(0)):
        bench.run({"base-a": (1, 10), "base-c": (1, 10)}, "b")
    # b's load gets 200 back, and covers the deficit that this leaves. The chain no longer has a line for that.
    check(bench, PAID_FOR_30)
    assert not bench.books("b").shipments.due(channel(bench.hub(), 1))
    assert find_sheet(bench.hub(), hour(0)) is None
