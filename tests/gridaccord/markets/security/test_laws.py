"""Outages of units and links change no bus, branch or region in results. If they never bind, they change no figure."""

import shutil
from dataclasses import fields

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.studies.sweep.sweeping import run_combination
from tests.gridaccord.markets.support.changes import changed, lines_turned_round, rows_in_another_order
from tests.gridaccord.markets.support.figures import assert_same, differences, simulated
from tests.gridaccord.markets.support.markets import HOURS, MODES, UNIT_COLUMNS, Market, drawn_market, rows
from tests.gridaccord.markets.support.taps import MEMORY
from tests.gridaccord.support import gridaccord
from tests.releases.json_keys import keys
from topology.csv_folder import write_csv_folder

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]

OUTAGES = pd.DataFrame(
    [("block", "unit", "gas"), ("farm", "unit", "wind"), ("pole", "link", "hvdc"), ("sea", "link", "cable")],
    columns=["id", "kind", "element"],
)
NAMING_COLUMNS = ["id", "kind", "unit", "resource", "bus", "from_bus", "to_bus", "region", "name", "buses"]


def without_and_with_rows(seed, mode, emergency_factor, *, losses):
    """Return a market with links, phase shifters, an interface and a reserve.

    A neighbouring grid always runs and has room, so the market starts no unit for the pick-up.
    """
    market = drawn_market(seed, mode)
    lines = market.tables["branches"]
    lines = lines.assign(resistance_pu=0.01, rating_c_mw=lines.rating_a_mw * emergency_factor, shift_deg=[1, 0, 2])
    columns = ["from_bus", "to_bus", "min_mw", "max_mw", "efficiency"]
    links = rows(columns, hvdc=("a", "c", 4, 4, 1), cable=("b", "c", 0, 3, 0.9))
    neighbour = rows(UNIT_COLUMNS, neighbour=("b", "import", -1, 400, 0))
    tables = {
        "units": pd.concat([market.tables["units"], neighbour]),
        "series": market.tables["series"].assign(**{"marginal_cost:neighbour": 171.3}),
        "interfaces": rows(["branch", "min_mw", "max_mw"], south=("ca", -33.3, 33.3)),
        "commitment/reserves": rows(["required_mw"], spin=(7.7,)),
        "commitment/reserve_offers": rows(["up_price"], oil=(1.3,), gas=(2.9,), lake=(4.1,)),
    }
    market = market.with_tables(branches=lines, links=links, **tables).with_keys(security="n-1", losses=losses)
    return market, market.with_tables(contingencies=OUTAGES)


def without_own_lmp(figures):
    assert any(key[0] == "own_lmp" for key in figures)
    return {key: values for key, values in figures.items() if key[0] not in ("own_lmp", "pickup_shares")}


@pytest.mark.heavy(keep=["2-plain-False", "2-plain-True", "7-plain-False"])
@pytest.mark.sample(1, keep=[2])
@pytest.mark.parametrize("losses", [False, True])
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("seed", range(8))
def test_outages_that_never_bind_change_no_figure(seed, mode, losses):
    """The loss of the cable would bind: its losses end too, so the neighbour would have to leave its lowest power."""
    plain, secured = without_and_with_rows(seed, mode, 100, losses=losses)
    plain, secured = map(simulated, (plain, secured.with_tables(contingencies=OUTAGES.query("id != 'sea'"))))
    assert without_own_lmp(secured).keys() == plain.keys()
    assert_same(without_own_lmp(secured), plain)


@pytest.mark.heavy
@pytest.mark.parametrize("more", [{"connection_limits": True}, {"day_ahead": True}], ids=str)
def test_the_outage_of_a_unit_in_a_feeder_changes_no_limit(more, tmp_path):
    case = shutil.copytree(MEMORY, tmp_path / "feeder")
    regions = tmp_path / "regions.csv"
    buses = pd.read_csv(case / "buses.csv")["id"]
    pd.DataFrame({"bus": buses, "region": buses.where(buses == "grid", "village")}).to_csv(regions, index=False)
    markets = (
        Market(case, more | {"voltage": True, "regions": str(regions), "security": one})
        for one in ("n-1", "unit-solar")
    )
    plain, secured = map(simulated, markets)
    assert without_own_lmp(secured).keys() == plain.keys()
    # With a terminal, the slopes of the feeder's voltages differ in their fifth digit.
    assert not differences(without_own_lmp(secured), plain, size=2, price_level=10)


@pytest.mark.heavy
def test_with_a_true_forecast_each_region_has_the_rent_of_one_stage():
    """Only the neighbour picks up."""
    _, market = without_and_with_rows(0, "plain", 0.6, losses=False)
    lacking = dict.fromkeys(name for name in market.tables if name.startswith(("commitment/", "stores")))
    lines = market.tables["branches"]
    market = market.with_tables(branches=lines.assign(rating_a_mw=lines.rating_c_mw))
    units = market.tables["units"]
    units = units.assign(min_mw=units.min_mw.clip(upper=0), pickup_share=1.0 * (units.index == "neighbour"))
    market = market.with_tables(**lacking, units=units).with_keys(security=["units", "link-hvdc"])
    one, two = (market.with_keys(day_ahead=stages).study().simulate() for stages in (False, True))
    assert one.shadow_prices.filter(like="after the outage of unit").any(axis=None)
    pd.testing.assert_frame_equal(two.regions["congestion_rent"], one.regions["congestion_rent"], atol=0.1)


@pytest.mark.heavy
@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(8))
def test_the_pickup_ignores_the_order_of_rows_and_the_direction_of_lines(seed):
    market = drawn_market(seed, "plain").with_tables(stores=None).with_keys(security="units")
    market = market.with_tables(units=market.tables["units"].assign(pickup_share=lambda units: units.max_mw))
    figures = simulated(market)
    assert any("after the outage of unit" in key[1] for key in figures)
    other, expected = changed(market, figures, (lines_turned_round, rows_in_another_order))
    assert_same(simulated(other), expected)


def names_in(table):
    return sorted(table.filter(NAMING_COLUMNS).fillna("").astype(str).itertuples(index=False))


def columns_of(result):
    """Leave out the limits after outages, which have columns only if they bind."""
    frames = {name: getattr(result, name) for name in ("price_parts", *(field.name for field in fields(result)))}
    return {
        name: [column for column in frame if "after the outage" not in column]
        for name, frame in frames.items()
        if isinstance(frame, pd.DataFrame) and name not in ("own_lmp", "pickup_shares")
    }


def printed(command, market, folder, *options):
    write_csv_folder(market.study().case, folder / "case")
    return gridaccord(command, folder / "case", "--security", "n-1", "--losses", *options, "--json", "--quiet").json


def clear(market, folder):
    found = printed("clear", market, folder, "--prices")
    tables = [names_in(pd.DataFrame(found[name])) for name in ("by_region", "prices", "dispatch", "flows", "links")]
    return tables, found["regions"], set(found["bytes_by_sender"])


def couple(market, folder):
    (found,) = printed("couple", market, folder, "--day-ahead", "--output", folder / "out")["scenarios"]
    tables = ("prices", "dispatch", "flows", "stores", "plan", "positions", "day_ahead_prices")
    of_regions = {key for key in keys(found) if key.endswith((".north", ".south", ".all"))}
    assert ".region_lmp_mean.north" in of_regions
    return [names_in(pd.read_csv(folder / "out" / f"{name}.csv")) for name in tables], of_regions


def study(market, folder):
    result = market.with_keys(day_ahead=True).study().simulate(output=folder / "study", workers=1)
    assert gridaccord("report", folder / "study").code == 0
    page = (folder / "study/report.html").read_text()
    return columns_of(result), [name in page for name in (":terminal", "hvdc:from", '"north"')]


def zones(market, folder):
    return columns_of(market.with_keys(commitment=True, losses=False).study().simulate(pricing="flow-based"))


def sweep(market, folder):
    (combination,) = ga.make_sweep("laws", market.study(), {"intervals": [HOURS]}).combinations
    row = run_combination(combination, combination.scenario.read_case())
    assert "error" not in row, row["error"]
    return list(row)


def adequacy(market, folder):
    return list(market.study().adequacy(2, workers=1).regions.index)


def benefit(market, folder):
    result = market.with_keys(changes=[{"change": "link", "id": "hvdc", "max_mw": 8}]).study().benefit(workers=1)
    return list(result.regions.index), list(result.regions)


@pytest.mark.heavy(keep=["clear"])
@pytest.mark.parametrize("way", [clear, couple, study, zones, sweep, adequacy, benefit])
def test_every_way_in_keeps_the_buses_branches_and_regions(way, tmp_path):
    plain, secured = without_and_with_rows(0, "plain", 1, losses=True)
    assert way(secured, tmp_path / "secured") == way(plain, tmp_path / "plain")
