"""Submits offers for the next interval that still accepts them.

Before gate closure, the gateway seals the offers: it publishes only their hash. After gate closure, it opens them: it
publishes the offers themselves.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from pathlib import Path

from coordinator.interval.chain.region.sealing import OPEN, SEAL
from coordinator.interval.chain.region_records import Parameters, Resource
from coordinator.interval.statements.schedules import Curve, Offers, check_curve
from coordinator.interval.statements.sealed import OpenedOffers, SealedOffers
from coordinator.interval.statements.topics import Interval
from coordinator.market.errors import OfferError
from coordinator.market.offers import MarketRules
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.log import Log
from gridaccord.gateway.ledger import RegionLedger, interval_at
from gridaccord.gateway.settings import DeviceSettings
from gridaccord.gateway.store import Store


class Offering:
    """The offers of a gateway's resources. `folder` contains the configuration file."""

    def __init__(
        self, devices: Mapping[str, DeviceSettings], folder: Path, ledger: RegionLedger, store: Store, calls: NodeCalls
    ) -> None:
        self._devices = {name: device for name, device in devices.items() if device.offer is not None}
        self._folder = folder
        self._ledger = ledger
        self._store = store
        self._calls = calls
        self._sealed: Interval | None = None

    async def seal(self, log: Log) -> None:
        """Seal offers for the next interval, unless they are sealed already. Raises CallFailed."""
        interval = next_open(self._ledger.parameters, time.time())
        if not self._devices or interval == self._sealed:
            return
        opened = self._store.offers(interval) or self._new_offers(interval, log)
        reply = await self._calls.send(SEAL, SealedOffers(interval, (opened.hash,)).encode())
        self._sealed = interval
        if reply.code:
            log.warning("offers refused", start_s=interval.start_s, reason=f"{reply.code}: {reply.detail}")
        else:
            log.info("offers sealed", start_s=interval.start_s, resources=len(opened.offers.curves))

    def _new_offers(self, interval: Interval, log: Log) -> OpenedOffers:
        """Create the offers for an interval, and store them.

        An owner pays a penalty if it seals offers and does not open them. The offers are therefore saved before they
        are sealed, so that the gateway can still open them after a crash.

        Invalid offers are left out. All offers are opened together, so one invalid offer would make the chain refuse
        them all.
        """
        resources, curves = self._ledger.resources(), dict[str, Curve]()
        for name, device in self._devices.items():
            try:
                resource = own_resource(name, resources, self._calls.organization)
                curves[name] = checked_curve(name, device, resource, interval, self._folder)
            except ConfigurationError as error:
                log.warning("no offer", resource=name, start_s=interval.start_s, reason=str(error))
        ordered = sorted(curves.items(), key=lambda item: item[0].encode())
        opened = self._calls.with_salt(Offers(interval, tuple(ordered)))
        self._store.add_offers(opened)
        return opened

    async def open(self, interval: Interval, log: Log) -> None:
        """Reveal an interval's sealed offers after gate closure. Raises CallFailed."""
        opened = self._store.offers(interval)
        if opened is None:
            return
        reply = await self._calls.send(OPEN, opened.encode())
        if reply.code:
            log.warning("offers not opened", start_s=interval.start_s, reason=f"{reply.code}: {reply.detail}")
        else:
            log.info("offers opened", start_s=interval.start_s)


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
    curve = device.offer.curve(interval, folder)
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
