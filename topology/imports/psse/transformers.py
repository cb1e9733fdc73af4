"""The transformers of a RAW file. Each winding has an ideal ratio, and the impedance lies between these."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace

import numpy as np

from topology import codes
from topology.grid import Branch, Bus
from topology.imports.psse.network import Network, ratings_of
from topology.imports.psse.records import CONTROLS_OF_POWER, RawFile, Record, has_shift_range

_WINDING_THAT_IS_OFF = {2: 2, 3: 3, 4: 1}
"""By the status of a transformer with three windings."""
_Table = Sequence[tuple[float, complex]]


def add_transformers(network: Network) -> None:
    tables = _tables(network.file)
    for record in network.file.records["transformer"]:
        numbers = [record.bus(end) for end in "IJK"[: len(record.parts) - 1]]
        name, status = "-".join(["T", *numbers, record.text("CKT")]), record.code("STAT", range(5))
        legs = dict(enumerate(numbers, 1))
        if len(legs) == 3:
            isolated = network.bus_records.keys() & numbers - network.draft.buses.keys()
            off = _WINDING_THAT_IS_OFF.get(status)
            legs = {leg: number for leg, number in legs.items() if leg != off and number not in isolated}
        is_on = len(legs) > 1 and (status == 1 or (status > 0 and len(numbers) == 3))
        ends = [*dict.fromkeys(legs.values())] if len(numbers) == 3 else numbers
        if network.buses(record.kind, name, ends, is_on=is_on):
            buses = {leg: network.draft.buses[number] for leg, number in legs.items()}
            _Transformer(network, record, tables).add(network.new_id(name), buses)


class _Transformer:
    def __init__(self, network: Network, record: Record, tables: Mapping[int, _Table]) -> None:
        self._network, self._record, self._tables = network, record, tables
        self._impedances, self._windings = record.parts[0], dict(enumerate(record.parts[1:], 1))

    def add(self, name: str, buses: Mapping[int, Bus]) -> None:
        draft = self._network.draft
        if 1 in buses:
            draft.add_reactive(buses[1].id, shunt_mvar=self._magnetizing_mvar(buses[1]))
        if len(self._windings) == 2:
            impedance = self._between("12") * self._correction(1, buses[1])
            self._add_branch(name, 1, buses[1], buses[2], impedance, self._ratio(2, buses[2]), "")
            return
        draft.add_star(star := Bus(f"{name}:star", area=buses[min(buses)].area, base_kv=1.0))
        factors = [self._correction(leg, buses[leg]) if leg in buses else 1 for leg in (1, 2, 3)]
        of_pairs, of_legs = (factors, [1, 1, 1]) if self._record.whole("ZCOD") else ([1, 1, 1], factors)
        pairs = [self._between(pair) * factor for pair, factor in zip(("12", "23", "31"), of_pairs, strict=True)]
        for leg, bus in buses.items():
            impedance = (sum(pairs) / 2 - pairs[leg % 3]) * of_legs[leg - 1]
            self._add_branch(f"{name}:{leg}", leg, bus, star, impedance, 1.0, name)

    def _add_branch(
        self, name: str, leg: int, tail: Bus, head: Bus, impedance: complex, head_ratio: float, group: str
    ) -> None:
        winding, impedance = self._windings[leg], impedance * head_ratio**2 * self._network.per_unit
        values = impedance.real, impedance.imag, self._ratio(leg, tail) / head_ratio, winding.number("ANG")
        branch = Branch(name, tail.id, head.id, *values, ratings_of(winding), transformer=True, outage_group=group)
        if winding.whole("COD") and has_shift_range(winding):
            angles_deg = winding.number("RMI"), branch.shift_deg, winding.number("RMA")
            branch = replace(branch, shift_min_deg=min(angles_deg), shift_max_deg=max(angles_deg))
        self._network.draft.add_branch(branch, charging_pu=0.0)

    def _rated_kv(self, leg: int, bus: Bus) -> float:
        return self._windings[leg].number("NOMV") or bus.base_kv

    def _ratio(self, leg: int, bus: Bus) -> float:
        """Return the voltage of a winding, per unit of its bus."""
        winding, unit = self._windings[leg], self._record.code("CW", range(1, 4))
        unit_kv = (bus.base_kv, 1.0, self._rated_kv(leg, bus))[unit - 1]
        given = winding.number("WINDV") if winding.text("WINDV") else bus.base_kv if unit == 2 else 1.0
        if given * unit_kv <= 0:
            raise winding.error(f"WINDV is {given:g}", "give a positive ratio or voltage")
        return given * (unit_kv / bus.base_kv)

    def _rated_mva(self, pair: str) -> float:
        return self._impedances.number(f"SBASE{pair}") or self._network.file.base_mva

    def _between(self, pair: str) -> complex:
        """Return the impedance between two windings, on the file's base."""
        real, other = (self._impedances.number(f"{part}{pair}") for part in "RX")
        unit = self._record.code("CZ", range(1, 4))
        if unit == 3:  # The load loss in W, and the magnitude of the impedance.
            real /= 1e6 * self._rated_mva(pair)
            if abs(real) > abs(other):
                raise self._impedances.error("the load loss is more than the impedance allows", "check CZ")
            other = math.sqrt(other**2 - real**2)
        return complex(real, other) * (1 if unit == 1 else self._network.file.base_mva / self._rated_mva(pair))

    def _magnetizing_mvar(self, bus: Bus) -> float:
        first, second = self._record.number("MAG1"), self._record.number("MAG2")
        if self._record.whole("CM") != 2:
            return second * self._network.file.base_mva
        idle_mvar = math.sqrt(max((second * self._rated_mva("12")) ** 2 - (first / 1e6) ** 2, 0))
        return -idle_mvar * (bus.base_kv / self._rated_kv(1, bus)) ** 2

    def _correction(self, leg: int, bus: Bus) -> complex:
        """Return the factor on the impedance that the winding's table gives for its angle, or else for its ratio."""
        winding = self._windings[leg]
        if not (number := winding.whole("TAB")):
            return 1
        if not (table := self._tables.get(number)):
            problem = "impedance correction [table is|tables are] missing, so the factor is taken as 1"
            self._network.draft.note(problem, str(number), codes.CORRECTION_TABLE_MISSING)
            return 1
        positions, factors = zip(*table, strict=True)
        if abs(winding.whole("COD")) in CONTROLS_OF_POWER or positions[0] <= 0:
            return complex(np.interp(winding.number("ANG"), positions, factors))
        base_kv = bus.base_kv if self._record.whole("CW") == 1 else self._rated_kv(leg, bus)
        return complex(np.interp(self._ratio(leg, bus) * bus.base_kv / base_kv, positions, factors))


def _tables(file: RawFile) -> dict[int, _Table]:
    """Return pairs of a position and a factor. Since version 34, factors are complex, and a table has many lines."""
    width, tables, is_open = 3 if file.version >= 34 else 2, dict[int, list[tuple[float, complex]]](), False
    for line in file.lines("impedance correction"):
        cells = {f"value {place}": text for place, text in enumerate(line.texts, 1)}
        record = Record(file.source, "impedance correction", line.number, cells, [])
        values = [*map(record.number, cells)]
        if not is_open or len(values) % width:
            table = tables[int(values.pop(0))] = []
        points = [(values[at], complex(*values[at + 1 : at + width])) for at in range(0, len(values), width)]
        is_open = width == 3 and all(factor for _, factor in points)
        table += [point for point in points if point[1]]
        if table != sorted(table, key=lambda point: point[0]):
            raise record.error("the positions do not ascend", "sort them, and check the version in line 1")
    return dict(tables)
