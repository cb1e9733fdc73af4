"""Turns the warnings of all parts, and their seams, into a few warnings about the whole study."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from gridaccord.simulation.incidents.log import IncidentLog
from gridaccord.studies.parts.seams import IS_ON, STORED
from gridaccord.studies.parts.worker import Notes
from gridaccord.studies.study_folder.part import Seam

_NOTABLE_SHARE = 0.005
_REMEDY = "see `seams`, or raise `part_days`"


def study_warnings(notes: Sequence[Notes], seams: Sequence[Seam], totals: Mapping[str, float]) -> Iterator[str]:
    yield from _each_once(notes)
    incidents = IncidentLog()
    for part in notes:
        incidents.add_records(part["incidents"])
    yield from (notice.text for notice in incidents.notices())
    yield from _seam_warnings(seams, len(notes) - 1)
    if len(notes) > 1 and abs(totals["stored_value"]) > _NOTABLE_SHARE * abs(totals["net_cost"]):
        yield f"`net_cost` has a `stored_value` of {totals['stored_value']:,.2f}, at the prices of the last part alone"


def _each_once(notes: Sequence[Notes]) -> Iterator[str]:
    """Yield the warnings that all parts have. Others appear once if only their numbers differ."""
    parts_with = Counter(text for part in notes for text in dict.fromkeys(part["warnings"]))
    similar: dict[str, list[str]] = {}
    for text, count in parts_with.items():
        similar.setdefault(text if count == len(notes) else re.sub(r"[\d.,]+| \(and in .*", "", text), []).append(text)
    for first, *others in similar.values():
        yield f"{first} (later parts have {len(others):,} more like this)" if others else first


def _seam_warnings(seams: Sequence[Seam], count: int) -> Iterator[str]:
    def place(rows: Sequence[Seam]) -> str:
        return f"at {len({seam.start_s for seam in rows}):,} of {count:,} seams between parts"

    if stores := [seam for seam in seams if seam.quantity == STORED]:
        lost_mwh = sum(seam.before - seam.after for seam in stores)
        amount = f"{lost_mwh:,.{2 if lost_mwh >= 1 else 6}f} MWh"
        yield f"{place(stores)}, stores lose {amount}, because they end a part fuller than planned; {_REMEDY}"
    if units := [seam for seam in seams if seam.quantity != STORED]:
        switches = Counter(seam.after for seam in units if seam.quantity == IS_ON)
        unpaid = f", and {switches[1]:,} starts and {switches[0]:,} stops cost nothing" if switches else ""
        yield f"{place(units)}, the states of units jump: ramps and minimum times may be broken{unpaid}; {_REMEDY}"
