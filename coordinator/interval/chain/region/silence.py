"""Remembers the resources that have stopped making offers. Their gateways may be off while their power flows on.

A unit that has really failed offers 0 W. With a stepper, an operator decides that the offers are complete, so nobody
counts as silent. Nor does a feeder that has left.

A resource without an offer gets a **standing offer** for the forecast from its meter. Until it has a fitting reading,
a silent load or feeder counts with its last scheduled withdrawal. The market counts on no injection of a silent
plant or store, because these go to their safe state.

Key             entry
silent/<name>   LastOffer; kept until the resource offers again, at most as long as the schedule of that offer
standing        the last gate whose standing offers are made
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace

from coordinator.interval.chain.region.books import OFFER_KEY, STANDING_EVENT, OwnOffer, RegionIntervals
from coordinator.interval.chain.region.demand import is_demand
from coordinator.interval.chain.region.feeder_books import FEEDER_KIND, has_left, parent_of
from coordinator.interval.chain.region.forecasts import forecast_w, has_lost_meters, makes_forecasts
from coordinator.interval.chain.region.gates import are_offers_final
from coordinator.interval.chain.region.offers import put_in_place
from coordinator.interval.chain.region.sheet_books import last_borders
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.suspension import SilentPower
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Record
from coordinator.ledger.formats.receipt import EVENTS_MAX
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context
from coordinator.market.offers import MICRO, MarketRules, Step

_SILENT = b"silent/"
_STANDING = b"standing"
_CENT_MICRO = MICRO // 100
_AMPLE_PERCENT = 110
"""Supply of this size also covers the losses of a grid."""


@dataclass(frozen=True, slots=True)
class LastOffer(Record):
    """The injection that a resource last offered, and the withdrawal that it was then scheduled for."""

    ADDED = 1
    interval: Interval
    power: SilentPower
    stands_in: Interval | None = None
    """The last interval in which the resource had a standing offer."""


def make_standing_offers(context: Context) -> None:
    """Offer for the resources without an offer, once the offers of a gate are final.

    Each module that can complete the offers at the end of a block calls this, because validators then begin to clear.
    """
    books = RegionIntervals(context)
    gate = books.gate
    if gate is None or not makes_forecasts(books, gate) or books.has_schedule(gate):
        return
    if books.records.find(_STANDING, Interval) == gate or not are_offers_final(context.view, gate):
        return
    free_events = EVENTS_MAX - len(context.events)
    silent = _last_offers(books, gate)
    borders = last_borders(books)
    is_alone = borders is not None and not borders.carriers
    # A hub's region without any offer stays uncoupled if its gateways are off, or if nobody could supply it.
    has_offers = any(books.records.items(OFFER_KEY + gate.encode()))
    if not (free_events and (has_offers or parent_of(books) or not (silent or is_alone))):
        return
    books.records.put(_STANDING, gate.encode())
    forecasts_w = {}
    owners = {}
    for name in books.unoffered(gate):
        resource = books.resource(name)
        assert resource is not None, "only registered resources lack an offer"
        last = silent.get(name)
        if last is not None and not is_demand(books, name):
            continue
        power_w = forecast_w(books, gate, name)
        if power_w is None:
            power_w = -last.power.demand_w if last else 0
        highest_w = resource.highest_w if last is None or resource.kind == FEEDER_KIND else 0
        power_w = min(max(power_w, resource.lowest_w), highest_w)
        if power_w and not has_lost_meters(books, gate, name):
            forecasts_w[name] = power_w
            owners[name] = resource.owner
            if last is not None:
                books.records.put(_SILENT + name.encode(), replace(last, stands_in=gate).encode())
    bid_micro_per_mwh = _bid_in_shortage(books.offers(gate).values(), forecasts_w.values()) if is_alone else None
    offers = [
        (name, OwnOffer(owners[name], _curve(power_w, bid_micro_per_mwh), is_forecast=True))
        for name, power_w in forecasts_w.items()
    ]
    put_in_place(books, gate, offers, STANDING_EVENT, free_events)


def _curve(power_w: int, bid_micro_per_mwh: int | None) -> Curve:
    """Return the offer for a forecast. A forecast can be wrong, so it alone must not drive a price to the cap or floor.

    An injection goes just before the plants that cost nothing, because only those can be curtailed. A withdrawal is
    firm, and a hub suspends the market if it could explain a shortage. A region without neighbours is never suspended,
    so there it becomes a bid if supply is short.
    """
    if power_w > 0:
        return Curve(0, (Step(power_w, -_CENT_MICRO),))
    return Curve(power_w, () if bid_micro_per_mwh is None else (Step(-power_w, bid_micro_per_mwh),))


def _bid_in_shortage(offers: Collection[Curve], forecasts_w: Iterable[int]) -> int | None:
    """Return the price per MWh, in micro-units, that forecast demand bids. Return None if supply is ample.

    Losses and full lines lift an LMP above the dearest offer. So a bid of less than twice that could leave supply
    unused.
    """
    highest_w = [*(curve.highest_w for curve in offers), *forecasts_w]
    supply_w = sum(power_w for power_w in highest_w if power_w > 0)
    firm_demand_w = supply_w - sum(highest_w)
    if 100 * supply_w >= _AMPLE_PERCENT * firm_demand_w:
        return None
    dearest = max([0, *(step.price_micro_per_mwh for curve in offers if curve.highest_w for step in curve.steps)])
    return min(2 * dearest + _CENT_MICRO, MarketRules().price_cap_micro_per_mwh)


def withdraw_standing_offers(books: RegionIntervals, gate: Interval, names: Iterable[str]) -> None:
    """Delete the standing offers of these resources, because they follow a plan instead of their past."""
    for name in sorted(books.standing_offers(gate).keys() & names):
        books.records.delete(OFFER_KEY + gate.encode() + name.encode())


def silent_power(books: RegionIntervals, gate: Interval) -> SilentPower:
    """Return the power that the market may lack because offers are missing, at a gate that has no schedule yet.

    Demand that is only a forecast may not come, which relieves a shortage as supply would.
    """
    offers = _last_offers(books, gate).values()
    standing = books.standing_offers(gate).values() if makes_forecasts(books, gate) else ()
    supply_w = sum(offer.power.supply_w for offer in offers) - sum(curve.lowest_w for curve in standing)
    return SilentPower(supply_w, sum(offer.power.demand_w for offer in offers if offer.stands_in != gate))


def silent_resources(books: RegionIntervals) -> dict[str, SilentPower]:
    """Return the last power of each resource that has no offer in the last schedule."""
    return {key[len(_SILENT) :].decode(): LastOffer.decode(value).power for key, value in books.records.items(_SILENT)}


def silent_loads_w(books: RegionIntervals) -> dict[str, int]:
    """Return the last scheduled withdrawal of each resource that has no offer in the last schedule."""
    return {name: power.demand_w for name, power in silent_resources(books).items() if power.demand_w}


def note_silent(books: RegionIntervals, gate: Interval) -> None:
    """Update the entries. Call this just before the gate's schedule is stored."""
    due = {_SILENT + name.encode(): offer.encode() for name, offer in _last_offers(books, gate).items()}
    for key, _ in books.records.items(_SILENT):
        if key not in due:
            books.records.delete(key)
    for key, value in due.items():
        if books.records.get(key) != value:
            books.records.put(key, value)


def _last_offers(books: RegionIntervals, gate: Interval) -> dict[str, LastOffer]:
    if not Rule.SUSPENSION.applies(books.context.view):
        return {}
    last = books.scheduled_topic
    if last is None or last.interval == gate or books.parameters.stepper:
        return {}
    stored = ((key, LastOffer.decode(value)) for key, value in books.records.items(_SILENT))
    offers = {key[len(_SILENT) :].decode(): offer for key, offer in stored if offer.stands_in == gate}
    for name in books.unoffered(gate):
        offer = books.records.find(_SILENT + name.encode(), LastOffer)
        position = books.position(last.interval, name)
        if position is not None and position.is_promise:
            offer = LastOffer(last.interval, SilentPower(position.available_w, max(0, -position.power_w)))
        if offer is not None and not books.is_settled(offer.interval) and not has_left(books, name):
            offers[name] = offer
    return offers
