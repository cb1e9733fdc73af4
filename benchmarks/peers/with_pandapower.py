"""Save a SimBench grid with four of its quarter-hours, and the voltages and loadings of pandapower's `runpp` in them.

    python with_pandapower.py CODE FOLDER

The quarter-hours are those with the most and the least load, and with the most and the least net export.
"""

import json
import sys
from pathlib import Path

import pandapower
import simbench

LIMIT_PERCENT = 300.0
"""Lines may carry this much, so that a market curtails nothing."""

code, folder = sys.argv[1], Path(sys.argv[2])
net = simbench.get_simbench_net(code)
year = simbench.get_absolute_values(net, profiles_instead_of_study_cases=True)
load_mw = year["load", "p_mw"].sum(axis=1)
export_mw = year["sgen", "p_mw"].sum(axis=1) - load_mw
rows = [load_mw.idxmax(), load_mw.idxmin(), export_mw.idxmax(), export_mw.idxmin()]
net.profiles = {
    name: one.loc[rows].assign(time=one.time[:4].to_numpy()) for name, one in net.profiles.items() if len(one)
}
net.line["max_loading_percent"] = net.trafo["max_loading_percent"] = LIMIT_PERCENT
folder.mkdir(parents=True, exist_ok=True)
pandapower.to_json(net, str(folder / "grid.json"))
solved = []
for row in rows:
    for (kind, column), values in year.items():
        if not values.empty:
            net[kind][column] = values.loc[row]
    pandapower.runpp(net, calculate_voltage_angles=True, init="dc", numba=False)
    loading = {
        f"{kind}_{at}": one / LIMIT_PERCENT
        for kind in ("line", "trafo")
        for at, one in net[f"res_{kind}"].loading_percent.items()
    }
    solved.append({"voltage_pu": net.res_bus.vm_pu.dropna().to_dict(), "loading": loading})
(folder / "runpp.json").write_text(json.dumps(solved))
