"""The power electronics of a RAW file: DC lines with two or more terminals, and FACTS devices in series."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import replace

import numpy as np

from topology import codes
from topology.account import Use
from topology.arrays import component_labels
from topology.grid import Branch, Bus, ControllableLink
from topology.imports.psse.network import Network
from topology.imports.psse.records import Record

_MARGIN = 1.2
"""A DC line without a rating can carry this multiple of its set point."""
_AMPLE = 10
_LEAST_AMPLE_MW = 1000.0
"""This multiple of the guess, and at least this power, stands for no limit."""
_BY_CURRENT = 2
_HOLDS_VOLTAGE, _HOLDS_POWER = 1, 2
_BYPASSED, _CONSTANT_IMPEDANCE, _MODES_THAT_HOLD_POWER = 2, 3, (1, 5, 6)


def add_converters(network: Network) -> None:
    kinds = (
        ("two-terminal DC line", "TwoTerminalDc", _add_two_terminals),
        ("VSC DC line", "VscDcTransmissionLine", _add_vsc_line),
        ("multi-terminal DC line", "MultiTerminalDc", _add_many_terminals),
    )
    for kind, prefix, add in kinds:
        for record in network.file.records[kind]:
            name, ends = f"{prefix}-{record.text('NAME')}", [one for one in record.parts if "I" in one.cells]
            is_on = record.code("MDC", range(3)) > 0 and all(end.text("TYPE") != "0" for end in ends)
            if buses := network.buses(kind, name, [end.bus("I") for end in ends], is_on=is_on):
                if len(buses) < 2:
                    raise record.error("a converter has no bus", "give its number")
                add(network, record, network.new_id(name), buses)
    for record in network.file.records["FACTS device"]:
        name, mode = f"FactsDevice-{record.text('NAME')}", record.code("MODE", range(9))
        if record.whole("J") and (buses := network.buses(record.kind, name, [*map(record.bus, "IJ")], is_on=mode > 0)):
            _add_series_device(network, record, network.new_id(name), buses)


def _add_two_terminals(network: Network, record: Record, name: str, buses: list[Bus]) -> None:
    """A negative set point of power holds at the inverter."""
    voltage_kv, set_point = record.number("VSCHD"), record.number("SETVL")
    if voltage_kv <= 0:
        raise record.error(f"VSCHD is {voltage_kv:g}", "give the DC voltage in kV")
    set_mw = abs(set_point) * (voltage_kv / 1000 if record.whole("MDC") == _BY_CURRENT else 1)
    efficiency = _checked(record, 1 - record.number("RDC") * set_mw / voltage_kv**2)
    sent_mw, most_mw = set_mw / efficiency if set_point < 0 else set_mw, _MARGIN * set_mw
    link = ControllableLink(name, buses[0].id, buses[1].id, -most_mw, most_mw, saved_mw=sent_mw)
    network.draft.add_dc_line(_unlimited_towards(network, link, _without_supply(network, buses)), efficiency, most_mw)


def _without_supply(network: Network, buses: list[Bus]) -> set[str]:
    """Return those of these buses whose AC island has no unit that can produce."""
    draft = network.draft
    place = {bus: number for number, bus in enumerate(draft.buses)}
    ends = np.array([(place[line.from_bus], place[line.to_bus]) for line in draft.branches], np.int64).reshape(-1, 2)
    island = component_labels(ends[:, 0], ends[:, 1], len(place))
    supplied = {island[place[unit.bus]] for unit in draft.units.values() if unit.max_mw > 0 and unit.bus in place}
    return {bus.id for bus in buses if island[place[bus.id]] not in supplied}


def _unlimited_towards(network: Network, link: ControllableLink, fed: set[str]) -> ControllableLink:
    """Lift a guessed limit towards the `fed` buses. Their demand sets the flow, so the guess could only shed it."""
    if not fed & {link.from_bus, link.to_bus}:
        return link
    network.draft.note("unrated DC [line is|lines are] unlimited towards an island", link.id, codes.WITHOUT_LIMIT)
    ample_mw = max(_AMPLE * link.max_mw, _LEAST_AMPLE_MW)
    min_mw = -ample_mw if link.from_bus in fed else link.min_mw
    return replace(link, min_mw=min_mw, max_mw=ample_mw if link.to_bus in fed else link.max_mw)


def _add_vsc_line(network: Network, record: Record, name: str, buses: list[Bus]) -> None:
    """One converter holds the DC voltage. The other holds the power that it feeds into its bus."""
    by_task = {end.code("TYPE", range(3)): end for end in record.parts}
    fed_mw = by_task[_HOLDS_POWER].number("DCSET") if _HOLDS_POWER in by_task else 0.0
    voltage_kv = by_task[_HOLDS_VOLTAGE].number("DCSET") if _HOLDS_VOLTAGE in by_task else 0.0
    current_ka = abs(fed_mw) / (voltage_kv if voltage_kv > 0 else max(bus.base_kv for bus in buses))
    lost_mw = record.number("RDC") * current_ka**2 + sum(
        max(end.number("ALOSS") + end.number("BLOSS") * 1000 * current_ka, end.number("MINLOSS")) / 1000
        for end in record.parts
    )
    sent_mw = fed_mw + lost_mw if fed_mw > 0 else -fed_mw
    limits_mw = [
        limit_mw
        for end, bus in zip(record.parts, buses, strict=True)
        for limit_mw in (end.number("SMAX"), math.sqrt(3) * bus.base_kv * end.number("IMAX") / 1000)
        if limit_mw > 0
    ]
    most_mw = max(min(limits_mw, default=_MARGIN * abs(fed_mw)), sent_mw)
    sign = 1 if (fed_mw > 0) == (by_task.get(_HOLDS_POWER) is record.parts[1]) else -1
    link = ControllableLink(name, buses[0].id, buses[1].id, -most_mw, most_mw, saved_mw=sign * sent_mw)
    if not limits_mw:
        link = _unlimited_towards(network, link, _without_supply(network, buses))
    efficiency = _checked(record, 1 - lost_mw / sent_mw) if sent_mw else 1.0
    network.draft.add_dc_line(link, efficiency, None if limits_mw else most_mw)


def _checked(record: Record, efficiency: float) -> float:
    if not 0 < efficiency <= 1:
        raise record.error(f"its efficiency at the set point is {efficiency:.3g}", "correct its resistance or losses")
    return efficiency


def _add_many_terminals(network: Network, record: Record, name: str, buses: list[Bus]) -> None:
    """Each converter is a link to one DC bus, which bears the losses at the set points. One converter balances it."""
    set_points = {bus.id: end.number("SETVL") for bus, end in zip(buses, record.parts, strict=False)}
    voltage_kv = set_points.pop(record.bus("VCONV"), 0.0)
    in_series = any(part.whole("IDC2") for part in record.parts)
    if voltage_kv <= 0 or record.whole("VCONVN") or in_series:
        problem = "multi-terminal DC line with two poles, converters in series, or no converter that holds the voltage"
        network.draft.account.add(Use.CHANGES_POWER, problem, "", [name])
        return
    scale = voltage_kv / 1000 if record.whole("MDC") == _BY_CURRENT else 1
    drawn_mw = {bus: scale * value for bus, value in set_points.items()}
    drawn_mw[record.bus("VCONV")] = -sum(drawn_mw.values())
    lost_mw = _lost_mw(record, {bus: power_mw / voltage_kv for bus, power_mw in drawn_mw.items()})
    drawn_mw[record.bus("VCONV")] += lost_mw
    network.draft.add_bus(hub := Bus(f"{name}:dc", shunt_mw=lost_mw, area=buses[0].area, base_kv=voltage_kv))
    if fed := _without_supply(network, buses):
        fed.add(hub.id)
    for bus in buses:
        most_mw = _MARGIN * abs(drawn_mw[bus.id])
        link = ControllableLink(f"{name}:{bus.id}", bus.id, hub.id, -most_mw, most_mw, saved_mw=drawn_mw[bus.id])
        network.draft.add_dc_line(_unlimited_towards(network, link, fed), 1.0, most_mw)


def _lost_mw(record: Record, current_ka: Mapping[str, float]) -> float:
    """Return the losses of a DC network, given the current that enters it from each AC bus."""
    import networkx as nx  # Imported lazily: other formats do not need it, and it is slow to load.

    node_of = {part.bus("IB"): part.bus("IDC") for part in record.parts if part.kind == "DC bus"}
    wires: nx.MultiGraph[str] = nx.MultiGraph()
    for part in record.parts:
        if part.kind == "DC link":
            wires.add_edge(part.bus("IDC"), part.bus("JDC"), weight=1 / max(part.number("RDC"), 1e-6))
    if not all(node_of.get(bus, "") in wires for bus in current_ka) or not nx.is_connected(wires):
        raise record.error("its DC links do not join all converters", "correct its DC buses and links")
    entering_ka = np.array([sum(ka for bus, ka in current_ka.items() if node_of[bus] == node) for node in wires])
    return round(float(entering_ka @ np.linalg.pinv(nx.laplacian_matrix(wires).toarray()) @ entering_ka), 6)


def _add_series_device(network: Network, record: Record, name: str, buses: list[Bus]) -> None:
    ends, mode, set_mw = (buses[0].id, buses[1].id), record.whole("MODE"), record.number("PDES")
    if mode in _MODES_THAT_HOLD_POWER:
        network.draft.add_link(ControllableLink(name, *ends, set_mw, set_mw, saved_mw=set_mw))
        problem = "FACTS [device holds its|devices hold their] flow"
        network.draft.note(problem, name, codes.FORMAT_CONVENTION, f"at {set_mw:g} MW")
    elif mode in (_BYPASSED, _CONSTANT_IMPEDANCE):
        scale = network.per_unit if mode == _CONSTANT_IMPEDANCE else 0.0
        branch = Branch(name, *ends, scale * record.number("SET1"), scale * record.number("SET2"))
        network.draft.add_branch(branch, charging_pu=0.0)
    else:
        network.draft.account.add(Use.CHANGES_POWER, "FACTS device with a constant series voltage", "", [name])
