"""Late wind: the park buys back what it lacks, and a perfect forecast comes close to an independent optimum."""

from __future__ import annotations

import re
from pathlib import Path

import highspy
import pytest

from tests.examples.page_law import broken_laws
from tests.examples.support import by_interval, proves, series, table, text_of
from tests.gridaccord.test_report import in_a_browser, opened

pytestmark = pytest.mark.slow

WALK = ["examples/wind/README"]
TEXT = text_of(*WALK)
FORECAST = series("wind/grid").astype(float)
WIND_MW = series("wind/grid", "actual")["available:park"]
UNITS = {
    # lowest and highest MW, ramp, EUR per hour, per MWh and per start, least hours on and off
    "steam": (70, 160, 50, 900, 32, 9000, 8, 8),
    "cycle": (80, 200, 120, 1200, 55, 4000, 5, 4),
    "turbine": (10, 120, 120, 400, 115, 500, 1, 1),
}
RESERVES_MW = {"steam": 30, "cycle": 60, "turbine": 60}


def least_cost_eur() -> float:
    """Solve the textbook unit commitment for all three days at once, with the actual wind and 40 MW of reserve."""
    program = highspy.Highs()
    program.silent()
    hours = range(len(WIND_MW))
    diesel = [program.addVariable(0, 150, obj=240) for _ in hours]
    wind = [program.addVariable(0, mw, obj=1) for mw in WIND_MW]
    supply = {"coast": [1 * mw for mw in wind], "city": [1 * mw for mw in diesel]}
    held = [[] for _ in hours]
    for name, (low_mw, high_mw, ramp_mw, per_h, per_mwh, per_start, up_h, down_h) in UNITS.items():
        on = [program.addBinary(obj=per_h) for _ in hours]
        starts = [program.addVariable(0, 1, obj=per_start) for _ in hours]
        power = [program.addVariable(0, high_mw, obj=per_mwh) for _ in hours]
        for hour in hours:
            before = [1, *on]
            reserve = program.addVariable(0, RESERVES_MW[name])
            held[hour].append(reserve)
            program.addConstrs(power[hour] >= low_mw * on[hour], power[hour] + reserve <= high_mw * on[hour])
            program.addConstr(starts[hour] >= on[hour] - before[hour])
            program.addConstr(sum(starts[max(0, hour - up_h + 1) : hour + 1]) <= on[hour])
            program.addConstr(
                sum(starts[max(0, hour - down_h + 1) : hour + 1]) + before[max(0, hour - down_h + 1)] <= 1
            )
            if hour:
                leap_mw = max(0, low_mw - ramp_mw)
                program.addConstr(power[hour] - power[hour - 1] <= ramp_mw + leap_mw * (1 - on[hour - 1]))
                program.addConstr(power[hour - 1] - power[hour] <= ramp_mw + leap_mw * (1 - on[hour]))
            supply["coast" if name == "steam" else "city"][hour] += power[hour]
    for hour in hours:
        program.addConstr(sum(held[hour]) >= 40)
        flow = program.addVariable(-300, 300)
        program.addConstr(supply["coast"][hour] - flow == FORECAST["demand:coast"].iloc[hour])
        program.addConstr(supply["city"][hour] + flow == FORECAST["demand:city"].iloc[hour])
    program.minimize()
    return program.getObjectiveValue()


@proves("wind/better_forecast.py")
def test_a_perfect_forecast_costs_little_more_than_the_optimum(walked: Path) -> None:
    """The market plans day by day."""
    shown = re.search(r"production_cost +(\d+) +(\d+) +(\d+)", (walked / "output").read_text(encoding="utf-8"))
    wrong_eur, half_wrong_eur, perfect_eur = map(int, shown.groups())
    assert 1 <= perfect_eur / least_cost_eur() < 1.005
    assert perfect_eur < half_wrong_eur < wrong_eur
    assert f"saves {100 * (1 - perfect_eur / wrong_eur):.0f} %" in TEXT


@proves("wind/morning.yaml")
def test_the_park_sells_its_forecast_and_buys_back_what_it_lacks(walked: Path) -> None:
    run = walked / "late-wind"
    sold = table(run, "positions").query("resource == 'unit-park'").set_index("interval")
    bills = table(run, "bills")
    park = bills[bills.resource == "unit-park"].set_index("interval")
    assert len(park) == 12
    assert (sold.position_mw <= FORECAST["available:park"].to_numpy()[:12] + 1e-6).all()
    assert (park.metered_mwh <= WIND_MW.to_numpy()[:12] + 1e-6).all()
    lacking_mwh = sold.position_mw - park.metered_mwh
    assert lacking_mwh.max() > 100
    expected_eur = sold.position_mw * sold.price_eur_per_mwh - lacking_mwh * park.lmp_eur_per_mwh
    assert list((park.paid_micro + sold.amount_micro) / 1e6) == pytest.approx(list(expected_eur), abs=0.01)
    demand_mw = FORECAST.filter(like="demand").sum(axis=1).iloc[:12]
    assert list(by_interval(bills, "metered_mwh").filter(like="unit-").sum(axis=1)) == pytest.approx(list(demand_mw))


@in_a_browser
def test_the_report_draws_both_stages(walked: Path, tmp_path: Path) -> None:
    text, complaints = opened(walked / "late-wind/report.html", tmp_path)
    assert complaints == []
    charts = ("forecast and actual", "prices of both stages", "actual less planned cost", "power of each running unit")
    assert all(f'aria-label="{chart}' in text for chart in charts)


@in_a_browser
def test_the_pages_keep_the_law(walked: Path) -> None:
    assert broken_laws(walked) == []
