"""Takes a feeder's units into its parent's plan, and the plan back to the feeder. Letters carry all of it.

    feeder  FeederDay, from its operator  -->  the parent keeps it for its own operator
    feeder  <--  its part of the parent's joint plan
    feeder  Release  -->  the parent's operator plans the rest of the day again
    feeder  Failures, on a sold day  -->  the same
    feeder  <--  Instructions for its units, from a new plan for a sold day

Neither side trusts the other. A message that fails its checks changes nothing, and leaves the event `listener_failed`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256
from itertools import batched, groupby

from coordinator.extensions.day_ahead.books import (
    FAILED_KEY,
    FAILURES,
    FEEDER_DAY,
    INSTRUCT,
    PARENT_INSTRUCTIONS_EVENT,
    PARENT_PLAN_EVENT,
    PLAN,
    RELEASE,
    SENT_KEY,
    SHARING_BIDS_KEY,
    DayAhead,
    DayPlan,
    Failures,
    FeederDay,
    Instruction,
    Instructions,
    Models,
    Release,
    feeder_day_key,
    name_in_parent,
)
from coordinator.extensions.day_ahead.feeder_positions import at_sites, with_bids
from coordinator.extensions.day_ahead.planning import (
    PLANS_AHEAD_MAX,
    check_for_market,
    check_new_plan,
    forget_past,
    instructed_plan,
    keep_instructions,
    keep_plan,
    release,
)
from coordinator.extensions.day_ahead.registering import check_costs, check_day, check_registered, check_sold
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.enclosures import Enclosed, enclose, take_enclosure
from coordinator.interval.chain.region.feeder_books import parent_mail, parent_of
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.receipt import EVENT_PAYLOAD_MAX
from coordinator.ledger.formats.records import checked_name
from coordinator.ledger.machine.view import Context
from coordinator.scheduling.pricing.result import Bid

_INSTRUCTIONS_PER_EVENT = 100


def on_feeder_day(context: Context, content: bytes) -> None:
    """Send the parent what the feeder's operator has collected from the owners."""
    region = RegionIntervals(context)
    given = FeederDay.decode(content)
    parent = parent_of(region)
    if parent is None or parent.is_feeder:
        raise Rejected("no_parent", "only a feeder that bids in a region of the hub registers in its parent's plan")
    if context.signer != region.parameters.operator:
        raise Rejected("not_operator", f"only {region.parameters.operator}, the feeder's operator, may register it")
    mail = parent_mail(region)
    if mail.read.number and not mail.reads_demand:
        raise Rejected("too_early", f"region {parent.name} lacks protocol version 10; wait for its upgrade")
    _check_form(region, given)
    models = given.models
    sharing = models.with_only(given.bids)
    check_sold(models + sharing)
    check_registered(DayAhead(context.records), models + sharing, is_priced=given.is_priced)
    for prefix in (SENT_KEY, SHARING_BIDS_KEY):
        forget_past(context, prefix)
    for single in (*models.singles().values(), models.with_only((given.curve(""),))):
        context.records.put(_sent_key(single), b"\x01")
    context.records.put(SHARING_BIDS_KEY + models.day.encode(), sharing.encode())
    enclose(mail, FEEDER_DAY, models.day, replace(given, bids=()).encode())


def _sent_key(single: Models) -> bytes:
    return SENT_KEY + sha256(single.encode()).digest() + single.day.encode()


def _check_form(region: RegionIntervals, given: FeederDay) -> None:
    models = given.models
    check_day(region, models.day, models.assets, may_be_longer=given.is_priced)
    check_sold(models)
    for name in models.singles():
        checked_name(name)
    for unit in models.assets.units:
        check_costs(unit)
    curves = (Bid(f"curve {place}", (curve,)) for place, curve in enumerate(dict.fromkeys(given.rest)))
    check_sold(models.with_only(tuple(curves)))
    if len(given.rest) < models.assets.count or (not given.is_priced and (models.bids or models.holders or given.bids)):
        raise Rejected("bad_model", "give a curve for each interval, and bids only for a day with prices")


def on_enclosure(context: Context, payload: bytes) -> None:
    enclosed = Enclosed.decode(payload)
    message = take_enclosure(RegionIntervals(context), enclosed)
    if not enclosed.feeder:
        if enclosed.kind == PLAN:
            _take_plan(context, DayPlan.decode(message))
        elif enclosed.kind == INSTRUCT:
            _take_instructions(context, Instructions.decode(message).instructions)
    elif enclosed.kind == FEEDER_DAY:
        _keep_day(context, enclosed.feeder, FeederDay.decode(message))
    elif enclosed.kind == RELEASE:
        _release_in_parent(context, name_in_parent(enclosed.feeder, Release.decode(message).resource))
    elif enclosed.kind == FAILURES:
        _keep_failures(context, enclosed.feeder, Failures.decode(message))


def _keep_day(context: Context, feeder: str, given: FeederDay) -> None:
    """Store a feeder's day. The chain keeps only as many of its days as can have a plan."""
    _check_form(RegionIntervals(context), given)
    prefix = feeder_day_key(feeder)
    context.records.put(prefix + given.models.day.encode(), given.encode())
    forget_past(context, prefix)
    for key, _ in [*context.records.items(prefix)][PLANS_AHEAD_MAX + 1 :]:
        context.records.delete(key)


def _release_in_parent(context: Context, name: str) -> None:
    books = DayAhead(context.records)
    first_open_s = RegionIntervals(context).first_open_s
    for joint in filter(None, (books.joint_plan(day) for day in books.days() if day.end_s > first_open_s)):
        if joint.feeders and name in joint.names and books.released(joint.day, name) is None:
            release(context, joint.day, name, max(joint.day.start_s, first_open_s))


def report_failures(context: Context, planned: DayPlan, gate: Interval, offers: Mapping[str, Curve]) -> None:
    """Tell a feeder's parent which units have failed on a sold day. It sees only the sum of their final offers.

    As in a region, a unit has failed if it offers no power when it is to run and has sold some, until it offers again.
    """
    if planned.priced is None or not any(context.records.items(SENT_KEY)):
        return
    key = FAILED_KEY + planned.day.encode()
    before = context.records.find(key, Failures) or Failures(planned.day)
    instructions = DayAhead(context.records).instructions(planned.day)
    is_on = {one.resource: one.on for one in instructions if one.start_s <= gate.start_s < one.end_s}
    period = (gate.start_s - planned.day.start_s) // planned.assets.duration_s
    failed = []
    for unit, sold in zip(planned.assets.units, planned.plan.units, strict=True):
        has_power = unit.name in offers and offers[unit.name].highest_w > 0
        is_due = sold.power_w[period] and is_on.get(unit.name, True)
        if not has_power and (is_due or unit.name in before.units):
            failed.append(unit.name)
    if (now := Failures(planned.day, tuple(failed))) != before:
        # While the parent takes no letters, each gate tries again.
        with suppress(Rejected):
            enclose(parent_mail(RegionIntervals(context)), FAILURES, planned.day, now.encode())
            context.records.put(key, now.encode())


def _keep_failures(context: Context, feeder: str, given: Failures) -> None:
    joint = DayAhead(context.records).joint_plan(given.day)
    if joint is None or joint.priced is None or feeder not in joint.feeders:
        raise Rejected("not_planned", f"feeder {feeder} has no units in a sold plan of this day")
    reported = {name_in_parent(feeder, name) for name in given.units}
    failed = Failures(given.day, tuple(unit.name for unit in joint.assets.units if unit.name in reported))
    context.records.put(FAILED_KEY + given.day.encode() + feeder.encode(), failed.encode())


def _take_instructions(context: Context, given: tuple[Instruction, ...]) -> None:
    """Take a parent's instructions for the intervals that are still open. Those of the feeder's operator go first."""
    check_for_market(given)
    books = DayAhead(context.records)
    region = RegionIntervals(context)
    planned = instructed_plan(books, given)
    local = [one for one in books.instructions(planned.day) if not one.for_market]
    intervals = planned.intervals_of(region.parameters.duration_s)
    still_open = [interval for interval in intervals if interval.start_s >= region.first_open_s]
    if taken := tuple(part for one in given for part in _free_parts(one, still_open, local)):
        keep_instructions(context, planned, taken)
        for part in batched(taken, _INSTRUCTIONS_PER_EVENT):
            context.emit(PARENT_INSTRUCTIONS_EVENT, Instructions(part).encode())


def _free_parts(
    given: Instruction, intervals: Sequence[Interval], local: Sequence[Instruction]
) -> Iterator[Instruction]:
    """Yield the parts of an instruction that lie in these intervals, and that no `local` instruction covers."""
    own = [one for one in local if one.resource == given.resource]

    def is_free(interval: Interval) -> bool:
        is_covered = any(one.start_s <= interval.start_s < one.end_s for one in own)
        return given.start_s <= interval.start_s < given.end_s and not is_covered

    for spell in ([*spell] for applies, spell in groupby(intervals, is_free) if applies):
        yield replace(given, start_s=spell[0].start_s, end_s=spell[-1].end_s)


def _ends_with_curve(bids: tuple[Bid, ...]) -> bool:
    """Return whether the last bid lacks a name, and no other does."""
    return bool(bids) and not bids[-1].name and all(bid.name for bid in bids[:-1])


def _take_plan(context: Context, given: DayPlan) -> None:
    """Take a feeder's part of its parent's plan. It may use only models that the feeder has sent."""
    region = RegionIntervals(context)
    priced = given.priced
    if given.feeders or (given.sharing and (given.sharing.losses or given.sharing.feeders_micro)):
        raise Rejected("bad_plan", "a feeder's part has no losses, and no other feeders")
    # Anything else would be a position of the neutral account.
    if priced and (len(priced.prices) != 1 or any(map(any, priced.book.other_w)) or priced.book.feeders):
        raise Rejected("bad_plan", "the result must have only the feeder's resources, at its head")
    if priced and not _ends_with_curve(priced.book.bids):
        raise Rejected("bad_plan", "the result must end with the feeder's curve")

    def check_models() -> None:
        curve = [given.models.with_only(priced.book.bids[-1:])] if priced else []
        if any(context.records.get(_sent_key(single)) is None for single in (*given.models.singles().values(), *curve)):
            raise Rejected("other_model", "the feeder has registered no such model for this day")

    site_of = {name: resource.bus for name, resource in region.resources().items()}
    own = replace(given, priced=priced and at_sites(priced, site_of))
    replaced = check_new_plan(context, own, check_models)
    if priced:
        sharing = context.records.find(SHARING_BIDS_KEY + given.day.encode(), Models)
        free = site_of.keys() - {sold.name for sold in priced.positions}
        fits = sharing and sharing.assets.duration_s == given.assets.duration_s
        bids = [bid for bid in sharing.bids if bid.name in free] if sharing and fits else []
        own = replace(given, priced=at_sites(with_bids(priced, bids), site_of))
    # The state forgets a plan, so readers of the blocks get it from these events.
    for part in batched(own.encode(), EVENT_PAYLOAD_MAX):
        context.emit(PARENT_PLAN_EVENT, bytes(part))
    keep_plan(context, own, replaced)
