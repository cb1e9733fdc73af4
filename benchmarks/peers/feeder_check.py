"""Check a dispatch of a day from simbench_days.py or feeder_days.py with pandapower, and print the findings as JSON.

    python feeder_check.py DAY.json DISPATCH

Each quarter-hour gets an AC power flow, in order and on one network. So controllers act from where they stand.
Without them, the quarter-hour that curtails most also gets an AC optimal power flow. With reactive ranges, four do:
they are spread evenly over those that curtail or use reactive power, in the order of their curtailment.
"""

import json
import sys
import time
from copy import deepcopy
from typing import Any

import numpy as np
import pandapower
import pandas as pd

OPTIMAL_FLOWS = 4

net = pandapower.from_json(sys.argv[1])
dispatch = pd.read_csv(sys.argv[2], index_col=0)
profiles = net.pop("profiles")


def stated(prefix: str, elements: Any) -> Any:
    """Return a column for each element, with NaN for those that the dispatch lacks."""
    return dispatch.reindex(columns=[f"{prefix}{element}" for element in elements]).to_numpy()


sun = pd.concat([profiles.get(kind) for kind in ("renewables", "powerplants")], axis=1)
demand_mw, demand_mvar = (
    profiles["load"][net.load.profile + f"_{part}load"].to_numpy() * net.load[column].to_numpy()
    for part, column in (("p", "p_mw"), ("q", "q_mvar"))
)
available_mw = (sun[net.sgen.profile].to_numpy() * net.sgen.p_mw.to_numpy()).clip(0)
fed_mw = stated("sgen_", net.sgen.index)
curtailed_mw = (available_mw - fed_mw.clip(0)).sum(axis=1)
has_controllers = len(net.controller) > 0
set_mvar = np.nan_to_num(stated("mvar sgen_", net.sgen.index)) * (not has_controllers)
stated_pu = stated("pu ", net.bus.index)
wanted_mw = pd.DataFrame(demand_mw.T).groupby(net.load.bus.to_numpy()).transform("sum").to_numpy().T
shed_mw = wanted_mw + stated("load-", net.load.bus)
served = 1 - np.divide(shed_mw, wanted_mw, out=np.zeros_like(shed_mw), where=abs(shed_mw) > 1e-6)
stored_mw = profiles.get("storage", sun)[net.storage.get("profile", [])].to_numpy() * net.storage.p_mw.to_numpy()
bid_mw = stated("storage_", net.storage.index)
stored_mw = np.where(np.isnan(bid_mw), stored_mw, -bid_mw)
net.ext_grid = net.ext_grid.assign(min_q_mvar=-200.0, max_q_mvar=200.0)
for table in (net.load, net.storage, net.ext_grid):
    table["controllable"] = False
for table in (net.line, net.trafo):
    table["max_loading_percent"] = 100.0


def optimal_flow(quarter: int) -> list[tuple[int, float, float, float]]:
    """Return the least curtailment, the available power and the CPU time, if the OPF converges."""
    problem = deepcopy(net)
    problem.sgen = problem.sgen.assign(max_p_mw=available_mw[quarter], p_mw=available_mw[quarter] / 2, q_mvar=0.0)
    # The market does not pay for losses here, so the optimum is the least curtailment.
    problem.poly_cost["cp1_eur_per_mw"] = -100.0 * (problem.poly_cost.et == "sgen")
    started = time.process_time()
    try:
        pandapower.runopp(problem, calculate_voltage_angles=False, init="pf", numba=False)
    except pandapower.OPFNotConverged:
        return []
    whole_mw = available_mw[quarter].sum()
    return [(quarter, whole_mw - problem.res_sgen.p_mw.sum(), whole_mw, time.process_time() - started)]


binding = np.flatnonzero(((curtailed_mw > 1e-4) | set_mvar.any(axis=1)) & (not has_controllers))
binding = binding[np.argsort(-curtailed_mw[binding], kind="stable")]
sample = {part[0] for part in np.array_split(binding, OPTIMAL_FLOWS if set_mvar.any() else 1) if part.size}
if not np.isnan(bid_mw).all():
    # Batteries can avoid all curtailment, but the time of an optimal power flow is still wanted.
    sample |= {len(dispatch) // 2, len(dispatch) // 4}
checks = []
optima = []
quarters = range(len(dispatch))
for quarter in quarters:
    net.load["p_mw"] = demand_mw[quarter] * served[quarter]
    net.load["q_mvar"] = demand_mvar[quarter] * served[quarter]
    net.sgen["p_mw"] = fed_mw[quarter]
    if not (quarter and has_controllers):
        net.sgen["q_mvar"] = set_mvar[quarter]
    net.storage["p_mw"] = stored_mw[quarter]
    recycled = {"bus_pq": True, "trafo": False, "gen": False} if quarter and not has_controllers else None
    pandapower.runpp(net, calculate_voltage_angles=False, numba=False, recycle=recycled, run_control=has_controllers)
    voltage_pu = net.res_bus.vm_pu.drop(net.ext_grid.bus)
    checks.append(
        {
            "beyond_pu": max((voltage_pu - net.bus.max_vm_pu).max(), (net.bus.min_vm_pu - voltage_pu).max()),
            "loading_percent": pd.concat([net.res_line.loading_percent, net.res_trafo.loading_percent]).max(),
            "differs_pu": (net.res_bus.vm_pu - stated_pu[quarter]).abs().max(),
        }
    )
    if quarter in sample:
        optima += optimal_flow(quarter)
checked = pd.DataFrame(checks, index=quarters)
is_violated = (checked.beyond_pu > 1e-4) | (checked.loading_percent > 100.1)
findings = {
    **checked.max().to_dict(),
    "violations": int((is_violated & ~dispatch.reported).sum()),
    "reported": int(dispatch.reported.sum()),
    "opf": optima,
    "sampled": len(sample),
    "curtailed_mw": curtailed_mw.tolist(),
    "shed_mw": (demand_mw * (1 - served)).sum(axis=1).tolist(),
}
print(json.dumps(findings))
