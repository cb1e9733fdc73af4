"""Accepts the models of units and stores from their owners, and compares those of a plan with them."""

from __future__ import annotations

from dataclasses import replace

from coordinator.extensions.day_ahead.books import (
    MODEL_KEY,
    DayAhead,
    Models,
    names_of,
)
from coordinator.extensions.day_ahead.results import MARKET_INTERVALS_MAX
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import OFFER_KEY, PREFIX
from coordinator.interval.chain.region.feeder_books import (
    FEEDER_KIND,
)
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.schedules import Curve, check_curve
from coordinator.interval.statements.topics import INTERVAL_BYTES, Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.state_tree import KEY_MAX
from coordinator.ledger.machine.view import Context
from coordinator.market.errors import OfferError
from coordinator.market.offers import MarketRules
from coordinator.scheduling.check import check_assets
from coordinator.scheduling.model import Assets, CommitmentError, Unit
from coordinator.scheduling.pricing.certificate import check_bid
from coordinator.scheduling.reserves import Reserves, check_reserves
from coordinator.scheduling.storage import power_range_w

_NAME_BYTES_MAX = KEY_MAX - len(PREFIX + OFFER_KEY) - INTERVAL_BYTES
_SWITCH_MAX_MICRO = 10**15


def on_models(context: Context, content: bytes) -> None:
    """Store the models of the signer's resources. They replace earlier ones, but change no plan."""
    region, models = RegionIntervals(context), Models.decode(content)
    day, assets = models.day, models.assets
    check_day(region, day, assets, may_be_longer=True)
    check_sold(models)
    for name in models.singles():
        if len(name.encode()) > _NAME_BYTES_MAX:
            raise Rejected("bad_model", f"{name[:60]!r}: a name of over {_NAME_BYTES_MAX} bytes can have no offers")
        resource = region.resource(name)
        if resource is None or not (resource.obeys(context.signer) or _bids_for_feeder(region, resource)):
            problem = f"{context.signer} is neither the owner nor the agent of a resource named {name[:60]!r}"
            raise Rejected("not_owner", f"{problem} in this region")
    for unit in assets.units:
        check_costs(unit)
        check_connection(region, unit.name, 0, max((one.max_w for one in unit.outputs if one), default=0))
    for store in assets.stores:
        limits_w = [limit_w for number in range(assets.count) for limit_w in power_range_w(store, number)]
        check_connection(region, store.name, min(limits_w), max(limits_w))
    for bid in models.bids:
        lowest_w, highest_w = min(one.min_w for one in bid.outputs), max(one.max_w for one in bid.outputs)
        check_connection(region, bid.name, lowest_w, highest_w)
    for name, single in models.singles().items():
        context.records.put(MODEL_KEY + name.encode(), single.encode())


def _bids_for_feeder(region: RegionIntervals, resource: Resource) -> bool:
    """A feeder's account has no key. A run's `stepper` plays all owners, so it also states a feeder's forecast."""
    stepper = region.parameters.stepper
    return resource.kind == FEEDER_KIND and bool(stepper) and region.context.signer == stepper


def check_sold(models: Models) -> None:
    """Raise Rejected unless the bids and the offers of reserve are well-formed."""
    names, count = [*names_of(models.assets), *(one.name for one in models.bids)], models.assets.count
    holders = tuple(replace(one, counts_for=()) for one in models.holders)
    try:
        if len({*names}) < len(names):
            raise CommitmentError("give each resource once: as a unit, as a store or with a bid")
        check_reserves(Reserves((), holders), {*names}, count, MarketRules())
        for bid in models.bids:
            check_bid(bid, count, MarketRules())
    except CommitmentError as error:
        raise Rejected("bad_model", str(error)) from None


def check_day(region: RegionIntervals, day: Interval, assets: Assets, *, may_be_longer: bool) -> None:
    """Raise Rejected unless the assets are well-formed, and the day consists of their intervals, all still open.

    If their intervals `may_be_longer`, each of them consists of several of the market's.
    """
    length_s, opens_s, names = region.parameters.duration_s, region.parameters.opens_s, names_of(assets)
    is_long = (
        may_be_longer and not assets.duration_s % length_s and 0 < day.duration_s <= MARKET_INTERVALS_MAX * length_s
    )
    fits = (is_long or assets.duration_s == length_s) and assets.count * assets.duration_s == day.duration_s
    if not fits or (day.start_s - opens_s) % length_s:
        raise Rejected("no_such_interval", f"a day consists of intervals of {length_s} s, which begin at {opens_s} s")
    if day.start_s < region.first_open_s:
        raise Rejected("gate_closed", f"the gate of the interval at {day.start_s} s is closed; plan a later day")
    sizes = region.records.view.sizes
    if not len({*names}) == len(names) <= sizes.planned_assets:
        raise Rejected("bad_model", f"give at most {sizes.planned_assets} units and stores, and each of them once")
    try:
        check_assets(assets, MarketRules())
    except CommitmentError as error:
        raise Rejected("bad_model", str(error)) from None


def check_costs(unit: Unit) -> None:
    if max([unit.stop_cost_micro, *(cost for _, cost in unit.start_costs)]) > _SWITCH_MAX_MICRO:
        raise Rejected("bad_model", f"unit {unit.name}: a start or stop may cost {_SWITCH_MAX_MICRO} micro-units")
    try:
        for output in dict.fromkeys(filter(None, unit.outputs)):
            check_curve(unit.name, "of the unit", Curve.of(output.offer(unit.name, "")), MarketRules())
    except OfferError as error:
        raise Rejected("bad_model", str(error)) from None


def check_connection(region: RegionIntervals, name: str, lowest_w: int, highest_w: int) -> None:
    resource = region.resource(name)
    if resource is not None and not resource.lowest_w <= lowest_w <= highest_w <= resource.highest_w:
        limits = f"{resource.lowest_w} to {resource.highest_w} W"
        raise Rejected("bad_model", f"{name} exceeds the limits of its connection ({limits})")


def check_registered(books: DayAhead, models: Models, *, is_priced: bool) -> None:
    """Compare a plan's models with the owners'. A priced plan may also begin in the state that they have registered.

    That is because real time may have left the plan of the day before. Stores may leave any plan.
    """
    day = models.day
    registered = books.models(day, models.assets.duration_s)
    continued = replace(registered, assets=books.assets(day, models.assets.duration_s))
    if is_priced:
        allowed = [continued.singles(), registered.singles()]
    else:
        stores = replace(registered.assets, units=())
        allowed = [Models(day, continued.assets).singles(), Models(day, stores).singles()]
    of_feeders = books.feeder_days(day).items()
    allowed += (sent.in_parent(feeder).singles() for feeder, sent in of_feeders if sent.is_priced == is_priced)
    for name, model in models.singles().items():
        if all(known.get(name) != model for known in allowed):
            problem = "its owner has registered no such model for this day, or it begins in another state"
            raise Rejected("other_model", f"{name[:60]!r}: {problem}; plan again")
