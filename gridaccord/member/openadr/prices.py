"""A region's OpenADR program and its events: the price of each market interval, and demand response events."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from hashlib import sha256
from pathlib import Path

from actors.fleet.area_price import scheduled_lmp
from actors.fleet.roles import registered_identities
from coordinator.extensions.contracts.chain import Contract, RegionContracts
from coordinator.extensions.contracts.origin import Certificates
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region_records import Parameters
from coordinator.interval.statements.schedules import Scheduled
from coordinator.interval.statements.sites import Site
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO
from gridaccord.audit.run_ledgers import open_view
from gridaccord.member.openadr.requests import USAGE, Json
from topology.grid import real_bus

_KWH_PER_MWH = 1_000
_DECIMALS = 9
_UNITS = "KWH"


@dataclass(frozen=True, slots=True)
class Program:
    """The OpenADR program of a region. It can read the region's ledger file even while a node writes to that file.

    In OpenADR, a program is a series of events. Each interval's price is one event. Methods with a `bus` argument use
    the price at that bus. If `bus` is empty, they use the region's average price.
    """

    ledger: Path
    known: dict[tuple[Interval, str], float] = field(default_factory=dict, compare=False)
    """A cache of prices. It never goes stale, because the price of an interval never changes."""

    @property
    def id(self) -> str:
        """The region's name in the characters that OpenADR allows in an id.

        A dot becomes `__`. If other characters must be replaced, a hash of the name keeps the id unique.
        """
        name = self.ledger.parent.name.replace(".", "__")
        plain = re.sub(r"[^A-Za-z0-9_-]", "_", name)
        return name if plain == name else f"{plain}_{sha256(name.encode()).hexdigest()[:8]}"

    def document(self) -> Json:
        """Return the program as an OpenADR JSON object."""
        with open_view(self.ledger) as view:
            parameters = RegionIntervals.of(view).parameters
        return {
            **metadata(self.id, "PROGRAM", parameters.opens_s),
            "programName": self.ledger.parent.name,
            "payloadDescriptors": [_price_descriptor(parameters.asset)],
        }

    def has(self, bus: str) -> bool:
        """Return whether the region has a resource at this bus. Always true if `bus` is empty."""
        if not bus:
            return True
        with open_view(self.ledger) as view:
            return any(real_bus(one.bus) == bus for one in RegionIntervals.of(view).resources().values())

    def has_resource(self, name: str) -> bool:
        """Return whether the region has a resource with this name."""
        with open_view(self.ledger) as view:
            return RegionIntervals.of(view).resource(name) is not None

    def events(self, bus: str, last: int, after_s: float = 0) -> list[Json]:
        """Return up to `last` recent price events, oldest first. Include only events that end after `after_s`."""
        with open_view(self.ledger) as view:
            books = RegionIntervals.of(view)
            parameters, topic = books.parameters, books.scheduled_topic
            if topic is None:
                return []
            length, end_s = parameters.duration_s, topic.interval.end_s
            starts = range(max(parameters.opens_s, end_s - last * length), end_s, length)
            found = [self._event(books, parameters, start_s, bus) for start_s in starts if start_s + length > after_s]
        return [event for event in found if event is not None]

    def event(self, name: str, bus: str) -> Json | None:
        """Return an event by its id, or None."""
        program, _, start = name.rpartition("-")
        if program != self.id or not (start.isascii() and start.isdecimal() and len(start) <= 12):
            return None
        with open_view(self.ledger) as view:
            books = RegionIntervals.of(view)
            return self._event(books, books.parameters, int(start), bus)

    def calls(self, resources: Sequence[str], after_s: float, setpoints: bool = True) -> list[Json]:
        """Return the agreed demand response events for these resources, if the events end after `after_s`."""
        if not resources:
            return []
        with open_view(self.ledger) as view:
            books, currency = RegionContracts.of(view), RegionIntervals.of(view).parameters.asset
            covers = {number: one for name in resources for number, one in books.covering(name).items()}
            called = [number for number, one in covers.items() if one.caller and one.until_s > max(after_s, one.from_s)]
            return [self._call(one, found, currency, setpoints) for one in called if (found := books.find(one))]

    def _call(self, number: bytes, contract: Contract, currency: str, setpoints: bool) -> Json:
        """Return a demand response event. It includes `wanted_w` and `premium` if the contract defines them."""
        terms, values = contract.terms, dict(contract.terms.values)
        payloads: list[tuple[str, float, Json]] = [("SIMPLE", 1, {})]
        if setpoints and "wanted_w" in values:
            payloads.append(("DISPATCH_SETPOINT_RELATIVE", -values["wanted_w"] / 1000, {"units": "KW"}))
        if "premium" in values:
            payloads.append(
                ("PREMIUM", values["premium"] / (MICRO * _KWH_PER_MWH), {"units": _UNITS, "currency": currency})
            )
        return {
            **metadata(number.hex(), "EVENT", terms.noticed_s),
            "programID": self.id,
            "eventName": f"{terms.resources[0]}: {terms.name}",
            "payloadDescriptors": [
                {"objectType": "EVENT_PAYLOAD_DESCRIPTOR", "payloadType": kind, **units} for kind, _, units in payloads
            ],
            "reportDescriptors": [{"payloadType": USAGE, "units": _UNITS}],
            "intervalPeriod": {"start": timestamp(terms.from_s), "duration": f"PT{contract.until_s - terms.from_s}S"},
            "intervals": [{"id": 0, "payloads": [{"type": kind, "values": [value]} for kind, value, _ in payloads]}],
        }

    def _event(self, books: RegionIntervals, parameters: Parameters, start_s: int, bus: str) -> Json | None:
        """Return the event of an interval, or None if the interval has no price."""
        interval = Interval(start_s, parameters.duration_s)
        price = self.known.get((interval, bus))
        if price is None:
            price = price_per_mwh(books, interval, bus)
            if price is None:
                return None
            self.known[interval, bus] = price
        values = [round(price / _KWH_PER_MWH, _DECIMALS)]
        return {
            # The chain's state does not say when the price was set, so gate closure serves as the creation time.
            **metadata(f"{self.id}-{start_s}", "EVENT", start_s - parameters.gate_closure_s),
            "programID": self.id,
            "eventName": f"price at bus {bus}" if bus else f"average price of {self.ledger.parent.name}",
            "payloadDescriptors": [_price_descriptor(parameters.asset)],
            "reportDescriptors": [{"payloadType": USAGE, "units": _UNITS}],
            "intervalPeriod": {"start": timestamp(start_s), "duration": f"PT{parameters.duration_s}S"},
            "intervals": [{"id": 0, "payloads": [{"type": "PRICE", "values": values}]}],
        }


def metadata(name: str, kind: str, changed_s: float) -> Json:
    """Return the fields that every OpenADR object has. `changed_s` is in seconds since 1970."""
    changed = timestamp(changed_s)
    return {"id": name, "createdDateTime": changed, "modificationDateTime": changed, "objectType": kind}


def timestamp(seconds: float) -> str:
    """Return seconds since 1970 as OpenADR writes a time."""
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="seconds").replace("+00:00", "Z")


def _price_descriptor(currency: str) -> Json:
    descriptor = {"objectType": "EVENT_PAYLOAD_DESCRIPTOR", "payloadType": "PRICE"}
    return {**descriptor, "units": _UNITS, "currency": currency}


def price_per_mwh(books: RegionIntervals, interval: Interval, bus: str) -> float | None:
    """Return the price at a bus or, if `bus` is empty, the region's average price of electricity."""
    positions, resources = books.positions(interval), books.resources()
    if bus:
        here = {name for name, one in resources.items() if real_bus(one.bus) == bus}
        positions = {name: row for name, row in positions.items() if name in here}
    site = Certificates.of(books.context.view).site
    shares = {} if bus else {name: float(site(one.bus) == Site()) for name, one in resources.items()}
    rows = (Scheduled(name, row.power_w, row.price) for name, row in positions.items())
    # The chain does not say which sites are converters, so only the identities of stores are certain.
    identities = registered_identities(resources, {one.bus for one in resources.values()})
    return scheduled_lmp(rows, shares, {name: one for name, one in identities.items() if one.gives_back}).lmp
