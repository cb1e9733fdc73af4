"""The state of a chain of format 2, in today's encodings. Entries that have no meaning today are left out."""

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict, dataclass

from coordinator.escrow.protocol.netting import MeterRule, MeterRules
from coordinator.interval.chain import hub_books
from coordinator.interval.chain.hub_ties import TieRules
from coordinator.interval.chain.region.books import (
    OFFER_KEY,
    PARAMETERS_KEY,
    PREFIX,
    RESOURCE_KEY,
    SCHEDULE_KEY,
    OwnOffer,
)
from coordinator.interval.chain.region_records import Parameters, Position, Resource
from coordinator.interval.statements.changes import TieLine
from coordinator.interval.statements.outages import Breaker
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import INTERVAL_BYTES
from coordinator.ledger.formats.codec import Hash, Int64, Record, Uint32, Uint64
from coordinator.ledger.formats.records import MISCONDUCT, PARTICIPANT, Participant
from coordinator.ledger.formats.state_tree import StateTree
from coordinator.ledger.machine.misconduct import Offence
from coordinator.market.offers import Step as OfferStep

_UNCHANGED = (
    *b"account/ asset/ device/ escrow/ key/ parameter/ protocol reputation/ validators/".split(),
    *(b"escrow_hub/" + key for key in b"account/ claim/ limit/ position/ region/".split()),
    b"escrow_region/suspense/",
    *(hub_books.PREFIX + key for key in b"held/ outages/ tie_line/ transfers".split()),
    *(PREFIX + key for key in b"breaker/ gate owed/ target".split()),
)
_UNIT_KIND = re.compile(r"unit-.*_([A-Za-z]+)_\w+")


class TranslatedState(StateTree):
    """Shows a stored state of format 2 to today's readers. It has no root, and cannot be changed."""

    __slots__ = ("_stored",)

    def __init__(self, stored: StateTree) -> None:
        super().__init__()
        self._stored = stored

    def get(self, key: bytes) -> bytes | None:
        value = self._stored.get(key) if key.startswith(_KNOWN) else None
        return None if value is None else self._translated(key, value)

    def items(self, prefix: bytes = b"", after: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        entries = self._stored.items(prefix, after)
        return ((key, self._translated(key, value)) for key, value in entries if key.startswith(_KNOWN))

    def _translated(self, key: bytes, value: bytes) -> bytes:
        for prefix, translate in _TRANSLATED.items():
            if key.startswith(prefix):
                return translate(key.removeprefix(prefix), value, self._stored).encode()
        return value


@dataclass(frozen=True, slots=True)
class StoredCurve(Record):
    """An offer of format 2, which has no cost for its fixed injection."""

    fixed_w: Int64
    steps: tuple[tuple[Int64, Int64], ...]

    @property
    def curve(self) -> Curve:
        return Curve(self.fixed_w, tuple(OfferStep(*step) for step in self.steps))


@dataclass(frozen=True, slots=True)
class _Resource(Record):
    bus: str
    owner: str


@dataclass(frozen=True, slots=True)
class _RegionRules(Record):
    asset: str
    topology: Hash
    stepper: str
    opens_s: Uint64
    duration_s: Uint32
    gate_closure_s: Uint32
    horizon: Uint32
    imbalance_spread: Int64


@dataclass(frozen=True, slots=True)
class _HubRules(Record):
    asset: str
    topology: Hash
    times_and_limits: tuple[Uint64, Uint32, Uint32, Uint32, Uint32, Uint32, Int64]
    regions: tuple[str, ...]
    holds: bool


@dataclass(frozen=True, slots=True)
class _TieRules(Record):
    tolerance_wh: Int64
    disagreement: Uint32
    blocks: Uint64
    collateral: Int64
    lines: tuple[TieLine, ...]


def _resource(key: bytes, value: bytes, _: StateTree) -> Resource:
    """Format 2 stored no kinds. Its tables took them from the names of the resources."""
    name, old = key.decode(), _Resource.decode(value)
    if name.startswith(("load-", "battery-")):
        return Resource(old.bus, old.owner, name.partition("-")[0])
    unit = _UNIT_KIND.fullmatch(name)
    return Resource(old.bus, old.owner, unit[1].lower() if unit else "unit")


def _owner(key: bytes, stored: StateTree) -> str:
    return _Resource.decode(stored.get(PREFIX + RESOURCE_KEY + key[INTERVAL_BYTES:]) or b"").owner


def _position(key: bytes, value: bytes, stored: StateTree) -> Position:
    power_w, price, version, metered_wh, substituted, credited = struct.unpack(">qqIq?q", value)
    spread = _RegionRules.decode(stored.get(PREFIX + PARAMETERS_KEY) or b"").imbalance_spread
    bill = (version, metered_wh, substituted, credited)
    return Position(power_w, price, _owner(key, stored), 0, *bill, imbalance_spread=spread)


def _region_rules(_key: bytes, value: bytes, _: StateTree) -> Parameters:
    return Parameters(**asdict(_RegionRules.decode(value)), operator="", billing_delay_s=0)


def _hub_rules(_key: bytes, value: bytes, _: StateTree) -> hub_books.Parameters:
    """Waits were counted in blocks. An idle chain makes a block each second by default, so the numbers stay."""
    old = _HubRules.decode(value)
    return hub_books.Parameters(old.asset, old.topology, old.regions, *old.times_and_limits, old.holds)


def _tie_rules(_key: bytes, value: bytes, _: StateTree) -> TieRules:
    old = _TieRules.decode(value)
    return TieRules(old.lines, MeterRules(old.tolerance_wh, MeterRule(old.disagreement)), old.blocks, old.collateral)


_TRANSLATED: Mapping[bytes, Callable[[bytes, bytes, StateTree], Record]] = {
    PARTICIPANT: lambda _key, value, _: Participant(*struct.unpack(">32sQ?", value)),
    MISCONDUCT: lambda _key, value, _: Offence.decode(value[3:]),  # The kind had four bytes instead of one.
    PREFIX + PARAMETERS_KEY: _region_rules,
    PREFIX + RESOURCE_KEY: _resource,
    PREFIX + SCHEDULE_KEY: _position,
    PREFIX + OFFER_KEY: lambda key, value, stored: OwnOffer(_owner(key, stored), StoredCurve.decode(value).curve),
    hub_books.PREFIX + b"parameters": _hub_rules,
    hub_books.PREFIX + b"tie_rules": _tie_rules,
    hub_books.PREFIX + b"breaker/": lambda _key, value, _: Breaker(tuple(struct.iter_unpack(">Q?", value))),
}
"""Each function gets the rest of a key after the prefix, its value, and the stored state."""
_KNOWN = (*_UNCHANGED, *_TRANSLATED)
