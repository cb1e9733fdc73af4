"""Remembers which file gave which values. It tells which registers need work, and what a changed file takes back."""

from __future__ import annotations

import hashlib
import pickle
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import astuple
from pathlib import Path
from typing import IO, Any, NamedTuple

import numpy as np

from coordinator.extensions.retail.courses import meter_of
from coordinator.extensions.retail.records import DAY_S, FOREVER_S, HOUR_S, meter_of_part
from coordinator.interval.conduct.meter_names import INJECTED, WITHDRAWN
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.files import replace_file
from gridaccord.inputs.meter_files.series import MeterSeries
from gridaccord.retail import codes
from gridaccord.retail.meter_imports.combining import Source, Span
from gridaccord.retail.meter_imports.folder_files import FolderFiles
from gridaccord.retail.meter_imports.importing import OVERRULED, LeftOut, exchange_warning, is_explained
from gridaccord.retail.meter_imports.own_meters import Progress, time_text
from gridaccord.retail.meter_imports.planning import SUMMED
from gridaccord_base.diagnostics import Diagnostic, records, restored
from gridaccord_base.errors import GridAccordError
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format

INVENTORY = "imported.json"
_FORMAT = Format("imported", 2)
_FILES_PER_REPORT = 250
OnUnreadable = Callable[[GridAccordError, Mapping[str, Span]], None]
"""Gets a faulty file's error, and the span of each device in that file at the last import."""


class Part(NamedTuple):
    """The values of one device in a file: their hash and number, and the times that they cover without a gap."""

    digest: str
    arrival: int
    kind: str
    values: int
    spans: Sequence[Span]

    @property
    def span(self) -> Span:
        return self.spans[0][0], self.spans[-1][1]


class KnownFile(NamedTuple):
    """A file counts as unchanged while its `status` stays: its size, and the times of its last changes."""

    digest: str
    status: list[int]
    targets: dict[str, str]
    parts: dict[str, Part]

    def spans_of(self, labels: Collection[str]) -> dict[str, Span]:
        """Return the span of each total of the meters that have these names in the file."""
        targets = {self.targets.get(label) for label in labels}
        return {
            device: part.span
            for device, part in self.parts.items()
            if targets & {device, meter_of(device)} and not meter_of_part(device)
        }


class Task(NamedTuple):
    """The work for one device: the files to apply, and the spans to forget first. Nothing changes before `from_s`."""

    device: str
    parts: Mapping[str, Part]
    taken_back: Sequence[Span]
    from_s: int


class Inventory:
    """Today's files, beside those of the last run. Series that were read wait in the temporary file `spool`."""

    def __init__(
        self, files: FolderFiles, state: Path, spool: IO[bytes], adjust: Callable[[MeterSeries], MeterSeries]
    ) -> None:
        self._archived: list[Diagnostic] = []
        self._files = files
        self._path = state / INVENTORY
        self._spool = spool
        self._adjust = adjust
        self._places: dict[tuple[str, str], int] = {}
        saved = _FORMAT.read_json(self._path) if self._path.exists() else {}
        self._saved: dict[str, Any] = {"run": 0, "height": 0, "known": {}, "unfinished": {}, "logs": {}, **saved}
        self._before = {
            name: KnownFile(digest, status, targets, {device: Part(*part) for device, part in parts.items()})
            for name, (digest, status, targets, parts) in self._saved["known"].items()
        }
        self._by_digest = {file.digest: file for file in self._before.values()}
        self._today: dict[str, KnownFile] = {}
        self._format_1_digests = {digest for digest, *_ in saved.get("files", {}).values()}
        # Later runs skip unchanged files and settled devices, but must repeat their diagnostics.
        self._of_content = {name: list(map(restored, stored)) for name, stored in saved.get("diagnostics", {}).items()}
        self._of_names: dict[str, list[Diagnostic]] = {}
        self._exchanges_s: dict[str, list[int]] = saved.get("exchanges", {})
        self._superseded = {
            device: [LeftOut(*row) for row in rows] for device, rows in saved.get("superseded", {}).items()
        }

    def scan(self, progress: Progress, on_unreadable: OnUnreadable | None = None) -> None:
        """Read the new and changed files. A faulty file raises GridAccordError, unless `on_unreadable` takes it."""
        is_same_setting = self._saved.get("setting") == self._files.setting
        changed = []
        for name in self._files.names():
            file = self._before.get(name)
            is_same = file and is_same_setting and file.status == _status(self._files.folder / name)
            if file and is_same and name in self._of_content and self._files.has_same_targets(name, file.targets):
                self._today[name] = file
            else:
                changed.append(name)
        for count, name in enumerate(changed, 1):
            with self._skipping(name, on_unreadable):
                self._today[name] = self._read(name)
            if count == len(changed) or not count % _FILES_PER_REPORT:
                progress(f"{count:,} of {len(changed):,} meter files are read")
        self._today = dict(sorted(self._today.items()))
        for name, file in list(self._today.items()):
            is_accepted = not any(part.arrival for part in file.parts.values())
            with self._skipping(name, on_unreadable):
                self._of_names[name] = list(self._files.remarks(name, file.targets, is_accepted=is_accepted))

    @contextmanager
    def _skipping(self, name: str, on_unreadable: OnUnreadable | None) -> Iterator[None]:
        try:
            yield
        except GridAccordError as error:
            if on_unreadable is None:
                raise
            self._today.pop(name, None)
            parts = self._before.pop(name).parts if name in self._before else {}
            on_unreadable(error, {device: part.span for device, part in parts.items()})

    def warnings(self, view: View, period: Span, is_wanted: Callable[[str], bool]) -> Iterator[Diagnostic]:
        """Yield the diagnostics about the wanted devices' files and exchanges in a period, also of earlier runs."""
        for name, file in self._today.items():
            if not file.parts or any(touches(part.span, period) for part in file.parts.values()):
                for entry in (*self._of_content[name], *self._of_names[name]):
                    spans = file.spans_of(entry.subjects)
                    if any(map(is_wanted, spans or file.parts or [""])) and not is_explained(entry, view, spans):
                        yield entry
        yield from self._archived
        for device, times_s in self._exchanges_s.items():
            if is_wanted(device):
                yield from (exchange_warning(device, at_s) for at_s in times_s if period[0] <= at_s < period[1])

    def superseded(self, period: Span) -> list[LeftOut]:
        return [values for of_device in self._superseded.values() for values in of_device if values.touches(*period)]

    def note_outcome(self, task: Task, exchanges_s: Collection[int], left_out: Sequence[LeftOut]) -> None:
        """Remember a task's new meters and superseded values, in the place of the earlier ones of its time."""
        device = task.device
        earlier_s = (at_s for at_s in self._exchanges_s.pop(device, ()) if at_s < task.from_s)
        if times_s := sorted({*earlier_s, *exchanges_s}):
            self._exchanges_s[device] = times_s
        earlier = [values for values in self._superseded.pop(device, ()) if values.last <= time_text(task.from_s)]
        if superseded := earlier + [values for values in left_out if values.code in (OVERRULED, SUMMED)]:
            self._superseded[device] = superseded

    def _read(self, name: str) -> KnownFile:
        path = self._files.folder / name
        status = _status(path)
        content = self._files.read(name)
        with path.open("rb") as stream:
            digest = hashlib.file_digest(stream, "sha256").hexdigest()
        self._of_content[name] = content.warnings
        earlier = self._before.get(name) or self._by_digest.get(digest)
        parts = {}
        for device, as_read in content.series.items():
            series = self._adjust(as_read)
            self._places[name, device] = self._spool.seek(0, 2)
            pickle.dump(series, self._spool)
            part = _part(series, 0 if digest in self._format_1_digests else self._saved["run"] + 1)
            if (
                earlier
                and (old := earlier.parts.get(device))
                and (earlier.digest == digest or old.digest == part.digest)
            ):
                part = part._replace(arrival=old.arrival)
            parts[device] = part
        return KnownFile(digest, status, content.targets, parts)

    def sources(self, task: Task) -> Iterator[Source]:
        for name, part in task.parts.items():
            if (name, task.device) not in self._places:
                self._read(name)
            self._spool.seek(self._places[name, task.device])
            yield Source(name, part.arrival, pickle.load(self._spool))

    def tasks(self, height: int, log_size: Callable[[str], int], invoiced_until_s: int) -> list[Task]:
        """Return the work that makes a ledger of this height match the files."""
        before = _by_device(self._before)
        today = _by_device(self._today)
        taken_back = defaultdict[str, list[Span]](list)
        for device, spans in self._taken_back(today, invoiced_until_s):
            taken_back[device] += spans
        tasks = []
        for device in sorted({*today, *taken_back}):
            parts = today[device]
            new = {name: part for name, part in parts.items() if not _is_among(part, before[device].values())}
            # A restored ledger may lack what was imported.
            is_settled = self._saved["height"] <= height and self._saved["logs"].get(device, 0) == log_size(device)
            is_settled &= not taken_back[device] and device not in self._saved["unfinished"]
            from_s = min((part.span[0] for part in new.values()), default=FOREVER_S)
            is_mixed = len({part.kind for part in (*parts.values(), *before[device].values())}) > 1
            if is_settled and not new:
                continue
            if (
                is_settled
                and not is_mixed
                and all(_ends_before(parts[name], from_s, new) for name in parts.keys() - new.keys())
            ):
                tasks.append(Task(device, new, (), from_s))
                continue
            # Registers and interval values complete each other, so both are applied anew.
            anew = [span for part in parts.values() for span in part.spans if is_mixed]
            spans = sorted({(first_s, last_s) for first_s, last_s in (*taken_back[device], *anew)})
            tasks.append(Task(device, parts, spans, 0))
        return tasks

    def _taken_back(
        self, today: Mapping[str, Mapping[str, Part]], invoiced_until_s: int
    ) -> Iterator[tuple[str, Sequence[Span]]]:
        """Yield devices with the spans for which earlier files no longer vouch."""
        yield from self._saved["unfinished"].items()
        yield from self._left_by_format_1(today)
        covered = defaultdict[str, list[Span]](list)
        for device, parts in today.items():
            covered[meter_of(device)] += [part.span for part in parts.values()]
        moved = {
            file.digest
            for name, file in self._today.items()
            if name not in self._before or self._before[name].digest != file.digest
        }
        archived = set()
        for name, file in self._before.items():
            successor = self._today.get(name)
            for device, part in file.parts.items() if successor is not file else ():
                if _is_among(part, today.get(device, {}).values()):
                    continue
                if device in self._saved["unfinished"]:
                    # A lone register that caused an error probably had a wrong date.
                    yield device, [span for span in part.spans if span[0] == span[1]]
                if file.digest in moved or (successor and successor.digest == file.digest):
                    yield device, part.spans
                elif successor:
                    yield device, _overwritten(device, part, successor)
                elif part.span[0] >= invoiced_until_s or _covers(covered[meter_of(device)], part.span):
                    yield device, part.spans
                else:
                    archived.add(name)
        if archived:
            problem = "meter [file was|files were] removed, but [its|their] invoiced values still count"
            self._archived = [codes.METER_FILES_REMOVED.counted(problem, sorted(archived))]

    def _left_by_format_1(self, today: Mapping[str, Mapping[str, Part]]) -> Iterator[tuple[str, Sequence[Span]]]:
        """Release 0.4.0 has not noted what a file gave. If no file is gone, a direction that none has was a mistake."""
        if "files" not in self._saved or self._saved["files"].keys() - self._today.keys():
            return
        for device, parts in today.items():
            for register in (meter_of(device) + WITHDRAWN, meter_of(device) + INJECTED):
                if register not in today:
                    yield register, [part.span for part in parts.values()]

    def save(self, height: int, log_size: Callable[[str], int], unfinished: Mapping[str, Sequence[Span]]) -> None:
        """Remember today's files. The next run returns to the `unfinished` devices, and takes back their spans."""
        content = {
            "setting": self._files.setting,
            "run": self._saved["run"] + 1,
            "height": height,
            "known": self._today,
            "unfinished": unfinished,
            "diagnostics": {name: records(self._of_content[name]) for name in self._today},
            "exchanges": self._exchanges_s,
            "superseded": {device: list(map(astuple, rows)) for device, rows in self._superseded.items()},
            "logs": {device: size for device in _by_device(self._today) if (size := log_size(device))},
        }
        self._path.parent.mkdir(parents=True, exist_ok=True)
        replace_file(self._path, json_text(_FORMAT.stamped(content)).encode())


def touches(span: Span, period: Span) -> bool:
    """Return whether values count for a period. A lone register at its edge does."""
    first_s, last_s = span
    return (first_s < period[1] and period[0] < last_s) or (first_s == last_s and first_s in period)


def _status(file: Path) -> list[int]:
    status = file.stat()
    return [status.st_size, status.st_mtime_ns, status.st_ctime_ns]


def _part(series: MeterSeries, arrival: int) -> Part:
    digest = hashlib.sha256(
        np.concatenate((series.start_s, series.end_s, series.energy_wh, series.estimated)).tobytes()
    )
    is_gap = series.start_s[1:] - series.end_s[:-1] > (DAY_S + HOUR_S if series.kind == "register" else 0)
    firsts_s = series.start_s[np.append(True, is_gap)].tolist()
    lasts_s = series.end_s[np.append(is_gap, True)].tolist()
    return Part(digest.hexdigest(), arrival, series.kind, len(series.end_s), list(zip(firsts_s, lasts_s, strict=True)))


def _by_device(files: Mapping[str, KnownFile]) -> defaultdict[str, dict[str, Part]]:
    parts = defaultdict[str, dict[str, Part]](dict)
    for name, file in files.items():
        for device, part in file.parts.items():
            parts[device][name] = part
    return parts


def _is_among(part: Part, others: Collection[Part]) -> bool:
    return any((part.digest, part.arrival) == (other.digest, other.arrival) for other in others)


def _ends_before(part: Part, from_s: int, new: Mapping[str, Part]) -> bool:
    """Return whether new parts only continue a part. A lone register at its end corrects it instead."""
    return part.span[1] <= from_s and all(part.span[1] < other.span[1] for other in new.values())


def _overwritten(device: str, part: Part, successor: KnownFile) -> list[Span]:
    """Return the spans of a part that the new content of its file takes back.

    A file may move on to a later or an earlier period. Its values for the former period then stay.
    """
    of_meter = [other for name, other in successor.parts.items() if meter_of(name) == meter_of(device)]
    times_s = [at_s for other in of_meter or successor.parts.values() for at_s in other.span]
    from_s = min(times_s, default=FOREVER_S)
    until_s = FOREVER_S if from_s >= part.span[0] else max(times_s)
    if from_s != part.span[0] and (from_s >= part.span[1] or until_s <= part.span[0]):
        return []
    cut = ((max(first_s, from_s), min(last_s, until_s)) for first_s, last_s in part.spans)
    return [(first_s, last_s) for first_s, last_s in cut if first_s <= last_s]


def _covers(spans: Sequence[Span], span: Span) -> bool:
    reached_s = span[0]
    for first_s, last_s in sorted(spans):
        if first_s <= reached_s <= last_s:
            reached_s = last_s
            if reached_s >= span[1]:
                return True
    return False
