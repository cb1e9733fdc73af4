"""Writes the networks that the tests read, with pandapower's own results. Run it in an environment with pandapower.

The files in this folder are from pandapower 3.5.6.
"""

import json
from pathlib import Path

import pandapower as pp
import pandas as pd


def two_buses():
    net = pp.create_empty_network()
    for bus, price in zip(pp.create_buses(net, 2, 220), (20, 70), strict=True):
        unit = pp.create_gen(net, bus, 0, min_p_mw=0, max_p_mw=200, slack=bus == 0, controllable=True)
        pp.create_poly_cost(net, unit, "gen", price)
    pp.create_load(net, 1, 120)
    pp.create_line_from_parameters(net, 0, 1, 25, 0, 0.4, 0, 100 / 220 / 3**0.5, max_loading_percent=100)
    return net


def meshed():
    """Return a congested network with every kind of element, and with its transformers in loops."""
    net = pp.create_empty_network()
    pp.create_buses(net, 8, [220, 220, 110, 110, 20, 110, 110, 110], in_service=[True] * 7 + [False])
    for tail, head, most_ka in ((0, 1, 0.12), (2, 3, 1), (3, 5, 1), (2, 5, 1), (5, 7, 1)):
        pp.create_line_from_parameters(net, tail, head, 30, 0.1, 0.4, 9, most_ka, parallel=2, df=0.9)
    net.line["max_loading_percent"] = 80.0
    pp.create_switch(net, 2, 3, "l", closed=False)
    pp.create_switch(net, 5, 6, "b")
    pp.create_switch(net, 2, 5, "b", z_ohm=30)
    pp.create_impedance(net, 2, 3, 0.01, 0.3, 80)
    tap = {"tap_neutral": 1, "tap_pos": 3, "tap_changer_type": "Ratio"}
    for high, low, changer in (
        (0, 2, {"tap_side": "hv", "tap_step_percent": 2, "tap_step_degree": 30}),
        (1, 3, {"tap_side": "lv", "tap_step_percent": 1.5, "parallel": 2}),
        (1, 5, {"tap_side": "lv", "tap_step_degree": 1, "tap_changer_type": "Ideal"}),
        (0, 5, {"tap_side": "hv", "tap_dependency_table": True, "id_characteristic_table": 0}),
    ):
        pp.create_transformer_from_parameters(net, high, low, 100, 225, 112, 0.3, 12, 60, 2, **tap | changer)
    step = {"step": 3, "voltage_ratio": 1.03, "angle_deg": 1.0, "vk_percent": 14.0, "vkr_percent": 0.4}
    net["trafo_characteristic_table"] = pd.DataFrame([{"id_characteristic": 0, **step}])
    nameplate = (230, 110, 21, 90, 60, 30, 10, 11, 12, 0.3, 0.31, 0.32, 35, 1, 0, 150)
    for high, side in ((0, "mv"), (1, "hv")):
        changer = {"tap_side": side, "tap_step_percent": 2, "tap_step_degree": 0, "tap_at_star_point": side == "hv"}
        pp.create_transformer3w_from_parameters(net, high, 3, 4, *nameplate, **tap | changer)
    pp.create_loads(net, [1, 4, 6, 7], [90, 30, 120, 50], scaling=0.9, controllable=False)
    pp.create_sgen(net, 4, 8, scaling=0.5, controllable=False)
    pp.create_storage(net, 3, 3, 10, controllable=False)
    pp.create_motor(net, 4, 2, 0.9, efficiency_percent=90, loading_percent=70)
    pp.create_shunt(net, 3, 1, 0.5, vn_kv=100, step=2, max_step=2)
    pp.create_ward(net, 2, 4, 0, 1, 0)
    pp.create_dcline(net, 0, 3, 5, 2, 0.5, 1, 1, max_p_mw=15)
    limits = {"min_p_mw": 0, "controllable": True}
    pp.create_poly_cost(net, pp.create_ext_grid(net, 0, min_p_mw=0, max_p_mw=500), "ext_grid", 20)
    pp.create_poly_cost(net, pp.create_load(net, 2, 0, max_p_mw=12, **limits), "load", -90)
    pp.create_poly_cost(net, pp.create_sgen(net, 5, 0, max_p_mw=10, **limits), "sgen", 5)
    pp.create_pwl_cost(net, pp.create_gen(net, 1, 0, max_p_mw=200, **limits), "gen", [[0, 5, 40], [5, 10, 60]])
    return net


def feeder():
    """Return a feeder with shifts, taps, iron losses, a ring that is open at one end, and units of both kinds."""
    net = pp.create_empty_network()
    pp.create_buses(net, 8, [110, 20, 20, 20, 20, 0.4, 0.4, 10], min_vm_pu=0.95, max_vm_pu=1.05)
    pp.create_ext_grid(net, 0, 1.025)
    nameplate = (110, 21, 10.5, 40, 25, 15, 10, 11, 12, 0.3, 0.31, 0.32, 35, 1, 150, 150)
    pp.create_transformer3w_from_parameters(net, 0, 1, 7, *nameplate)
    for tail, head in ((1, 2), (2, 3), (1, 3)):
        pp.create_line_from_parameters(net, tail, head, 9, 0.4, 0.13, 250, 0.22, g_us_per_km=2 * (tail + 1 == head))
    pp.create_switch(net, 1, 2, "l", closed=False)
    pp.create_switch(net, 3, 4, "b")
    tap = {"tap_side": "lv", "tap_neutral": 0, "tap_pos": -1, "tap_step_percent": 2.5, "tap_changer_type": "Ratio"}
    pp.create_transformer_from_parameters(net, 4, 5, 0.16, 20, 0.41, 1.5, 4, 0.5, 2, 150, parallel=2, **tap)
    pp.create_line_from_parameters(net, 5, 6, 0.2, 0.2, 0.08, 800, 0.27)
    pp.create_loads(net, [2, 6, 7], [1.5, 0.02, 6], [0.5, 0.004, 2])
    pp.create_sgens(net, [3, 6], [2, 0.09], [-0.4, 0])
    pp.create_gen(net, 7, 2, 1.05)
    pp.create_shunt(net, 2, -0.3)
    return net


if __name__ == "__main__":
    for build in (two_buses, meshed, feeder):
        net = build()
        if build is feeder:
            pp.runpp(net, calculate_voltage_angles=True, init="dc", numba=False)
        else:
            pp.rundcopp(net)
            net["optimal_cost"] = float(net.res_cost)
        saved = json.loads(pp.to_json(net))
        unused = {"std_types", *(name for name, one in net.items() if isinstance(one, pd.DataFrame) and one.empty)}
        saved["_object"] = {name: one for name, one in saved["_object"].items() if name not in unused}
        Path(__file__).with_name(f"{build.__name__}.json").write_text(json.dumps(saved) + "\n")
