"""Checks the nodes and switches of substations. They add nothing to a bus, unless open switches split it."""

from __future__ import annotations

from collections.abc import Iterator

from topology.imports.psse.records import RawFile

_TERMINAL_OF = {"load": "L", "generator": "M", "induction machine": "I", "branch": "B", "switching device": "B"}
_STATUS_OF_SWITCH = 5


def split_buses(file: RawFile) -> Iterator[str]:
    """Yield the buses whose elements in service are not all joined by closed switches."""
    import networkx as nx  # Imported lazily: other formats do not need it, and it is slow to load.

    blocks = [[line.texts for line in block] for block in file.blocks("substation")]
    in_service = set(_terminals(file)) if any(blocks) else set()
    # Each substation has three blocks: its nodes, its switches, and the terminals of elements.
    for switches, terminals in zip(blocks[1::3], blocks[2::3], strict=False):
        joined: nx.utils.UnionFind[str] = nx.utils.UnionFind()
        parts: dict[str, set[str]] = {}
        for switch in switches:
            if len(switch) > 1 and switch[_STATUS_OF_SWITCH : _STATUS_OF_SWITCH + 1] != ["0"]:
                joined.union(switch[0], switch[1])
        for bus, node, kind, *others, name in (terminal for terminal in terminals if len(terminal) > 3):
            if (kind, frozenset({bus, *others} - {"0"}), name) in in_service:
                parts.setdefault(bus, set()).add(joined[node])
        yield from (bus for bus, found in parts.items() if len(found) > 1)


def _terminals(file: RawFile) -> Iterator[tuple[str, frozenset[str], str]]:
    for kind in (*_TERMINAL_OF, "transformer"):
        for record in file.records[kind]:
            if record.whole("STAT"):
                buses = frozenset(map(record.bus, "IJK")) - {"0"}
                yield _TERMINAL_OF.get(kind, str(len(buses))), buses, record.text("CKT") or record.text("ID")
