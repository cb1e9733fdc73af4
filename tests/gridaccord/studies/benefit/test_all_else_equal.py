"""A project gets no benefit from other intervals, from the first energy of stores, or from another value of lost load.

The north has power at 12. The south has 70 MW at 45, then 50 MW at 110, and a tie-line of 30 MW.
"""

import json
from pathlib import Path

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.api.examples import example_folder
from gridaccord.report.compare.figures import compare_runs
from tests.support.diagnostics import raised

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
LINK = {"add": "link", "id": "dc", "from_bus": "n", "to_bus": "s", "max_mw": 15}
STORE = {"add": "store", "id": "depot", "bus": "s", "max_mwh": 8, "charge_mw": 8, "discharge_mw": 8}
SUN = {"add": "unit", "id": "sun", "bus": "s", "max_mw": 10, "marginal_cost": 0}
SUN_SERIES = [{"file": "sun.csv", "element": "available", "id": "sun"}]
UNITS = "id,bus,kind,min_mw,max_mw\ncoal,n,coal,0,200\ngas,s,gas,0,70\noil,s,oil,0,50"
STORES = "id,bus,max_mwh,charge_mw,discharge_mw,initial_mwh,inflow_mw,cyclic\n"


def write(name, text):
    Path(name).write_text(f"{text}\n")


def write_hours(name, heading, values):
    starts = pd.date_range("2031-03-01", periods=len(values), freq="h")
    rows = (f"{start:%Y-%m-%dT%H:%M}Z,{value}" for start, value in zip(starts, values, strict=True))
    write(name, "\n".join((f"time,{heading}", *rows)))


def south_needs(*demand_mw):
    write_hours("grid/series.csv", "demand:s", demand_mw)


@pytest.fixture(autouse=True)
def north_and_south(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("grid").mkdir()
    write("grid/system.csv", (example_folder("tie_line") / "grid/system.csv").read_text().strip())
    write("grid/buses.csv", "id,area,demand_mw\nn,north,40\ns,south,90")
    write("grid/units.csv", UNITS)
    write("grid/cost_polynomials.csv", "unit,c0,c1\ncoal,0,12\ngas,0,45\noil,0,110")
    write("grid/branches.csv", "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\ntie,n,s,0,0.1,30")


def valued(*changes, **keys):
    document = {"name": "project", "case": "grid", "devices": {"flexible_share": 0}, "changes": changes}
    write("project.yaml", json.dumps(document | keys))
    return ga.Study("project.yaml").benefit(workers=1)


def near(expected):
    return pytest.approx(expected, abs=0.01)


@pytest.mark.slow
@pytest.mark.parametrize("keys", [{}, {"intervals": 4}])
def test_the_series_of_a_new_unit_gives_both_studies_their_intervals_and_minimums(keys):
    write("grid/units.csv", UNITS.replace("oil,0,50", "oil,20,50"))
    write_hours("sun.csv", "MW", [0, 5, 10, 5])
    result = valued(SUN, series=SUN_SERIES, **keys)
    assert (result.hours, result.benefit) == (4, near(20 * 45))
    assert result.regions.loc["south", "producers"] == near(20 * 45)


@pytest.mark.slow
def test_a_short_series_of_a_new_unit_shortens_both_studies():
    south_needs(20, 80, 125, 60)
    write_hours("sun.csv", "MW", [0, 5])
    result = valued(SUN, series=SUN_SERIES)
    assert (result.hours, result.benefit) == (2, near(5 * 45))


@pytest.mark.slow
@pytest.mark.parametrize("keys", [{}, {"day_ahead": True}])
def test_a_full_store_saves_nothing_at_one_price(keys):
    south_needs(80, 80, 80, 80)
    result = valued(STORE | {"max_mwh": 400, "initial_mwh": 400, "charge_mw": 60, "discharge_mw": 60}, **keys)
    assert [result.benefit, result.assets.loc["depot", "earnings"]] == near([0, 0])
    assert any("must end with its initial energy" in note for note in result.notes)


@pytest.mark.slow
def test_a_full_store_earns_its_sale_less_its_refill():
    south_needs(20, 80, 125, 60)
    result = valued(STORE | {"initial_mwh": 8})
    assert [result.benefit, result.assets.loc["depot", "earnings"]] == near([8 * (110 - 45)] * 2)


@pytest.mark.heavy(keep=["False"])
@pytest.mark.parametrize("is_in_case", [True, False])
def test_a_link_gets_nothing_for_the_first_energy_of_a_battery(is_in_case):
    south_needs(80, 80, 80, 80)
    batteries = [{"name": "old", "bus": "s", "power_mw": 40, "energy_mwh": 320, "efficiency": 1}]
    if is_in_case:
        write("grid/stores.csv", STORES + "old,s,320,40,40,160,0,0")
    assert valued(LINK, batteries=[] if is_in_case else batteries).benefit == near(4 * 15 * (45 - 12))


@pytest.mark.slow
def test_an_estimate_for_the_first_water_of_a_pumped_reservoir_is_named():
    """Its 160 MWh count at 45 without the link, and at 12 with it."""
    south_needs(80, 80, 80, 80)
    write("grid/stores.csv", STORES + "lake,s,320,41,41,160,1,0")
    assert f"the saving has +{160 * (45 - 12):,} for the initial energy" in valued(LINK).warnings["both"][-1]


@pytest.mark.heavy(keep=["change1-20-keys1-0"])
@pytest.mark.parametrize(
    ("change", "pump_mw", "keys", "inflow_mwh"),
    [
        ({"change": "store", "id": "lake", "max_mwh": 400}, 0, {}, 0),
        ({"change": "store", "id": "lake", "max_mwh": 400}, 20, {}, 0),
        ({"change": "store", "id": "lake", "max_mwh": 400}, 0, {"part_days": 1}, 0),
        ({"add": "store", "id": "second", "like": "lake"}, 0, {}, 48 * 5),
        ({"remove": "store", "id": "lake"}, 0, {}, -48 * 5),
    ],
)
def test_a_reservoir_is_worth_its_inflow_and_not_its_first_water(change, pump_mw, keys, inflow_mwh):
    south_needs(*[95] * 48)
    write("grid/stores.csv", STORES + f"lake,s,200,{pump_mw},30,100,5,0")
    result = valued(change, **keys)
    assert result.benefit == near(inflow_mwh * 45)
    assert not any(result.warnings.values())


@pytest.mark.slow
def test_free_first_energy_is_named_where_it_counts():
    south_needs(80, 80, 80, 80)
    write("grid/stores.csv", STORES + "lake,s,200,0,30,10,5,0\nstock,s,20,0,15,10,0,0")
    larger = [{"change": "store", "id": name, "max_mwh": 400} for name in ("lake", "stock")]
    with pytest.warns(UserWarning, match="initial energy") as caught:
        ga.Study("grid", changes=larger).simulate()
    ordinary = [str(warning.message) for warning in caught]
    assert [f"initial energy of store {name}" in " ".join(ordinary) for name in ("lake", "stock")] == [True, True]
    [warning] = valued(*larger).warnings["with"]
    assert "initial energy of store stock" in warning
    stronger = ga.Study("grid", changes=[{"change": "store", "id": "lake", "discharge_mw": 50}]).case
    assert (stronger.warnings, stronger.free_energy_stores) == ((), ())


def test_a_fast_store_of_ones_own_may_grow_without_a_warning():
    south_needs(80, 80, 80, 80)
    write("grid/stores.csv", STORES + "fast,s,20,40,40,0,0,0")
    assert not ga.Study("grid", changes=[{"change": "store", "id": "fast", "max_mwh": 80}]).case.warnings


@pytest.mark.slow
def test_compare_names_the_estimate_in_ordinary_studies():
    south_needs(80, 80, 80, 80)
    write("grid/stores.csv", STORES + "old,s,320,40,40,160,0,0")
    for folder, changes in (("base", []), ("link", [LINK])):
        ga.Study("grid", changes=changes).simulate(output=folder, workers=1)
    warning = raised("first-energy-in-saving", compare_runs([Path("base"), Path("link")]).diagnostics)
    assert warning.startswith(f"link: the saving has +{160 * (45 - 12):,} for the initial energy")


@pytest.mark.slow
def test_less_shed_demand_is_named_with_its_price():
    south_needs(20, 180)
    result = valued(LINK)
    assert result.benefit == near(15 * (10_000 - 12))
    assert result.notes[0] == "the benefit has +150,000 for 15.00 MWh less shed demand, at 10,000 per MWh"
    assert raised("benefit-from-shedding", result.diagnostics) == result.notes[0]
    assert raised("benefit-assumption", result.diagnostics) == result.notes[1]


@pytest.mark.heavy
def test_both_studies_have_one_value_of_lost_load():
    south_needs(20, 180)
    assert valued(SUN | {"marginal_cost": 9000}).benefit == near(10 * 1000)
    with pytest.raises(ga.GridAccordError, match="sets the value of lost load"):
        valued(SUN | {"marginal_cost": 9500})
    assert any("counts at the cap" in note for note in valued(SUN | {"marginal_cost": 9500}, cap_offers=True).notes)


@pytest.mark.slow
def test_elastic_demand_has_its_size_and_energy():
    south_needs(80, 80)
    write("grid/units.csv", f"{UNITS}\nsmelter,n,industry,-10,0")
    write("grid/cost_polynomials.csv", Path("grid/cost_polynomials.csv").read_text() + "smelter,0,30")
    result = valued({"add": "unit", "id": "second", "like": "smelter"})
    assert result.benefit == near(20 * (30 - 12))
    asset = result.assets.loc["second"]
    assert asset["description"] == "new unit second: 10 MW of demand at n"
    assert asset[["energy_mwh", "utilization", "earnings"]].tolist() == near([20, 1, 360])


def test_entries_that_cannot_have_an_effect_are_refused():
    south_needs(20, 80)
    write("grid/stores.csv", STORES + "lake,s,320,40,40,0,0,1")
    for changes, keys, message in (
        ([STORE], {"idle_stores": True}, "store depot does nothing"),
        ([STORE, {"remove": "store", "id": "depot"}], {}, "undoes an earlier entry for store depot"),
        ([{"change": "store", "id": "lake", "initial_mwh": 50}], {}, "store lake is cyclic"),
    ):
        with pytest.raises(ga.GridAccordError, match=message):
            valued(*changes, **keys)
