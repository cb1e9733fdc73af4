"""Builds a case from the records of a RAW file."""

from __future__ import annotations

import math
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

from topology import codes
from topology.account import Use
from topology.grid import Branch, Case, LoadModel, Resource, UnitData
from topology.imports.draft import Draft
from topology.imports.psse.converters import add_converters
from topology.imports.psse.network import LOAD_BUS, SLACK_BUS, Network, ratings_of
from topology.imports.psse.records import RawFile, Record
from topology.imports.psse.substations import split_buses
from topology.imports.psse.transformers import add_transformers
from topology.tables.text import Notation, decoded, read_bytes

_NO_MINIMUM_MW = -9999.0
"""The default of PB."""
_MECHANICAL = 1
_LIMITED_BY_POWER_FACTOR, _FIXED_POWER_FACTOR = 2, 3


def read_psse(path: Path) -> Case:
    """Read a RAW file. Buses keep their numbers, names and areas. Raises GridError."""
    content = decoded(read_bytes(path), str(path), Notation())
    draft = Draft(path)
    file = RawFile(str(path), content.text, draft.account)
    draft.warnings += (*content.warnings, *file.warnings)
    network = Network(file, draft)
    dependent_mva = _add_demand(network)
    _add_units(network)
    _add_lines(network)
    add_transformers(network)
    add_converters(network)
    for bus, parts_mva in dependent_mva.items():
        draft.add_load_model(bus, LoadModel.of(draft.demand_mva(bus), *parts_mva))
    _group_sections(network)
    draft.account.add(Use.CHANGES_POWER, "bus that open switches of its substation split", "", split_buses(file))
    draft.limit_units()
    return draft.case()


def _add_demand(network: Network) -> dict[str, tuple[complex, complex]]:
    """Add the loads at 1 per unit. Return the MVA with a constant current and a constant impedance at each bus.

    YQ is negative for an inductive load.
    """
    draft = network.draft
    current_mva: dict[str, complex] = {}
    impedance_mva: dict[str, complex] = {}
    for record, _, (bus,) in network.in_service("load", "B{}-L{}", "I"):
        value, is_generating = record.number, bool(record.whole("DGENM"))
        draft.add_demand(bus.id, value("PL") + value("IP") + value("YP") - is_generating * value("DGENP"))
        draft.add_reactive(bus.id, value("QL") + value("IQ") - value("YQ") - is_generating * value("DGENQ"))
        if any(map(value, ("IP", "IQ", "YP", "YQ"))):
            current_mva[bus.id] = current_mva.get(bus.id, 0j) + complex(value("IP"), value("IQ"))
            impedance_mva[bus.id] = impedance_mva.get(bus.id, 0j) + complex(value("YP"), -value("YQ"))
    for record, _, (bus,) in network.in_service("fixed shunt", "B{}-SH{}", "I"):
        draft.add_shunt(bus.id, record.number("GL"), record.number("BL"))
    for record, _, (bus,) in network.in_service("switched shunt", "B{}-SwSH{}", "I"):
        draft.add_reactive(bus.id, shunt_mvar=record.number("BINIT"))
    for record, name, (bus,) in network.in_service("induction machine", "B{}-M{}", "I"):
        draft.add_demand(bus.id, record.number("PSET"))
        if record.code("PCODE", range(1, 3)) == _MECHANICAL:
            problem = "induction [machine is|machines are] given by mechanical power, and taken without losses"
            draft.note(problem, name, codes.MACHINE_LOSSES_IGNORED)
    return {bus: (part_mva, impedance_mva[bus]) for bus, part_mva in current_mva.items()}


def _add_units(network: Network) -> None:
    draft = network.draft
    for record, name, (bus,) in network.in_service("generator", "B{}-G{}", "I"):
        bus_type, saved_mw, min_mw = network.bus_records[bus.id].whole("IDE"), record.number("PG"), record.number("PB")
        if min_mw <= _NO_MINIMUM_MW:
            min_mw = min(0.0, saved_mw, record.number("PT"))
            problem = "[unit has|units have] no minimum (PB), and cannot consume more than in the saved dispatch"
            draft.note(problem, name, codes.FORMAT_CONVENTION)
        if bus_type == LOAD_BUS:
            problem = "[unit runs|units run] at a bus of type 1, where PSS/E may ignore [it|them]"
            draft.note(problem, name, codes.UNIT_AT_LOAD_BUS)
        draft.add_unit(
            Resource(name, bus.id, min_mw, record.number("PT"), saved_mw=saved_mw, slack=bus_type == SLACK_BUS)
        )
        draft.reactive.units[name] = _control(network, record, name)


def _control(network: Network, record: Record, name: str) -> UnitData:
    """A unit that holds the voltage of another bus keeps the saved voltage of its own."""
    bus, mode = network.bus_records[record.bus("I")], record.whole("WMOD")
    if bus.whole("IDE") == LOAD_BUS or mode == _FIXED_POWER_FACTOR:
        return UnitData.fixed(record.number("QG"))
    voltage_pu, limits_mvar = record.number("VS"), (record.number("QB"), record.number("QT"))
    if record.bus("IREG") not in ("0", record.bus("I")):
        network.draft.account.add(Use.AC_ONLY, "generator", "control of another bus", [name])
        voltage_pu = bus.number("VM")
    if mode == _LIMITED_BY_POWER_FACTOR and 0 < (factor := abs(record.number("WPF"))) <= 1:
        most_mvar = abs(record.number("PG")) * math.tan(math.acos(factor))
        limits_mvar = -most_mvar, most_mvar
    if bus.whole("IDE") == SLACK_BUS and limits_mvar[0] == limits_mvar[1]:
        return UnitData(voltage_pu)  # The swing bus holds its voltage in any case, so files leave its limits at 0.
    return UnitData(voltage_pu, *limits_mvar)


def _add_lines(network: Network) -> None:
    draft, scale, base_mva = network.draft, network.per_unit, network.file.base_mva
    for record, name, (tail, head) in network.in_service("branch", "L-{}-{}-{}", "I", "J"):
        impedance = scale * record.number("R"), scale * record.number("X")
        draft.add_branch(
            Branch(name, tail.id, head.id, *impedance, ratings=ratings_of(record)), record.number("B") / scale
        )
        if record.number("GI") or record.number("GJ"):
            draft.note("[line has|lines have] shunts (GI, GJ), which count as demand", name, codes.FORMAT_CONVENTION)
        for bus, end in ((tail, "I"), (head, "J")):
            if shunt_mva := base_mva * complex(record.number(f"G{end}"), record.number(f"B{end}")):
                draft.add_demand(bus.id, shunt_mw=shunt_mva.real)
                draft.add_reactive(bus.id, shunt_mvar=shunt_mva.imag)
    rating_sets = {record.text("RSETNAM"): record for record in network.file.records["rating set"]}
    for record, name, (tail, head) in network.in_service("switching device", "S-{}-{}-{}", "I", "J"):
        if (wanted := record.text("RSETNAM")) and wanted not in rating_sets:
            raise record.error(f"the rating set {wanted[:40]!r} does not exist", "add it, or leave RSETNAM blank")
        ratings = ratings_of(rating_sets[wanted] if wanted else record)
        draft.add_branch(Branch(name, tail.id, head.id, 0.0, scale * record.number("X"), ratings=ratings), 0.0)


def _group_sections(network: Network) -> None:
    """The sections of one line fail together."""
    group_of: dict[frozenset[str], str] = {}
    for record in network.file.records["multi-section line"]:
        inner = [bus for number in range(1, 10) if (bus := record.bus(f"DUM{number}")) != "0"]
        name = f"L-{record.bus('I')}-{record.bus('J')}-{record.text('ID')}"
        group_of |= {frozenset(ends): name for ends in pairwise([record.bus("I"), *inner, record.bus("J")]) if inner}
    for place, branch in enumerate(network.draft.branches if group_of else ()):
        if group := group_of.get(frozenset((branch.from_bus, branch.to_bus))):
            network.draft.branches[place] = replace(branch, outage_group=group)
