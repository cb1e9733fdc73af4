"""Save days of SimBench's rural grids and of public feeders as pandapower files with profiles.

    python feeder_days.py FOLDER

It needs pandapower and simbench. Stores are left out. Generators cost nothing, and the grid above costs 100 per MWh.
The days that end in `taps` have added solar power, and a controller at each transformer.
"""

import sys
from copy import deepcopy
from pathlib import Path
from typing import Any

import numpy as np
import pandapower
import pandas as pd
import simbench
from pandapower import control, networks

folder = Path(sys.argv[1])
folder.mkdir(parents=True, exist_ok=True)


def save(net: Any, name: str) -> None:
    net.storage, net.poly_cost = net.storage[:0], net.poly_cost[:0]
    net.sgen = net.sgen.assign(controllable=True, min_p_mw=0.0, max_p_mw=net.sgen.p_mw, min_q_mvar=0.0, max_q_mvar=0.0)
    net.ext_grid = net.ext_grid.assign(min_p_mw=-100.0, max_p_mw=100.0, min_q_mvar=-100.0, max_q_mvar=100.0)
    pandapower.create_poly_cost(net, net.ext_grid.index[0], "ext_grid", 100)
    pandapower.create_poly_costs(net, net.sgen.index, "sgen", 0)
    pandapower.to_json(net, str(folder / f"{name}.json"))


def save_with_taps(net: Any, name: str, step_percent: float, band_pu: tuple[float, float]) -> None:
    net.trafo = net.trafo.assign(
        tap_changer_type="Ratio", tap_side="hv", tap_neutral=0, tap_pos=0, tap_min=-4, tap_max=4
    )
    net.trafo = net.trafo.assign(tap_step_percent=step_percent, tap_step_degree=0.0)
    net.bus = net.bus.assign(min_vm_pu=0.9, max_vm_pu=1.05)
    for table in (net.line, net.trafo):
        table["max_loading_percent"] = 100.0
    control.DiscreteTapControl(net, list(net.trafo.index), *band_pu)
    save(net, f"{name}-taps")


for level, days in (("MV-rural", {"sunny": 14112, "peak": 32160}), ("LV-rural1", {"sunny": 14208, "peak": 26880})):
    year = simbench.get_simbench_net(f"1-{level}--2-sw")
    profiles = year.pop("profiles")
    for day, first in days.items():
        net = deepcopy(year)
        net["profiles"] = {name: table[first : first + 96] for name, table in profiles.items()}
        save(net, f"{level}-{day}")
        if level == "LV-rural1":
            net.bus["max_vm_pu"] = net.bus.max_vm_pu.clip(upper=1.05)
            save(net, f"{level}-{day}-1.05")
        if day == "sunny":
            net.sgen["p_mw"] *= 1.5
            save_with_taps(net, level, 1.5, (1.0, 1.03))

sun = np.sin((np.arange(96) - 24) * np.pi / 48).clip(0)
time = pd.date_range("2016-06-01", periods=96, freq="15min").strftime("%d.%m.%Y %H:%M")
for name, load, light in (
    ("sunny", 0.4, sun),
    ("sunny-meshed", 0.4, sun),
    ("peak", 0.4 + 0.6 * np.roll(sun, 24), sun / 10),
):
    net = networks.case33bw()
    net.bus["min_vm_pu"], net.bus["max_vm_pu"], net.line["in_service"] = (
        0.95,
        1.05,
        net.line.in_service | ("meshed" in name),
    )
    pandapower.create_sgens(net, net.load.bus, 3 * net.load.p_mw)
    net.load["profile"], net.sgen["profile"] = "town", "sun"
    tables: dict[str, dict[str, Any]] = {"load": {"town_pload": load, "town_qload": load}, "renewables": {"sun": light}}
    net["profiles"] = {kind: pd.DataFrame({"time": time, **columns}) for kind, columns in tables.items()}
    save(net, f"case33bw-{name}")

evening = 0.3 + 0.7 * np.roll(sun, 28) ** 2
tables = {"load": {"town_pload": evening, "town_qload": evening}, "renewables": {"sun": sun}}
for name, net, roof_mw, step_percent, band_pu in (
    ("cigre-mv", networks.create_cigre_network_mv(), 0.8, 1.5, (1.0, 1.03)),
    ("cigre-lv", networks.create_cigre_network_lv(), 0.08, 2.5, (0.985, 1.025)),
    ("kerber", networks.kb_extrem_landnetz_freileitung(), 0.012, 2.5, (0.985, 1.025)),
):
    pandapower.create_sgens(net, net.load.bus, roof_mw)
    net.load["profile"] = "town"
    net.sgen["profile"] = "sun"
    net["profiles"] = {kind: pd.DataFrame({"time": time, **columns}) for kind, columns in tables.items()}
    save_with_taps(net, name, step_percent, band_pu)
