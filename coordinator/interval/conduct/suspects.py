"""A region's meters that are suspected of showing too little energy, and the rules from genesis for billing them.

The region's validators compare feeder meters with the meters behind them (`metering/slow_meters.py`), and list the
suspected meters in a SUSPECTS statement. A statement takes effect with the first interval whose gate is still open. It
stays in force until the next statement replaces it.

Key                  entry
suspect_rules        SuspectRules
suspects/<interval>  Finding: the suspected meters from this interval on
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum
from typing import Annotated

from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import GenesisError, Rejected
from coordinator.ledger.formats.codec import Record, Size, Uint32, check_ascending
from coordinator.ledger.machine.genesis_section import SMALL, choice_of, number_of
from coordinator.ledger.machine.registry import device_of, participant_of
from coordinator.ledger.machine.view import Records

PER_MILLE = 1000
SUSPECTS_MAX = 4096
_RULES, _SUSPECTS = b"suspect_rules", b"suspects/"


class Substitute(IntEnum):
    """The energy for which a suspected meter is billed."""

    FEEDER = 1
    """The meter's reading, plus a share of the unaccounted energy (feeder meter minus all household meters)."""
    SCHEDULE = 2
    """The schedule, as if the reading were missing."""
    READING = 3
    """The meter's reading, unchanged."""


class Bearer(IntEnum):
    """The party that pays if a feeder meter shows more energy than is billed to the households behind it."""

    EVERYONE = 1
    """All customers behind the feeder meter, in proportion to their readings."""
    OPERATOR = 2
    """The region's neutral account."""


@dataclass(frozen=True, slots=True)
class SuspectRules(Record):
    """The rules from genesis.

    Validators look for slow meters every `period_s` seconds, in the readings of the last `window_s` seconds.
    `losses_per_mille` is the allowance for line losses between a feeder meter and its households. If an `accredited`
    participant has installed a check meter, bills use the check meter instead of the suspected meter.
    `tolerance_per_mille` is the accuracy class of the operator's meters. `resistance_per_mille` is the usual ratio of
    resistance to reactance in the grid.
    """

    period_s: Uint32
    window_s: Uint32
    losses_per_mille: Uint32
    substitute: Substitute
    unaccounted: Bearer
    accredited: tuple[str, ...]
    tolerance_per_mille: Uint32 = 5
    resistance_per_mille: Uint32 = 150


@dataclass(frozen=True, slots=True)
class Suspect(Record):
    """A meter that shows too little.

    If `meter` is a feeder meter, the suspicion falls on the meters behind it as a group: their total is too low.

    `missing_per_mille` is the uncounted energy relative to the reading. If a meter shows 80 kWh instead of 100, then
    20 kWh are missing. That is a quarter of the reading, so the value is 250.
    """

    meter: str
    missing_per_mille: Uint32


@dataclass(frozen=True, slots=True)
class Suspects(Record):
    """SUSPECTS: all meters that the region's validators suspect after an interval."""

    rows: Annotated[tuple[Suspect, ...], Size(0, SUSPECTS_MAX)] = ()

    def check(self) -> None:
        """Raise DecodeError unless meters are in ascending order."""
        check_ascending([row.meter for row in self.rows], "meters")

    @property
    def missing_per_mille(self) -> dict[str, int]:
        """The missing energy of each suspected meter."""
        return {row.meter: row.missing_per_mille for row in self.rows}


@dataclass(frozen=True, slots=True)
class Finding(Record):
    """A list of suspected meters, based on the readings up to the end of the interval `last`."""

    last: Interval
    suspects: Suspects


@dataclass(frozen=True, slots=True)
class RegionSuspects:
    """Entries of the module `interval_region`. Anyone may read them; only its handlers write them."""

    records: Records

    @property
    def rules(self) -> SuspectRules | None:
        """The rules from genesis, or None if the region does not look for slow meters."""
        return self.records.find(_RULES, SuspectRules)

    def findings(self) -> dict[Interval, Finding]:
        """Return the stored statements, by the first interval to which they apply."""
        found = self.records.items(_SUSPECTS)
        return {Interval.decode(key[len(_SUSPECTS) :]): Finding.decode(value) for key, value in found}

    def at(self, interval: Interval) -> Suspects:
        """Return the suspected meters in an interval."""
        known = [finding.suspects for first, finding in self.findings().items() if first <= interval]
        return known[-1] if known else Suspects()

    def put(self, last: Interval, first: Interval, message: bytes) -> None:
        """Store a statement that applies from the interval `first` onward. Raises Rejected."""
        suspects, known = Suspects.decode(message), self.findings().values()
        if self.rules is None or any(last <= finding.last for finding in known):
            problem = "there is a later statement, or genesis has no rules for suspects"
            raise Rejected("unexpected", f"cannot store the suspects for the interval at {last.start_s} s: {problem}")
        unknown = [row.meter for row in suspects.rows if device_of(self.records.view, row.meter) is None]
        if unknown:
            raise Rejected("unknown_device", f"{unknown[0][:60]!r} is not a registered meter")
        self.records.put(_SUSPECTS + first.encode(), Finding(last, suspects).encode())

    def prune(self, late_s: int, now_s: int) -> None:
        """Delete the statements that stopped applying more than `late_s` seconds ago."""
        for first in [first for first in self.findings() if first.start_s + late_s < now_s][:-1]:
            self.records.delete(_SUSPECTS + first.encode())

    def initialize(self, section: Mapping[str, object], module: str) -> None:
        """Store the rules from `suspects`, an optional object in genesis. Raises GenesisError."""
        given = section.get("suspects")
        if given is None:
            return
        if not isinstance(given, dict) or not isinstance(given.get("accredited"), list):
            raise GenesisError(f"{module}: `suspects` must be an object, and its `accredited` a list of participants")
        unknown = [name for name in given["accredited"] if participant_of(self.records.view, str(name)) is None]
        if unknown:
            raise GenesisError(f"{module}: {str(unknown[0])[:60]!r} in `accredited` is not a participant; add it")
        rules = SuspectRules(
            number_of(given, "period_s", module, most=SMALL),
            number_of(given, "window_s", module, most=SMALL),
            number_of(given, "losses_per_mille", module, least=0, most=PER_MILLE),
            choice_of(given, "substitute", Substitute, module),
            choice_of(given, "unaccounted", Bearer, module),
            tuple(given["accredited"]),
            number_of(given, "tolerance_per_mille", module, most=PER_MILLE),
            number_of(given, "resistance_per_mille", module, least=0, most=SMALL),
        )
        self.records.put(_RULES, rules.encode())
