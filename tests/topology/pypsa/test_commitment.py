"""The day-ahead stage reads PyPSA's rules of commitment, and finds the cost that PyPSA finds."""

import pytest

from gridaccord.scenario.cases import run_intervals
from gridaccord.studies.clearing.study import Settings, Study
from tests.topology.pypsa.support import WITHOUT_ADVICE
from topology.pypsa.reading import case_of_network, pypsa_library

pytestmark = [pytest.mark.slow, WITHOUT_ADVICE]


@pytest.mark.heavy(keep=["h"])
@pytest.mark.parametrize("step", ["h", "30min"])
def test_a_committed_day_costs_what_pypsa_finds(step):
    import pandas as pd

    network = pypsa_library("test").Network()
    network.set_snapshots(pd.date_range("2030-01-01", periods=8, freq=step))
    network.snapshot_weightings = network.snapshot_weightings * (1.0 if step == "h" else 0.5)
    network.add("Bus", ["north", "south"])
    network.add("Line", "tie", bus0="north", bus1="south", x=0.1, s_nom=170)
    network.add("Load", "town", bus="south", p_set=[120, 150, 260, 280, 90, 60, 240, 100])
    coal = {"p_min_pu": 0.3, "ramp_limit_up": 0.2, "ramp_limit_down": 0.4, "ramp_limit_shut_down": 0.5, "p_init": 70}
    # With a higher limit for starts, PyPSA's constraints would also forbid a stop.
    coal["ramp_limit_start_up"] = 0.3
    network.add("Generator", "coal", bus="north", p_nom=200, marginal_cost=20, committable=True, **coal)
    gas = {"min_up_time": 3, "min_down_time": 2, "up_time_before": 0, "down_time_before": 1, "ramp_limit_start_up": 0.5}
    gas |= {"start_up_cost": 400, "shut_down_cost": 70, "stand_by_cost": 90, "p_min_pu": [0.3] * 4 + [0.2] * 4}
    network.add("Generator", "gas", bus="south", p_nom=120, marginal_cost=45, committable=True, **gas)
    network.add("Generator", "hydro", bus="south", p_nom=30, marginal_cost=30, ramp_limit_up=0.3, ramp_limit_down=0.3)
    network.add("Generator", "oil", bus="south", p_nom=300, marginal_cost=150)
    case = case_of_network(network, "day")
    study = Study(case, Settings(commitment=True))
    cost = sum(study.couple(one).objective * one.hours for one in run_intervals(case, "day", None))
    report = study.day_ahead.report()
    network.optimize(solver_name="highs", solver_options={"output_flag": False})
    assert (report.broken_limits, report.starts > 0) == (0, True)
    assert cost + report.switching_cost == pytest.approx(network.objective, rel=1e-4)
