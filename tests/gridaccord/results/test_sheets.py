"""The check `sheets` passes honest records, names the place of each change, and says what is still open."""

from __future__ import annotations

from copy import deepcopy
from dataclasses import replace

import pytest

from coordinator.interval.chain.region import charges
from coordinator.interval.chain.sheets.books import Posted
from coordinator.interval.statements.schedules import Metered
from coordinator.interval.statements.sheets import Due
from coordinator.market.offers import MICRO
from gridaccord.results.hub_history import Purpose
from gridaccord.verification.money import MoneyChecks
from tests.coordinator.interval.suspension.valley import Valley, hour, sells
from tests.gridaccord.results.run_folders import TIE_METERS

pytestmark = pytest.mark.slow


def played(folder):
    """The village takes 30 kWh too much in hour 0. In hour 1, the town is cut off, and the price rises to 60."""

    def tie_rows(number, interval):
        signs = {"upland": -1, "village": 1}
        name = valley.names[number]
        return (Metered("tie-village", signs[name] * 130_000),) if name in signs and interval == hour(0) else None

    valley = Valley(folder, has_village=True, fallback="held", tie_meters=TIE_METERS, tie_rows=tie_rows)
    valley.trade(0)
    valley.bill(0, hydro=530, square=-400, green=-120)
    valley.trade(1, cut_off=["town"], hydro=sells(3000, 60))
    valley.bill(1, hydro=550, square=-450, green=-100)
    valley.settle(2)
    return valley


@pytest.fixture(scope="module")
def honest(tmp_path_factory):
    valley = played(tmp_path_factory.mktemp("sheets"))
    assert valley.adjustment_eur("town") == -4.5, "450 kWh were billed at 50 EUR/MWh, and cost 60"
    return valley.record()


def copied(record):
    """Return a record whose sheets, postings, nettings and region histories may be changed."""
    hub = record.hub
    copies = {name: deepcopy(getattr(hub, name)) for name in ("sheets", "posted", "shipments", "nettings")}
    mutable = ("bills", "schedules", "delivered", "tie_readings", "income_micro", "adjustments_micro")
    regions = (replace(one, **{name: deepcopy(getattr(one, name)) for name in mutable}) for one in record.regions)
    return replace(record, hub=replace(hub, **copies), regions=tuple(regions))


def checked(record):
    """Return the checks, and the region and element of each failure in the settlement."""
    money = MoneyChecks(record)
    money.run()
    return money, {(one.region, one.element) for one in (*money.sheets.failures, *money.transfers.failures)}


def region_of(record, name):
    return next(region for region in record.regions if region.name == name)


def change_due(record, number, member, **changes):
    results = record.hub.sheets.by_interval[hour(number)].results
    results[member] = replace(results[member], dues=(replace(results[member].due(), **changes),))


def change_border(record, change):
    first = record.hub.sheets.by_interval[hour(0)]
    town = record.hub.parameters.regions.index("town")
    borders = (change(one) if number == town else one for number, one in enumerate(first.basis.borders))
    first.basis = replace(first.basis, borders=tuple(borders))


def change_bill(record, **changes):
    bills = region_of(record, "town").bills
    rows = tuple(replace(row, **changes) if row.resource == "square" else row for row in bills[-1].rows)
    bills[-1] = replace(bills[-1], rows=rows)


def change_readings(record):
    declarations = record.hub.sheets.by_interval[hour(0)].declarations
    for name, sign in (("upland", -1), ("village", 1)):
        declarations[name] = replace(declarations[name], imports_wh=(("tie-village", sign * 110_000),))


def drop_carriers(record):
    schedules = region_of(record, "town").schedules
    first = schedules[hour(0)].schedule
    without = replace(first, borders=replace(first.borders, carriers=()))
    schedules[hour(0)] = replace(schedules[hour(0)], schedule=without)


def drop_netting(record):
    nettings = record.hub.nettings
    del nettings[next(sid for sid, netting in nettings.items() if netting.purpose is Purpose.SUSPENSION)]


def invent_result(record):
    delivered = region_of(record, "village").delivered
    last = next(one for one in reversed(delivered) if one.sheet_result)
    delivered.append(replace(last, sheet_result=replace(last.sheet_result, dues=(Due("electricity", 1),))))


def post_without_sheet(record):
    last = record.hub.posted[-1]
    record.hub.posted.append(replace(last, posted=Posted(hour(9), 1, last.posted.occasion, "", last.posted.postings)))


CHANGES = {
    ("town", "net electricity in Wh"): lambda record: change_bill(record, energy_wh=-449_000),
    ("town", "estimated electricity in Wh"): lambda record: change_bill(record, substituted=True),
    ("village", "readings in Wh"): lambda record: region_of(record, "village").tie_readings.clear(),
    ("town", "borders"): drop_carriers,
    ("town", "transfer on the sheet"): lambda record: change_border(record, lambda one: replace(one, transfer_micro=0)),
    ("town", "ends"): lambda record: change_border(
        record, lambda one: replace(one, ends=(replace(one.ends[0], price=one.ends[0].price + 1),))
    ),
    ("village", "deviation of electricity"): change_readings,
    ("town", "deviation of electricity"): lambda record: change_due(record, 1, "town", deviation_wh=-50_010),
    ("town", "amount for electricity"): lambda record: change_due(record, 1, "town", energy_micro=-3_020_000),
    ("town", "rent on electricity"): lambda record: change_due(record, 1, "town", rent_micro=20_000),
    ("", "sum of the amounts for electricity"): lambda record: change_due(record, 1, "town", rent_micro=1),
    ("town", "agreed amounts"): lambda record: change_due(record, 1, "town", agreed_rent_micro=MICRO),
    ("town", "result"): lambda record: change_due(record, 1, "town", is_pending=True),
    ("upland", "postings"): lambda record: record.hub.posted.pop(),
    ("", "postings"): post_without_sheet,
    ("upland", "nettings and debts"): drop_netting,
    ("village", "result"): invent_result,
    ("town", "adjustment"): lambda record: region_of(record, "town").adjustments_micro.clear(),
    ("upland", "income"): lambda record: region_of(record, "upland").income_micro.update({hour(0): 20_000}),
    ("upland", "open sum"): lambda record: region_of(record, "upland").income_micro.update({hour(7): 1}),
}


def test_an_honest_record_passes_and_leaves_nothing_open(honest):
    money, failures = checked(copied(honest))
    assert (failures, money.unchecked) == (set(), [])
    assert money.sheets.worst < 1


@pytest.mark.parametrize("finding", CHANGES, ids=" ".join)
def test_a_changed_record_fails(honest, finding):
    record = copied(honest)
    CHANGES[finding](record)
    assert finding in checked(record)[1]


@pytest.mark.heavy
def test_an_adjustment_that_does_not_reach_the_traders_fails(tmp_path, monkeypatch):
    monkeypatch.setattr(charges, "shares_micro", lambda total, weights: [0] * len(weights))
    assert ("town", "adjustment of alice") in checked(played(tmp_path).record())[1]


def test_an_open_sum_and_a_missing_bill_are_named(tmp_path):
    valley = Valley(tmp_path)
    valley.trade(0)
    valley.trade(1, cut_off=["town"])
    valley.bill(1, hydro=400, square=-400)
    money, failures = checked(valley.record())
    assert failures == set()
    assert money.unchecked == [
        "20.00 EUR that upland still expects for intervals that are not settled",
        "20.00 EUR that town holds back for intervals that are not settled",
        "intervals whose settlement still waits for the bills of a region (1)",
        "declarations that have not reached the hub (1)",
    ]
