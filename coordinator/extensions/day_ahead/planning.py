"""Accepts a region's plan from its operator, and the releases and instructions that change it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from coordinator.consensus.errors import DecodeError
from coordinator.extensions.day_ahead.books import (
    DERATE_KEY,
    FAILED_KEY,
    FEEDER_DAY_KEY,
    FEEDER_RESERVE_KEY,
    INSTRUCT,
    INSTRUCTIONS_KEY,
    JOINT_KEY,
    NEW_SHARES_KEY,
    OTHER_WITHDRAWN_KEY,
    PAID_KEY,
    PLAN,
    PLAN_KEY,
    RANGES_KEY,
    RELEASE,
    RELEASED_EVENT,
    RELEASED_KEY,
    RULES_EVENT,
    RULES_KEY,
    SENT_KEY,
    STANDBY_KEY,
    UNBILLED_KEY,
    WITHDRAWN_KEY,
    DayAhead,
    DayPlan,
    Instruction,
    Instructions,
    PlanRules,
    Release,
    Released,
    name_in_parent,
)
from coordinator.extensions.day_ahead.joint_plans import divided
from coordinator.extensions.day_ahead.registering import (
    check_connection,
    check_costs,
    check_day,
    check_registered,
    check_sold,
)
from coordinator.extensions.day_ahead.reserve import restore_derates, take_derates
from coordinator.extensions.day_ahead.results import check_fields
from coordinator.extensions.day_ahead.shares import check_shares, keep_new_shares
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.enclosures import enclose
from coordinator.interval.chain.region.feeder_books import (
    feeder_mail,
    feeder_of,
    feeder_with_account,
    parent_mail,
)
from coordinator.interval.chain.region.feeder_uplift import expect_uplift
from coordinator.interval.statements.topics import INTERVAL_BYTES, Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.sizes import LARGE
from coordinator.ledger.machine.registry import protocol
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context
from coordinator.market.offers import MarketRules
from coordinator.scheduling.check import check_plan
from coordinator.scheduling.model import CommitmentError
from coordinator.scheduling.pricing.certificate import check_bid, check_region, check_terms
from coordinator.scheduling.pricing.result import Priced
from topology.grid import FEEDER, feeder_resource, offering_site

PLANS_AHEAD_MAX = 7
_INSTRUCTION_BYTES_MAX = LARGE.transaction_bytes
_REGIONS_BYTES_MAX = 2**14
"""A shipment must be able to name the regions of a plan."""


def on_plan(context: Context, content: bytes) -> None:
    """Take the plan of the region's operator."""
    region = RegionIntervals(context)
    given = DayPlan.decode(content)
    if given.plan_prices and not Rule.PLANNED_PRICES.applies(context.view):
        raise DecodeError("a plan has no `plan_prices` before protocol version 10")
    if given.feeders and not Rule.JOINT_PLANS.applies(context.view):
        raise DecodeError("no plan is joint before protocol version 10")
    if given.shares and not Rule.PICKUP.applies(context.view):
        raise DecodeError("a plan has no `shares` before protocol version 10")
    if given.sharing and given.sharing.stated_losses_w and not Rule.PICKUP.applies(context.view):
        raise DecodeError("a plan has no `stated_losses_w` before protocol version 10")
    if given.sharing and given.sharing.islands and not Rule.PICKUP.applies(context.view):
        raise DecodeError("a plan has no `islands` before protocol version 10")
    if given.priced:
        check_fields(context.view, given.priced.terms)
    if _names_feeders(given) and not Rule.GROSS_DEMAND.applies(context.view):
        raise DecodeError("a plan names no feeders before protocol version 10")
    if context.signer != region.parameters.operator:
        raise Rejected("not_operator", f"only {region.parameters.operator}, the region's operator, may set its plan")
    check_models = partial(check_registered, DayAhead(context.records), given.models, is_priced=bool(given.priced))
    keep_plan(context, given, check_new_plan(context, given, check_models))


def _names_feeders(given: DayPlan) -> bool:
    return bool((given.sharing and given.sharing.feeders_micro) or (given.priced and given.priced.book.feeders))


def _heads(region: RegionIntervals, given: DayPlan) -> dict[str, str]:
    """Return the bus of each feeder that has resources in a plan. Raises Rejected unless the plan's feeders exist."""
    with_uplift = [name for name, _ in given.sharing.feeders_micro] if given.sharing else []
    if len({*with_uplift}) < len(with_uplift) or not all(feeder_of(region, name) for name in with_uplift):
        raise Rejected("bad_plan", "share the uplift only of feeders that bid in this region, and name each once")
    if given.priced and not all(feeder_with_account(region, sale.name) for sale in given.priced.book.feeders):
        raise Rejected("bad_plan", "only a feeder that bids in this region can have a part in its result")
    heads = {name: feeder.terms.head for name in given.feeders if (feeder := feeder_of(region, name))}
    if len(heads) < len(given.feeders) or (heads and _names_feeders(given)):
        raise Rejected("bad_plan", "a joint plan names each of its feeders once, and leaves their sums to the chain")
    prefixes = tuple(name_in_parent(name, "") for name in heads)
    bids = [bid.name for bid in given.models.bids]
    foreign = (name for name in (*given.names, *bids) if name.startswith(FEEDER) and "/" in name)
    if not all(name.startswith(prefixes) for name in foreign):
        raise Rejected("other_model", "a joint plan must name each feeder whose resources it has")
    for name in heads if given.priced else ():
        own = [bid for bid in bids if bid.partition("/")[0] == feeder_resource(name)]
        if own[-1:] != [feeder_resource(name)]:
            raise Rejected("bad_plan", f"the last bid of feeder {name} must be its curve")
    return heads


def check_new_plan(context: Context, given: DayPlan, check_models: Callable[[], None]) -> DayPlan | None:
    """Raise Rejected unless a plan may be set. Return the running plan, if this one replaces its rest.

    `check_models` raises Rejected unless the owners have registered the plan's models. The rest of a day keeps its own.
    """
    region = RegionIntervals(context)
    books = DayAhead(context.records)
    day = given.day
    assets = given.assets
    heads = _heads(region, given)
    check_day(region, day, assets, may_be_longer=given.priced is not None)
    earlier = [other for other in books.days() if other.start_s < day.start_s]
    running = books.plan_at(day.start_s) if Rule.NEW_PLANS.applies(context.view) else None
    released = books.released_names(running.day) if running else []
    joint = running and books.joint_plan(running.day)
    replaced = running if joint and joint.feeders == given.feeders and joint.is_replaced_by(given, released) else None
    if earlier and earlier[-1].end_s > day.start_s and not replaced:
        raise Rejected("planned", f"an earlier plan lasts until {earlier[-1].end_s} s; begin the day there")
    if sum(other.start_s >= region.first_open_s for other in earlier) >= PLANS_AHEAD_MAX:
        raise Rejected("too_early", f"{PLANS_AHEAD_MAX} plans have not begun yet; submit again later")
    check_sold(given.models)
    if not replaced:
        check_models()
    _check_content(region, given, heads)
    return replaced


def keep_plan(context: Context, given: DayPlan, replaced: DayPlan | None) -> None:
    """Store a checked plan. It replaces the plans that begin with it or later. Feeders get their parts."""
    region = RegionIntervals(context)
    books = DayAhead(context.records)
    day = given.day
    released = books.released_names(replaced.day) if replaced else []
    derates = take_derates(books, replaced) if replaced else []
    if replaced and replaced.day != day:
        _end_early(context, replaced, day.start_s)
    for other in books.days():
        is_over = other.end_s < region.first_open_s and context.records.get(PAID_KEY + other.encode()) is not None
        if is_over or other.start_s >= day.start_s:
            _forget(context, other)
    forget_past(context, FEEDER_DAY_KEY)
    own, of_feeders = divided(given)
    context.records.put(PLAN_KEY + day.encode(), own.encode())
    if given.feeders:
        context.records.put(JOINT_KEY + day.encode(), given.encode())
    for name, plan in of_feeders.items():
        enclose(feeder_mail(region, name), PLAN, day, plan.encode())
    _keep_rules(context, day)
    restore_derates(books, derates)
    _expect_uplift(region, own)
    for name in released:
        if name in given.names:
            release(context, day, name, day.start_s)


def forget_past(context: Context, prefix: bytes) -> None:
    """Delete the entries with this prefix whose keys end with a day that is over."""
    first_open_s = RegionIntervals(context).first_open_s
    for key, _ in [*context.records.items(prefix)]:
        if Interval.of_key(key[-INTERVAL_BYTES:]).end_s <= first_open_s:
            context.records.delete(key)


def _expect_uplift(region: RegionIntervals, planned: DayPlan) -> None:
    for name, _ in planned.sharing.feeders_micro if planned.sharing else ():
        expect_uplift(region, planned.day, name)


def _check_content(region: RegionIntervals, given: DayPlan, heads: Mapping[str, str]) -> None:
    assets = given.assets
    if len(given.reserve_w) != assets.count or min(given.reserve_w) < 0:
        raise Rejected("bad_plan", "give a required reserve of 0 W or more for each interval")
    if given.sharing and given.sharing.losses and not given.sharing.losses.has_intervals(assets.count):
        raise Rejected("bad_plan", "give the flows and losses of the positions for each interval")
    if given.sharing and any(len(lost_w) != assets.count for _, lost_w in given.sharing.stated_losses_w):
        raise Rejected("bad_plan", "give the stated losses of the feeders for each interval")
    if given.sharing and any({len(one.numbers), len(one.shares)} != {assets.count} for one in given.sharing.islands):
        raise Rejected("bad_plan", "give the islands of the sale for each interval")
    if given.sharing and sum(len(name.encode()) + 2 for name in given.sharing.regions) > _REGIONS_BYTES_MAX:
        raise Rejected("bad_plan", "it shares its charges with too many regions; name those that have planned it")
    check_shares(region, given)
    if given.plan_prices:
        counts = [*map(len, given.plan_prices.micro_per_mwh)]
        if given.priced or len(counts) != len(given.names) or {*counts} - {0, assets.count}:
            raise Rejected("bad_plan", "give each asset a price for each interval or none, and only without positions")
    try:
        check_plan(assets, given.plan)
        if given.priced is not None:
            _check_priced(region, given, given.priced, heads)
    except CommitmentError as error:
        raise Rejected("bad_plan", str(error)) from None


def _end_early(context: Context, planned: DayPlan, end_s: int) -> None:
    """Shorten a day without prices. It gets its own uplift once its intervals are billed."""
    records = context.records
    first = planned.until(end_s)
    for prefix in (RELEASED_KEY, RULES_KEY, WITHDRAWN_KEY, OTHER_WITHDRAWN_KEY):
        old = prefix + planned.day.encode()
        for key, value in [*records.items(old)]:
            records.delete(key)
            records.put(prefix + first.day.encode() + key[len(old) :], value)
    records.delete(PLAN_KEY + planned.day.encode())
    records.delete(JOINT_KEY + planned.day.encode())
    records.put(PLAN_KEY + first.day.encode(), first.encode())
    _expect_uplift(RegionIntervals(context), first)
    # A region without resources must look at its last schedule again, which may now end a day.
    records.delete(UNBILLED_KEY)


def _keep_rules(context: Context, day: Interval) -> None:
    """Store the protocol version by which a day will be settled."""
    if Rule.UPLIFT_FOR_FOLLOWING.applies(context.view):
        rules = PlanRules(protocol(context.view).version).encode()
        context.records.put(RULES_KEY + day.encode(), rules)
        context.emit(RULES_EVENT, rules)


def _check_priced(region: RegionIntervals, given: DayPlan, priced: Priced, heads: Mapping[str, str]) -> None:
    """Raise CommitmentError unless the certificate holds, and each position has the price of its resource's bus."""
    for bid in (one for one in priced.book.bids if not one.name):
        check_bid(bid, given.assets.count, MarketRules())
    check_terms(priced.terms, MarketRules())
    check_region(given.assets, given.plan, priced, MarketRules())
    sites = dict(priced.prices) if Rule.LOAD_SITES.applies(region.context.view) else {}
    if not {*heads.values()} <= {*priced.book.sites}:
        raise CommitmentError("the head of each feeder must have its factors")
    head_of = {name_in_parent(feeder, ""): head for feeder, head in heads.items()}
    for position in (one for one in priced.positions if one.name):
        resource = region.resource(position.name)
        site = resource and offering_site(position.name, resource.bus, sites)
        if head_of.get("".join(position.name.partition("/")[:2]), site) != position.site:
            raise CommitmentError(f"{position.name} is not connected at {position.site[:60]!r}")


def _forget(context: Context, day: Interval) -> None:
    of_intervals = DERATE_KEY, RANGES_KEY, STANDBY_KEY, FEEDER_RESERVE_KEY, NEW_SHARES_KEY
    of_day = PLAN_KEY, JOINT_KEY, RELEASED_KEY, FAILED_KEY, PAID_KEY, RULES_KEY, INSTRUCTIONS_KEY
    for prefix in (*of_day, *of_intervals):
        for key, _ in context.records.items(prefix + day.encode()):
            context.records.delete(key)


def on_release(context: Context, content: bytes) -> None:
    """Take a resource out of all plans, from the first open interval on."""
    region, books, name = RegionIntervals(context), DayAhead(context.records), Release.decode(content).resource
    resource, parameters = region.resource(name), region.parameters
    if resource is None or not (resource.obeys(context.signer) or context.signer == parameters.operator):
        raise Rejected("not_owner", f"{context.signer} may not release a resource named {name[:60]!r} in this region")
    plans = (books.plan(day) for day in books.days() if day.end_s > region.first_open_s)
    days = [one.day for one in plans if one and name in one.names and books.released(one.day, name) is None]
    if not days:
        raise Rejected("not_planned", f"{name} follows no plan in an open interval")
    for day in days:
        release(context, day, name, max(day.start_s, region.first_open_s))
    if any(context.records.items(SENT_KEY)):
        # A failed unit must leave its plan even while the parent takes no letters.
        with suppress(Rejected):
            enclose(parent_mail(region), RELEASE, days[0], content)


def release(context: Context, day: Interval, name: str, from_s: int) -> None:
    """Take a resource out of the plan of one day."""
    first = Interval(from_s, RegionIntervals(context).parameters.duration_s)
    context.records.put(RELEASED_KEY + day.encode() + name.encode(), first.encode())
    context.emit(RELEASED_EVENT, Released(day, name, first).encode())


def on_instructions(context: Context, content: bytes) -> None:
    """Note what the operator wants of units in real time. This decides only what their uplift covers.

    New shares in the pick-up also bind the market. A feeder gets the instructions for its units in a letter.
    """
    region = RegionIntervals(context)
    given = Instructions.decode(content)
    instructions = given.instructions
    if given.shares and not Rule.PICKUP.applies(context.view):
        raise DecodeError("instructions have no `shares` before protocol version 10")
    if any(one.for_market for one in instructions) and not Rule.GROSS_DEMAND.applies(context.view):
        raise DecodeError("an instruction is not `for_market` before protocol version 10")
    if context.signer != region.parameters.operator:
        raise Rejected("not_operator", f"only {region.parameters.operator}, the region's operator, may instruct units")
    if given.shares:
        keep_new_shares(context, given.shares)
        if not instructions:
            return
    planned = instructed_plan(DayAhead(context.records), instructions)
    keep_instructions(context, planned, instructions)
    for feeder in planned.feeders:
        prefix = name_in_parent(feeder, "")
        below = (one for one in instructions if one.resource.startswith(prefix))
        if own := tuple(replace(one, resource=one.resource.removeprefix(prefix)) for one in below):
            check_for_market(own)
            enclose(feeder_mail(region, feeder), INSTRUCT, planned.day, Instructions(own).encode())


def instructed_plan(books: DayAhead, instructions: Sequence[Instruction]) -> DayPlan:
    """Return the joint plan of the day of these instructions. Raises Rejected unless that day is sold."""
    planned = books.plan_at(instructions[0].start_s) if instructions else None
    if planned is None or planned.priced is None or not books.rules(planned.day).has(Rule.UPLIFT_FOR_FOLLOWING):
        raise Rejected("not_planned", "give a time in a day that was sold ahead, under version 4 or later")
    return books.joint_plan(planned.day) or planned


def check_for_market(instructions: Sequence[Instruction]) -> None:
    """Raise Rejected unless a parent may give these instructions. It knows no limit of a feeder, and no new cost."""
    if any(not one.for_market or one.setpoint_w is not None or one.output is not None for one in instructions):
        problem = "a region only starts and stops the units of a feeder, for the market"
        raise Rejected("not_planned", f"{problem}; ask the feeder's operator for any other instruction")


def keep_instructions(context: Context, planned: DayPlan, instructions: tuple[Instruction, ...]) -> None:
    """Store instructions for the units of a sold day. Raises Rejected."""
    region = RegionIntervals(context)
    length_s = region.parameters.duration_s
    day = planned.day
    units = {unit.name: unit for unit in planned.assets.units}
    edges_s = range(day.start_s, day.end_s + 1, length_s)
    for instruction in instructions:
        name = instruction.resource
        if name not in units:
            raise Rejected("not_planned", f"the plan has no unit {name[:60]!r}; name one of its units")
        if not (
            instruction.start_s < instruction.end_s and instruction.start_s in edges_s and instruction.end_s in edges_s
        ):
            raise Rejected("no_such_interval", f"{name}: give whole intervals from {day.start_s} s to {day.end_s} s")
        if instruction.start_s < region.first_open_s:
            raise Rejected("gate_closed", f"{name}: the gate is closed; begin at {region.first_open_s} s or later")
        check_connection(region, name, 0, instruction.setpoint_w or 0)
        if instruction.output is not None:
            check_costs(replace(units[name], outputs=(instruction.output,)))
            check_connection(region, name, 0, instruction.output.min_w)
    content = Instructions(instructions).encode()
    prefix = INSTRUCTIONS_KEY + day.encode()
    sizes = [len(value) for _, value in context.records.items(prefix)]
    if sum(sizes) + len(content) > _INSTRUCTION_BYTES_MAX:
        raise Rejected("too_many", f"a day holds {_INSTRUCTION_BYTES_MAX} bytes of instructions; give longer ones")
    context.records.put(prefix + len(sizes).to_bytes(4), content)
