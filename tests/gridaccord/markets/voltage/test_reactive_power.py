"""A load pays for the effect of its reactive power, but no unit does. Results name a head beyond its limits."""

import pandas as pd
import pytest

from tests.gridaccord.markets.support.warned_amounts import lane
from tests.support.diagnostics import raised

pytestmark = pytest.mark.filterwarnings("ignore")


@pytest.mark.parametrize(("demand_mvar", "lowest_pu", "load_price"), [(1, 0.97, 201), (-1, 0.99, 105)])
def test_a_unit_gets_the_price_of_active_power_beside_a_load_with_reactive_power(
    tmp_path, demand_mvar, lowest_pu, load_price
):
    """A MW at the end is worth 150. A var lowers the voltage as much as a watt, so half a var adds about 50."""
    study = lane(tmp_path, demand_mvar, lowest_pu).study().simulate()
    assert study.payments["plant"].item() == pytest.approx(15, abs=0.01)
    assert study.lmp.iloc[0].to_dict() == pytest.approx({"head": 50, "end": 150, "next": 150}, abs=0.05)
    assert study.own_lmp["load-end"].item() == pytest.approx(load_price, abs=1.5)
    assert [*study.flows] == ["lane", "spur"]
    assert not study.warnings


def test_a_load_without_reactive_power_has_the_price_of_its_bus(tmp_path):
    study = lane(tmp_path, 0, 0.97).study().simulate()
    assert study.payments["load-end"].item() == pytest.approx(-2 * 150, abs=0.1)
    assert study.own_lmp.empty


@pytest.mark.slow
@pytest.mark.heavy(keep=["bids"])
@pytest.mark.parametrize("keys", [{}, {"day_ahead": True}, {"bid_in_parent": ["lane"]}], ids=["hub", "ahead", "bids"])
def test_a_run_has_both_prices_under_the_names_of_the_real_buses(tmp_path, keys):
    market = lane(tmp_path, 1, 0.97).with_keys(**keys)
    (tmp_path / "lane/buses.csv").write_text("id,demand_mw,area\nhead,0,grid\nend,2,lane\nnext,0,lane\n")
    study = market.study().simulate()
    assert study.payments[["plant", "load-end"]].iloc[0].tolist() == pytest.approx([15, -402], rel=0.002)
    assert market.run(tmp_path).prices.to_numpy() == pytest.approx(study.prices.to_numpy(), abs=0.05)
    tables = {file.stem: pd.read_parquet(file) for file in (tmp_path / "run").glob("*/*.parquet")}
    rows = tables["dispatch"].set_index("resource").loc[["unit-plant", "load-end"]]
    assert rows["bus"].tolist() == ["end", "end"]
    assert rows["lmp_eur_per_mwh"].tolist() == pytest.approx([150, 201], rel=0.002)
    assert [name for name, table in tables.items() if "load-site" in table.to_csv()] == []


def run_on_old_terms(monkeypatch, market, folder):
    for module in ("gridaccord.planning.market", "coordinator.node.setup.interval_genesis"):
        monkeypatch.setattr(f"{module}.with_needed_sites", lambda case, _: case)
    return market.run(folder)


ON_OLD_TERMS = {
    "hub": {},
    "losses and outages": {"losses": True, "security": "n-1"},
    "bids": {"bid_in_parent": ["lane"], "losses": True},
    "curve": {"groups": 2},
}


@pytest.mark.slow
@pytest.mark.heavy(keep=["curve"])
@pytest.mark.parametrize("keys", ON_OLD_TERMS.values(), ids=ON_OLD_TERMS)
def test_chains_add_the_site_that_their_terms_lack(monkeypatch, tmp_path, keys):
    """The terms of release 0.10.0 have no load sites. The load also follows the voltage, and its bus has a shunt."""
    market = lane(tmp_path, 1, 0.97).with_keys(**keys)
    (tmp_path / "lane/buses.csv").write_text(
        "id,demand_mw,shunt_mw,area\nhead,0,0,grid\nend,2,0.1,lane\nnext,0,0,lane\n"
    )
    (tmp_path / "lane/ac/load_models.csv").write_text("id,impedance_p,impedance_q\nend,0.5,0.5\n")
    study = market.study().simulate()
    run = run_on_old_terms(monkeypatch, market, tmp_path)
    assert run.dispatch.to_numpy() == pytest.approx(study.dispatch[run.dispatch.columns].to_numpy(), abs=1e-3)
    assert run.prices.to_numpy() == pytest.approx(study.prices.to_numpy(), abs=0.05)
    tables = {file.stem: pd.read_parquet(file) for file in (tmp_path / "run").glob("*/*.parquet")}
    paid = tables["dispatch"].set_index("resource").loc[["unit-plant", "load-end"], "lmp_eur_per_mwh"]
    assert paid.tolist() == pytest.approx([150, study.own_lmp["load-end"].item()], abs=0.05)
    assert paid["load-end"] > 180
    assert [name for name, table in tables.items() if "load-site" in table.to_csv()] == []


@pytest.mark.slow
def test_a_suspended_region_with_an_added_site_keeps_its_voltage_and_buys_its_losses(monkeypatch, tmp_path):
    faults = [{"kind": "silent", "interval": 0, "region": "lane"}]
    market = lane(tmp_path, 1, 0.97).with_keys(losses=True, faults=faults)
    (tmp_path / "lane/buses.csv").write_text("id,demand_mw,area\nhead,0,grid\nend,2,lane\nnext,0,lane\nfar,0,far\n")
    branches = tmp_path / "lane/branches.csv"
    branches.write_text(branches.read_text() + "tie,head,far,0,0.01,10\n")
    (tmp_path / "lane/units.csv").write_text((tmp_path / "lane/units.csv").read_text() + "idle,far,0,0,false\n")
    run = run_on_old_terms(monkeypatch, market, tmp_path)
    assert run.tables["voltages"].to_pandas().voltage_pu.min() > 0.9699
    assert "unbought-losses" not in {diagnostic.code for diagnostic in run.diagnostics}


def flexible_lane(folder, plant_bus, plant_cost):
    """A MW of a unit at the end is worth 100, and one of the load 130. The load's last flexible step bids 120."""
    market = lane(folder, 1, 0.97).with_keys(devices={"flexible_share": 0.15})
    units = folder / "lane/units.csv"
    units.write_text(units.read_text().replace("plant,end", f"plant,{plant_bus}"))
    (folder / "lane/cost_polynomials.csv").write_text(f"unit,c0,c1\ngrid,0,40\nplant,0,{plant_cost}\nengine,0,100\n")
    return market


@pytest.mark.parametrize("follows_voltage", [False, True])
@pytest.mark.parametrize(("plant_cost", "plant_mw"), [(95, 0.1), (110, 0), (125, 0), (140, 0)])
def test_a_unit_beside_a_load_runs_as_it_would_next_door(tmp_path, plant_cost, plant_mw, follows_voltage):
    """The plant's power is worth 100, although the load would pay 130."""
    results = []
    for bus in ("end", "next"):
        market = flexible_lane(tmp_path / bus, bus, plant_cost)
        if follows_voltage:
            (tmp_path / bus / "lane/ac/load_models.csv").write_text("id,impedance_p,impedance_q\nend,1,1\n")
        results.append(market.study().simulate())
    shared, apart = results
    assert shared.dispatch["plant"].item() == pytest.approx(plant_mw, abs=1e-4)
    assert shared.totals["total_cost"] == pytest.approx(apart.totals["total_cost"], abs=0.05)


@pytest.mark.parametrize(("limits_mvar", "excess_mvar"), [("-1,1.7", 0), ("-1,1.5", 0.105), ("1.8,2", 0.195)])
def test_a_head_is_named_only_beyond_its_reactive_limits(tmp_path, limits_mvar, excess_mvar):
    """The end takes 1 Mvar, the lane loses 0.105, and a load at the head takes 0.5."""
    market = lane(tmp_path, 1, 0.9)
    (tmp_path / "lane/ac/units.csv").write_text(f"id,min_mvar,max_mvar\ngrid,{limits_mvar}\nplant,0,0\nengine,0,0\n")
    (tmp_path / "lane/series.csv").write_text("time,demand:head,demand_mvar:head\n2030-01-07T07:00:00+00:00,1,0.5\n")
    found = [text for text in market.study().simulate().diagnostics if "reactive limits" in text]
    sizes_mvar = [float(text.partition("by up to ")[2].split()[0]) for text in found]
    assert sizes_mvar == pytest.approx([excess_mvar] if excess_mvar else [], abs=0.001)


@pytest.mark.slow
def test_a_run_without_other_incidents_names_a_head_beyond_its_limits(tmp_path):
    """The end takes 1 Mvar, and the lane loses 0.1."""
    market = lane(tmp_path, 1, 0.9)
    (tmp_path / "lane/ac/units.csv").write_text("id,min_mvar,max_mvar\ngrid,-1,0.5\nplant,0,0\nengine,0,0\n")
    assert "by up to 0.60" in raised("feeder-head-limits-ignored", market.run(tmp_path).diagnostics)
