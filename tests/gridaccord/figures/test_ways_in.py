"""Two buses and two hours, worked out by hand. Every way in has the same figures."""

import pytest

import gridaccord as ga
from gridaccord.figures.definitions import FIGURES, figure
from gridaccord.studies.sweep.columns import row_of_totals
from gridaccord.studies.sweep.sweeping import run_combination
from tests.gridaccord.support import gridaccord

NO_LINE = "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw"
UNITS = "id,bus,kind,min_mw,max_mw\ncheap,a,{},0,200\ngas,b,gas,0,200"
COSTS = "unit,c0,c1\ncheap,0,{}\ngas,0,80"
SERIES = "time,demand:b{}\n2030-01-01T00:00Z,{}\n2030-01-01T01:00Z,{}"
LINK = "id,from_bus,to_bus,min_mw,max_mw,efficiency\ndc,a,b,-{0},{0},{1}"
USUAL = {
    "system": "key,value\nbase_mva,100",
    "buses": "id,area\na,west\nb,east",
    "branches": NO_LINE + "\nab,a,b,0,0.1,500",
    "units": UNITS.format("coal"),
    "cost_polynomials": COSTS.format(20),
    "series": SERIES.format("", 100, 120),
}
BEHIND_A_LINE = {
    "branches": NO_LINE + "\nab,a,b,0,0.1,50",
    "series": SERIES.format(",available:cheap", "100,200", "120,200"),
    "cost_polynomials": COSTS.format(0.015),
}
PEAK = {"series": SERIES.format("", 100, 300)}
FULL_LINK = {"branches": NO_LINE, "links": LINK.format(50, 1)}
# The store buys 80 MWh at 20, and sells them at 80. The price is (100 * 20 + 300 * 80) / 400.
OF_A_STORE = {"lmp_weighted": 65, "demand_mwh": 400, "storage_charging_mwh": 80, "store_profits": 4800}
CASES = {
    "cheap wind": (BEHIND_A_LINE | {"units": UNITS.format("wind")}, {"curtailed_mwh": 300, "congested_hours": 2}),
    "cheap coal with a series": (BEHIND_A_LINE, {"curtailed_mwh": 0}),
    "free hydro": ({"units": UNITS.format("hydro"), "cost_polynomials": COSTS.format(0)}, {"curtailed_mwh": 180}),
    "lossy link": (
        {"branches": NO_LINE, "links": LINK.format(500, 0.97)},
        {"lmp_weighted": 20 / 0.97, "congested_hours": 0, "demand_mwh": 220, "loss_mwh": 220 / 0.97 - 220},
    ),
    "full link": (FULL_LINK, {"congested_hours": 2, "total_cost": 100 * 20 + 120 * 80, "congestion_rent": 100 * 60}),
    "store in the case": (PEAK | {"stores": "id,bus,max_mwh,charge_mw,discharge_mw\ns,b,80,80,80"}, OF_A_STORE),
    "shortage": ({"series": SERIES.format("", 100, 410)}, {"shed_mwh": 10, "total_cost": 22_000 + 10 * 10_000}),
}


def written(path, tables):
    (folder := path / "grid").mkdir()
    for table, text in (USUAL | tables).items():
        (folder / f"{table}.csv").write_text(text + "\n")
    return folder


def chosen(totals, wanted):
    return {name: totals[name] for name in wanted}


def swept(study):
    (combination,) = ga.make_sweep("one", study, {}).combinations
    return run_combination(combination, combination.scenario.read_case())


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
@pytest.mark.parametrize(("tables", "wanted"), CASES.values(), ids=CASES)
def test_studies_sweeps_and_couple_agree(tmp_path, tables, wanted):
    study = ga.Study(written(tmp_path, tables))
    totals = study.simulate().totals.to_dict()
    assert chosen(totals, wanted) == pytest.approx(wanted, abs=1e-3)
    assert totals.keys() == FIGURES.keys()
    assert chosen(swept(study), row_of_totals(totals)) == pytest.approx(row_of_totals(totals), abs=0.05)
    (coupled,) = gridaccord("couple", tmp_path / "grid", "--json", "--bidding-stores").json["scenarios"]
    assert coupled["totals"] == pytest.approx(totals, abs=0.05)
    assert sum(coupled["curtailed_mwh"].values()) == pytest.approx(totals["curtailed_mwh"])
    assert coupled["region_lmp_weighted"]["east"] == pytest.approx(totals["lmp_weighted"], abs=1e-3)


def test_a_store_is_the_same_in_a_scenario(tmp_path):
    battery = ga.Battery(name="s", bus="b", power_mw=80, energy_mwh=80, efficiency=1, initial=0)
    totals = ga.Study(written(tmp_path, PEAK), stores=[battery]).simulate().totals
    assert chosen(totals, OF_A_STORE) == pytest.approx(OF_A_STORE, abs=1e-3)


def test_a_lossy_link_is_neither_congested_nor_demand(tmp_path):
    folder = written(tmp_path, CASES["lossy link"][0])
    assert not ga.Study(folder).simulate().shadow_prices.any(axis=None)
    cleared = gridaccord("clear", folder, "--json", "--quiet", "--time", "2030-01-01T00:00Z").json
    east = next(region for region in cleared["by_region"] if region["name"] == "east")
    wanted = {"demand_mw": 100, "supply_mw": 0, "loss_mw": 100 / 0.97 - 100, "net_position_mw": -100 / 0.97}
    assert chosen(east, wanted) == pytest.approx(wanted, abs=1e-4)
    assert cleared["totals"]["total_cost"] == pytest.approx(20 * 100 / 0.97)


LOSSY_LINE = {"branches": NO_LINE + "\nab,a,b,0.05,0.2,500", "series": SERIES.format(",demand:a", "100,10", "120,10")}


@pytest.mark.parametrize("keys", [{}, pytest.param({"day_ahead": True}, marks=pytest.mark.slow)])
def test_consumers_get_the_surplus_of_losses_back(tmp_path, keys):
    """No line is full, so consumers pay just the cost of production."""
    result = ga.Study(written(tmp_path, LOSSY_LINE), losses=True, **keys).simulate()
    totals = result.totals
    assert totals["loss_refund"] == pytest.approx(20 * totals["loss_mwh"], rel=0.1)
    assert totals["loss_mwh"] == pytest.approx(0.05 * (100**2 + 120**2) / 100, rel=0.1)
    assert result.regions["congestion_rent"].sum().tolist() == pytest.approx([0, 0], abs=0.01)
    assert totals["consumer_payments"] == pytest.approx(totals["production_cost"], abs=0.01)


def test_elastic_demand_is_a_consumer(tmp_path):
    """The buyers take 100 MW at 20 in both hours, and would have paid 50."""
    tables = {
        "units": UNITS.format("coal") + "\nbuyers,b,heat,-100,0",
        "cost_polynomials": COSTS.format(20) + "\nbuyers,0,50",
        "series": SERIES.format("", 0, 0),
    }
    wanted = {"consumer_surplus": 6000, "consumer_payments": 4000, "producer_surplus": 0, "unit_profits": 0}
    assert chosen(ga.Study(written(tmp_path, tables)).simulate().totals, wanted) == pytest.approx(wanted)


def test_totals_do_not_depend_on_the_chunks(tmp_path, monkeypatch):
    study = ga.Study(written(tmp_path, CASES["store in the case"][0]))
    whole = study.simulate()
    monkeypatch.setattr("gridaccord.simulation.tally._MOST_WAITING", 1)
    divided = study.simulate()
    assert divided.totals.to_dict() == pytest.approx(whole.totals.to_dict())
    assert divided.regions.to_numpy() == pytest.approx(whole.regions.to_numpy())


@pytest.fixture
def with_injected_mwh():
    @figure("injected", "MWh")
    def injected_mwh(tables):
        """Return the energy that resources injected."""
        return tables.by_region(tables.power_mw.clip(min=0)) * tables.hours

    yield
    del FIGURES["injected_mwh"]


@pytest.mark.slow
@pytest.mark.usefixtures("with_injected_mwh")
def test_a_new_figure_needs_one_function(tmp_path):
    study = ga.Study(written(tmp_path, FULL_LINK))
    assert study.simulate().regions["injected_mwh"].sum().to_dict() == {"west": 100, "east": 120}
    assert swept(study)["injected_mwh"] == 220
    assert gridaccord("couple", tmp_path / "grid", "--json").json["scenarios"][0]["totals"]["injected_mwh"] == 220


@pytest.mark.heavy
@pytest.mark.usefixtures("with_injected_mwh")
@pytest.mark.parametrize(
    ("tables", "keys"),
    [
        (FULL_LINK, {}),
        (CASES["store in the case"][0] | {"units": UNITS.format("wind"), "cost_polynomials": COSTS.format(3)}, {}),
        (LOSSY_LINE, {"losses": True, "day_ahead": True}),
    ],
    ids=["full link", "wind and a store", "losses"],
)
def test_a_run_has_the_figures_of_its_study_in_its_currency(tmp_path, tables, keys):
    study = ga.Study(
        written(tmp_path, tables), organizations=1, devices={"meters": 12}, market={"asset": "USD"}, **keys
    )
    result = study.simulate(output=tmp_path / "study", workers=1)
    run = study.run(output=tmp_path / "run", in_process=True)
    assert run.verified
    assert result.currency == "USD"
    assert run.totals == pytest.approx({FIGURES[name].key: result.totals[name] for name in FIGURES}, abs=0.05)
    compared = gridaccord("compare", tmp_path / "run", tmp_path / "study", "-o", tmp_path / "both.html", "--json").json
    assert (compared["currency"], compared["warnings"]) == ("USD", [])
    for gains in compared["gains"]["study"].values():
        assert gains == pytest.approx(dict.fromkeys(gains, 0), abs=0.05)
    assert "EUR" not in gridaccord("compare", tmp_path / "run", tmp_path / "study", "-o", tmp_path / "both.html").out


@pytest.mark.slow
def test_results_say_that_a_scenario_file_makes_demand_flexible(tmp_path):
    folder = written(tmp_path, {})
    (tmp_path / "variant.yaml").write_text("name: variant\ncase: grid\n")
    for name, source in (("bare", folder), ("variant", tmp_path / "variant.yaml")):
        shown = gridaccord("study", source, "-o", tmp_path / name, "--workers", "1").out
        assert ("5 % of the demand is flexible" in shown) == (name == "variant")
    compared = gridaccord("compare", tmp_path / "bare", tmp_path / "variant", "-o", tmp_path / "both.html").out
    assert "variant: 5 % of the demand is flexible" in compared
    assert "bare: 5 %" not in compared
