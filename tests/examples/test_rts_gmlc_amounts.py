"""The figures of the RTS-GMLC example are those of an independent program. CI runs `feeders.yaml` on chains."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import yaml

import gridaccord as ga
from gridaccord.planning.schedules import planning
from tests.docs import pictures
from tests.examples.lost_power import Grid, Result, excess_after_outages, result_of_run
from tests.examples.page_law import broken_laws, summary_of
from tests.examples.rts import flows_after_outages_mw, lines_of, optimum, read
from tests.examples.support import EXAMPLES, proves, simulated, table, text_of

pytestmark = pytest.mark.slow

WALK = ["examples/rts_gmlc/README"]
ANNOUNCED = {"reserve is not held": "the market holds no reserve"}
JANUARY = "2020-01-27"
JULY = "2020-07-06-ties-0.4"


@pytest.mark.parametrize("case", [JANUARY, JULY])
def test_the_table_of_the_readme_has_the_optimum(walked: Path, case: str) -> None:
    hours = optimum(case)
    output = (walked / "output").read_text(encoding="utf-8")
    costs_eur = [float(line.split()[1].replace(",", "")) for line in output.splitlines() if "EUR in 48 h" in line]
    assert costs_eur[case == JULY] == pytest.approx(hours.cost_eur.sum(), rel=1e-7)
    areas = read(case, "buses").set_index("id").area
    means = hours.prices.mean().groupby(areas).mean()
    curtailed_gwh = hours.free_mw.sum() / 1000
    for cell in (
        f"{hours.binding[read(case, 'tie_lines').id].any(axis=1).sum()} of 48",
        f"{hours.prices.min(axis=None):.2f} to {hours.prices.max(axis=None):.2f} |",
        ", ".join(f"{mean:.2f}" for mean in means),
        f"{curtailed_gwh:.2f} GWh" if curtailed_gwh > 1e-6 else "sun at 324 | nothing",
    ):
        assert cell in text_of(*WALK)


@proves("rts_gmlc/day.yaml")
def test_the_main_scenario_has_the_optimal_prices() -> None:
    result = simulated("rts_gmlc/day.yaml", ANNOUNCED, intervals=6)
    hours = optimum(JANUARY, hours=6)
    assert result.totals["production_cost"] == pytest.approx(hours.cost_eur.sum())
    assert result.prices[hours.prices.columns].to_numpy() == pytest.approx(hours.prices.to_numpy(), abs=1e-3)


@proves("rts_gmlc/secure_day.yaml", "rts_gmlc/evening.yaml")
@pytest.mark.parametrize("name", ["secure_day", "evening"])
def test_the_secure_hours_survive_outages_produce_their_losses_and_keep_minimums(name) -> None:
    announced = {
        "split the grid": "unless that splits the grid",
        "covers only branches": "the outage of a unit or link",
    }
    result = simulated(f"rts_gmlc/{name}.yaml", announced, intervals=2, look_ahead_h=0)
    lines = lines_of(JANUARY)
    units = read(JANUARY, "units").set_index("id")
    for time, flows_mw in result.flows.iterrows():
        after_mw = flows_after_outages_mw(JANUARY, flows_mw)
        assert after_mw.shape == (120, 120 - 2)
        assert after_mw.abs().div(lines.rating_c_mw, axis=0).max(axis=None) < 1.0001
        losses_mw = lines.resistance_pu @ flows_mw[lines.index] ** 2 / 100
        assert result.dispatch.loc[time].sum() == pytest.approx(losses_mw, rel=0.05)
        running_mw = result.dispatch.loc[time, units.index][lambda mw: mw > 1e-6]
        assert (running_mw >= units.min_mw[running_mw.index] - 1e-6).all()


@pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")
def test_the_evening_costs_little_more_than_its_bound() -> None:
    """The cheapest known plan of the evening costs 278,061, so no true bound is higher."""
    result = ga.Study(EXAMPLES / "rts_gmlc/evening.yaml").simulate()
    cost = result.totals["production_cost"]
    assert cost <= 278_200
    assert 0.995 * cost < cost - result.cost_errors["plans"] <= 278_061
    assert "prices-without-ramps" not in [diagnostic.code for diagnostic in result.diagnostics]


def assert_survives_each_outage(result: Result) -> None:
    excess = excess_after_outages(Grid(EXAMPLES / "rts_gmlc" / JANUARY), result)
    assert (excess.groupby("interval").size() > 120 + 20).all(), "each line and each running unit fails"
    assert excess[["line_mw", "responder_mw"]].max(axis=None) < 1e-3


@pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")
def test_a_feeder_with_voltages_leaves_the_bound_of_the_evening_true(monkeypatch) -> None:
    """The cheapest known plan costs 282,657."""
    stages = []
    plan_day = planning.plan_day
    monkeypatch.setattr(planning, "plan_day", lambda *arguments: stages.append(plan_day(*arguments)) or stages[-1])
    result = ga.Study(EXAMPLES / "rts_gmlc/feeders.yaml").simulate()
    assert_survives_each_outage(Result(result.dispatch, result.flows, result.pickup_shares))
    assert (result.security.verdict, result.totals["shed_mwh"]) == ("secure", 0)
    assert result.prices.mean(axis=1).max() < 30, "a few kW of missing room would set a scarcity price"
    cost = result.totals["production_cost"]
    turn = stages[-1].planned["ash"].turn
    assert turn.cost_micro / 1e6 == pytest.approx(cost, rel=2e-4)
    assert 0.995 * cost < turn.bound_micro / 1e6 <= 282_657
    shown = pictures.figures_in(pictures.DOCS / "report.png")
    paid = result.totals["consumer_payments"]
    assert (shown["total_cost_eur"], shown["paid/consumers"]) == pytest.approx((cost, paid), rel=1e-3), "take it anew"


def lane_flow(dispatch_mw: pd.Series) -> tuple[list[float], float]:
    """Return the voltages from `ash-0` to `ash-4`, and the losses in MW, by sweeps up and down the lane."""
    impedances_pu = np.array([2.9 + 9.6j, *[32 + 12.5j] * 4]) / 100
    powers_mw = np.array([0, *(dispatch_mw[f"load-ash-00{number}"] for number in range(1, 5))])
    powers_mw[-1] += dispatch_mw["battery-ash"]
    voltages_pu = np.full(5, 1.03 + 0j)
    for _ in range(20):
        currents_pu = np.conj(powers_mw / voltages_pu)[::-1].cumsum()[::-1]
        voltages_pu = 1.03 + (impedances_pu * currents_pu).cumsum()
    return abs(voltages_pu).tolist(), impedances_pu.real @ abs(currents_pu) ** 2


@proves("rts_gmlc/feeders.yaml")
@pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")
def test_the_voltage_curtails_the_last_roof_and_the_battery_sells_its_sun_at_the_peak() -> None:
    """The tests above have the plans."""
    result = ga.Study(EXAMPLES / "rts_gmlc/feeders.yaml", intervals=3, commitment=False, strict=True).simulate()
    lane = [f"ash-{number}" for number in range(5)]
    for time, dispatch_mw in result.dispatch.iterrows():
        assert result.voltages.loc[time, lane].tolist() == pytest.approx(lane_flow(dispatch_mw)[0], abs=1e-5)
    assert result.voltages["ash-3"].iloc[0] == pytest.approx(1.05, abs=1e-5)
    sunny = result.dispatch.iloc[0]
    assert sunny["load-ash-004"] < 0.005 < 0.012 < sunny["load-ash-001"]
    assert result.prices["ash-4"].iloc[0] == pytest.approx(0, abs=0.01)
    assert result.dispatch["battery-ash"].tolist() == pytest.approx([-0.01, 0, 0.9 * 0.01], abs=1e-5)


@proves("rts_gmlc/feeders.yaml")
@pytest.mark.real_time  # The product simulates this run itself.
def test_a_household_buys_the_sun_of_a_roof_in_another_area(tmp_path: Path) -> None:
    """`make run` has the committees."""
    keys = {"intervals": 1, "committee": 1, "cluster": {"network": "simulated"}}
    run = ga.Study(EXAMPLES / "rts_gmlc/feeders.yaml", **keys).run(output=tmp_path / "run")
    assert run.verified
    assert_survives_each_outage(result_of_run(run.folder))
    bills = table(run.folder, "bills").set_index("resource")
    roof = bills.loc["load-ash-001"]
    (payment,) = table(run.folder, "contracts").itertuples()
    assert (payment.payer, payment.payee) == ("oak-001", "ash-001")
    assert roof.metered_mwh > 0.001
    assert roof.credit_eur + payment.paid_eur == pytest.approx(120 * roof.metered_mwh, abs=1e-4)
    for feeder in table(run.folder, "bidding_feeders").itertuples():
        own = bills[bills.region == feeder.region]
        loss_mwh = 0.4 * own.metered_mwh.sum() ** 2 / 100
        if feeder.region == "ash":
            loss_mwh += lane_flow(run.dispatch.iloc[0])[1]
        assert feeder.metered_mwh == pytest.approx(own.metered_mwh.sum() - loss_mwh, abs=2e-4)
    assert bills.metered_mwh["unit-biogas"] == pytest.approx(0.5 * (run.prices["elm"].item() > 20), abs=1e-5)
    assert broken_laws(tmp_path, summary_of(run)) == []


@proves("rts_gmlc/sweep.yaml")
def test_the_sweep_stays_above_the_foresight_and_narrow_ties_cost_more(tmp_path: Path) -> None:
    """The notebook's test checks the whole day of this scenario."""
    plan = yaml.safe_load((EXAMPLES / "rts_gmlc/sweep.yaml").read_text(encoding="utf-8"))
    plan["scenario"] = str(EXAMPLES / "rts_gmlc" / plan["scenario"])
    plan["parameters"]["intervals"] = [1]
    (tmp_path / "sweep.yaml").write_text(yaml.safe_dump(plan), encoding="utf-8")
    with pytest.warns(UserWarning, match="`faults` have no effect without chains"):
        rows = ga.sweep(tmp_path / "sweep.yaml", tmp_path / "sweep", workers=1).to_pandas()
    assert len(rows) == 2 * 2 * 3
    for scale, of_scale in rows.groupby("study.tie_line_scale"):
        without_stores_eur = optimum(JANUARY, 1, scale, flexible_share=0.05).cost_eur.sum()
        assert (of_scale.foresight_cost <= of_scale.net_cost.clip(upper=without_stores_eur) + 0.01).all()
    narrow_eur, wide_eur = rows.groupby("study.tie_line_scale").production_cost.mean()
    assert narrow_eur > wide_eur > 0
