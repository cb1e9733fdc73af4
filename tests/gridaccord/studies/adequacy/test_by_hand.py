"""Shortages that can be worked out by hand: with line limits, islands, stores and neighbours."""

import pandas as pd
import pytest

from gridaccord import Battery, Study
from gridaccord.studies.adequacy.folder import read_adequacy
from tests.gridaccord.studies.adequacy.support import adequacy, frames
from tests.support.diagnostics import raised

TRIANGLE = {
    "buses": ["aa", "ba", "ca"],
    "units": [("coal", "a", 500)],
    "branches": [("ab", "a", "b", 100), ("bc", "b", "c", 100), ("ac", "a", "c", 60)],
}


def totals(source):
    result = adequacy(source)
    return pytest.approx((result.lole_h, result.eens_mwh), abs=1e-5)


def test_demand_that_equals_the_supply_is_served():
    assert totals(frames({"demand:a": [100, 100.001, 99]}, units=[("coal", "a", 100)])) == (1, 0.001)


def test_intervals_count_with_their_length_or_weight():
    units = [("coal", "a", 100)]
    assert totals(frames({"demand:a": [140, 50]}, "15min", units=units)) == (0.25, 10)
    assert totals(frames({"demand:a": [140, 50], "weight:all": [30, 5]}, units=units)) == (30, 1200)


def test_series_limit_a_unit():
    series = {"demand:a": [50, 50, 120], "available:wind": [20, 90, 300], "unit_in_service:wind": [1, 0, 1]}
    assert totals(frames(series, units=[("wind", "a", 100)])) == (3, 30 + 50 + 20)


@pytest.mark.slow
def test_the_direct_line_of_a_loop_carries_two_thirds():
    assert totals(frames({"demand:c": [90, 120]}, **TRIANGLE)) == (1, 120 - 90)
    assert totals(frames({"demand:c": [90, 120], "rating:ac": [40, 80]}, **TRIANGLE)) == (1, 90 - 60)
    assert totals(frames({"demand:c": [80, 80], "branch_in_service:ab": [1, 0]}, **TRIANGLE)) == (1, 80 - 60)


def test_an_interface_limits_the_import():
    interfaces = [("import", "ac", -70, 70), ("import", "bc")]
    assert totals(frames({"demand:c": [60, 85]}, interfaces=interfaces, **TRIANGLE)) == (1, 15)


@pytest.mark.slow
@pytest.mark.parametrize(
    "connection",
    [
        {"branches": [("cable", "a", "b", 100, 0.25, 2)]},
        {"branches": [("one", "a", "b", 100, 0.25, 2, "tower"), ("two", "a", "b", 100, None, None, "tower")]},
        {"links": [("cable", "b", "a", -100, 100, 0.9, 0.25, 2)]},
    ],
)
def test_an_island_has_only_its_own_unit(connection):
    units = [("coal", "a", 200), ("diesel", "b", 30)]
    result = adequacy(frames({"demand:b": [50] * 12}, buses=["aa", "ba"], units=units, **connection), 20)
    assert abs(result.lole_h - 3) < 3 * result.lole_h_error < 2
    assert result.eens_mwh == pytest.approx(20 * result.lole_h)


def test_a_link_has_its_losses_and_its_series():
    series = {"demand:b": [50, 200], "link_max:cable": [40, 150]}
    case = frames(series, buses=["aa", "bb"], units=[("coal", "a", 500)], links=[("cable", "a", "b", 0, 40, 0.9)])
    assert totals(case) == (2, (50 - 36) + (200 - 135))


def test_a_store_has_its_power_its_energy_and_its_efficiencies():
    # The store gives 20 MW and then its last 5. It takes the spare 10 MW, and gives 10 * 0.8 * 0.5 back.
    stores = [("pump", "a", 50, 30, 20, 50, 0.8, 0.5)]
    case = frames({"demand:a": [130, 130, 90, 110]}, units=[("coal", "a", 100)], stores=stores)
    assert totals(case) == (3, 10 + 25 + 6)
    assert totals(Study(case, idle_stores=True)) == (3, 70)


def test_a_store_charges_only_through_its_line():
    tables = {"buses": ["aa", "ba"], "units": [("coal", "a", 500)], "branches": [("ab", "a", "b", 50)]}
    battery = Battery(name="hill", bus="b", power_mw=40, energy_mwh=100, efficiency=1, initial=0)
    assert totals(Study(frames({"demand:b": [45, 40, 80]}, **tables), stores=[battery])) == (1, 30 - 15)


def test_a_reservoir_spills_when_it_is_full():
    stores = [("lake", "a", 12, 0, 100, 0, 1, 1, 5)]
    case = frames({"demand:a": [9, 9, 9, 130, 9, 130]}, units=[("coal", "a", 100)], stores=stores)
    assert totals(case) == (2, (30 - 17) + (30 - 10))


def test_the_store_that_lasts_longest_discharges_first():
    stores = [("brief", "a", 10, 10, 10, 10), ("long", "a", 40, 10, 10, 40)]
    assert totals(frames({"demand:a": [110, 120]}, units=[("coal", "a", 100)], stores=stores)) == (0, 0)


@pytest.mark.parametrize(
    ("demand_mw", "unserved_mwh"),
    [
        ((100, 130, 110), [0, 30, 10]),  # No region sheds in order to export.
        ((85, 130, 110), [0, 18.75, 6.25]),  # Each keeps five eighths of its deficit.
        ((85, 110, 130), [0, 6.25, 18.75]),
        ((85, 110, 110), [0, 2.5, 2.5]),
        ((20, 200, 140), [0, 50, 10]),  # The tie-line cannot carry an equal share.
        ((10, 190, 110), [0, 40, 0]),  # The tie-line is full.
    ],
)
def test_regions_share_only_their_surplus(demand_mw, unserved_mwh):
    case = frames(
        {f"demand:{bus}": [power_mw] for bus, power_mw in zip("abc", demand_mw, strict=True)},
        buses=["aa", "bb", "cc"],
        units=[(f"coal {bus}", bus, 100) for bus in "abc"],
        branches=[("ab", "a", "b", 50)],
        links=[("ac", "a", "c", -50, 50)],
    )
    result = adequacy(case)
    assert result.regions.eens_mwh.tolist() == unserved_mwh
    assert result.regions.alone_eens_mwh.tolist() == [max(power_mw - 100, 0) for power_mw in demand_mw]
    assert (result.lole_h, result.eens_mwh) == (1, sum(unserved_mwh))


@pytest.mark.parametrize(("to_b", "to_c"), [(1, 0.97), (0.97, 1), (0.98, 0.9), (0.95, 0.95)])
def test_a_region_behind_a_link_with_losses_gets_its_share(to_b, to_c):
    case = frames(
        {"demand:a": [60], "demand:b": [160], "demand:c": [120]},
        buses=["aa", "bb", "cc"],
        units=[(f"coal {bus}", bus, 100) for bus in "abc"],
        links=[("ab", "a", "b", -100, 100, to_b), ("ac", "a", "c", -100, 100, to_c)],
    )
    kept = 1 - 40 / (60 / to_b + 20 / to_c)
    assert adequacy(case).regions.eens_mwh.tolist() == pytest.approx([0, 60 * kept, 20 * kept], abs=1e-4)


def test_a_region_does_not_shed_to_make_room_for_a_transit():
    # The line ab lets a send 160 MW if b adds its spare 10. Each MW that b shed would give c two.
    case = frames(
        {"demand:b": [100], "demand:c": [300]},
        buses=["aa", "bb", "cc"],
        units=[("coal", "a", 1000), ("gas", "b", 110)],
        branches=[("ab", "a", "b", 50), ("bc", "b", "c", 500), ("ac", "a", "c", 500)],
    )
    assert adequacy(case).regions.eens_mwh.tolist() == pytest.approx([0, 0, 130], abs=1e-5)


def test_a_region_sheds_more_than_alone_if_a_loop_leaves_no_other_way():
    # A third of the flow from a to b takes the weak line through the neighbour c.
    branches = [("ab", "a", "b", 500), ("ac", "a", "c", 20), ("cb", "c", "b", 500)]
    case = frames({"demand:b": [90]}, buses=["aa", "ba", "cc"], units=[("coal", "a", 500)], branches=branches)
    regions = adequacy(case).regions
    assert regions.eens_mwh.tolist() == pytest.approx([30, 0], abs=1e-5)
    assert regions.alone_eens_mwh.tolist() == [0, 0]


def test_shortages_have_their_times(tmp_path):
    series = {"demand:a": [50, 110, 130, 50], "demand:b": [50, 50, 105, 120]}
    case = frames(series, buses=["aa", "bb"], units=[("coal", "a", 100), ("gas", "b", 100)])
    case["series"].index = pd.date_range("2030-01-31 22:00", periods=4, freq="h", tz="Asia/Tokyo")
    for result in (adequacy(case, output=tmp_path), read_adequacy(tmp_path)):
        first = result.shortages.query("sample == 0")
        rows = zip(first["time"].dt.hour, first["region"], first["unserved_mwh"], strict=True)
        assert list(rows) == [(23, "a", 10), (0, "a", 30), (0, "b", 5), (1, "b", 20)]
        summary = result.summary()
        assert summary["lole_h_by_month"] == [1, 2] + [0] * 10
        assert summary["regions"]["b"]["lole_h_by_hour"] == [1, 1] + [0] * 22


def test_a_limit_that_nothing_can_keep_is_reported():
    result = adequacy(frames({"demand:c": [10]}, interfaces=[("import", "ac", 50)], **TRIANGLE))
    assert "not even shedding keeps all flows" in raised("overloaded-samples", result.diagnostics)
