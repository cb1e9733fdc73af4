"""Builds small PyPSA networks as their users write them."""

import pandas as pd
import pytest

from topology.pypsa.reading import pypsa_library


def town(demand_mw=100, periods=4, step_h=1):
    network = pypsa_library("test").Network()
    network.set_snapshots(pd.date_range("2030-01-01", periods=periods, freq=f"{step_h}h"))
    network.snapshot_weightings.loc[:, :] = float(step_h)
    network.add("Bus", "town", v_nom=380)
    network.add("Load", "homes", bus="town", p_set=demand_mw)
    return network


def with_dam(network, inflow_mw, max_hours=10):
    network.add("Generator", "gas", bus="town", p_nom=60, marginal_cost=50)
    sizes = {"p_nom": 50, "p_min_pu": 0, "max_hours": max_hours, "inflow": inflow_mw}
    network.add("StorageUnit", "dam", bus="town", cyclic_state_of_charge=True, **sizes)
    return network


def with_double_line(network):
    network.add("Bus", "coast", v_nom=380)
    network.add("Line", "double", bus0="coast", bus1="town", x=10, s_nom=40, num_parallel=2)
    network.add("Generator", "cheap", bus="coast", p_nom=200, marginal_cost=10)
    network.add("Generator", "dear", bus="town", p_nom=200, marginal_cost=60)
    return network


def cost_and_shed(study, **options):
    totals = study.simulate(**options).totals
    return pytest.approx((totals["net_cost"], totals["shed_mwh"]), rel=1e-5, abs=0.01)
