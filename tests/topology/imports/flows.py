"""The flows of a case at a dispatch that another tool has computed."""

import numpy as np

from topology.ac.power_flow import Dispatch, ac_flow
from topology.dc import PowerTransferFactors
from topology.dc_builder import build_dc_network


def flows_mw(grid, injections_mw):
    """Return the flow of each branch in service. `injections_mw` has pairs of a bus and a power, without the demand."""
    network = build_dc_network(grid)
    injection_w = np.array([-1e6 * (bus.demand_mw + bus.shunt_mw) for bus in grid.buses])
    for bus, power_mw in injections_mw:
        injection_w[grid.bus_position[bus]] += 1e6 * power_mw
    angles_rad = PowerTransferFactors(network).angles_rad(injection_w)
    flows_w = network.susceptance_w_per_rad * (network.incidence @ angles_rad) + network.shift_flow_w
    return dict(zip(network.branch_ids, flows_w / 1e6, strict=True))


def powsybl_flows_mw(network, grid):
    """Return our flows and those of powsybl's DC load flow, by branch."""
    from pypowsybl import loadflow

    loadflow.run_dc(network, loadflow.Parameters(distributed_slack=True))
    power_mw = -network.get_generators(attributes=["p"]).p.fillna(0).rename(str.strip)
    ours = flows_mw(grid, [(unit.bus, power_mw.get(unit.id, 0)) for unit in grid.resources])
    theirs = {**network.get_lines().p1, **network.get_2_windings_transformers().p1, **network.get_boundary_lines().p}
    for name, row in network.get_3_windings_transformers().iterrows():
        theirs |= {f"{name.strip()}:{leg}": row[f"p{leg}"] for leg in (1, 2, 3)}
    return ours, {name.strip(): flow_mw for name, flow_mw in theirs.items() if not np.isnan(flow_mw)}


def ac_voltages_pu(case, **settings):
    """Return the voltage of each bus at the saved point."""
    unit_mw = {unit.id: unit.saved_mw or 0.0 for unit in case.grid.resources}
    demand_mw = {bus.id: bus.demand_mw for bus in case.grid.buses}
    injection_mw = {bus: -power_mw for bus, power_mw in demand_mw.items()}
    for unit in case.grid.resources:
        injection_mw[unit.bus] += unit_mw[unit.id]
    flow = ac_flow(case.grid, case.reactive, Dispatch(injection_mw, demand_mw, unit_mw, **settings))
    return {bus: abs(phasor) for bus, phasor in flow.voltage_pu.items()}
