"""Reads Green Button files: Atom feeds with the resources of NAESB's Energy Services Provider Interface (ESPI).

Links lead from an `IntervalBlock` to its `MeterReading`, and from there to the `UsagePoint` and the `ReadingType`.
The reading type gives the unit, the power of ten and the direction. Times are Unix times.
"""

from __future__ import annotations

import io
import math
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from xml.etree.ElementTree import Element, ParseError, iterparse

import numpy as np

from gridaccord.inputs.meter_files.codes import (
    BLANK_METER_VALUES,
)
from gridaccord.inputs.meter_files.series import (
    Channel,
    Direction,
    Kind,
    MeterFile,
    MeterFormat,
    MeterSeries,
    Values,
    series_of,
)
from gridaccord_base.grouping import grouped
from gridaccord_base.text import count_of
from topology.codes import UNUSED_RECORD
from topology.errors import GridError

_WATT_HOURS = "72"
_ELECTRICITY = ("0", "1", "2", "26")
"""The commodities: not stated, and electricity metered at the secondary, primary or transmission level."""
_KINDS: dict[str, Kind] = {"1": "register", "3": "register", "9": "register", "4": "interval"}
_DIRECTIONS: dict[str, Direction | None] = {"0": None, "1": "withdrawn", "19": "injected"}
_DECISIVE = ("uom", "commodity", "flowDirection", "accumulationBehaviour")
_NET = "4"
_NET_SIGNS: dict[Direction, int] = {"withdrawn": 1, "injected": -1}
_MEASURED = frozenset({"0", "14", "17", "18", "19"})
"""The qualities valid, raw, validated, verified and revenue-grade."""
_LATEST_S = 2**33
_ASK = "download the complete Green Button file again"

_Reading = tuple[int, int, float, int]
"""Start, duration, value, and whether it is an estimate. Not given are a start or an estimate of -1, a duration of 0,
and a value of NaN."""


@dataclass(eq=False)
class _Entry:
    kind: str
    title: str
    address: str
    collection: str
    related: list[str]
    fields: dict[str, str]
    readings: list[_Reading]


class _Feed:
    """The entries of a file, indexed by their links."""

    def __init__(self, entries: Iterator[_Entry]) -> None:
        self.of_kind: dict[str, list[_Entry]] = defaultdict(list)
        self._by_link: dict[tuple[str, str], _Entry] = {}
        for entry in entries:
            self.of_kind[entry.kind].append(entry)
            self._by_link |= {(entry.kind, link): entry for link in (entry.address, *entry.related) if link}

    def parent(self, child: _Entry, kind: str) -> _Entry:
        above = child.address.rpartition(f"/{child.kind}")[0]
        return self.linked(kind, [above, child.address, child.collection])

    def linked(self, kind: str, links: list[str]) -> _Entry:
        """Return the entry behind one of the links, or else the only entry of its kind. Raises ValueError."""
        for link in links:
            if (kind, link) in self._by_link:
                return self._by_link[kind, link]
        if len(self.of_kind[kind]) > 1 or (kind == "ReadingType" and not self.of_kind[kind]):
            raise ValueError(f"readings are not linked to a {kind}")
        return self.of_kind[kind][0] if self.of_kind[kind] else _ABSENT


_ABSENT = _Entry("", "", "", "", [], {}, [])


def read_green_button(text: str, source: str, form: MeterFormat) -> MeterFile:
    """Return the series of electrical energy. A meter has the last part of its usage point's address as its name."""
    if "<!DOCTYPE" in text:
        raise GridError(source, "", "has a document type, which Green Button files never have", _ASK)
    try:
        feed = _Feed(_entries(text))
        readings: dict[_Entry, list[_Reading]] = defaultdict(list)
        for block in feed.of_kind["IntervalBlock"]:
            owner = feed.parent(block, "MeterReading")
            readings[owner] += _timed(block, feed.linked("ReadingType", owner.related).fields)
        return _series(feed, readings, source, form)
    except GridError:
        raise
    except (ParseError, ValueError, OverflowError) as error:
        raise GridError(source, "", f"is not a valid Green Button file ({error})", _ASK) from None


def _entries(text: str) -> Iterator[_Entry]:
    readings: list[_Reading] = []
    for _, element in iterparse(io.StringIO(text.lstrip())):
        element.tag = element.tag.rpartition("}")[2]
        if element.tag == "IntervalReading":
            readings.append(_reading(element))
            element.clear()
        elif element.tag == "IntervalBlock":
            # An entry may have several blocks, and a reading without a time follows the start of its own block.
            first = len(readings) - len(element.findall("IntervalReading"))
            if readings[first:] and readings[first][0] < 0:
                readings[first] = int(element.findtext("interval/start", "")), *readings[first][1:]
        elif element.tag == "entry" and (resource := element.find("content/*")) is not None:
            own, up, related = (
                [link.get("href", "").rstrip("/") for link in element.findall("link") if link.get("rel") == relation]
                for relation in ("self", "up", "related")
            )
            fields = {child.tag: text for child in resource if (text := (child.text or "").strip())}
            title = element.findtext("title", "").strip()
            yield _Entry(resource.tag, title, "".join(own[:1]), "".join(up[:1]), related, fields, readings)
            readings = []
            element.clear()


def _reading(element: Element) -> _Reading:
    start_s = int(element.findtext("timePeriod/start", "-1"))
    duration_s, value = int(element.findtext("timePeriod/duration", "0")), element.findtext("value", "").strip()
    qualities = {(one.text or "").strip() for one in element.iter("quality")}
    return start_s, duration_s, float(value or "nan"), int(not qualities <= _MEASURED) if qualities else -1


def _timed(block: _Entry, fields: dict[str, str]) -> Iterator[_Reading]:
    """Yield the readings of a block. One without a start follows the previous one."""
    length_s, next_s = int(fields.get("intervalLength", 0)), -1
    is_register = _KINDS.get(fields.get("accumulationBehaviour", "")) == "register"
    for start_s, duration_s, value, estimate in block.readings:
        from_s = next_s if start_s == -1 else start_s
        if not 0 <= from_s <= from_s + duration_s < _LATEST_S:
            raise ValueError(f"{from_s} and {duration_s} are not a start and a duration in seconds")
        if is_register and start_s == -1:
            raise ValueError("an IntervalReading of a register has no timePeriod")
        yield from_s, duration_s, value, estimate
        next_s = from_s + (duration_s or length_s)


def _series(feed: _Feed, readings: dict[_Entry, list[_Reading]], source: str, form: MeterFormat) -> MeterFile:
    def error(_: int, problem: str, remedy: str) -> GridError:
        return GridError(source, "", problem, remedy)

    uses = Counter(address.rpartition("/")[2] for address in {one.address for one in feed.of_kind["UsagePoint"]})
    parts: dict[Channel, list[Values]] = defaultdict(list)
    skipped, missing = [], 0
    for owner, rows in readings.items():
        point, fields = feed.parent(owner, "UsagePoint"), feed.linked("ReadingType", owner.related).fields
        short = point.address.rpartition("/")[2]
        meter = (short if uses[short] == 1 else point.address) or point.title
        flow, accumulation = fields.get("flowDirection", "0"), fields.get("accumulationBehaviour", "0")
        kind = (form.kind or "interval") if accumulation == "0" else _KINDS.get(accumulation)
        is_energy = fields.get("uom") == _WATT_HOURS and fields.get("commodity", "0") in _ELECTRICITY
        if not (is_energy and kind and (flow in _DIRECTIONS or (flow, kind) == (_NET, "interval"))):
            stated = (f"{name} {fields[name]}" for name in _DECISIVE if name in fields)
            skipped.append(f"{meter} with {' and '.join(stated)}")
        elif given := [row for row in rows if not math.isnan(row[2])]:
            missing += len(rows) - len(given)
            channel = Channel(meter, "net" * (flow == _NET), _DIRECTIONS.get(flow), kind)
            parts[channel].append(_values(given, fields, kind))
    series: list[MeterSeries] = []
    for channel, some in parts.items():
        values = _one_resolution(some, form.interval_s)
        if others := sum(len(one.places) for one in some) - len(values.places):
            skipped.append(f"{others} of {channel.meter} that repeat others at another resolution")
        if not channel.name:
            series.append(series_of(channel, values, error))
        elif any(channel._replace(name="", direction=direction) in parts for direction in _NET_SIGNS):
            skipped.append(f"net energy of {channel.meter}")
        else:
            for direction, sign in _NET_SIGNS.items():
                side = values._replace(energy_wh=np.maximum(sign * values.energy_wh, 0))
                series.append(series_of(channel._replace(direction=direction), side, error))
    warnings = [UNUSED_RECORD.counted("series of readings [is|are] ignored", skipped)] if skipped else []
    problem = count_of(missing, "[reading has|readings have] no value, so [it stays a gap|they stay gaps]")
    warnings += [BLANK_METER_VALUES(problem)] if missing else []
    return MeterFile(tuple(series), tuple(warnings))


def _one_resolution(parts: list[Values], wanted_s: int | None) -> Values:
    """Return the readings of the wanted or else the finest resolution. Other resolutions only fill its gaps."""
    by_length = grouped((int(np.median(part.end_s - part.start_s)), part) for part in parts)
    kept: list[Values] = []
    for length_s in sorted(by_length, key=lambda length_s: (length_s != wanted_s, length_s)):
        values = Values._make(map(np.concatenate, zip(*by_length[length_s], strict=True)))
        for other in kept:
            ended = np.searchsorted(np.sort(other.end_s), values.start_s, "right")
            values = values.only(ended == np.searchsorted(np.sort(other.start_s), values.end_s))
        kept.append(values)
    return Values._make(map(np.concatenate, zip(*kept, strict=True)))


def _values(rows: list[_Reading], fields: dict[str, str], kind: Kind) -> Values:
    start_s, duration_s, values, estimated = map(np.array, zip(*rows, strict=True))
    if kind == "interval":
        duration_s[duration_s == 0] = int(fields.get("intervalLength", 0))
        if (duration_s <= 0).any():
            raise ValueError("an IntervalReading has no duration")
    estimated[estimated < 0] = fields.get("defaultQuality", "0") not in _MEASURED
    end_s, energy_wh = start_s + duration_s, values * 10.0 ** int(fields.get("powerOfTenMultiplier", 0))
    return Values(start_s if kind == "interval" else end_s, end_s, energy_wh, estimated > 0, np.arange(len(rows)))
