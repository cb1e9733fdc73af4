"""Writes the networks that the tests read, with pandapower's own results. Run it in an environment with pandapower.

The files in this folder are from pandapower 3.5.6.
"""

import json
from pathlib import Path

import pandapower as pp
import pandas as pd
from pandapower import control
from pandapower.control.controller.DERController import QModels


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


def lanes(count):
    """Return lanes of two houses, each behind its own transformer. Lane n has the buses 3 n + 1 to 3 n + 3."""
    net = pp.create_empty_network()
    pp.create_buses(net, 1 + 3 * count, [20] + [0.4] * 3 * count, min_vm_pu=0.9, max_vm_pu=1.1)
    pp.create_ext_grid(net, 0, 1.03)
    for head in range(1, 3 * count, 3):
        houses = [head + 1, head + 2]
        pp.create_transformer(net, 0, head, "0.25 MVA 20/0.4 kV")
        pp.create_lines(net, [head, head + 1], houses, 0.25, "NAYY 4x150 SE")
        pp.create_loads(net, houses, 0.004, 0.001)
        pp.create_sgens(net, houses, 0.04, sn_mva=0.05)
    return net


def controlled():
    """Return a lane for each kind of controller, with warm cables, a cable to a dead bus, and a third winding."""
    net = lanes(7)
    net.trafo.loc[1, ["tap_side", "tap_pos", "parallel"]] = "lv", 1, 2
    control.DiscreteTapControl(net, [0, 1], 0.97, 1.0)
    control.ContinuousTapControl(net, 2, 1.0, tol=1e-6)
    droop = control.Characteristic(net, [1.0, 1.1], [0, -0.02])
    control.CharacteristicControl(net, "sgen", "q_mvar", [6, 7], "res_bus", "vm_pu", [11, 12], droop.index, tol=1e-7)
    slope = control.Characteristic(net, [0.02, 0.05], [0, -0.02])
    control.CharacteristicControl(net, "sgen", "q_mvar", 8, "sgen", "p_mw", 8, slope.index)
    models = (
        QModels.QModelConstQ(-0.2),
        QModels.QModelCosphiP(-0.9),
        QModels.QModelCosphiPQ(0.95),
        QModels.QModelQVCurve({"vm_points_pu": [1.03, 1.07], "q_points_pu": [0, -0.4]}),
        QModels.QModelCosphiPCurve({"p_points_pu": [0.5, 1], "cosphi_points": [1, -0.9]}),
    )
    for roof, model in enumerate(models, start=9):
        control.DERController(net, roof, q_model=model)
    medium, low, dead = pp.create_buses(
        net, 3, [10, 0.4, 10], in_service=[True, True, False], min_vm_pu=0.9, max_vm_pu=1.1
    )
    changer = {"tap_side": "mv", "tap_neutral": 0, "tap_min": -4, "tap_max": 4, "tap_step_percent": 1.5}
    nameplate = (20, 10, 0.4, 2, 2, 1, 6, 6, 6, 1, 1, 1, 2, 0.2)
    pp.create_transformer3w_from_parameters(
        net, 0, medium, low, *nameplate, tap_pos=0, tap_changer_type="Ratio", **changer
    )
    control.DiscreteTapControl(net, 0, 0.98, 1.0, side="mv", element="trafo3w")
    pp.create_loads(net, [medium, low], 0.5, 0.1)
    pp.create_line_from_parameters(net, medium, dead, 5, 0.2, 0.1, 400, 0.3)
    net.line = net.line.assign(temperature_degree_celsius=80.0, alpha=0.00403)
    pp.set_user_pf_options(net, consider_line_temperature=True)
    return net


def two_slacks():
    net = meshed()
    pp.create_ext_grid(net, 2, va_degree=-5)
    net.dcline[["loss_percent", "loss_mw"]] = 0.0
    return net


if __name__ == "__main__":
    for build in (two_buses, meshed, feeder, controlled, two_slacks):
        net = build()
        if build is feeder:
            pp.runpp(net, calculate_voltage_angles=True, init="dc", numba=False)
        elif build is controlled:
            settled = build()  # The file keeps the taps and the reactive power from before the controllers act.
            pp.runpp(settled, run_control=True, numba=False)
            net.res_bus = settled.res_bus
        elif build is two_slacks:
            pp.rundcpp(net, switch_rx_ratio=0.5)
        else:
            pp.rundcopp(net)
            net["optimal_cost"] = float(net.res_cost)
        saved = json.loads(pp.to_json(net))
        unused = {"std_types", *(name for name, one in net.items() if isinstance(one, pd.DataFrame) and one.empty)}
        saved["_object"] = {name: one for name, one in saved["_object"].items() if name not in unused}
        Path(__file__).with_name(f"{build.__name__}.json").write_text(json.dumps(saved) + "\n")
