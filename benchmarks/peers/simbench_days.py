"""Save the sunniest day and the day of highest load of SimBench's grids, as pandapower files with profiles.

    python simbench_days.py FOLDER [GRID ...]

It needs pandapower and simbench. The grids are those of scenario 2, with their stores. SimBench has no market, so
generators become controllable and cost nothing, and the grid above costs 100 per MWh. The sunny days of some grids
are also saved with reactive ranges, and with controllers. Their voltages may then be at most 1.05 pu.
The folder `stores` has days whose batteries are controllable too, and so bid.
"""

import sys
from copy import deepcopy
from pathlib import Path
from typing import Any

import pandapower
import pandas as pd
import simbench
from pandapower import control

GRIDS = (
    *(f"LV-{name}-" for name in ("rural1", "rural2", "rural3", "semiurb4", "semiurb5", "urban6")),
    *(f"MV-{name}-" for name in ("rural", "semiurb", "urban", "comm")),
    "MVLV-rural-1.108",
    "MVLV-semiurb-3.202",
)
WITH_CONTROLS = ("LV-rural1-", "LV-rural2-", "MV-rural-", "MV-semiurb-")
WITH_STORES = ("LV-rural1-", "LV-semiurb4-", "LV-semiurb5-")
QUARTERS = 96
MVAR_PER_MW = 0.33
"""That is a power factor of 0.95."""


def add_ranges(net: Any) -> None:
    net.sgen["max_q_mvar"] = MVAR_PER_MW * net.sgen.p_mw
    net.sgen["min_q_mvar"] = -net.sgen.max_q_mvar


def add_controllers(net: Any) -> None:
    """Give each transformer a tap controller, and the six largest generators Q(U) and Q(P) curves in turn."""
    net.trafo["tap_changer_type"] = "Ratio"
    control.DiscreteTapControl(net, list(net.trafo.index), 1.0, 1.03)
    for rank, (unit, size_mw) in enumerate(net.sgen.p_mw.nlargest(6).items()):
        source = ("sgen", "p_mw", unit) if rank % 2 else ("res_bus", "vm_pu", net.sgen.bus[unit])
        inputs = [0.3 * size_mw, size_mw] if rank % 2 else [1.02, 1.08]
        curve = control.Characteristic(net, inputs, [0, -MVAR_PER_MW * size_mw])
        control.CharacteristicControl(net, "sgen", "q_mvar", unit, *source, curve.index, tol=size_mw / 1000)


folder = Path(sys.argv[1])
(folder / "stores").mkdir(parents=True, exist_ok=True)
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
        stem = f"{grid.rstrip('-')}-{name}"
        pandapower.to_json(net, str(folder / f"{stem}.json"))
        if grid in WITH_STORES:
            changed = deepcopy(net)
            changed.storage = net.storage.assign(controllable=True, min_q_mvar=0.0, max_q_mvar=0.0)
            pandapower.to_json(changed, str(folder / "stores" / f"{stem}.json"))
        if name == "sunny" and grid in WITH_CONTROLS:
            for variant, add in (("ranges", add_ranges), ("controllers", add_controllers)):
                changed = deepcopy(net)
                changed.bus["max_vm_pu"] = net.bus.max_vm_pu.clip(upper=1.05)
                add(changed)
                pandapower.to_json(changed, str(folder / f"{stem}-{variant}.json"))
