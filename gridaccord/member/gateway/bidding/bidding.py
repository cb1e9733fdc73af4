"""The offers of all resources of a gateway."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from actors.fleet.errors import FleetError
from actors.fleet.storage import UNITS_PER_WH
from actors.fleet.store_offers import USUAL_RULES
from coordinator.interval.statements.schedules import STEPS_MAX, Curve, Offers, Schedule, Scheduled, check_curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.errors import OfferError
from coordinator.node.services.alerts import Kind
from coordinator.node.setup.log import Log
from coordinator.scheduling.pricing.availability import Derate
from gridaccord.audit.node_ledger import RegionLedger
from gridaccord.member.gateway.alerts import Alerts
from gridaccord.member.gateway.bidding.keys import BiddingSettings
from gridaccord.member.gateway.bidding.market import DAY_S, Market
from gridaccord.member.gateway.bidding.reports import POLL_S
from gridaccord.member.gateway.bidding.resource import ResourceBidder
from gridaccord.member.gateway.store import Store

_FOLLOWED_INTERVALS = 96
_STALE_S = 60
_READERS = 16
"""The devices that are read at the same time. Meters and controls need the other threads."""


class Bidding:
    """The resources for which a gateway bids. `has_news` is set when a schedule or a report has come in."""

    def __init__(
        self,
        devices: Mapping[str, BiddingSettings],
        folder: Path,
        ledger: RegionLedger,
        organization: str,
        alerts: Alerts,
        store: Store | None = None,
    ) -> None:
        """The `store` keeps failures over a restart. Raises ConfigurationError, or FleetError for a strategy."""
        self._ledger = ledger
        self._organization = organization
        self._alerts = alerts
        kinds = {name: resource.kind for name, resource in ledger.resources().items()}
        duration_s = ledger.parameters.duration_s
        # An organization has one seal. A gateway that is asked for no offer leaves it to another program.
        seals = any(device.asks_for_offers for device in devices.values())
        self._unasked = {name for name, device in devices.items() if not device.asks_for_offers}
        self._bidders = {
            name: ResourceBidder(name, devices[name], kinds.get(name, ""), folder, duration_s, alerts)
            for name in sorted(devices, key=str.encode)
            if seals and devices[name].bids
        }
        self._store = store
        self._failures = store.failures() if store else {}
        for name in self._failures.keys() & self._bidders.keys():
            self._bidders[name].recall(self._failures[name])
        self.strategic = {name: bidder.strategy for name, bidder in self._bidders.items() if bidder.strategy}
        self._followed: dict[Interval, dict[str, Scheduled]] = {}
        self._polled_s = -math.inf
        self.has_news = False

    async def read_devices(self, log: Log) -> None:
        """Read the levels and the switches that are due."""
        if abs(time.time() - self._polled_s) < POLL_S:
            return
        self._polled_s = time.time()
        await self._poll(_STALE_S)

    async def try_devices(self) -> None:
        """Read all devices, and report those that do not answer. A broker's first message may take a moment."""
        await self._poll(0)
        if self._alerts.current:
            await asyncio.sleep(POLL_S)
            await self._poll(0)

    async def _poll(self, patience_s: float) -> None:
        due = [bidder.reports for bidder in self._bidders.values() if bidder.reports.has_sensors]
        waiting = iter(due)

        async def read() -> None:
            for reports in waiting:
                await reports.poll(patience_s)

        await asyncio.gather(*(read() for _ in due[:_READERS]))
        self.has_news |= bool(due)

    def note_schedule(self, interval: Interval, schedule: Schedule) -> None:
        """Take note of a schedule, from whichever node it has come."""
        rows = (*schedule.rows, *schedule.unoffered)
        self._followed[interval] = {row.resource: row for row in rows if row.resource in self._bidders}
        if len(self._followed) > _FOLLOWED_INTERVALS:
            del self._followed[min(self._followed)]
        self.has_news = True

    @contextmanager
    def market(self, interval: Interval) -> Iterator[Market]:
        """Open the chain as it is before the gate of an interval."""
        with self._ledger.view() as view:
            yield Market(view, interval, time.time(), dict(self._followed), self.strategic)

    def observe(self, market: Market) -> None:
        """Take note of levels and failures."""
        changed = {}
        for name, bidder in self._bidders.items():
            bidder.observe(market)
            if bidder.failure and bidder.failure != self._failures.get(name):
                changed[name] = bidder.failure
        if changed and self._store:
            self._store.add_failures(changed)
            self._failures |= changed

    def to_release(self, market: Market) -> list[str]:
        """Return the failed resources in a plan without prices. The chain offers them until they are released."""
        days = ((name, market.day_of(name)) for name, bidder in self._bidders.items() if bidder.reports.has_failed)
        return [name for name, day in days if day and day.planned.priced is None]

    async def offers(self, market: Market, sealed: Offers | None = None) -> Offers:
        """Return the valid offers. One invalid offer would make the chain refuse them all."""
        curves = []
        earlier = dict(sealed.curves if sealed else ())
        left_out = self._offered_by_others(market)
        for name in (name for name in self._bidders if name not in left_out):
            try:
                if curve := await self._valid_offer(name, market, earlier.get(name)):
                    curves.append((name, curve))
                self._alerts.clear(Kind.OFFERS, name)
            except (OfferError, FleetError) as error:
                self._alerts.report(
                    Kind.OFFERS, name, f"{name} has no offer ({error})", "run `gridaccord gateway --check`"
                )
            await asyncio.sleep(0)  # Many offers must not hold up the control of devices.
        return Offers(market.interval, tuple(curves))

    def derates(self, offers: Offers) -> tuple[Derate, ...]:
        """Return the declarations that belong to the latest offers, and that the chain lacks."""
        return tuple(filter(None, (self._bidders[name].derate for name, _ in offers.curves)))

    def _offered_by_others(self, market: Market) -> set[str]:
        """Return the resources with only a `control` that have an open offer already, or another agent."""
        resources = {name: market.region.resource(name) for name in self._unasked & self._bidders.keys()}
        return {
            name
            for name, resource in resources.items()
            if name in market.open_offers or (resource and resource.agent not in ("", self._organization))
        }

    async def _valid_offer(self, name: str, market: Market, sealed: Curve | None) -> Curve | None:
        resource = market.region.resource(name)
        if resource is None or not resource.obeys(self._organization):
            raise OfferError(f"{self._organization} is neither its owner nor its agent")
        curve = await self._bidders[name].offer(market, resource, sealed)
        if curve is not None:
            check_curve(name, resource.bus, curve, USUAL_RULES, anchors=1)
            if len(curve.steps) > STEPS_MAX:
                raise OfferError(f"with the steps around its position, it has more than {STEPS_MAX}")
        return curve

    def standing_offers(self, first: Interval, most_bytes: int) -> Iterator[bytes]:
        """Yield encoded offers for up to a day, for the resources whose power flows on without the gateway."""
        resources = {
            name: resource for name, resource in self._ledger.resources().items() if resource.obeys(self._organization)
        }
        bidders = {name: bidder for name, bidder in self._bidders.items() if name in resources}
        for start_s in range(first.start_s, first.start_s + DAY_S, first.duration_s)[
            : self._ledger.parameters.horizon - 1
        ]:
            with self.market(Interval(start_s, first.duration_s)) as market:
                curves = ((name, bidder.standing_offer(market, resources[name])) for name, bidder in bidders.items())
                offers = Offers(market.interval, tuple((name, curve) for name, curve in curves if curve))
            content = offers.encode()
            most_bytes -= len(content)
            if not offers.curves or most_bytes < 0:
                return
            yield content

    def levels(self) -> dict[str, tuple[float, float]]:
        """Return a time and the energy in Wh at that time, for each store whose device has reported."""
        return {
            name: (bidder.store.time_s, bidder.store.level / UNITS_PER_WH)
            for name, bidder in self._bidders.items()
            if bidder.store.level is not None and bidder.reports.level_wh and bidder.reports.level_wh.value is not None
        }

    def available_w(self) -> dict[str, int]:
        """Return 0 W for each resource that has failed."""
        return {name: 0 for name, bidder in self._bidders.items() if bidder.reports.has_failed}

    def offer_ahead(self, name: str, interval: Interval, cost: Curve) -> Curve:
        """Return the day-ahead offer of a resource in `strategic`. This waits, and any thread may call it."""
        return self.strategic[name].offer_ahead(interval, cost)
