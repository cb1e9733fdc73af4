"""The tutorial, and the pages of the examples that it and the guides lead to, show the amounts that follow by hand."""

from __future__ import annotations

import re
from itertools import product
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from tests.docs import pictures
from tests.docs.pages import blocks, walk
from tests.examples.five_buses import DEMAND_MW, WIND_MW, cleared, cost_eur, room_at_ridge_mw
from tests.examples.page_law import broken_laws
from tests.examples.support import EXAMPLES, by_interval, proves, series, simulated, table, text_of
from tests.examples.surprises import surprises_in
from tests.gridaccord.test_report import embedded, in_a_browser
from tests.support.installed import Installed

WALK = ["tutorial", "examples/five_buses/README", "examples/strategies/README"]
TEXT = text_of(*WALK, "guides/python", "examples/tie_line/README")


@pytest.mark.slow
@proves("five_buses/day.yaml")
def test_each_resource_of_the_first_run_is_paid_its_energy_at_its_price(tmp_path: Path) -> None:
    study = ga.Study(EXAMPLES / "five_buses/day.yaml", strict=True, organizations=1)
    study.run(output=tmp_path / "first", in_process=True)
    assert surprises_in(tmp_path) == []
    check_first_run(tmp_path / "first")


@pytest.mark.slow
def test_a_reader_gets_what_the_pages_show_without_ray(tmp_path: Path, installed: Installed) -> None:
    walk(WALK, tmp_path, installed, without_ray=True)
    check_first_run(tmp_path / "results/first")
    assert broken_laws(tmp_path) == []


@pytest.mark.slow
@pytest.mark.processes
def test_the_first_run_pays_the_same_on_ray(walked: Path) -> None:
    check_first_run(walked / "results/first")


def check_first_run(run: Path) -> None:
    dispatch, prices = cleared()
    paid_eur = by_interval(table(run, "bills"), "paid_micro") / 1e6
    expected = {f"load-{bus}": -DEMAND_MW[bus] * prices[bus] for bus in DEMAND_MW}
    expected |= {"unit-steam": 22 * dispatch.steam, "unit-diesel": 64 * dispatch.diesel, "unit-turbine": 0 * WIND_MW}
    expected["unit-breeze"] = WIND_MW * prices.town
    assert paid_eur.to_numpy() == pytest.approx(pd.DataFrame(expected)[paid_eur.columns].to_numpy(), abs=0.01)
    assert f"total cost {cost_eur(dispatch):,.2f} EUR" in TEXT
    assert f"[{cost_eur(dispatch):.0f}.0, {(DEMAND_MW * prices[DEMAND_MW.columns]).sum(axis=None):.0f}.0]" in TEXT


@pytest.mark.slow
def test_the_battery_saves_what_the_lines_let_it_buy_back(tmp_path: Path) -> None:
    """The battery loses a tenth in a full cycle."""
    bought_mwh = room_at_ridge_mw().clip(upper=40).sum()
    saving_eur = bought_mwh * (0.9 * 64 - 22)
    assert f"replaces {0.9 * bought_mwh:.1f} MWh" in TEXT
    assert f"charges {bought_mwh:.1f} MWh" in TEXT
    assert f"the battery saves {saving_eur:,.0f} EUR" in TEXT
    (scenario,) = (block.text for block in blocks("tutorial") if block.file == "battery.yaml")
    (tmp_path / "battery.yaml").write_text(scenario.replace("examples/", f"{EXAMPLES}/"))
    result = ga.Study(tmp_path / "battery.yaml").simulate()
    assert result.totals["total_cost"] == pytest.approx(cost_eur(cleared()[0]) - saving_eur, abs=0.01)
    assert str(result.dispatch["battery-ridge"].round(1).tolist()) in TEXT
    assert result.diagnostics == ()


def test_wider_tie_lines_replace_diesel() -> None:
    assert f"[{cost_eur(cleared(0.5)[0]):.0f}.0, {cost_eur(cleared()[0]):.0f}.0," in TEXT


@pytest.mark.slow
@pytest.mark.processes
def test_diesel_fills_the_gap_of_the_failed_line(walked: Path) -> None:
    """At 9:00, the valley takes 128 + 48 MW. The wind gives 60, and the other line 70."""
    second_hour = by_interval(table(walked / "results/failures", "bills"), "credit_eur").iloc[1]
    battery_mw = by_interval(table(walked / "results/failures", "bills"), "metered_mwh")["battery-ridge"].iloc[1]
    assert second_hour["unit-diesel"] == pytest.approx(64 * (128 + 48 - 60 - 70 - battery_mw), abs=0.01)
    assert second_hour["load-town"] == pytest.approx(-64 * 128, abs=0.01)


@pytest.mark.slow
@pytest.mark.processes
@proves("strategies/learn_on_ray.py")
def test_the_learned_profit_is_the_mark_up_on_what_steam_still_sells(walked: Path) -> None:
    """Steam now asks 35, after 350 MW of cheaper units. It sells the rest of the demand, up to its 150 MW."""
    sold_mwh = sum(min(150, 550 * factor - 350) for factor in (0.8, 1.0, 0.9, 1.1, 0.8, 1.0))
    mark_up, profit = re.search(r"steam: mark-up (\d+), profit ([\d,]+) ", (walked / "output").read_text()).groups()
    assert int(profit.replace(",", "")) / sold_mwh == pytest.approx(int(mark_up), abs=0.5)
    assert 32 < 20 + int(mark_up) < 36, "between the engine's cost and the diesel's"


NORTH_SOUTH = series("tie_line/grid")
UNITS = pd.read_csv(EXAMPLES / "tie_line/grid/units.csv", index_col="id")
COSTS = pd.read_csv(EXAMPLES / "tie_line/grid/cost_polynomials.csv", index_col="unit").c1.reindex(UNITS.index).fillna(0)
IS_NORTH = UNITS.bus != "city"


def merit_order(available_mw: pd.DataFrame, demand_mw: pd.Series) -> tuple[pd.DataFrame, pd.Series]:
    """Return the MW of each unit and the price, if the cheapest units serve the demand."""
    ordered = available_mw[COSTS[available_mw.columns].sort_values().index]
    cheaper_mw = ordered.cumsum(axis=1) - ordered
    dispatch = cheaper_mw.rsub(demand_mw, axis=0).clip(0, ordered)
    return dispatch, ((dispatch > 1e-9) * COSTS[ordered.columns]).max(axis=1)


def two_regions(limit_mw: float) -> dict[str, float]:
    """Trade what one merit order asks for, up to the limit. Then each region has its own merit order."""
    available_mw = pd.DataFrame({unit: NORTH_SOUTH.get(f"available:{unit}", mw) for unit, mw in UNITS.max_mw.items()})
    north_mw = NORTH_SOUTH["demand:port"]
    south_mw = NORTH_SOUTH["demand:city"]
    together, common_price = merit_order(available_mw, north_mw + south_mw)
    wanted_mw = together.loc[:, IS_NORTH].sum(axis=1) - north_mw
    flow_mw = wanted_mw.clip(-limit_mw, limit_mw)
    sums = {"cost": 0.0, "curtailed": 0.0, "rent": 0.0}
    for region, is_own, demand_mw, sign in (("north", IS_NORTH, north_mw, 1), ("south", ~IS_NORTH, south_mw, -1)):
        dispatch, own_price = merit_order(available_mw.loc[:, is_own], demand_mw + sign * flow_mw)
        price = own_price.where(flow_mw != wanted_mw, common_price)
        cost = (dispatch @ COSTS[dispatch.columns]).sum()
        sums["cost"] += cost
        sums["curtailed"] += (available_mw - dispatch).loc[:, is_own & (COSTS == 0)].to_numpy().sum()
        sums["rent"] -= sign * flow_mw @ price
        sums[f"{region} consumers"] = -demand_mw @ price
        sums[f"{region} producers"] = (demand_mw + sign * flow_mw) @ price - cost
    return sums


def shown_numbers(row: str, count: int) -> list[float]:
    numbers = re.findall(r"[+-]?\d[\d,.]*", TEXT.partition(row)[2])[:count]
    return [float(number.replace(",", "")) for number in numbers]


@pytest.mark.slow
@proves("tie_line/base.yaml", "tie_line/line.yaml")
def test_the_second_line_saves_what_two_merit_orders_give() -> None:
    base = pd.Series(two_regions(200))
    line = pd.Series(two_regions(400))
    for file, by_hand in (("tie_line/base.yaml", base), ("tie_line/line.yaml", line)):
        assert simulated(file).totals["total_cost"] == pytest.approx(by_hand.cost, abs=1)
    gain = line - base
    for row, name in (("total cost EUR", "cost"), ("curtailed MWh", "curtailed")):
        assert shown_numbers(row, 3) == pytest.approx([base[name], line[name], gain[name]], abs=1)
    annuity_years = (1 - 1.04**-25) / 0.04
    present_value = -gain.cost * 8760 / 672 * annuity_years - 300e6
    assert shown_numbers("net present value", 1) == [round(present_value / 1e6, -1)], "in millions, to two digits"
    for region, row in (("north", "together north"), ("south", " south +")):
        expected = [gain[f"{region} consumers"], gain[f"{region} producers"], 0, gain.rent / 2]
        assert shown_numbers(row, 4) == pytest.approx(expected, rel=0.002)


def lole_h(circuits: int) -> float:
    """Add up the chance of a shortage in each hour, over all states of the units and the tie-lines."""
    thermal = UNITS.dropna(subset="outage_rate")
    sizes_mw = np.array([*thermal.max_mw, *[200] * circuits])
    rates = np.array([*thermal.outage_rate, *[0.005] * circuits])
    places = np.array([*thermal.bus, *["tie"] * circuits])
    works = np.array(list(product((True, False), repeat=len(rates))))
    north_mw, south_mw, tie_mw = (works @ (sizes_mw * (places == place))[:, None] for place in ("port", "city", "tie"))
    spare_north_mw = north_mw + (NORTH_SOUTH["available:wind"] - NORTH_SOUTH["demand:port"]).to_numpy()
    spare_south_mw = south_mw + (NORTH_SOUTH["available:solar"] - NORTH_SOUTH["demand:city"]).to_numpy()
    is_short = (spare_north_mw + spare_south_mw < 0) | (np.minimum(spare_north_mw, spare_south_mw) < -tie_mw)
    return np.where(works, 1 - rates, rates).prod(axis=1) @ is_short.sum(axis=1)


def test_the_sampled_loss_of_load_is_near_the_exact_one() -> None:
    base_h, base_error_h, line_h, line_error_h = shown_numbers("LOLE h", 4)
    assert base_h == pytest.approx(lole_h(1), abs=3 * base_error_h)
    assert line_h == pytest.approx(lole_h(2), abs=3 * line_error_h)


@pytest.mark.slow
@pytest.mark.processes
@in_a_browser
def test_the_pages_of_the_runs_on_ray_keep_the_law_and_state_the_cost_of_the_faults(walked: Path) -> None:
    assert broken_laws(walked) == []
    stated = embedded(walked / "results/failures")["fault_cost"]
    assert f"Production costs {stated['without']:,.0f} EUR instead of" in TEXT
    assert f"the faults cost {stated['cost']:,.0f} EUR" in TEXT


@pytest.mark.slow
@pytest.mark.processes
@in_a_browser
def test_the_picture_has_the_figures_of_the_run_with_faults(walked: Path, tmp_path: Path, pytestconfig) -> None:
    folder = pictures.PICTURES if pytestconfig.getoption("--rewrite") else tmp_path
    today = pictures.take(walked / "results/failures", folder / "tutorial.png")
    assert pictures.figures_in(pictures.PICTURES / "tutorial.png") == pytest.approx(today, rel=1e-4, abs=0.01)
