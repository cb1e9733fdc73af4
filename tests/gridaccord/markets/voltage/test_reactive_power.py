"""A study and a run name reactive power that enters a price, or exceeds the limits of a head."""

import pytest

from tests.gridaccord.markets.support.warned_amounts import in_both_ways, lane
from tests.support.diagnostics import raised

pytestmark = pytest.mark.filterwarnings("ignore")


@pytest.mark.heavy
@pytest.mark.parametrize("demand_mvar", [0, 1])
def test_a_unit_that_gets_the_price_of_its_neighbours_reactive_power_gets_a_warning(tmp_path, demand_mvar):
    """A MW at the end is worth 150. A var lowers the voltage as much as a watt, so half a var adds half of 100."""
    study, texts = in_both_ways(lane(tmp_path, demand_mvar, 0.97), tmp_path)
    assert study.lmp["end"].item() == pytest.approx(150 + 50 * demand_mvar, abs=2)
    assert [text[:9] for text in texts] == ["units get"] * demand_mvar
    for text in texts:
        assert float(text.split()[2]) == pytest.approx(study.payments["plant"].item() - 0.1 * 150, abs=0.05)
        assert raised("reactive-power-in-price", study.diagnostics).subjects == ("end",)


def test_a_unit_that_gets_too_little_beside_a_capacitive_load_gets_a_warning(tmp_path):
    """The engine next door shows that the plant's 0.1 MW are worth 15."""
    study = lane(tmp_path, -1, 0.99).study().simulate()
    text = raised("reactive-power-in-price", study.diagnostics)
    assert float(text.split()[2]) == pytest.approx(15 - study.payments["plant"].item(), abs=0.05)


def flexible_lane(folder, plant_bus, plant_cost):
    """A MW of a unit at the end is worth 100, and one of the load 130. The load's last flexible step bids 120."""
    market = lane(folder, 1, 0.97).with_keys(devices={"flexible_share": 0.15})
    units = folder / "lane/units.csv"
    units.write_text(units.read_text().replace("plant,end", f"plant,{plant_bus}"))
    (folder / "lane/cost_polynomials.csv").write_text(f"unit,c0,c1\ngrid,0,40\nplant,0,{plant_cost}\nengine,0,100\n")
    return market


def savings(texts):
    return [float(text.partition("save about ")[2].split()[0]) for text in texts if "another dispatch" in text]


@pytest.mark.parametrize(("plant_cost", "saving"), [(95, 0), (110, 1.0), (125, 2.5), (140, 0)])
def test_a_unit_that_runs_only_at_the_price_of_its_neighbour_gets_a_warning(tmp_path, plant_cost, saving):
    """The plant's 0.1 MW are worth 10. With a bus of its own, the plant runs only if they cost less."""
    shared = flexible_lane(tmp_path / "shared", "end", plant_cost).study().simulate()
    apart = flexible_lane(tmp_path / "apart", "next", plant_cost).study().simulate()
    assert shared.totals["total_cost"] - apart.totals["total_cost"] == pytest.approx(saving, abs=0.05)
    assert savings(shared.diagnostics) == pytest.approx([saving] if saving else [], abs=0.05)
    assert savings(apart.diagnostics) == []


@pytest.mark.parametrize(("plant_mw", "plant_cost", "saving"), [(0.1, 110, 1.0), (2, 80, 0)])
def test_the_saving_counts_that_a_load_depends_on_its_voltage(tmp_path, plant_mw, plant_cost, saving):
    """The large plant sets the price at its bus, so a wrong slope would show as a saving."""
    results = []
    for bus in ("end", "next"):
        market = flexible_lane(tmp_path / bus, bus, plant_cost)
        units = tmp_path / bus / "lane/units.csv"
        units.write_text(units.read_text().replace(",0,0.1,", f",0,{plant_mw},"))
        (tmp_path / bus / "lane/ac/load_models.csv").write_text("id,impedance_p,impedance_q\nend,1,1\n")
        results.append(market.study().simulate())
    shared, apart = results
    assert shared.totals["total_cost"] - apart.totals["total_cost"] == pytest.approx(saving, abs=0.05)
    assert savings(shared.diagnostics) == pytest.approx([saving] if saving else [], abs=0.05)


@pytest.mark.heavy
def test_a_run_names_the_same_saving(tmp_path):
    _, texts = in_both_ways(flexible_lane(tmp_path, "end", 110), tmp_path)
    assert savings(texts) == pytest.approx([1.0], abs=0.05)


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
