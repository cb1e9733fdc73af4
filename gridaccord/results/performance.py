"""The tables `performance`, `messages` and `latencies`: how fast a run was, and what it used. No check verifies them.

They cover the time from the opening of the first interval to the last bill, without the pauses of a resumed run.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from operator import itemgetter
from pathlib import Path
from statistics import median
from typing import NamedTuple

import pyarrow.parquet as pq

from actors.cluster.machines.disk import file_sizes
from actors.cluster.measurements import SUFFIX, Confirmed, FinalBlock, Period, read_periods
from coordinator.node.setup.metrics import percentile
from gridaccord.results.collect import complete_manifest
from gridaccord.results.events import Event, milliseconds, read_events
from gridaccord.results.overview import read_table
from gridaccord.results.table_files import FOLDER, write_tables
from gridaccord.results.tables import LATENCIES, MEASURED, MESSAGES, PERFORMANCE, Cell, Row
from gridaccord.runs.run_folder import RunFolder
from gridaccord_base.grouping import grouped

_VOTES = ("proposal", "notarize", "finalize")
"""The messages that make a block final. A proposal has its leader's vote to notarize."""
_BYTES_PER_MB = 1e6
_EVENT_STEP_S = 0.001
"""The times of events are rounded down to this step."""
Span = tuple[float, float]
"""A start and an end, in seconds since 1970."""


@dataclass(slots=True)
class _Tally:
    """The work of one organization on one chain."""

    blocks: set[FinalBlock] = field(default_factory=set)
    """All that it has seen, also outside the time of trading."""
    finality_s: list[float] = field(default_factory=list)
    messages: Counter[str] = field(default_factory=Counter)
    size_bytes: Counter[str] = field(default_factory=Counter)
    disk_bytes: int = 0
    latencies: dict[tuple[int, int], _Latency] = field(default_factory=dict)
    """The transactions that this organization got first, by their height and place."""


class _Latency(NamedTuple):
    transaction: Confirmed
    organization: str
    seconds: float


class _Measurements:
    """The measurements of all nodes of a run."""

    def __init__(self, spans: Sequence[Span], payments_s: Mapping[str, Sequence[float]], *, is_simulated: bool) -> None:
        self._is_simulated = is_simulated
        self._spans = spans
        self._seconds = sum(end_s - start_s for start_s, end_s in spans)
        self._final_s: dict[tuple[str | None, int], float] = {}
        """By chain and height: the time at which the first validator has seen the block become final."""
        self._payments_s = payments_s
        self.tallies = defaultdict[tuple[str, str | None], _Tally](_Tally)
        """By organization and chain."""
        self._first_takers: dict[tuple[str, int, int], _Latency] = {}
        self._cpu_s = defaultdict[str, float](float)
        self._peak_bytes = defaultdict[str, Counter[str]](Counter)
        """By organization and process."""
        self._shared_processes = defaultdict[str, set[str]](set)
        """By organization: the processes that its nodes have shared with other nodes."""

    def add(self, organization: str, period: Period) -> None:
        for work in period.chains:
            self.tallies[organization, work.chain].blocks.update(work.blocks)
            for place in ((work.chain, block.height) for block in work.blocks):
                self._final_s[place] = min(period.end_s, self._final_s.get(place, period.end_s))
        if not self._is_trading(period.end_s):
            return
        for work in period.chains:
            self.tallies[organization, work.chain].finality_s += work.finality_s
        for transaction in period.confirmed:
            self._add_latency(_Latency(transaction, organization, period.end_s - transaction.submitted_s))
        for sent in period.sent:
            tally = self.tallies[organization, sent.chain]
            tally.messages[sent.kind] += sent.messages
            tally.size_bytes[sent.kind] += sent.size_bytes
        if usage := period.usage:
            self._cpu_s[organization] += usage.cpu_s
            peaks = self._peak_bytes[organization]
            peaks[usage.process] = max(peaks[usage.process], usage.peak_bytes)
        if period.shared_process:
            span = sum(start_s <= period.end_s for start_s, _ in self._spans)
            # A resumed run numbers its actors anew, and may divide the nodes in another way.
            resumed = f" (start {span})" if span > 1 else ""
            self._shared_processes[organization].add(period.shared_process + resumed)

    def _add_latency(self, latency: _Latency) -> None:
        """Keep the earliest submission. A follower passes its transaction to several validators, which measure too."""
        chain, height, place, _, submitted_s = latency.transaction
        if other := self._first_takers.get((chain, height, place)):
            if (other.transaction.submitted_s, -other.seconds) <= (submitted_s, -latency.seconds):
                return
            del self.tallies[other.organization, chain].latencies[height, place]
        self._first_takers[chain, height, place] = latency
        self.tallies[latency.organization, chain].latencies[height, place] = latency

    def latency_rows(self) -> Iterator[Row]:
        for transaction, organization, seconds in sorted(self._first_takers.values()):
            chain, height, place, kind, submitted_s = transaction
            yield (chain, height, place, kind, organization, round(submitted_s * 1000), seconds)

    def _is_trading(self, at_s: float) -> bool:
        return any(start_s <= at_s < end_s + _EVENT_STEP_S for start_s, end_s in self._spans)

    def performance_rows(self) -> Iterator[Row]:
        of_organization = grouped((key[0], key) for key in self.tallies)
        of_chain = grouped((key[1], key) for key in self.tallies if key[1])
        organizations = sorted(of_organization)
        all_payments_s = [seconds for of_region in self._payments_s.values() for seconds in of_region]
        yield self._row("run", None, self.tallies, all_payments_s, organizations)
        for chain in sorted(of_chain):
            yield self._row("chain", chain, of_chain[chain], self._payments_s[chain])
        for name in organizations:
            yield self._row("organization", name, of_organization[name], (), [name])

    def _row(
        self,
        scope: str,
        name: str | None,
        keys: Collection[tuple[str, str | None]],
        payments_s: Sequence[float],
        organizations: Sequence[str] = (),
    ) -> Row:
        tallies = [self.tallies[key] for key in keys]
        seen = {(key[1], block) for key in keys for block in self.tallies[key].blocks}
        final = [block for chain, block in seen if self._is_trading(self._final_s[chain, block.height])]
        blocks = len(final)
        transactions = sum(block.transactions for block in final)
        readings = sum(block.readings for block in final)
        messages = sum(tally.messages.total() for tally in tallies)
        votes = sum(tally.messages[kind] for tally in tallies for kind in _VOTES)
        cpu_s = [self._cpu_s[organization] for organization in organizations if organization in self._cpu_s]
        peak_bytes = [size for organization in organizations for size in self._peak_bytes[organization].values()]
        shared = sorted({process for member in organizations for process in self._shared_processes[member]})
        cells: dict[str, Cell] = {
            "scope": scope,
            "name": name,
            **_percentiles("finality", [seconds for tally in tallies for seconds in tally.finality_s]),
            **_percentiles("payment", payments_s),
            **_percentiles("latency", [latency.seconds for tally in tallies for latency in tally.latencies.values()]),
            "trading_s": self._seconds,
            "blocks": blocks,
            "transactions": transactions,
            "readings": readings,
            "transactions_per_s": self._per_s(transactions),
            "readings_per_s": self._per_s(readings),
            "messages": messages,
            "messages_per_block": messages / blocks if blocks else None,
            "votes_per_block": votes / blocks if blocks else None,
            "sent_mb": sum(tally.size_bytes.total() for tally in tallies) / _BYTES_PER_MB,
            "cpu_s": sum(cpu_s) if cpu_s else None,
            "memory_mb": sum(peak_bytes) / _BYTES_PER_MB if peak_bytes else None,
            "disk_mb": sum(tally.disk_bytes for tally in tallies) / _BYTES_PER_MB,
            "network": "simulated" if self._is_simulated else "real",
            "shared_process": ", ".join(shared) or None,
        }
        return [cells[column.name] for column in PERFORMANCE.columns]

    def _per_s(self, count: int) -> float | None:
        """Return a rate. Where computing takes no time, a rate would only tell how much the scenario has sent."""
        return None if self._is_simulated or not self._seconds else count / self._seconds

    def message_rows(self) -> Iterator[Row]:
        for organization, chain in sorted(self.tallies, key=lambda key: (key[0], key[1] or "")):
            tally = self.tallies[organization, chain]
            for kind, count in sorted(tally.messages.items()):
                yield (organization, chain, kind, count, tally.size_bytes[kind])


def write_performance(run: Path) -> dict[str, int]:
    """Write these tables, after the other tables of a run. Return their numbers of rows.

    Only nodes of a run measure themselves, and only since release 0.6.0. Other folders get no tables.
    """
    folder = RunFolder(run)
    files = sorted(folder.logs.glob(f"*{SUFFIX}"))
    events = read_events(run)
    if not files or not (spans := _trading_spans(run, events)):
        return {}
    measured = _Measurements(spans, _payment_times_s(run, events), is_simulated=folder.is_simulated())
    for file in files:
        for period in read_periods(file):
            measured.add(file.stem, period)
        for path, size_bytes in file_sizes(folder.home(file.stem) / "chains").items():
            if len(path.parts) > 1:
                measured.tallies[file.stem, path.parts[0]].disk_bytes += size_bytes
    rows = {
        PERFORMANCE.name: _with_stored_disk_use(run, measured.performance_rows()),
        MESSAGES.name: list(measured.message_rows()),
        LATENCIES.name: list(measured.latency_rows()),
    }
    return complete_manifest(run, write_tables(run / FOLDER, (PERFORMANCE, MESSAGES, LATENCIES), rows))


def _with_stored_disk_use(run: Path, rows: Iterable[Row]) -> list[Row]:
    """Keep the disk use that was measured at the end of the run. Files may have been deleted since then.

    A resumed run has more blocks, so its files are measured again.
    """
    try:
        stored = pq.read_table(run / FOLDER / f"{PERFORMANCE.name}.parquet").to_pylist()
    except OSError, ValueError:
        return list(rows)
    key_of = itemgetter("scope", "name", "blocks")
    stored_mb = {key_of(cells): cells["disk_mb"] for cells in stored}
    names = [column.name for column in PERFORMANCE.columns]
    kept: list[Row] = []
    for row in rows:
        cells = dict(zip(names, row, strict=True))
        cells["disk_mb"] = stored_mb.get(key_of(cells), cells["disk_mb"])
        kept.append(list(cells.values()))
    return kept


def run_performance(run: Path) -> dict[str, float | str | None]:
    """Return the measurements of a whole run from its table. Raises OSError."""
    whole = pq.read_table(run / FOLDER / f"{PERFORMANCE.name}.parquet").to_pylist()[0]
    return {column.name: whole[column.name] for column in MEASURED}


def _trading_spans(run: Path, events: Sequence[Event]) -> list[Span]:
    """Return the time in which each part of a run has traded. A run has a further part each time that it is resumed."""
    parts: list[list[float]] = [[]]
    for before, event in pairwise([Event(), *events]):
        kind = event["kind"]
        if kind == "run_started":
            parts.append([])
        elif kind == "bills_made" and before.get("kind") == "bills_open":
            # The driver's vain wait for a further bill is no trading.
            billed_s = (at.timestamp() for at in read_table(run, "bills", "billed_at")["billed_at"].unique())
            until_s = milliseconds(event["at"]) / 1000
            parts[-1] += sorted(at_s for at_s in billed_s if parts[-1] and parts[-1][-1] < at_s <= until_s)
        elif kind == "interval_opened" or (parts[-1] and kind in ("interval_ended", "bills_made")):
            parts[-1].append(milliseconds(event["at"]) / 1000)
    return [(times_s[0], times_s[-1]) for times_s in parts if len(times_s) > 1]


def _payment_times_s(run: Path, events: Sequence[Event]) -> dict[str, list[float]]:
    """Return for each region the time from each gate closure to the block with the interval's first bill.

    A bill does not count if it had to wait until the run was resumed.
    """
    starts_s = [milliseconds(event["at"]) / 1000 for event in events if event["kind"] == "run_started"]
    gates = read_table(run, "intervals", "interval", "gate_closed_at")
    bills = read_table(run, "bills", "region", "interval", "billed_at")
    paid = bills.groupby(["region", "interval"], as_index=False).min().merge(gates).dropna()
    times_s = defaultdict[str, list[float]](list)
    for region, closed_at, billed_at in zip(paid["region"], paid["gate_closed_at"], paid["billed_at"], strict=True):
        if not any(closed_at.timestamp() < at_s <= billed_at.timestamp() for at_s in starts_s[1:]):
            times_s[region].append((billed_at - closed_at).total_seconds())
    return times_s


def _percentiles(name: str, times_s: Sequence[float]) -> dict[str, Cell]:
    return {
        f"{name}_median_s": median(times_s) if times_s else None,
        f"{name}_p99_s": percentile(times_s, 0.99) if times_s else None,
    }
