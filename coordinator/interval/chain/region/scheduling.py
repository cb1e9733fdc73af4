"""Turns an interval's schedule into positions and dispatch instructions."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from coordinator.consensus.errors import DecodeError
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.interval.chain.region.books import (
    DISPATCH_EVENT,
    FLOWS_KEY,
    FOR_POSITIONS_KEY,
    LAST_LOSSES_KEY,
    LIMITS_EVENT,
    LIMITS_KEY,
    LOSS_SURPLUS_KEY,
    OFFER_KEY,
    PERIOD_KEY,
    SCHEDULE_KEY,
    SCHEDULED_KEY,
    SHED_KEY,
    STATED_KEY,
    SUSPENDED_KEY,
    OwnOffer,
    RegionIntervals,
)
from coordinator.interval.chain.region.ceilings import update_ceiling
from coordinator.interval.chain.region.changeover import move_to_sheets
from coordinator.interval.chain.region.charges import Reason
from coordinator.interval.chain.region.demand import FEEDER_DEMAND_KEY, STATED_DEMAND_KEY
from coordinator.interval.chain.region.feeder_uplift import CLAIM_KEY, STATED_UPLIFT_KEY
from coordinator.interval.chain.region.forecasts import note_unoffered
from coordinator.interval.chain.region.gates import close_missed_gate
from coordinator.interval.chain.region.gross_demand import state_demand
from coordinator.interval.chain.region.letters import instruct_feeders, state_gap
from coordinator.interval.chain.region.loss_surplus import (
    FEEDER_ROOM_KEY,
    LOSS_POOL_KEY,
    keep_loss_surplus,
    pool_loss_surplus,
)
from coordinator.interval.chain.region.parent_bills import SOLD_KEY, expect_transfer
from coordinator.interval.chain.region.pools import POOLED_DAY_KEY
from coordinator.interval.chain.region.sheet import forget_lines, open_line
from coordinator.interval.chain.region.sheet_books import last_borders
from coordinator.interval.chain.region.silence import note_silent
from coordinator.interval.chain.region.stuck import forget_stuck
from coordinator.interval.chain.region.sums_before_v10 import EXCHANGED_KEY, open_sum, write_off
from coordinator.interval.chain.region.suppliers import assign_suppliers
from coordinator.interval.chain.region.suspension import note_suspension
from coordinator.interval.chain.region.taps import keep_scheduled_taps
from coordinator.interval.chain.region_records import (
    Position,
)
from coordinator.interval.statements.connection_limits import ScheduledLimits
from coordinator.interval.statements.schedules import (
    Curve,
    Dispatch,
    Schedule,
    Scheduled,
    ScheduledLosses,
    setpoints,
)
from coordinator.interval.statements.topics import (
    ALONE,
    MISSED,
    Interval,
    Topic,
)
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.merkle import MerkleTree, leaf_hash
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.versions import Rule
from coordinator.market.offers import sheddable_w


def set_schedule(books: RegionIntervals, topic: Topic, message: bytes) -> None:
    interval, last = topic.interval, books.scheduled_topic
    if (topic.attempt, topic.round) == (ALONE, MISSED):
        close_missed_gate(books, interval)
    if interval != books.gate or (last is not None and last.interval == interval):
        rule = "only the interval whose gate closed last can get a schedule, and only once"
        raise Rejected("unexpected", f"{topic}: {rule}")
    schedule, offers = Schedule.decode(message), books.offers(interval)
    has_room = schedule.feeder_room is not None or any(row.room_micro for row in schedule.rows)
    if has_room and not Rule.PICKUP.applies(books.context.view):
        raise DecodeError("this protocol version pays for no room")
    state_gap(books, topic, schedule)
    note_silent(books, interval)
    note_unoffered(books, interval)
    note_suspension(books, topic, schedule)
    if schedule.borders is None:
        open_sum(books, topic, schedule)
    else:
        if last_borders(books) is None:
            move_to_sheets(books, schedule.borders)
        open_line(books, topic, schedule)
    spread = 0 if books.is_suspended(interval) else books.parameters.imbalance_spread
    if schedule.voltages and schedule.voltages.taps:
        keep_scheduled_taps(books, schedule.voltages.taps)
    if schedule.limits is not None:
        _check_limits(books, schedule.limits)
    _add_unoffered(books, interval, schedule.unoffered, spread)
    if [row.resource for row in schedule.rows] != list(offers):
        raise Rejected("other_resources", "a schedule must have one row for each resource with an offer, and no others")
    for row in schedule.rows:
        curve = offers[row.resource]
        if not curve.lowest_w <= row.power_w <= curve.highest_w:
            raise Rejected("beyond_offer", f"{row.resource}: {row.power_w} W is outside its offer")
    _note_shedding(books, schedule.rows, offers)
    prefix = interval.encode()
    scores = books.scores
    for row in schedule.rows:
        offer = books.records.find(OFFER_KEY + prefix + row.resource.encode(), OwnOffer)
        assert offer is not None, "the schedule has the resources with offers"
        distrust = scores.distrust_per_mille(offer.owner, row.resource)
        agreed = (row.power_w, row.price, offer.owner, offer.curve.highest_w)
        position = Position(
            *agreed,
            distrust_per_mille=distrust,
            imbalance_spread=spread,
            room_micro=row.room_micro,
            is_forecast=offer.is_forecast,
        )
        books.records.put(SCHEDULE_KEY + prefix + row.resource.encode(), position.encode())
        books.records.delete(OFFER_KEY + prefix + row.resource.encode())
    assign_suppliers(books, interval)
    instruct_feeders(books, interval, schedule)
    if schedule.division is not None:
        state_demand(books, interval, books.positions(interval))
        expect_transfer(books, interval, schedule)
    if schedule.transfer:
        books.escrow.put_expected_amount(books.nonce(interval), NEUTRAL, books.parameters.asset, schedule.transfer)
    books.records.put(SCHEDULED_KEY, topic.encode())
    if schedule.for_positions:
        books.records.put(FOR_POSITIONS_KEY, schedule.for_positions.encode())
    elif books.for_positions:
        books.records.delete(FOR_POSITIONS_KEY)
    if period := books.period(interval):
        for row in (*schedule.rows, *schedule.unoffered):
            update_ceiling(
                books, row.resource, offers.get(row.resource), period.from_s, period.from_s - 3 * period.reach_s
            )
    if schedule.rows or schedule.unoffered:
        _emit_root(books, DISPATCH_EVENT, interval, setpoints(interval, schedule.rows, books.context.view.tree.secret))
    if schedule.limits is not None:
        _set_limits(books, interval, schedule.limits)
    if schedule.feeder_room:
        books.records.put(FEEDER_ROOM_KEY + prefix, b"\x01")
    if (losses := schedule.losses) is not None:
        # An excluded region goes on buying the losses of its last coupled flows.
        is_kept = topic.attempt == ALONE and Rule.KEPT_EXCHANGE.applies(books.context.view)
        if schedule.division is None and not is_kept:
            _keep_last_losses(books, losses)
        keep_loss_surplus(books, interval, schedule.surplus_micro, losses.shared_among)
    elif schedule.feeder_room:
        keep_loss_surplus(books, interval, schedule.surplus_micro)
    elif schedule.borders is not None and books.last_losses is not None:
        keep_loss_surplus(books, interval, 0)  # The region has no dispatch, but its demand pays for marginal losses.
    if not (schedule.rows or schedule.unoffered):
        pool_loss_surplus(books, interval, {})  # No bill will follow.
    _prune(books, interval)


def _keep_last_losses(books: RegionIntervals, losses: ScheduledLosses) -> None:
    """Store the losses, because the next coupling begins with their flows."""
    if Rule.CURVED_LOSSES.applies(books.context.view):
        books.records.put(LAST_LOSSES_KEY, losses.encode())


def _note_shedding(books: RegionIntervals, rows: Sequence[Scheduled], offers: Mapping[str, Curve]) -> None:
    """Store the shed demand for the node's alert. It cannot be derived later, because the offers are deleted."""
    if books.parameters.stepper or not Rule.SUSPENSION.applies(books.context.view):
        return
    firm_w = {name: sheddable_w(curve.fixed_w, curve.steps) for name, curve in offers.items()}
    shed_w = sum(max(0, firm_w[row.resource] + min(0, row.power_w)) for row in rows)
    if shed_w != books.shed_w:
        books.records.put(SHED_KEY, shed_w.to_bytes(16))


def _add_unoffered(books: RegionIntervals, interval: Interval, rows: Sequence[Scheduled], spread: int) -> None:
    """Give resources without an offer a schedule of 0, so that their metered energy is billed."""
    expected = {*books.unoffered(interval)} if rows else ()
    for row in rows:
        resource = books.resource(row.resource)
        if resource is None or row.resource not in expected or row.power_w or row.room_micro:
            raise Rejected("malformed", f"{row.resource[:60]!r} is not a resource without an offer and without power")
        position = Position(0, row.price, resource.owner, imbalance_spread=spread)
        books.records.put(SCHEDULE_KEY + interval.encode() + row.resource.encode(), position.encode())


def _check_limits(books: RegionIntervals, limits: ScheduledLimits) -> None:
    if books.limit_rules is None:
        raise DecodeError("this chain gives no limits to connections")
    for name in (name for row in limits.rows for name in row.resources if books.resource(name) is None):
        raise Rejected("malformed", f"{name[:60]!r} has limits, but is not a resource")


def _set_limits(books: RegionIntervals, interval: Interval, limits: ScheduledLimits) -> None:
    leaves = {one.limit.resources[0]: one.encode() for one in limits.orders(interval, books.context.view.tree.secret)}
    for name, leaf in leaves.items():
        books.records.put(LIMITS_KEY + interval.encode() + name.encode(), leaf)
    _emit_root(books, LIMITS_EVENT, interval, [*leaves.values()])


def _emit_root(books: RegionIntervals, kind: str, interval: Interval, leaves: Sequence[bytes]) -> None:
    """Emit the Merkle root over instructions or limits.

    A device obeys an instruction only with two proofs: a Merkle path to this root, and proof that the root is final.
    """
    root = MerkleTree([leaf_hash(leaf) for leaf in leaves]).root
    books.context.emit(kind, Dispatch(interval, root, len(leaves)).encode())


def _prune(books: RegionIntervals, interval: Interval) -> None:
    """Delete the records of intervals whose deadline for late readings has passed."""
    late_s = reading_rules(books.context.view).late_limit_s
    prefixes = SCHEDULE_KEY, LIMITS_KEY, STATED_KEY, PERIOD_KEY, FLOWS_KEY, LOSS_SURPLUS_KEY, SUSPENDED_KEY
    of_shares = LOSS_POOL_KEY, POOLED_DAY_KEY, FEEDER_DEMAND_KEY, STATED_DEMAND_KEY, CLAIM_KEY, STATED_UPLIFT_KEY
    for prefix in (*prefixes, EXCHANGED_KEY, SOLD_KEY, FEEDER_ROOM_KEY, *of_shares, *(one.prefix for one in Reason)):
        for key, _ in books.records.items(prefix):
            if Interval.of_key(key[len(prefix) :]).end_s + late_s >= interval.start_s:
                break
            books.records.delete(key)
    forget_lines(books, interval)
    write_off(books, interval)
    forget_stuck(books, interval)
    books.ties.prune(late_s, interval.start_s)
    books.suspects.prune(late_s, interval.start_s)
