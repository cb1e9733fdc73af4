"""The ledger module for intervals on the hub: it accepts statements, moves from step to step, and settles payments.

Transaction
statement     a message signed by the validators of a region or of the hub

Events
interval_end  Ended: the interval, and whether it was coupled
tie_outage    BreakerChanged: a region's number, and the new state of its breaker

Change (it needs a quorum of the validators)
coupling_rules  `CouplingChange`; it applies at once, even to the protocol step in progress

`hub_books`, `hub_exchange`, `hub_claims`, `hub_shipments`, `hub_outages` and `hub_grids` list the module's entries.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from coordinator.escrow.ledger.chains import Chains
from coordinator.escrow.protocol.admission import reserve
from coordinator.escrow.protocol.errors import InvalidSettlement
from coordinator.escrow.protocol.hub_record import open_netting
from coordinator.escrow.protocol.records import HubTransition
from coordinator.escrow.protocol.renetting import without
from coordinator.escrow.protocol.types import AMOUNT_MAX, HUB, NEUTRAL, ROUNDING, Kind, Leg, Open, seal
from coordinator.interval.chain import hub_claims, hub_exchange, hub_shipments, hub_totals
from coordinator.interval.chain.exchange import max_amount
from coordinator.interval.chain.hub_books import NAME, HubIntervals, Ready
from coordinator.interval.chain.hub_exchange import Exchanges
from coordinator.interval.chain.hub_genesis import initialize
from coordinator.interval.chain.hub_grids import Stated
from coordinator.interval.chain.hub_state import FOLLOWING, Running, Session
from coordinator.interval.statements.changes import CouplingChange, changed
from coordinator.interval.statements.decisions import (
    Agreed,
    Blamed,
    Committed,
    Computed,
    HubMessage,
    NextRound,
    decode_hub_message,
)
from coordinator.interval.statements.grids import NEW_GRID, GridSummary, summary_topic
from coordinator.interval.statements.outages import Outage
from coordinator.interval.statements.signed import STATEMENT, Statement, check_quorum, digest_of
from coordinator.interval.statements.topics import HUB_STEPS, SETTLEMENT_STEPS, Interval, Step, Topic
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Record, Uint32
from coordinator.ledger.machine.registry import CURRENT, validator_set
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.versions import VERSION_2, in_force
from coordinator.ledger.machine.view import Context

END_EVENT, OUTAGE_EVENT = "interval_end", "tie_outage"
_REGIONS_TO_BEGIN = 2
_SPARE_ATTEMPTS = 3
_ROUNDING_MAX = 64
"""The rounding error allowed per transfer, in micro-units. Apart from this error, transfers must sum to zero."""


@dataclass(frozen=True, slots=True)
class BreakerChanged(Record):
    """The event `tie_outage`: a region's number, the new state of its breaker, and when that state begins."""

    region: Uint32
    outage: Outage


def _on_statement(context: Context, content: bytes) -> None:
    books, statement, block = HubIntervals(context), Statement.decode(content), context.block
    chains: Chains = books.escrow.chains
    if statement.chain_id == block.chain_id:
        validators = validator_set(context.view, CURRENT, block.chain_id, block.epoch)
    else:
        validators = chains.validators(statement.chain_id, chains.epoch(statement.chain_id))
    check_quorum(statement, validators, block.chain_id, block.scheme)
    if statement.chain_id == block.chain_id:
        _on_hub_message(books, statement.topic, statement.message)
    else:
        number = _number_of(books, statement.chain_id)
        _on_region_message(books, statement.topic, number, statement.message)


# Statements of regions.


def _on_region_message(books: HubIntervals, topic: Topic, number: int, message: bytes) -> None:
    if topic.step is Step.OUTAGE:
        is_summary = topic.attempt == NEW_GRID and in_force(books.context.view, VERSION_2)
        (_on_summary if is_summary else _on_outage)(books, topic, number, message)
        return
    if topic.step is Step.SHIPMENTS:
        hub_shipments.forward(books, number, message)
        return
    if topic.step is Step.TOTALS:
        hub_totals.on_totals(books, hub_exchange.Exchanges(books).rules, topic, number, message)
        return
    if topic.step in SETTLEMENT_STEPS:
        handler = hub_claims.on_repayment if topic.step is Step.REPAY else hub_exchange.on_statement
        handler(books, topic, number, message)
        return
    running = books.running
    if running is None:
        _on_first_commitment(books, topic, number, message)
        return
    _check_expected(books, running, topic, number)
    if topic.step is Step.COMMIT:
        committed = Committed.decode(message)
        if committed.topology != books.topology(running.interval):
            _restart_with_topology(books, running, number)
            return
        _reserve_collateral(books, running.interval, number)
    if topic.step is Step.SCHEDULE and message:
        raise Rejected("malformed", f"{topic}: a schedule stays in its region; send an empty message to the hub")
    if topic.step is Step.INJECT and books.parameters.holds:
        books.put_injected(number, message)
    books.put_received(number)
    _end_region_step(books, running)


def _on_outage(books: HubIntervals, topic: Topic, number: int, message: bytes) -> None:
    """Record that a region opens or closes a breaker. This affects only intervals that have not begun yet."""
    outage = Outage.decode(message)
    if topic != outage.topic(books.parameters.duration_s, topic.round):
        raise Rejected("malformed", f"{topic}: the topic does not match the outage of {outage.tie[:60]!r}")
    outage = replace(outage, from_s=max(outage.from_s, books.first_open_s))
    books.outages.add_statement(number, topic.round, outage, 0 if books.last is None else books.last.start_s)
    books.context.emit(OUTAGE_EVENT, BreakerChanged(number, outage).encode())


def _on_summary(books: HubIntervals, topic: Topic, number: int, message: bytes) -> None:
    """Record the public part of a region's changed grid. If its interval has begun, all regions commit again."""
    GridSummary.decode(message)
    interval, running = Interval(topic.interval.start_s, books.parameters.duration_s), books.running
    if topic != summary_topic(interval, books.grids.last_statement(number) + 1):
        raise Rejected("again", f"{topic}: this is not the region's next summary of its grid")
    if not books.takes_summary(number, interval):
        raise Rejected("unexpected", f"{topic}: the topology of this interval is final")
    is_late = running is not None and running.interval == interval
    restarts = books.grids.restarts(interval.start_s).get(number, 0) + is_late
    open_s, known_from_s = min(interval.start_s, books.first_open_s), 0 if books.last is None else books.last.start_s
    books.grids.add(Stated(number, interval.start_s, restarts, message), open_s, known_from_s)
    if running is not None and is_late:
        _start_attempt(books, running, ())


def _restart_with_topology(books: HubIntervals, running: Running, number: int) -> None:
    """Start another attempt, because a region missed an outage and used the old topology in its COMMIT statement.

    This can happen only once per interval.
    """
    if running.attempt:
        name, start_s = books.parameters.regions[number], running.interval.start_s
        raise Rejected("other_topology", f"{name} uses the wrong topology for the interval at {start_s} s")
    _start_attempt(books, running, ())


def _number_of(books: HubIntervals, chain_id: bytes) -> int:
    for number, name in enumerate(books.parameters.regions):
        entry = books.escrow.region(name)
        if entry is not None and entry.chain_id == chain_id:
            if entry.frozen or not entry.active:
                raise Rejected("frozen_region", f"{name} is frozen or not active, so it cannot take part in intervals")
            return number
    raise Rejected("unknown_region", f"chain {chain_id.hex()[:16]} does not belong to a region of this hub")


def _on_first_commitment(books: HubIntervals, topic: Topic, number: int, message: bytes) -> None:
    """Store a COMMIT statement that arrives between intervals. Begin an interval once two regions have sent one.

    One region alone must not be able to begin an interval for the others.
    """
    parameters, earliest_s = books.parameters, books.first_open_s
    on_grid = (topic.interval.start_s - parameters.opens_s) % parameters.duration_s == 0
    if topic.interval.duration_s != parameters.duration_s or not on_grid:
        length, opens_s = parameters.duration_s, parameters.opens_s
        raise Rejected("no_such_interval", f"an interval starts every {length} s, beginning at {opens_s} s")
    if topic != Topic(topic.interval, Step.COMMIT) or topic.interval.start_s < earliest_s:
        expected = f"a COMMIT statement for an interval that starts at {earliest_s} s or later"
        raise Rejected("unexpected", f"{topic}: the hub is waiting for {expected}")
    committed = Committed.decode(message)
    ready = Ready(topic.interval, digest_of(message), committed.topology)
    earlier = books.ready().get(number)
    if earlier is not None and (earlier == ready or earlier.interval > ready.interval):
        name = parameters.regions[number]
        raise Rejected("again", f"{name} has already sent its COMMIT statement for this interval or a later one")
    books.put_ready(number, ready)
    agreeing = {k: other for k, other in books.ready().items() if other.interval == topic.interval}
    if len(agreeing) >= min(_REGIONS_TO_BEGIN, len(parameters.regions)):
        _begin(books, topic.interval, agreeing)


def _begin(books: HubIntervals, interval: Interval, agreeing: Mapping[int, Ready]) -> None:
    running = Running(interval, 0, 0, Step.COMMIT, books.now, 0, ())
    for number in books.ready():
        books.put_ready(number, None)
    if any(ready.topology != books.topology(interval) for ready in agreeing.values()):
        books.put_running(running.next_attempt((), books.now))
        return
    books.put_running(running)
    for number in agreeing:
        try:
            _reserve_collateral(books, interval, number)
        except Rejected:
            continue
        books.put_received(number)
    _end_region_step(books, running)


def _check_expected(books: HubIntervals, running: Running, topic: Topic, number: int) -> None:
    if topic != running.topic or not running.waits_for_regions:
        raise Rejected("unexpected", f"{topic}: the hub is waiting for {running.topic}")
    if number in running.excluded:
        raise Rejected("excluded", f"{books.parameters.regions[number]} is excluded from this interval")
    if number in books.received_from():
        raise Rejected("again", f"{topic}: {books.parameters.regions[number]} has already made this statement")


def _reserve_collateral(books: HubIntervals, interval: Interval, number: int) -> None:
    """Reserve a region's collateral for an interval, unless it is already reserved.

    There are two reservations: one for the region's payment in the coupling, and one for unscheduled energy on its
    tie-lines. The hub makes both or neither. Raises Rejected if the region has too little free collateral.
    """
    escrow, parameters, nonce = books.escrow, books.parameters, books.nonce(interval)
    name = parameters.regions[number]
    if escrow.reserved(nonce, name, parameters.asset):
        return
    try:
        reserve(escrow, nonce, name, parameters.asset, parameters.collateral + hub_exchange.collateral(books))
        escrow.apply(reserve(escrow, nonce, name, parameters.asset, parameters.collateral))
        hub_exchange.reserve_collateral(books, interval, name)
    except InvalidSettlement as error:
        raise Rejected("no_collateral", str(error)) from None


# From step to step.


def _end_region_step(books: HubIntervals, running: Running) -> None:
    """End the current step if every region has made its statement or has missed the deadline."""
    received = books.received_from()
    missing = [number for number in books.taking_part(running) if number not in received]
    waited_ms = books.now.waited_ms(running.since)
    overdue = tuple(number for number in missing if waited_ms >= 1000 * _patience_s(books, running, number))
    if len(overdue) < len(missing) or not (received or overdue):
        return
    if running.waiting_for is Step.COMMIT:
        _close_gate(books, running, overdue)
    elif running.waiting_for is Step.SCHEDULE:
        _settle(books, running)
    elif overdue:
        _start_attempt(books, running, overdue)
    else:
        books.put_running(running.next(FOLLOWING[running.waiting_for], books.now))


def _patience_s(books: HubIntervals, running: Running, number: int) -> int:
    was_absent = running.attempt == 0 and running.waiting_for is Step.COMMIT and number in books.absent
    parameters = books.parameters
    return parameters.absent_s if was_absent else parameters.step_s


def _close_gate(books: HubIntervals, running: Running, overdue: tuple[int, ...]) -> None:
    excluded = tuple(sorted({*running.excluded, *overdue}))
    running = replace(running, excluded=excluded, gate_height=running.gate_height or books.now.height, round=1)
    _reserve_for_held(books, running)
    if not books.taking_part(running):
        _end_interval(books, running, coupled=False)
        return
    session, topology = books.session, books.topology(running.interval)
    if session is None or (session.excluded, session.topology) != (excluded, topology):
        books.end_session()
        books.put_session(Session(0, excluded, topology))
    books.put_running(running.next(Step.SUBMIT, books.now))


def _reserve_for_held(books: HubIntervals, running: Running) -> None:
    """Reserve collateral for excluded regions that continue to export or import the power that was last agreed.

    If such a region has too little free collateral, its exchange is set to zero.
    """
    uncovered = []
    for number in sorted(books.held_injections().keys() & set(running.excluded)):
        try:
            _reserve_collateral(books, running.interval, number)
        except Rejected:
            uncovered.append(number)
    books.delete_held_injections(uncovered)


def _start_attempt(books: HubIntervals, running: Running, without: tuple[int, ...]) -> None:
    """Start another attempt that also excludes the regions in `without`, or end the interval if no attempt is left."""
    following = running.next_attempt(without, books.now)
    if books.taking_part(following) and following.attempt < _attempts_max(books, running.interval):
        books.put_running(following)
    else:
        _end_interval(books, following, coupled=False)


def _attempts_max(books: HubIntervals, interval: Interval) -> int:
    """Return the maximum number of attempts.

    Each region can make one attempt fail. Spare attempts are added in case the hub's validators do not agree in time.
    An attempt that ended because a grid changed does not count.
    """
    return len(books.parameters.regions) + _SPARE_ATTEMPTS + sum(books.grids.restarts(interval.start_s).values())


# Statements of the hub's validators.


def _on_hub_message(books: HubIntervals, topic: Topic, message: bytes) -> None:
    running = books.running
    if running is None or topic != running.topic or topic.step not in HUB_STEPS:
        expected = "no interval is under way" if running is None else f"the hub is waiting for {running.topic}"
        raise Rejected("unexpected", f"{topic}: {expected}")
    decoded = decode_hub_message(message)
    _check_hub_message(books, running, decoded)
    _apply_hub_message(books, running, decoded)


def _check_hub_message(books: HubIntervals, running: Running, message: HubMessage) -> None:
    """Raise Rejected unless the message fits the protocol step and has valid regions, integers and names.

    The state machine cannot check prices or flows. The validators that signed the message have checked both.
    """
    is_decision = isinstance(message, Agreed | NextRound)
    if not isinstance(message, Blamed) and is_decision != (running.waiting_for is Step.DECISION):
        raise Rejected("malformed", f"a {type(message).__name__} message cannot end the step {running.topic}")
    parameters = books.parameters
    held = books.held_injections().keys() & set(running.excluded)
    allowed, named = set(books.taking_part(running)), message.objecting if isinstance(message, NextRound) else ()
    if isinstance(message, Blamed):
        allowed, named = allowed | held, message.regions
    others = [number for number in named if number not in allowed]
    if others:
        raise Rejected("malformed", f"{running.topic}: the message lists regions that do not take part: {others}")
    if isinstance(message, Blamed) and not named:
        raise Rejected("malformed", f"{running.topic}: the message blames no region; name at least one")
    if not isinstance(message, Agreed):
        return
    if tuple(item.name for item in message.regions) != parameters.regions:
        raise Rejected("malformed", "an agreement must have one transfer for each region, in the order of genesis")
    items = (*message.regions, *message.owners)
    if abs(sum(item.amount for item in items)) > _ROUNDING_MAX * len(items):
        raise Rejected("unbalanced", "the transfers of an agreement must sum to zero, except for rounding")
    for number, item in enumerate(message.regions):
        if (number not in running.excluded or number in held) and -item.amount > parameters.collateral:
            debit = f"{item.name} would owe {-item.amount}"
            raise Rejected(
                "no_collateral", f"{debit}, but only {parameters.collateral} is reserved; exclude the region"
            )
    rules = Exchanges(books).rules
    if len(message.ties) != (0 if rules is None else len(rules.lines)):
        raise Rejected("malformed", "an agreement must have one schedule for each tie-line, in the order of genesis")
    if rules is not None and max_amount(rules, message.ties, parameters.duration_s) > AMOUNT_MAX:
        raise Rejected("malformed", "tie-line flows or prices are so high that payments could overflow int64")
    _check_legs(books, running, message)


def _check_legs(books: HubIntervals, running: Running, agreed: Agreed) -> None:
    """Raise DecodeError unless one settlement can hold all transfers of an agreement.

    The hub may open the settlement later in `_end_of_block`, which must never fail. So the hub checks now,
    while it can still reject the statement.
    """
    legs, nonce = _legs(books.parameters.asset, agreed), books.nonce(running.interval)
    seal(Open(books.escrow.chain_id, nonce, Kind.NETTING, running.since.height, legs))


def _apply_hub_message(books: HubIntervals, running: Running, message: HubMessage) -> None:
    if isinstance(message, Agreed | NextRound):
        books.put_opening(running.topic, message.opening)
    if isinstance(message, Blamed):
        books.delete_held_injections(set(message.regions) & set(running.excluded))
        _start_attempt(books, running, message.regions)
    elif isinstance(message, Computed):
        books.put_running(running.next(FOLLOWING[running.waiting_for], books.now))
    elif isinstance(message, Agreed):
        books.put_agreement(message)
        books.hold_injections(books.taking_part(running))
        books.put_running(running.next(Step.SCHEDULE, books.now))
    elif running.round < books.parameters.round_limit:
        books.put_running(running.next_round(books.now))
    elif message.objecting:
        _start_attempt(books, running, message.objecting)
    else:
        _end_interval(books, running, coupled=False)


def _settle(books: HubIntervals, running: Running) -> None:
    """Open one settlement with all transfers of the interval, and end the interval.

    If a region has not confirmed its schedule, the hub debits or credits that region's collateral account instead. If
    too many settlements are still open, the hub cannot open this one and tries again at the end of a later block.
    """
    agreed, parameters = books.agreement, books.parameters
    assert agreed is not None, "schedules follow an agreement"
    missing = [parameters.regions[k] for k in range(len(parameters.regions)) if k not in books.received_from()]
    legs = without(_legs(parameters.asset, agreed), missing)
    escrow = books.escrow
    if legs:
        try:
            escrow.apply(open_netting(escrow, books.nonce(running.interval), legs, books.now.height))
        except InvalidSettlement:
            return
    hub_exchange.add_exchange(books, running.interval, agreed.ties)
    _end_interval(books, running, coupled=True, release=not legs)


def _legs(asset: str, agreed: Agreed) -> tuple[Leg, ...]:
    """Return a credit or debit (leg) for each region and link owner. The hub's rounding account balances them."""
    legs = [Leg(item.name, NEUTRAL, asset, item.amount) for item in agreed.regions if item.amount]
    legs += [Leg(HUB, b"owner/" + item.name.encode(), asset, item.amount) for item in agreed.owners if item.amount]
    remainder = -sum(leg.amount for leg in legs)
    if remainder:
        legs.append(Leg(HUB, ROUNDING, asset, remainder))
    return tuple(sorted(legs))


def _end_interval(books: HubIntervals, running: Running, *, coupled: bool, release: bool = True) -> None:
    """End the interval. `release` frees the reserved collateral; pass False if a settlement still needs it."""
    if release:
        books.escrow.apply(HubTransition(released=(books.nonce(running.interval),)))
    ended = books.end_interval(running, coupled)
    if not coupled:
        hub_exchange.release_collateral(books, running.interval)
        books.delete_held_injections(books.held_injections())
    _age_session(books, coupled)
    hub_shipments.net(books, running.interval)
    books.context.emit(END_EVENT, ended.encode())


def _age_session(books: HubIntervals, coupled: bool) -> None:
    session = books.session
    if session is not None and coupled and session.age + 1 < books.parameters.session_intervals:
        books.put_session(replace(session, age=session.age + 1))
    else:
        books.end_session()


def _end_of_block(context: Context) -> None:
    books = HubIntervals(context)
    running = books.running
    hub_exchange.end_of_block(books)
    if running is None:
        return
    if running.waits_for_regions:
        _end_region_step(books, running)
    elif books.now.waited_ms(running.since) >= 1000 * books.parameters.step_s:
        books.delete_held_injections(running.excluded)
        _start_attempt(books, running, ())


def _change_rules(context: Context, content: bytes) -> None:
    books = HubIntervals(context)
    books.put_parameters(changed(books.parameters, CouplingChange.decode(content)))


INTERVAL_HUB = Module(
    name=NAME,
    handlers={STATEMENT: _on_statement},
    changes={"coupling_rules": _change_rules},
    end_of_block=_end_of_block,
    genesis=initialize,
)
"""The ledger module. It needs the escrow module of the hub."""
