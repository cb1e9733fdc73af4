"""Turns the diagnostics of all parts, and their seams, into a few diagnostics about the whole study."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from gridaccord.figures.estimates import stored_value_warnings
from gridaccord.simulation.incidents.log import IncidentLog
from gridaccord.studies import codes
from gridaccord.studies.merging import merged
from gridaccord.studies.parts.seams import IS_ON, STORED
from gridaccord.studies.parts.worker import Notes
from gridaccord.studies.study_folder.part import Seam
from gridaccord_base.diagnostics import Diagnostic, restored

_REMEDY = "see `seams`, or raise `part_days`"


def study_diagnostics(
    notes: Sequence[Notes], seams: Sequence[Seam], totals: Mapping[str, float]
) -> Iterator[Diagnostic]:
    yield from merged({f"part {number}": map(restored, part["diagnostics"]) for number, part in enumerate(notes)})
    incidents = IncidentLog()
    for part in notes:
        incidents.add_records(part["incidents"])
    yield from (notice.text for notice in incidents.notices())
    yield from _seam_warnings(seams, len(notes) - 1)
    yield from stored_value_warnings(totals)


def _seam_warnings(seams: Sequence[Seam], count: int) -> Iterator[Diagnostic]:
    def place(rows: Sequence[Seam]) -> str:
        return f"at {len({seam.start_s for seam in rows}):,} of {count:,} seams between parts"

    if stores := [seam for seam in seams if seam.quantity == STORED]:
        lost_mwh = sum(seam.before - seam.after for seam in stores)
        amount = f"{lost_mwh:,.{2 if lost_mwh >= 1 else 6}f} MWh"
        problem = f"{place(stores)}, stores lose {amount}, because they end a part fuller than planned"
        yield codes.SEAM_LOSES_ENERGY(problem, (seam.element for seam in stores), _REMEDY)
    if units := [seam for seam in seams if seam.quantity != STORED]:
        switches = Counter(seam.after for seam in units if seam.quantity == IS_ON)
        unpaid = f", and {switches[1]:,} starts and {switches[0]:,} stops cost nothing" if switches else ""
        problem = f"{place(units)}, the states of units jump: ramps and minimum times may be broken{unpaid}"
        yield codes.SEAM_BREAKS_COMMITMENT(problem, (seam.element for seam in units), _REMEDY)
