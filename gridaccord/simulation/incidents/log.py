"""Adds up incidents by their kind and their causes, so that a year of intervals gives only a few warnings."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, NamedTuple

from gridaccord.scenario.cases import MarketInterval
from gridaccord.simulation import codes
from gridaccord_base import diagnostics
from gridaccord_base.diagnostics import Code, Diagnostic
from gridaccord_base.text import some_of
from topology.codes import FEEDER_HEAD_LIMITS_IGNORED, NAMEPLATE_RATING_IGNORED

_LINES_OF_KIND = 3
_NAMES_SHOWN = 3

Causes = Mapping[str, Sequence[str]]
"""Phrases such as `outage of {}`, each with the names that fill its gap. The most important names come first."""


def _retired_note(name: str) -> Code:
    return Code(name, diagnostics.Kind.EVENT, "an earlier release had this fault", "repeat the study", is_note=True)


def _retired_doubt(name: str) -> Code:
    affects = diagnostics.MARKET
    return Code(name, diagnostics.Kind.INEXACT_RESULT, "an earlier release had this fault", "repeat the study", affects)


class Kind(Enum):
    """A kind of incident, with its code and first words. These show the `total` or the `peak` of its sizes."""

    SHED = codes.SHED_DEMAND, "{total} MWh of demand are shed ({names})"
    GUESSED_LINK = codes.LINK_LIMIT_GUESSED, "demand is shed behind the guessed limit of a DC line ({names})"
    MISSING = codes.STORE_SHORTFALL, "stores lack {total} MWh ({names})"
    MINIMUM = (
        codes.BELOW_MINIMUM_POWER,
        "units run below their minimum or must-take power, by up to {peak} MW ({names})",
    )
    RAMP = codes.RAMP_EXCEEDED, "units exceed their ramps, by up to {peak} MW ({names})"
    MINIMUM_TIME = codes.MINIMUM_TIME_CUT, "units cut their minimum up or down time, by up to {peak} h ({names})"
    OVERLOAD = codes.OVERLOAD, "limits are overloaded, by up to {peak} MW ({names})"
    NAMEPLATE = NAMEPLATE_RATING_IGNORED, "branches are loaded beyond their nameplates ({loadings})"
    MISSING_PICKUP = codes.MISSING_PICKUP, "up to {peak} MW would be missing after a secured outage ({names})"
    FEEDER_RESERVE = (
        codes.FEEDER_RESERVE,
        "feeders keep a reserve to their limits, and may curtail or shed more than needed ({names})",
    )
    PRICE_CAP = codes.PRICE_AT_CAP, "prices reach the cap, with up to {peak} per MWh (bus {names})"
    PRICE_FLOOR = codes.PRICE_AT_FLOOR, "prices reach the floor, with down to -{peak} per MWh (bus {names})"
    RESERVE = codes.UNDELIVERED_RESERVE, "up to {peak} MW of reserve cannot be delivered ({names})"
    UPLIFT = codes.HIGH_UPLIFT, "consumers pay {total} of uplift, which is more than their energy costs ({names})"
    STORE_UPLIFT = codes.STORE_UPLIFT, "stores pay {total} of uplift, which lowers their gain by trading ({names})"
    LOSS_PRICE = (
        codes.INEXACT_LOSS_PRICE,
        "the loss part of prices is inexact, which changes the refund of losses by {total} (near bus {names})",
    )
    LOSS_OPTIMA = (
        codes.LOCAL_LOSS_OPTIMUM,
        "with losses, another dispatch may be cheaper, and have other prices (near bus {names})",
    )
    LOSS_SURPLUS = (
        codes.LOSS_SURPLUS_IN_RENT,
        "congestion_rent includes {total} that prices collect beyond the cost of losses (near bus {names})",
    )
    LOSS_DEFICIT = (
        codes.LOSS_DEFICIT_IN_RENT,
        "congestion_rent lacks {total} that is paid out for losses, but not collected (near bus {names})",
    )
    LOW_VOLTAGE = codes.LOW_VOLTAGE, "voltages fall below 0.95 pu, by up to {peak} pu (bus {names})"
    HEAD_LIMIT = (
        FEEDER_HEAD_LIMITS_IGNORED,
        "heads of feeders exceed their reactive limits, by up to {peak} Mvar (bus {names})",
    )
    FEEDER_LOSSES = codes.UNBOUGHT_FEEDER_LOSSES, "feeders lose {total} MWh more than the market buys ({names})"
    UNBOUGHT_LOSSES = (
        codes.UNBOUGHT_LOSSES,
        "nobody buys {total} MWh of losses, which real meters would show as a deficit (region {names})",
    )
    UNPLANNED_CHARGING = (
        codes.PRICE_OF_UNPLANNED_CHARGING,
        "vehicles that ignore prices raise the price to {peak} per MWh ({names})",
    )
    DEFICIT = codes.OPERATOR_DEFICIT, "the operators have a deficit of {total} ({names})"
    # Only the stored parts of earlier studies have these kinds.
    INSIDE_LIMIT = (
        _retired_note("stores-inside-limit"),
        "prices behind a limit miss the plans of stores by up to {peak} per MWh ({names})",
    )
    PICKUP_COST = (
        _retired_doubt("local-pickup-optimum"),
        "a secure dispatch with another pick-up might save up to {total} ({names})",
    )
    FIXED_PICKUP = (
        _retired_doubt("plan-with-fixed-pickup"),
        "plans misjudge the flows after outages, by up to {peak} MW ({names})",
    )
    HEADROOM = (
        _retired_doubt("headroom-not-in-day-ahead-price"),
        "day-ahead prices leave out the cost of headroom, which is up to {peak} per MWh ({names})",
    )
    ROUNDING = _retired_note("price-set-by-rounding"), "offers set the price with at most {peak} W ({names})"
    BOTH_WAYS = _retired_doubt("link-both-ways"), "links carry up to {peak} MW both ways at once ({names})"
    EXPORTED_UPLIFT = (
        _retired_note("uplift-for-exports"),
        "exporters pay about {total} of uplift for others (region {names})",
    )
    ISLAND_UPLIFT = (
        _retired_note("uplift-across-islands"),
        "consumers pay {total} of uplift for another island (region {names})",
    )
    FEEDER_STORES = _retired_note("feeder-stores-charged"), "stores pay {total} for uplift and reserve (feeder {names})"
    GROUP_SURPLUS = (
        _retired_note("surplus-within-groups"),
        "consumers lack {total} of their refund for losses (region {names})",
    )
    STORE_PRICE = (
        _retired_doubt("store-price-in-feeder"),
        "prices miss the plans of stores by up to {peak} per MWh, so these may regret their dispatch ({names})",
    )
    REACTIVE_PRICE = (
        _retired_doubt("reactive-power-in-price"),
        "units get {total} too much or too little for the reactive power of loads (bus {names})",
    )
    REACTIVE_DISPATCH = (
        _retired_doubt("reactive-power-in-price"),
        "another dispatch of loads and units may save about {total} (bus {names})",
    )
    REDISPATCH = (
        _retired_doubt("store-redispatch-gain"),
        "stores earn about {total} more with redispatch than their plans would ({names})",
    )

    def __init__(self, code: Code, words: str) -> None:
        self.code = code
        self.words = words
        self.has_loadings = "{loadings}" in words
        """True if the sizes are percentages. These do not add up, so each name keeps its highest."""


class Notice(NamedTuple):
    """One warning, with the starts of the first and the last interval that it covers."""

    kind: str
    first_s: int
    last_s: int
    intervals: int
    text: Diagnostic


@dataclass
class _Group:
    """Incidents of one kind. `times` has the time of each interval as text, by its start in seconds."""

    times: dict[int, str] = field(default_factory=dict)
    sizes: dict[str, float] = field(default_factory=dict)
    peak: float = 0.0
    causes: dict[str, Counter[str]] = field(default_factory=dict)

    def merge(self, other: _Group, kind: Kind) -> None:
        self.times |= other.times
        self.peak = max(self.peak, other.peak)
        for name, size in other.sizes.items():
            before = self.sizes.get(name, 0.0)
            self.sizes[name] = max(before, size) if kind.has_loadings else before + size
        for phrase, names in other.causes.items():
            self.causes.setdefault(phrase, Counter()).update(names)

    def notice(self, kind: Kind, label: str = "Cause") -> Notice:
        names = sorted(self.sizes, key=lambda name: (-round(self.sizes[name], 4), name))
        loadings = [f"{name} up to {_number(self.sizes[name])} %" for name in names if kind.has_loadings]
        total = _number(sum(self.sizes.values()))
        what = kind.words.format(total=total, peak=_number(self.peak), names=_few(names), loadings=_few(loadings))
        first_s = min(self.times)
        last_s = max(self.times)
        when = f" at {self.times[first_s]}" if self.times[first_s] else ""
        if first_s != last_s:
            when = f" in {len(self.times):,} intervals from {self.times[first_s]} to {self.times[last_s]}"
        why = (phrase.format(_few([name for name, _ in named.most_common()])) for phrase, named in self.causes.items())
        text = kind.code(f"{what}{when}. {label}: {'; '.join(why)}", names)
        return Notice(kind.name.lower(), first_s, last_s, len(self.times), text)


class IncidentLog:
    """The incidents so far. Each kind gets a warning for each set of causes; the smallest sets share one."""

    def __init__(self) -> None:
        self._groups: dict[Kind, dict[frozenset[str], _Group]] = {}

    @property
    def kinds(self) -> set[str]:
        """The kinds that have occurred, as a `Notice` names them."""
        return {kind.name.lower() for kind in self._groups}

    def add(self, kind: Kind, interval: MarketInterval, sizes: dict[str, float], causes: Causes) -> None:
        """Note an incident, unless `sizes` is empty. It has a positive number for each resource, bus or limit."""
        if sizes:
            named = {phrase: Counter(names) for phrase, names in causes.items()}
            incident = _Group({interval.start_s: interval.time.replace(" ", "T", 1)}, sizes, max(sizes.values()), named)
            self._groups.setdefault(kind, {}).setdefault(frozenset(causes), _Group()).merge(incident, kind)

    def records(self) -> list[dict[str, Any]]:
        """Return the incidents as JSON values."""
        groups = ((kind, group) for kind, by_causes in self._groups.items() for group in by_causes.values())
        return [vars(group) | {"kind": kind.name, "times": list(group.times.items())} for kind, group in groups]

    def add_records(self, records: Sequence[Mapping[str, Any]]) -> None:
        """Add the `records` of another log."""
        for record in records:
            group = _Group(dict(record["times"]), record["sizes"], record["peak"], record["causes"])
            kind = Kind[record["kind"]]
            self._groups.setdefault(kind, {}).setdefault(frozenset(group.causes), _Group()).merge(group, kind)

    def notices(self) -> Iterator[Notice]:
        """Yield the warnings in the order of their kinds, and the largest of each kind first."""
        for kind in Kind:
            groups = sorted(self._groups.get(kind, {}).values(), key=lambda group: -round(sum(group.sizes.values()), 4))
            separate = len(groups) if len(groups) <= _LINES_OF_KIND else _LINES_OF_KIND - 1
            yield from (group.notice(kind) for group in groups[:separate])
            rest = _Group()
            for group in groups[separate:]:
                rest.merge(group, kind)
            if rest.times:
                yield rest.notice(kind, "Causes at different times")


def _few(names: Sequence[str]) -> str:
    return some_of(names, _NAMES_SHOWN)


def _number(value: float) -> str:
    return f"{value:,.{2 if value >= 1 else 6}f}".rstrip("0").rstrip(".")
