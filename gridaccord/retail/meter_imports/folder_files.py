"""Finds the meter files below a folder, and decides whose values they have."""

from __future__ import annotations

import glob
import hashlib
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from fnmatch import fnmatch
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from coordinator.extensions.retail.courses import meter_of
from gridaccord.inputs.meter_files.columns import may_be_quantity
from gridaccord.inputs.meter_files.formats import FORMATS_FILE, Formats
from gridaccord.inputs.meter_files.series import Direction, MeterFormat, MeterSeries
from gridaccord.inputs.meter_files.words import DIRECTIONS, PLANT, words_of
from gridaccord.retail import codes
from gridaccord.retail.meter_imports.naming import Naming, by_device, parts_by_device, with_sums
from gridaccord.retail.meter_imports.own_meters import MeterError
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.json_text import json_text

_NO_METER_FILES = (".*", "~$*", "Thumbs.db", "desktop.ini", "__MACOSX", FORMATS_FILE)
_AFTER_THE_METER = re.compile(r"[_ ]|[-.](?=\d{4}-\d\d)|$")
"""What may follow the name of a meter in the name of a file."""
_FORM = MeterFormat(how_to_set=f"add to {FORMATS_FILE} beside the meter files: {{key}}: {{value}}")


class Content(NamedTuple):
    """The series of a file by device. `targets` has the meter or device for each name in the file, or an empty text."""

    targets: dict[str, str]
    series: dict[str, MeterSeries]
    warnings: list[Diagnostic]


class FolderFiles:
    """The files for some meters. A meter `M1` has the devices `M1.withdrawn` and `M1.injected`.

    `directions` has the meters whose contracts allow only one direction. Their files need not state it.
    """

    def __init__(
        self, folder: Path, meters: Collection[str], time_zone: str, directions: Mapping[str, Direction] | None = None
    ) -> None:
        self._directions = directions or {}
        self.folder = folder
        self._meters = frozenset(meters)
        self._time_zone = time_zone
        self._formats = Formats(folder)

    @property
    def setting(self) -> str:
        """A hash of all that decides how a file is read."""
        formats = self._formats.path.read_bytes() if self._formats.path.exists() else b""
        return hashlib.sha256(self._time_zone.encode() + formats).hexdigest()

    def names(self) -> Iterator[str]:
        for file in sorted(self.folder.rglob("*")):
            parts = file.parts[len(self.folder.parts) :]
            if not file.is_dir() and not any(fnmatch(part, pattern) for part in parts for pattern in _NO_METER_FILES):
                yield "/".join(parts)

    def read(self, name: str) -> Content:
        """Raises GridAccordError."""
        path = self.folder / name
        # A direction for the whole folder would also turn a later consumer's import into export.
        pattern = json_text(glob.escape(name), ensure_ascii=False).replace("{", "{{").replace("}", "}}")
        for_this_file = _FORM.notation.setting("files", "{{" + pattern + ": {{{key}: {value}}}}}")
        is_implied = self._implied_device(name, meter := self._named_after(name)) != meter
        set_direction = for_this_file.format(key="direction", value="withdrawn or injected")
        file, form, _ = self._formats.read(path, _FORM, self._time_zone, set_direction, has_one_direction=is_implied)
        notes = list(file.warnings)
        targets = self.targets(name, {series.meter for series in file.series})
        if form.direction is None:
            targets |= {label: self._implied_device(name, targets[label]) for label in _undirected(file.series)}
        columns = with_sums(file.series, self._formats.meters)
        used = [replace(series, meter=targets[series.meter]) for series in columns if targets[series.meter]]
        naming = Naming(direction=form.direction, how_to_set=for_this_file)
        try:
            of_device = by_device(used, naming, self._meters, (), notes.append)
            of_device |= parts_by_device(used, naming, self._meters)
        except MeterError as error:
            raise MeterError(f"{path}: {error}") from None
        return Content(targets, of_device, [note.at(name) for note in notes])

    def targets(self, name: str, labels: Collection[str]) -> dict[str, str]:
        """Return the meter or device for each name in a file. A file's only meter may have the name of the file."""
        named = {label: self._formats.meters.get(label, label) for label in labels}
        targets = {
            label: target if self._meters & {target, meter_of(target)} else "" for label, target in named.items()
        }
        is_one_meter = len(targets) == 1 or all(map(may_be_quantity, named.values()))
        if is_one_meter and not any(targets.values()):
            return dict.fromkeys(targets, self._named_after(name))
        return targets

    def has_same_targets(self, name: str, earlier: Mapping[str, str]) -> bool:
        """Return whether an unchanged file still belongs to the meters and devices for which it was read."""
        today = self.targets(name, earlier)
        return all(earlier[label] in (target, self._implied_device(name, target)) for label, target in today.items())

    def _implied_device(self, name: str, target: str) -> str:
        """Return a meter's only device, unless the file's name suggests the other. Any other target stays."""
        direction = self._directions.get(target)
        opposite = DIRECTIONS["withdrawn"] if direction == "injected" else DIRECTIONS["injected"] | PLANT
        return f"{target}.{direction}" if direction and not words_of(name) & opposite else target

    def remarks(self, name: str, targets: dict[str, str], *, is_accepted: bool) -> Iterator[Diagnostic]:
        """Yield warnings about the meters in a file. Raises MeterError for another meter's file, unless accepted."""
        if unused := sorted(label or PurePosixPath(name).stem for label, target in targets.items() if not target):
            remedy = ""
            if len(unused) == len(targets) and (meter := self._named_after(name)):
                remedy = f"if these are columns of {meter}, name them like `import day kWh` and `import night kWh`"
            problem = "[meter has|meters have] no customer, so [it is|they are] not used"
            yield codes.METER_WITHOUT_CUSTOMER.counted(problem, unused, remedy).at(name)
        label, *others = targets
        if others or not label or label in self._formats.meters or (meter := self._named_after(name)) in ("", label):
            return
        problem = f"{name}: is named after the meter {meter}, but its rows state {label}"
        if label in self._meters:
            yield codes.METER_FILE_MISNAMED(f"{problem}, for which they count", name, "rename the file, or replace it")
        elif _shape(label) == _shape(meter):
            same_meter = _FORM.notation.setting("meters", f'{{"{label}": "{meter}"}}')
            remedy = f"replace the file. If both are the same meter, {same_meter}"
            if not is_accepted:
                raise MeterError(f"{problem}; {remedy}")
            yield codes.METER_FILE_MISNAMED(problem, name, remedy)

    def _named_after(self, name: str) -> str:
        path = PurePosixPath(name)
        ends = [match.start() for match in _AFTER_THE_METER.finditer(path.stem)]
        choice = [*(path.stem[:end] for end in reversed(ends)), *reversed(path.parent.parts)]
        return next((meter for meter in choice if meter in self._meters), "")


def _undirected(series: Sequence[MeterSeries]) -> set[str]:
    """Return the meters whose columns have only neutral names such as `reading`. An unknown word may be a direction."""
    directed = (
        column for column in series if column.direction or (column.channel and not may_be_quantity(column.channel))
    )
    return {column.meter for column in series} - {column.meter for column in directed}


def _shape(number: str) -> str:
    """Return what the numbers of one scheme have in common. A serial number does not contradict the name `M1`."""
    return re.sub(r"[A-Za-z]", "A", re.sub(r"\d", "0", number))
