"""Measures what `retain_days` leaves on the disks of a running year, and how long a node takes to join."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from benchmarks.week.commands import edited, gridaccord
from benchmarks.week.operators import Operators
from coordinator.consensus.header import decode_header
from coordinator.interval.chain.region.books import PREFIX, SCHEDULE_KEY
from coordinator.ledger.formats.block import decode_payload
from coordinator.node.cross_chain.retention import limit_ms
from examples.unattended.files import REGIONS
from gridaccord.audit.run_ledgers import LEDGER, reading

_PIECE_BYTES = 48
_SETTLING_S = 12
_JOINS = 3
"""The fastest join counts, because one takes only a second."""


@dataclass(frozen=True, slots=True)
class Measured:
    """The town's folders of chains, and the CPU time of all nodes while the exchange joins the hub without a ledger."""

    disk_bytes: int
    join_cpu_s: float


@dataclass(slots=True)
class Retention:
    """Remembers the bytes that regions store about their resources, and later searches their folders for these."""

    days: int
    measured: dict[int, Measured] = field(default_factory=dict)
    searched: int = 0
    leaks: list[str] = field(default_factory=list)
    _seen_ms: dict[str, dict[bytes, int]] = field(default_factory=lambda: {region: {} for region in REGIONS})

    def configure(self, home: Path) -> None:
        with edited(home / "node.yaml") as settings:
            settings["retain_days"] = self.days

    def remember(self, operators: Operators) -> None:
        for region, seen_ms in self._seen_ms.items():
            for piece, time_ms in _pieces(operators.home(region) / "chains" / region / LEDGER):
                # An entry of the state has no block, and counts from its first appearance.
                seen_ms[piece] = time_ms or seen_ms.get(piece, round(operators.clock.now_s() * 1000))

    def measure(self, operators: Operators, day: int) -> None:
        """Search and measure the folders, let a node join, and audit the regions' nodes."""
        operators.sleep(_SETTLING_S)
        self.remember(operators)
        for region in REGIONS:
            self._search(operators.home(region), limit_ms(self.days, operators.clock.now_s()))
        # SQLite's logs and the journals grow to a fixed size, and then begin again.
        disk_bytes = sum(file.stat().st_size for file in operators.home("town").glob("chains/*/*.sqlite"))
        operators.wait_for_agreed_changes()
        self.configure(operators.home("exchange"))
        self.measured[day] = Measured(disk_bytes, min(_join_cpu_s(operators) for _ in range(_JOINS)))
        for region in REGIONS:
            gridaccord("audit", operators.home(region), "--quiet")

    def _search(self, home: Path, from_ms: int) -> None:
        seen_ms = self._seen_ms[home.name]
        old = [piece for piece, time_ms in seen_ms.items() if time_ms < from_ms]
        self.searched += len(old)
        contents = {file: file.read_bytes() for file in home.rglob("*") if file.is_file()}
        for file, content in contents.items():
            if found := [piece for piece in old if piece in content]:
                self.leaks.append(f"{file} has {len(found)} old values, such as {found[0]!r}")
        newest = max(seen_ms, key=seen_ms.__getitem__)
        if not any(newest in content for content in contents.values()):
            self.leaks.append(f"{home}: the search is blind, because it misses the newest value")


def _join_cpu_s(operators: Operators) -> float:
    with operators.node_stopped("exchange"):
        for file in operators.home("exchange").glob("chains/hub/*.sqlite*"):
            file.unlink()
        started_s = time.process_time()
    return time.process_time() - started_s


def _pieces(ledger: Path) -> Iterator[tuple[bytes, int]]:
    """Yield bytes that occur only with one transaction, batch of readings or position, and the time of their block."""
    with reading(ledger) as connection:
        times_ms = {}
        for height, header, payload in connection.execute("SELECT height, header, payload FROM blocks WHERE height"):
            times_ms[height] = decode_header(header).time_ms
            # The signature lies next to the offers, schedules or bills, which may be the same on two days.
            yield from ((signed.envelope.signature, times_ms[height]) for signed in decode_payload(payload))
        for height, signatures in connection.execute("SELECT height, signatures FROM reading_signatures"):
            yield signatures[:_PIECE_BYTES], times_ms[height]
        for height, text in connection.execute("SELECT height, registers_wh FROM reading_sheets ORDER BY height"):
            if sum(character.isdigit() for character in text) > 10:
                yield text.encode(), times_ms[height]
        for height, clock_ms, wh in connection.execute("SELECT height, clock_ms, register_wh FROM reading_rows"):
            if 1 < wh < 2**31:  # SQLite stores such a number in as few bytes as possible.
                yield clock_ms.to_bytes(6, "big") + wh.to_bytes(wh.bit_length() // 8 + 1, "big"), times_ms[height]
        for key, value in connection.execute("SELECT key, value FROM state"):
            if key.startswith(PREFIX + SCHEDULE_KEY):
                yield key + value[:_PIECE_BYTES], 0
