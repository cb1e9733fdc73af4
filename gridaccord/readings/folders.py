"""Imports all meter files below a folder, a few at a time. Files that are in the ledger already are not read again."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from fnmatch import fnmatch
from pathlib import Path

from coordinator.ledger.storage.files import replace_file
from gridaccord.meter_files.formats import FORMATS_FILE, Formats
from gridaccord.meter_files.series import MeterFormat, MeterSeries
from gridaccord.readings.importing import RIVALS, Entry, Imported, import_portion, portions
from gridaccord.readings.naming import Naming, by_device
from gridaccord.readings.own_meters import MeterError, OwnMeters, Progress
from gridaccord.readings.planning import DIFFERS, Choices
from gridaccord_base.stamps import Format
from topology.tables.text import read_bytes
from topology.validation import counted

_FORMAT, _DONE_FILE = Format("imported"), "imported.json"
_NO_METER_FILES = (".*", "~$*", "Thumbs.db", "desktop.ini", "__MACOSX", FORMATS_FILE)
_AFTER_THE_METER = re.compile(r"[_ ]|[-.](?=\d{4}-\d\d)|$")
"""What may follow the name of a meter in the name of a file."""


async def import_folder(
    own: OwnMeters, folder: Path, meters: Collection[str], time_zone: str, progress: Progress = lambda text: None
) -> Imported:
    """Register the devices of these meters, and make their values final. A changed or new file corrects earlier ones.

    A meter `M1` has the devices `M1.withdrawn` and `M1.injected`. Raises GridAccordError.
    """
    files, result = _Files(own, folder, frozenset(meters), time_zone), Imported()
    for portion in portions(files.entries(result.warnings), own.values_at_once):
        devices = [entry.device for entry in portion]
        new = own.unregistered(devices)
        own.load_keys(devices)
        await own.register(new)
        result.registered += len(new)
        await import_portion(own, portion, result)
        progress(f"{len(files.devices):,} of {len(files.new):,} meter files are read")
    files.note_done(result)
    result.left_out = [replace(one, code=RIVALS) if one.code == DIFFERS else one for one in result.left_out]
    return result


class _Files:
    """The files of a folder. `new` has the fingerprint of each one that must be read, by its name in the folder."""

    def __init__(self, own: OwnMeters, folder: Path, meters: frozenset[str], time_zone: str) -> None:
        self._own, self._folder, self._meters, self._time_zone = own, folder, meters, time_zone
        self._formats = Formats(folder)
        remembered = self._formats.path.read_bytes() if self._formats.path.exists() else b""
        self._setting = hashlib.sha256(own.chain_id + time_zone.encode() + remembered).hexdigest()
        path = own.state / _DONE_FILE
        saved = _FORMAT.read_json(path) if path.exists() else {}
        # A restored ledger may lack what was imported.
        is_valid = saved.get("setting") == self._setting and saved["height"] <= own.ledger.height
        known: dict[str, list[object]] = saved["files"] if is_valid else {}
        self._done: dict[str, list[object]] = {}
        self.new: dict[str, list[object]] = {}
        self.devices: dict[str, list[str]] = {}
        """The devices of each file that was read, or none if a part of the file was not used."""
        for file in sorted(folder.rglob("*")):
            name = file.relative_to(folder)
            if not file.is_dir() and not any(fnmatch(part, one) for part in name.parts for one in _NO_METER_FILES):
                before = known.get(name.as_posix(), [None])
                now = _fingerprint(file, before)
                (self._done if now[0] == before[0] else self.new)[name.as_posix()] = now

    def entries(self, warnings: list[str]) -> Iterator[Entry]:
        """Yield the series of the new files. Only the first file of a device may correct the ledger."""
        form = MeterFormat(how_to_set=f"add to {FORMATS_FILE} beside the meter files: {{key}}: {{value}}")
        seen = set[str]()
        for name in self.new:
            path = self._folder / name
            found, used, _ = self._formats.read(path, form, self._time_zone)
            notes = list(found.warnings)
            targets = self._targets(Path(name), found.series)
            if unused := sorted({one.meter or path.stem for one in found.series if one.meter not in targets}):
                notes.append(counted("unused meters, which no customer has", unused))
            series = [replace(one, meter=targets[one.meter]) for one in found.series if one.meter in targets]
            naming = Naming(direction=used.direction, how_to_set=form.how_to_set)
            try:
                of_device = by_device(series, naming, self._meters, (), notes.append)
            except MeterError as error:
                raise MeterError(f"{path}: {error}") from None
            warnings += [f"{name}: {note}" for note in notes]
            self.devices[name] = [] if unused else list(of_device)
            for device, one in of_device.items():
                yield Entry(device, one, Choices(replace=device not in seen, must_continue=True))
                seen.add(device)

    def _targets(self, name: Path, series: Collection[MeterSeries]) -> Mapping[str, str]:
        """Return the meter for each name in a file. A file's only meter may also have the name of the file."""
        named = {one.meter: self._formats.meters.get(one.meter, one.meter) for one in series}
        if len(named) == 1 and self._meters.isdisjoint(named.values()):
            ends = [found.start() for found in _AFTER_THE_METER.finditer(name.stem)]
            choice = [*(name.stem[:end] for end in reversed(ends)), *reversed(name.parent.parts)]
            named = dict.fromkeys(named, next((one for one in choice if one in self._meters), ""))
        return {label: meter for label, meter in named.items() if meter in self._meters}

    def note_done(self, result: Imported) -> None:
        """Remember the files of which nothing is left to import or to report."""
        doubtful = {one.device for one in result.left_out if one.is_error}
        done = {name: self.new[name] for name, own in self.devices.items() if own and doubtful.isdisjoint(own)}
        content = {"setting": self._setting, "height": self._own.ledger.height, "files": self._done | done}
        self._own.state.mkdir(parents=True, exist_ok=True)
        replace_file(self._own.state / _DONE_FILE, json.dumps(_FORMAT.stamped(content)).encode())


def _fingerprint(file: Path, known: list[object]) -> list[object]:
    """Return the hash, the size and the time of a file. The known hash counts while size and time stay the same."""
    status: list[object] = [file.stat().st_size, file.stat().st_mtime_ns]
    return known if known[1:] == status else [hashlib.sha256(read_bytes(file)).hexdigest(), *status]
