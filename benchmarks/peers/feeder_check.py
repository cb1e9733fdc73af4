"""Check a dispatch of a day from feeder_days.py with pandapower, and print the findings as JSON.

    python feeder_check.py DAY.json DISPATCH.csv

Each quarter-hour gets an AC power flow. Every second whole hour, if it curtails, also gets an AC optimal power flow.
"""

import json
import sys
import time
from copy import deepcopy
from typing import Any

import pandapower
import pandas as pd

net, dispatch = pandapower.from_json(sys.argv[1]), pd.read_csv(sys.argv[2], index_col=0)
load, sun = net.profiles["load"], pd.concat([net.profiles.get(kind) for kind in ("renewables", "powerplants")], axis=1)
demand_mw, demand_mvar = (
    load[net.load.profile + f"_{part}load"].to_numpy() * net.load[column].to_numpy()
    for part, column in (("p", "p_mw"), ("q", "q_mvar"))
)
available_mw = (sun[net.sgen.profile].to_numpy() * net.sgen.p_mw.to_numpy()).clip(0)
fed_mw = dispatch[[f"sgen_{unit}" for unit in net.sgen.index]].to_numpy()
wanted_mw = pd.DataFrame(demand_mw.T).groupby(net.load.bus.to_numpy()).transform("sum").to_numpy().T
served = -dispatch[[f"load-{bus}" for bus in net.load.bus]].to_numpy() / wanted_mw
served[abs(served - 1) * abs(wanted_mw) < 1e-6] = 1
net.load["controllable"], net.ext_grid["controllable"], net.sgen["q_mvar"] = False, False, 0.0
for table in (net.line, net.trafo):
    table["max_loading_percent"] = 100.0

found: dict[str, Any] = {"violations": 0, "beyond_pu": -1.0, "loading_percent": 0.0, "opf": []}
for quarter in range(len(dispatch)):
    net.load["p_mw"], net.load["q_mvar"] = demand_mw[quarter] * served[quarter], demand_mvar[quarter] * served[quarter]
    net.sgen["p_mw"] = fed_mw[quarter]
    recycled = {"bus_pq": True, "trafo": False, "gen": False} if quarter else None
    pandapower.runpp(net, calculate_voltage_angles=False, numba=False, recycle=recycled)
    voltage_pu = net.res_bus.vm_pu.drop(net.ext_grid.bus)
    beyond_pu = max((voltage_pu - net.bus.max_vm_pu).max(), (net.bus.min_vm_pu - voltage_pu).max())
    loading = pd.concat([net.res_line.loading_percent, net.res_trafo.loading_percent]).max()
    found["violations"] += bool(beyond_pu > 1e-4 or loading > 100.1)
    found["beyond_pu"], found["loading_percent"] = (
        max(found["beyond_pu"], beyond_pu),
        max(found["loading_percent"], loading),
    )
    if quarter % 8 == 0 and (available_mw[quarter] - fed_mw[quarter]).sum() > 1e-4:
        # The market does not pay for losses here, so the optimum is the least curtailment.
        own = deepcopy(net)
        own.sgen["max_p_mw"], own.sgen["p_mw"] = available_mw[quarter], available_mw[quarter] / 2
        own.poly_cost["cp1_eur_per_mw"] = -100.0 * (own.poly_cost.et == "sgen")
        started = time.process_time()
        try:
            pandapower.runopp(own, calculate_voltage_angles=False, init="pf", numba=False)
        except pandapower.OPFNotConverged:
            continue
        seconds = time.process_time() - started
        found["opf"].append((quarter, available_mw[quarter].sum() - own.res_sgen.p_mw.sum(), seconds))
found["curtailed_mw"] = (available_mw - fed_mw).sum(axis=1).tolist()
found["shed_mw"] = (demand_mw * (1 - served)).sum(axis=1).tolist()
print(json.dumps(found))
