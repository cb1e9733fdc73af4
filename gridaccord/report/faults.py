"""The faults of a run's scenario, each with the intervals that it has covered."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from datetime import datetime
from typing import Any

import pyarrow as pa

from gridaccord.scenario.faults import FaultKind

_MOMENTARY = (FaultKind.KILL_VALIDATORS, FaultKind.KILL_FLEET)
"""A killed process is started again. Any other fault lasts until its recovery, or else to the end of the run."""


def fault_spans(faults: pa.Table, starts: Sequence[datetime]) -> list[dict[str, object]]:
    """Return each fault with the numbers of its `first` and `last` interval. `starts` has the run's intervals."""
    spans: dict[tuple[str, str, int], dict[str, Any]] = {}
    lasting: dict[tuple[str, str], list[dict[str, Any]]] = {}
    for row in faults.to_pylist():
        if row["interval"] is None or (number := bisect_left(starts, row["interval"])) == len(starts):
            continue
        fault = (row["fault"], row["target"])
        # A resumed run may report the same fault again.
        if row["kind"] == "fault" and (*fault, number) not in spans:
            last = number if row["fault"] in _MOMENTARY else len(starts) - 1
            span = {"fault": row["fault"], "target": row["target"], "first": number, "last": last}
            spans[*fault, number] = span
            lasting.setdefault(fault, []).append(span)
        elif row["kind"] == "recovered" and lasting.get(fault):
            # A recovery has the first sound interval, unless the fault took only some seconds.
            span = lasting[fault].pop(0)
            span["last"] = max(span["first"], number - 1)
    return [*spans.values()]
