"""Save some of pandapower's public grids, or take saved grids through outages with `runpp`.

    python outages_with_pandapower.py FOLDER/NAME/net.json...
    python outages_with_pandapower.py < TASKS.json

A task has a `file`, its `outages`, and the `dispatch_mw` that replaces the saved one.
"""

import json
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

import pandapower
import pandapower.networks


def save(path: Path) -> None:
    net = getattr(pandapower.networks, path.parent.name)()
    # `runpp` never limits the reactive power of a slack.
    net.ext_grid = net.ext_grid.drop(columns=["min_q_mvar", "max_q_mvar"], errors="ignore")
    path.parent.mkdir(parents=True, exist_ok=True)
    pandapower.to_json(net, str(path))


def set_dispatch(net: Any, dispatch_mw: dict[str, float]) -> None:
    for name, power_mw in dispatch_mw.items():
        if name.startswith("load-"):
            bus = int(name.removeprefix("load-"))
            shunt_mw = net.shunt.p_mw[net.shunt.bus == bus].sum()
            if demand_mw := net.load.p_mw[net.load.bus == bus].sum():
                net.load.loc[net.load.bus == bus, "scaling"] = (-power_mw - shunt_mw) / demand_mw
        elif not name.startswith("ext_grid"):
            kind, index = name.split("_")
            net[kind].loc[int(index), "p_mw"] = power_mw


def converges(net: Any) -> bool:
    with suppress(pandapower.LoadflowNotConverged):
        pandapower.runpp(net, enforce_q_lims=True, calculate_voltage_angles=True)
        return True
    return False


def breaks_a_limit(net: Any) -> bool:
    broken = [net.res_bus.vm_pu < net.bus.min_vm_pu - 1e-4, net.res_bus.vm_pu > net.bus.max_vm_pu + 1e-4]
    for table in ("line", "trafo"):
        broken.append(net[f"res_{table}"].loading_percent > 1.001 * net[table].get("max_loading_percent", 100))
    return any(flags.any() for flags in broken)


def checked(file: str, outages: list[str], dispatch_mw: dict[str, float]) -> dict[str, Any]:
    net = pandapower.from_json(file)
    set_dispatch(net, dispatch_mw)
    converges(net)  # Numba compiles before the clock starts.
    result: dict[str, Any] = {"failed": [], "lowest_pu": {}, "cpu_s": 0.0}
    for outage in outages:
        kind, index = outage.split("_")
        net[kind].loc[int(index), "in_service"] = False
        started_s = time.process_time()
        is_solved = converges(net)
        result["cpu_s"] += time.process_time() - started_s
        net[kind].loc[int(index), "in_service"] = True
        if is_solved:
            result["lowest_pu"][outage] = net.res_bus.vm_pu.min()
        if not is_solved or breaks_a_limit(net):
            result["failed"].append(outage)
    return result


for argument in sys.argv[1:]:
    save(Path(argument))
if not sys.argv[1:]:
    print(json.dumps([checked(**task) for task in json.load(sys.stdin)]))
