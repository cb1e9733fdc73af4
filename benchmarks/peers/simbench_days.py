"""Save the sunniest day and the day of highest load of SimBench's grids, as pandapower files with profiles.

    python simbench_days.py FOLDER [GRID ...]

It needs pandapower and simbench. The grids are those of scenario 2, with their stores. SimBench has no market, so
generators become controllable and cost nothing, and the grid above costs 100 per MWh.
"""

import sys
from pathlib import Path

import pandapower
import pandas as pd
import simbench

GRIDS = (
    *(f"LV-{name}-" for name in ("rural1", "rural2", "rural3", "semiurb4", "semiurb5", "urban6")),
    *(f"MV-{name}-" for name in ("rural", "semiurb", "urban", "comm")),
    "MVLV-rural-1.108",
    "MVLV-semiurb-3.202",
)
QUARTERS = 96

folder = Path(sys.argv[1])
folder.mkdir(parents=True, exist_ok=True)
for grid in sys.argv[2:] or GRIDS:
    net = simbench.get_simbench_net(f"1-{grid}-2-sw")
    year = net.profiles
    roofs_mw = net.sgen[net.sgen.profile.str.contains("PV|lv_")].groupby("profile").p_mw.sum()
    loads_mw = net.load.groupby(net.load.profile + "_pload").p_mw.sum()
    sun_mw = pd.concat([year["renewables"], year["powerplants"]], axis=1)[roofs_mw.index] @ roofs_mw
    load_mw = year["load"][loads_mw.index] @ loads_mw
    days = {"sunny": sun_mw.to_numpy().reshape(-1, QUARTERS).sum(axis=1).argmax(), "peak": load_mw.argmax() // QUARTERS}
    net.sgen = net.sgen.assign(controllable=True, min_p_mw=0.0, max_p_mw=net.sgen.p_mw, min_q_mvar=0.0, max_q_mvar=0.0)
    net.ext_grid = net.ext_grid.assign(min_p_mw=-200.0, max_p_mw=200.0)
    pandapower.create_poly_costs(net, net.ext_grid.index, "ext_grid", 100)
    pandapower.create_poly_costs(net, net.sgen.index, "sgen", 0)
    for name, day in days.items():
        net.profiles = {kind: table[day * QUARTERS : (day + 1) * QUARTERS] for kind, table in year.items()}
        pandapower.to_json(net, str(folder / f"{grid.rstrip('-')}-{name}.json"))
