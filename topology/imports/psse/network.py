"""The buses of a RAW file, and the ids of the elements at them."""

from __future__ import annotations

from collections.abc import Iterator

from topology import codes
from topology.account import Use
from topology.grid import Bus, Ratings, VoltageBand
from topology.imports.draft import BASE_MVA, LEFT_OUT, Draft
from topology.imports.psse.records import RawFile, Record

LOAD_BUS, SLACK_BUS, ISOLATED_BUS = 1, 3, 4


class Network:
    """A file and the draft of its case. `per_unit` turns the file's impedances into those of the draft."""

    def __init__(self, file: RawFile, draft: Draft) -> None:
        self.file, self.draft, self.per_unit = file, draft, BASE_MVA / file.base_mva
        self.bus_records: dict[str, Record] = {}
        self._taken: set[str] = set()
        for record in file.records["bus"]:
            if self.bus_records.setdefault(name := record.bus("I"), record) is not record:
                raise record.error(f"the number {name} is used twice", "give each bus its own number")
            if record.code("IDE", range(ISOLATED_BUS + 1)) == ISOLATED_BUS:
                draft.note("isolated [bus|buses] of type 4 [is|are] left out", name, codes.OUT_OF_SERVICE)
                continue
            base_kv, area = record.number("BASKV") or 1.0, str(record.whole("AREA"))
            draft.add_bus(Bus(name, area=area, base_kv=base_kv, name=record.text("NAME")))
            draft.limit_voltage(name, record.number("NVLO"), record.number("NVHI"))
            normal = VoltageBand(record.number("NVLO"), record.number("NVHI"))
            band = VoltageBand(record.number("EVLO") or normal[0], record.number("EVHI") or normal[1])
            if band != normal and band.problem():
                draft.account.add(Use.AC_ONLY, "impossible emergency limits of voltage", "", [name])
            elif band != normal:
                draft.reactive.emergency_bands[name] = band

    def new_id(self, name: str) -> str:
        """Return an id that no other element has."""
        unique, count = name, 1
        while unique in self._taken:
            unique = f"{name}#{(count := count + 1)}"
        if count > 1:
            problem = "[element repeats|elements repeat] the id of another, and [gets|get] a new one"
            self.draft.note(problem, unique, codes.FORMAT_CONVENTION)
        self._taken.add(unique)
        return unique

    def buses(self, kind: str, name: str, numbers: list[str], *, is_on: bool) -> list[Bus]:
        """Return the buses of an element, or none if it is left out."""
        if is_on and not all(number in self.bus_records for number in numbers):
            self.draft.account.add(Use.CHANGES_POWER, f"{kind} at a bus that does not exist", "", [name])
        elif is_on and len({*numbers} & self.draft.buses.keys()) == len(numbers):
            return [self.draft.buses[number] for number in numbers]
        else:
            self.draft.note(LEFT_OUT, name, codes.OUT_OF_SERVICE)
        return []

    def in_service(self, kind: str, pattern: str, *ends: str) -> Iterator[tuple[Record, str, list[Bus]]]:
        """Yield the records of a kind that are in service, with their ids and buses. `pattern` makes the id."""
        for record in self.file.records[kind]:
            numbers = [record.bus(end) for end in ends]
            name = pattern.format(*numbers, record.text("CKT") or record.text("ID") or "1")
            if buses := self.buses(kind, name, numbers, is_on=record.code("STAT", range(3)) > 0):
                yield record, self.new_id(name), buses


def ratings_of(record: Record) -> Ratings:
    """Return the first three ratings, in MVA. 0 means that there is none."""
    return Ratings(*(max(record.number(f"RATE{n}"), 0) or None for n in (1, 2, 3)))
