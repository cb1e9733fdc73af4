"""Writes the tiny feeder of this folder, and pandapower's results for it. The tests do not have pandapower.

    PYTHON FOLDER/record.py
    python -m benchmarks.voltages PYTHON FOLDER --days grid
    PYTHON benchmarks/peers/feeder_check.py FOLDER/grid.json FOLDER/grid.dispatch > FOLDER/check.out

PYTHON has pandapower, and FOLDER is this folder. Its files are from version 3.5.6.
"""

import json
from pathlib import Path

import pandapower as pp
import pandas as pd

FOLDER = Path(__file__).parent
SUN = [0.0, 0.3, 0.7, 1.0]
ROOF_MW = 0.08

net = pp.create_empty_network()
pp.create_buses(net, 3, 0.4, min_vm_pu=0.9, max_vm_pu=1.05)
pp.create_ext_grid(net, 0, min_p_mw=-1, max_p_mw=1)
pp.create_lines(net, [0, 1], [1, 2], 0.4, "NAYY 4x150 SE", max_loading_percent=100)
pp.create_load(net, 1, 0.01, 0.002, profile="house")
pp.create_sgen(net, 2, ROOF_MW, controllable=True, min_p_mw=0, max_p_mw=ROOF_MW, min_q_mvar=0, max_q_mvar=0)
net.sgen["profile"] = "sun"
pp.create_poly_cost(net, 0, "ext_grid", 100)
pp.create_poly_cost(net, 0, "sgen", 0)
times = [f"01.06.2016 12:{minute:02}" for minute in range(0, 60, 15)]
net["profiles"] = {
    "load": pd.DataFrame({"time": times, "house_pload": 1.0, "house_qload": 1.0}),
    "renewables": pd.DataFrame({"time": times, "sun": SUN}),
}
saved = json.loads(pp.to_json(net))
used = ("bus", "ext_grid", "line", "trafo", "load", "sgen", "poly_cost", "profiles", "version", "format_version")
saved["_object"] = {name: saved["_object"][name] for name in (*used, "f_hz", "sn_mva")}
(FOLDER / "grid.json").write_text(json.dumps(saved) + "\n")

solved = []
for share in SUN:
    net.sgen["p_mw"] = share * ROOF_MW
    pp.runpp(net, numba=False)
    loading = {f"line_{line}": percent / 100 for line, percent in net.res_line.loading_percent.items()}
    solved.append({"voltage_pu": net.res_bus.vm_pu.to_dict(), "loading": loading})
(FOLDER / "runpp.json").write_text(json.dumps(solved) + "\n")
