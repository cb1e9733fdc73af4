"""Submits offers for the next interval that still accepts them.

Before gate closure, the gateway seals the offers: it publishes only their hash. After gate closure, it opens them: it
publishes the offers themselves. Until gate closure, it replaces the hash whenever the offers change.

An owner pays a penalty for a hash that it does not open. Offers are therefore saved before their hash is sent.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Mapping
from pathlib import Path

from coordinator.extensions.day_ahead.books import DERATES, RELEASE, Derates, Release
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import OFFERS
from coordinator.interval.chain.region.charges import Reason, charges
from coordinator.interval.chain.region.sealing import OPEN, SEAL, cover_micro
from coordinator.interval.chain.region_records import Parameters, Resource
from coordinator.interval.statements.schedules import Curve, Offers, check_curve
from coordinator.interval.statements.sealed import OpenedOffers, SealedOffers
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import StoreError
from coordinator.ledger.machine import accounts
from coordinator.market.errors import OfferError
from coordinator.market.offers import CENT_MICRO, MarketRules
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.services.alerts import Kind
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.log import Log
from coordinator.scheduling.pricing.availability import Derate
from gridaccord.audit.node_ledger import RegionLedger, interval_at
from gridaccord.member.gateway.alerts import Alerts, when
from gridaccord.member.gateway.bidding.bidding import Bidding
from gridaccord.member.gateway.bidding.reports import POLL_S
from gridaccord.member.gateway.settings import DeviceSettings
from gridaccord.member.gateway.store import Store
from gridaccord_base.errors import ConfigurationError

_RETRY_S = 60
_STOP_S = 30
_STANDING_BYTES = 64 << 10
"""The most that a stopping gateway leaves in open offers, so that it does not use up its owner's allowance."""


class Offering:
    """The offers of a gateway's resources. `folder` contains the configuration file."""

    def __init__(
        self,
        devices: Mapping[str, DeviceSettings],
        folder: Path,
        ledger: RegionLedger,
        store: Store,
        calls: NodeCalls,
        alerts: Alerts | None = None,
    ) -> None:
        self._alerts = alerts or Alerts()
        self.bidding = Bidding(devices, folder, ledger, calls.organization, self._alerts, store)
        self._ledger = ledger
        self._store = store
        self._calls = calls
        self._opening = asyncio.Lock()
        self._released: dict[str, Interval] = {}
        self._declared: tuple[Derate, ...] = ()
        self._made_s = -math.inf
        self._refused: Offers | None = None
        self._refused_s = -math.inf
        self._lacked_cover = False

    async def seal(self, log: Log) -> None:
        """Seal the offers for the next interval, if they differ from the sealed ones. Raises CallFailed."""
        now_s = time.time()
        if not self.bidding.has_news and abs(now_s - self._made_s) < POLL_S:
            return
        self._made_s = now_s
        self.bidding.has_news = False
        with self._ledger.view() as view:
            region = RegionIntervals.of(view)
            gate = region.gate
            interval = offered_interval(region, now_s)
        if gate is not None:  # After a restart, this is quicker than following all blocks since the stop.
            await self.open(gate, log)
        with self.bidding.market(interval) as market:
            self.bidding.observe(market)
            if market.awaits_schedule:
                return
            failed = self.bidding.to_release(market)
            newest = next((opened.offers for opened in self._maybe_sealed(interval)), None)
            offers = await self.bidding.offers(market, newest)
        for name in failed:
            if self._released.get(name) != interval:
                reply = await self._calls.send(RELEASE, Release(name).encode())
                self._released[name] = interval
                log.info("release from the plan", resource=name, outcome=reply.code or "done")
        sealed = self._store.offers(interval)
        is_sealed = offers.curves == (sealed.offers.curves if sealed else ()) and not self._store.sent_offers(interval)
        if not is_sealed and (offers != self._refused or self._is_retry_due(now_s)):
            await self._seal(offers, log)
        if (derates := self.bidding.derates(offers)) and derates != self._declared:
            reply = await self._calls.send(DERATES, Derates(derates).encode())
            self._declared = derates
            log.info("derates declared", start_s=interval.start_s, units=len(derates), outcome=reply.code or "done")

    def _is_retry_due(self, now_s: float) -> bool:
        return now_s >= self._refused_s + _RETRY_S or (self._lacked_cover and not self._missing_cover_micro())

    def _missing_cover_micro(self) -> int:
        owner = self._calls.organization
        with self._ledger.view() as view:
            region = RegionIntervals.of(view)
            return max(0, cover_micro(region, owner) - accounts.after_bills(view, owner, region.parameters.asset))

    def _cover_remedy(self) -> str:
        cents = math.ceil(self._missing_cover_micro() / CENT_MICRO)
        return (
            f"pay the region {cents / 100:,.2f} {self._ledger.parameters.asset} plus enough for the coming bills, "
            "and let its issuer run `gridaccord bank record --deposit`"
        )

    async def _seal(self, offers: Offers, log: Log) -> None:
        interval = offers.interval
        opened = self._calls.with_salt(offers)
        earlier = self._maybe_sealed(interval)
        self._store.add_sent_offers(opened)
        reply = await self._calls.send(SEAL, SealedOffers(interval, (opened.hash,)).encode())
        if not reply.code:
            self._store.add_offers(opened)
            self._alerts.clear(Kind.OFFERS, "sealing")
            log.info("offers sealed", start_s=interval.start_s, resources=len(offers.curves))
            return
        if opened not in earlier:
            self._store.refuse_offers(opened)
        self._refused = offers
        self._refused_s = time.time()
        self._lacked_cover = reply.code == "no_cover"
        log.warning("offers refused", start_s=interval.start_s, reason=f"{reply.code}: {reply.detail}")
        if not (earlier and reply.code == "gate_closed"):
            remedy = self._cover_remedy() if self._lacked_cover else "check the clock and the gateway's log"
            problem = f"the chain refused the offers for {when(interval.start_s)} ({reply.detail or reply.code})"
            self._alerts.report(Kind.OFFERS, "sealing", problem, remedy)

    def _maybe_sealed(self, interval: Interval) -> list[OpenedOffers]:
        sealed = self._store.offers(interval)
        return [*self._store.sent_offers(interval), *([sealed] if sealed else [])]

    async def open(self, interval: Interval, log: Log) -> None:
        """Reveal an interval's sealed offers after gate closure. Raises CallFailed."""
        async with self._opening:
            reason = ""
            candidates = self._maybe_sealed(interval)
            for opened in candidates:
                reply = await self._calls.send(OPEN, opened.encode())
                reason = reply.code and f"{reply.code}: {reply.detail}"
                if reply.code != "not_sealed":
                    break
            if not candidates:
                return
            self._store.forget_offers(interval)
            if reason and not self._were_opened(candidates[-1].offers):
                log.warning("offers not opened", start_s=interval.start_s, reason=reason)
                remedy = "keep the gateway running, or stop it with SIGTERM; `gridaccord bills` shows any penalty"
                self._alerts.report(
                    Kind.OFFERS, "opening", f"the offers for {when(interval.start_s)} were not opened", remedy
                )
            else:
                log.info("offers opened", start_s=interval.start_s)
                self._alerts.clear(Kind.OFFERS, "opening")

    def _were_opened(self, offers: Offers) -> bool:
        """Return whether offers count already, because only the reply to their opening was lost."""
        with self._ledger.view() as view:
            region = RegionIntervals.of(view)
            if self._calls.organization in charges(region, Reason.UNOPENED_OFFER, offers.interval):
                return False
            rows = (region.position(offers.interval, name) for name, _ in offers.curves)
            is_scheduled = any(row and row.is_promise for row in rows)
            return is_scheduled or dict(offers.curves).items() <= region.own_offers(offers.interval).items()

    async def stop(self, log: Log) -> None:
        """Leave no hash on the chain. Then leave open offers for the power that flows on without the gateway."""
        try:
            async with asyncio.timeout(_STOP_S):
                await self._withdraw(log)
                await self._leave_offers(log)
        except (ServiceError, StoreError, OSError) as error:
            self._report_unfinished_stop(str(error) or "the chain does not answer")

    def _report_unfinished_stop(self, reason: str) -> None:
        problem = f"the gateway could not put its offers in order as it stopped ({reason})"
        self._alerts.report(
            Kind.OFFERS, "stopping", problem, "start it before the next gate closes, to avoid a penalty"
        )

    async def _withdraw(self, log: Log) -> None:
        with self._ledger.view() as view:
            region = RegionIntervals.of(view)
            duration_s = region.parameters.duration_s
            gate_s = region.first_open_s - duration_s
        for start_s in (start_s for start_s in self._store.unopened_starts_s() if start_s >= gate_s):
            interval = Interval(start_s, duration_s)
            if sealed := self._store.offers(interval):
                self._store.add_sent_offers(sealed)  # Without a reply, the next start must seal them again.
            reply = await self._calls.send(SEAL, SealedOffers(interval, ()).encode())
            if reply.code == "gate_closed":
                await self.open(interval, log)
            elif reply.code:
                self._report_unfinished_stop(reply.detail)
            else:
                self._store.forget_offers(interval)
                log.info("offers withdrawn", start_s=start_s)

    async def _leave_offers(self, log: Log) -> None:
        with self._ledger.view() as view:
            first = offered_interval(RegionIntervals.of(view), time.time())
        requests = [(OFFERS, content) for content in self.bidding.standing_offers(first, _STANDING_BYTES)]
        if requests:
            replies = await self._calls.send_together(requests)
            log.info("open offers left", start_s=first.start_s, intervals=sum(not reply.code for reply in replies))


def offered_interval(region: RegionIntervals, time_s: float) -> Interval:
    """Return the interval to offer for. A stepper may be ahead of the clock, or far behind it."""
    parameters = region.parameters
    by_clock = next_open(parameters, time_s)
    first = Interval(region.first_open_s, parameters.duration_s)
    is_beyond_horizon = by_clock.start_s >= first.start_s + parameters.horizon * parameters.duration_s
    return first if parameters.stepper and is_beyond_horizon else max(first, by_clock)


def next_open(parameters: Parameters, time_s: float) -> Interval:
    """Return the first interval whose gate is still open at the given time."""
    earliest_s = time_s + parameters.gate_closure_s + parameters.duration_s
    return interval_at(parameters, max(earliest_s, parameters.opens_s))


def own_resource(name: str, resources: Mapping[str, Resource], organization: str, key: str = "devices") -> Resource:
    """Return a resource for which an organization may make offers. Raises ConfigurationError."""
    own = [other for other, resource in resources.items() if resource.obeys(organization)]
    if name not in own:
        owner = f"belongs to {resources[name].owner}" if name in resources else "does not exist"
        choice = ", ".join(own) or "none"
        raise ConfigurationError(f"{key}.{name}: this resource {owner}; resources of {organization}: {choice}")
    return resources[name]


def checked_curve(name: str, device: DeviceSettings, resource: Resource, interval: Interval, folder: Path) -> Curve:
    """Return a resource's offer. Raises ConfigurationError if it breaks a rule of the market or exceeds a limit."""
    assert device.offer is not None, "only devices with an offer are asked for it"
    curve = device.offer.curve(interval, folder, is_demand=device.is_demand(resource.kind))
    try:
        check_curve(name, resource.bus, curve, MarketRules())
    except OfferError as error:
        raise ConfigurationError(f"devices.{name}.offer: {error}") from None
    for limits in (device.control or resource, resource):
        if not limits.lowest_w <= curve.lowest_w <= curve.highest_w <= limits.highest_w:
            offered = f"offers {curve.lowest_w} to {curve.highest_w} W"
            allowed = f"the limits are {limits.lowest_w} to {limits.highest_w} W"
            raise ConfigurationError(f"devices.{name}.offer: {offered}, but {allowed}; offer less")
    return curve
