"""The ledger module for intervals on a region's chain: offers, gate closure, schedules, and bills.

Gates normally close at fixed times. Alternatively, genesis can name a participant, the "stepper", who decides when each
gate closes.

Transactions
interval_offers  offers for the signer's resources
interval_target  the stepper asks the validators to close the gate of an interval
mandate          lets an agent make offers for the signer's resource, until the signer withdraws this right
statement        a message signed by the region's validators
tie_outage       opens or closes the signer's breaker at the end of a tie-line

Events
dispatch   an interval, the Merkle root of its instructions, and the number of instructions
billed     an interval, the version of its bill, and the sum paid to resources
exchanged  an interval, and the sum that the region receives for metered exchange over tie-lines
new_owner  the name of a resource whose owner has changed
new_rules  `NewRules`: the parameters before and after a change
delivered  a `Batch` of shipments from other regions

Changes (they need a quorum of the validators)
interval_rules  `IntervalChange`, such as a new time of gate closure or a new grid operator
resource        `NamedResource`: a new resource, or changed data of an existing one

Agreement
connection      like `resource`, but approved by the grid operator and the old and new owners, not by the validators

Key                              entry
parameters                       Parameters
resource/<name>                  Resource
gate                             the last interval whose gate is closed
target                           the interval whose gate the stepper wants to close
offer/<interval><name>           OwnOffer; kept until the interval has its schedule
scheduled                        the topic of the last schedule
schedule/<interval><name>        Position (schedule and bill); kept as long as late readings can correct the bill
stated/<topic>                   present once this TIES, ACCEPT or REPAY statement has been applied; prevents a replay
owed/<owner> 0x00 <asset>        what the region still owes the owner (16 bytes); negative if the owner is in debt

`region_ties`, `region_outages`, `conduct/suspects` and `conduct/scores` list further entries.

Only the region's validators can judge a schedule or metered energy, because they have the grid, the offers and the
readings. A quorum of them signs each statement. This module computes the consequences in integers, so anyone can
reproduce them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from coordinator.escrow.ledger.books import RegionLedger
from coordinator.escrow.ledger.handlers import ESCROW_REGION
from coordinator.escrow.ledger.money import money, money_key, set_sum
from coordinator.escrow.protocol.types import AMOUNT_MAX, NEUTRAL
from coordinator.interval.chain.region_outages import RegionOutages
from coordinator.interval.chain.region_records import (
    Mandate,
    NamedResource,
    NewRules,
    Parameters,
    Position,
    Resource,
    check_connection,
    read_parameters,
    read_resources,
)
from coordinator.interval.chain.region_ties import RegionTies
from coordinator.interval.conduct.meter_names import CHECK, FEEDER, parse_register_name
from coordinator.interval.conduct.scores import PPM, RegionScores, resource_entry
from coordinator.interval.conduct.suspects import RegionSuspects
from coordinator.interval.statements.changes import IntervalChange, changed
from coordinator.interval.statements.outages import Outage
from coordinator.interval.statements.schedules import (
    Bill,
    BillTotals,
    Curve,
    Dispatch,
    Offers,
    Schedule,
    Scheduled,
    check_curve,
    credit,
    scheduled_wh,
    setpoints,
)
from coordinator.interval.statements.shipments import Channel
from coordinator.interval.statements.signed import STATEMENT, Statement, check_quorum
from coordinator.interval.statements.topics import (
    INTERVAL_BYTES,
    SETTLEMENT_STEPS,
    Amount,
    Interval,
    Step,
    Topic,
    agreed_nonce,
    netting_nonce,
)
from coordinator.ledger.errors import GenesisError, Rejected
from coordinator.ledger.formats.codec import Int64, Int128, Record, Uint32
from coordinator.ledger.formats.envelope import PAYLOAD_MAX
from coordinator.ledger.formats.merkle import MerkleTree, leaf_hash
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.formats.records import VALIDATOR, Asset, checked_name
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.misconduct import EVENT as MISCONDUCT_EVENT
from coordinator.ledger.machine.misconduct import Conviction
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.registry import CURRENT, is_pseudonym, participant_of, present_name, validator_set
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.view import Context, Records, View, reading_context
from coordinator.market.errors import OfferError
from coordinator.market.offers import MarketRules
from protos.gridaccord.v1 import ledger_pb2 as pb

NAME = "interval_region"
OFFERS, TARGET, OUTAGE, MANDATE = "interval_offers", "interval_target", "tie_outage", "mandate"
RULES, RESOURCE, CONNECTION = "interval_rules", "resource", "connection"
DISPATCH_EVENT, BILLED_EVENT, EXCHANGED_EVENT, NEW_OWNER_EVENT = "dispatch", "billed", "exchanged", "new_owner"
DELIVERED_EVENT, NEW_RULES_EVENT = "delivered", "new_rules"
SEALING_NAME, SEALED = "sealing", b"sealed/"
"""The name of the module for sealed offers, and the key prefix of offers that are still sealed.

After gate closure, sealed offers are opened. The schedule waits until no sealed offer is left. During this wait, owners
cannot change their agents.
"""
_PARAMETERS, _RESOURCE, _GATE, _TARGET = b"parameters", b"resource/", b"gate", b"target"
_OFFER, _SCHEDULED, _SCHEDULE, _OWED, _STATED = b"offer/", b"scheduled", b"schedule/", b"owed/", b"stated/"


@dataclass(frozen=True, slots=True)
class Billed(Record):
    """The event `billed`: a version of an interval's bill, and the sum that it paid to resources in micro-units."""

    interval: Interval
    version: Uint32
    paid: Int128


@dataclass(frozen=True, slots=True)
class Paid(Record):
    """The content of the events `exchanged`, `recovered`, `rent_paid`, `unopened` and `collected`.

    `amount` is what the neutral account receives for the interval, in micro-units.
    """

    interval: Interval
    amount: Int64


@dataclass(frozen=True, slots=True)
class OwnOffer(Record):
    """An offer and its owner. This owner is billed even if the resource is sold before the interval."""

    owner: str
    curve: Curve


@dataclass(frozen=True, slots=True)
class RegionIntervals:
    """The region's entries about intervals. Anyone may read them; only the handlers below write them."""

    context: Context

    @staticmethod
    def of(view: View) -> RegionIntervals:
        """Return the entries in a state, for reading."""
        return RegionIntervals(reading_context(view))

    @property
    def records(self) -> Records:
        """The entries of this module."""
        return Records(self.context.view, INTERVAL_REGION.prefix)

    @property
    def escrow(self) -> RegionLedger:
        """The books of the escrow protocol on the same chain."""
        return RegionLedger(replace(self.context, records=Records(self.context.view, ESCROW_REGION.prefix)))

    @property
    def parameters(self) -> Parameters:
        """The current parameters."""
        parameters = self.records.find(_PARAMETERS, Parameters)
        assert parameters is not None, "genesis writes the parameters of intervals"
        return parameters

    @property
    def gate(self) -> Interval | None:
        """The last interval whose gate is closed."""
        return self.records.find(_GATE, Interval)

    @property
    def target(self) -> Interval | None:
        """The interval whose gate the stepper wants to close."""
        return self.records.find(_TARGET, Interval)

    def due(self, time_ms: int) -> Interval | None:
        """Return the latest interval whose gate should have closed by `time_ms`, or None.

        If there is a stepper, return the interval whose gate it wants to close. The time then does not matter.
        """
        parameters = self.parameters
        if parameters.stepper:
            return self.target
        length = parameters.duration_s
        count = (time_ms // 1000 + parameters.gate_closure_s - parameters.opens_s) // length
        return None if count < 0 else Interval(parameters.opens_s + count * length, length)

    def resource(self, name: str) -> Resource | None:
        """Return a registered resource, or None."""
        return self.records.find(_RESOURCE + name.encode(), Resource)

    def resources(self) -> dict[str, Resource]:
        """Return all resources by name, in the byte order of their names."""
        entries = self.records.items(_RESOURCE)
        return {key[len(_RESOURCE) :].decode(): Resource.decode(value) for key, value in entries}

    def offers(self, interval: Interval) -> dict[str, Curve]:
        """Return the offers for an interval, by resource."""
        prefix = _OFFER + interval.encode()
        return {key[len(prefix) :].decode(): OwnOffer.decode(value).curve for key, value in self.records.items(prefix)}

    @property
    def scheduled_topic(self) -> Topic | None:
        """The topic of the last schedule. Its attempt is `ALONE` if the region cleared its own market."""
        return self.records.find(_SCHEDULED, Topic)

    def position(self, interval: Interval, resource: str) -> Position | None:
        """Return a resource's schedule and bill in an interval, or None."""
        return self.records.find(_SCHEDULE + interval.encode() + resource.encode(), Position)

    def positions(self, interval: Interval) -> dict[str, Position]:
        """Return the schedules and bills of an interval, by resource."""
        prefix = _SCHEDULE + interval.encode()
        return {key[len(prefix) :].decode(): Position.decode(value) for key, value in self.records.items(prefix)}

    def bill_totals(self, interval: Interval) -> BillTotals | None:
        """Return the sums of an interval's bills, or None while a bill is missing."""
        deviation_wh = energy_wh = 0
        for _, value in self.records.items(_SCHEDULE + interval.encode()):
            position = Position.decode(value)
            if not position.version:
                return None
            deviation_wh += position.metered_wh - scheduled_wh(position.power_w, interval.duration_s)
            energy_wh += abs(position.metered_wh)
        return BillTotals(deviation_wh, energy_wh)

    def scheduled(self) -> list[Interval]:
        """Return the intervals that have schedules, in chronological order. This reads all schedules."""
        keys = (key[len(_SCHEDULE) :][:INTERVAL_BYTES] for key, _ in self.records.items(_SCHEDULE))
        return [Interval.decode(key) for key in dict.fromkeys(keys)]

    def owed(self, owner: str) -> int:
        """Return how much the region still owes an owner, in micro-units. It is negative if the owner is in debt."""
        return money(
            self.records, money_key(_OWED, present_name(self.context.view, owner).encode(), self.parameters.asset)
        )

    def total_owed(self) -> int:
        """Return the sum of `owed` over all participants, including former owners."""
        return sum(money(self.records, key) for key, _ in self.records.items(_OWED))

    def nonce(self, interval: Interval) -> bytes:
        """Return the nonce of the interval's netting."""
        return netting_nonce(interval, self.parameters.topology, self.parameters.asset)

    @property
    def first_open_s(self) -> int:
        """UTC time in seconds at which the first interval with an open gate starts."""
        gate = self.gate
        return self.parameters.opens_s if gate is None else gate.end_s

    def is_settled(self, interval: Interval) -> bool:
        """Return whether the deadline for late readings of an interval has passed."""
        gate = self.gate
        return gate is not None and interval.end_s + reading_rules(self.context.view).late_limit_s < gate.start_s

    @property
    def outages(self) -> RegionOutages:
        """Changes of the breakers at the region's ends of tie-lines."""
        return RegionOutages(self.records)

    @property
    def shipments(self) -> Channel:
        """The region's end of its channel to the hub."""
        return Channel(self.records)

    @property
    def ties(self) -> RegionTies:
        """The region's ends of tie-lines, and their metered energy."""
        return RegionTies(self.records)

    @property
    def suspects(self) -> RegionSuspects:
        """Meters that show too little, and the rules about them."""
        return RegionSuspects(self.records)

    @property
    def scores(self) -> RegionScores:
        """The scores of owners, as of the last interval whose gate is closed."""
        gate = self.gate
        return RegionScores(self.records, self.parameters.opens_s if gate is None else gate.start_s)

    def accepted(self, topic: Topic) -> int | None:
        """Return the amount that the region agreed to pay or receive in a settlement, or None if it has not agreed.

        `topic` identifies the statement in which the region agreed. An ACCEPT statement settles metered exchange. A
        REPAY statement settles the balance of the region's collateral account at the hub. The amount is deleted when
        the settlement is committed.
        """
        return self.escrow.expected_amount(self.nonce_of(topic), NEUTRAL, self.parameters.asset)

    def nonce_of(self, topic: Topic) -> bytes:
        """Return the nonce of the netting that the region's ACCEPT or REPAY statement approves."""
        return agreed_nonce(topic, self.parameters.topology, self.parameters.asset, self.escrow.region)


# Offers.


def _on_offers(context: Context, content: bytes) -> None:
    books, offers = RegionIntervals(context), Offers.decode(content)
    check_open(books, offers.interval)
    selling = [books.resource(name) for name, curve in offers.curves if curve.highest_w > 0]
    for owner in sorted({resource.owner for resource in selling if resource is not None}):
        _check_can_sell(books, owner)
    put_offers(books, context.signer, offers)


def _check_can_sell(books: RegionIntervals, owner: str) -> None:
    """Raise Rejected if the score of an owner is too low for offers that inject power."""
    score, least = books.scores.score(owner), books.scores.least
    if score < least:
        problem = f"{owner} has a score of {score}, but needs {least} to sell"
        raise Rejected("low_score", f"{problem}; the score recovers a little every day")


def put_offers(books: RegionIntervals, signer: str, offers: Offers) -> None:
    """Store the offers of an owner or its agent. Raises Rejected if an offer breaks the rules of the market."""
    for name, curve in offers.curves:
        resource = books.resource(name)
        if resource is None or not resource.obeys(signer):
            problem = f"{signer} is neither the owner nor the agent of a resource named {name[:60]!r} in this region"
            raise Rejected("not_owner", problem)
        try:
            check_curve(name, resource.bus, curve, MarketRules())
        except OfferError as error:
            raise Rejected("bad_offer", str(error)) from None
        if not resource.lowest_w <= curve.lowest_w <= curve.highest_w <= resource.highest_w:
            limits = f"{resource.lowest_w} to {resource.highest_w} W"
            raise Rejected("bad_offer", f"offer {name} exceeds the limits of its connection ({limits})")
        books.records.put(_OFFER + offers.interval.encode() + name.encode(), OwnOffer(resource.owner, curve).encode())


def _on_target(context: Context, content: bytes) -> None:
    books, interval = RegionIntervals(context), Interval.decode(content)
    if not context.signer or context.signer != books.parameters.stepper:
        raise Rejected("not_stepper", f"{context.signer} may not close gates; only the `stepper` set in genesis may")
    check_open(books, interval)
    books.records.put(_TARGET, interval.encode())


def are_offers_final(view: View, interval: Interval) -> bool:
    """Return True if an interval has no sealed offers left to open."""
    return not any(view.items(SEALING_NAME.encode() + b"/" + SEALED + interval.encode()))


def _on_mandate(context: Context, content: bytes) -> None:
    books, mandate = RegionIntervals(context), Mandate.decode(content)
    resource = books.resource(mandate.resource)
    if resource is None or resource.owner != context.signer:
        raise Rejected("not_owner", f"{context.signer} owns no resource {mandate.resource[:60]!r} in this region")
    if books.gate is not None and not are_offers_final(context.view, books.gate):
        # Mandates cannot change while sealed offers are being opened. Otherwise an owner could read its competitors'
        # offers, and then cancel its agent's offers by withdrawing the mandate.
        raise Rejected("gate_closed", "a mandate cannot change while sealed offers are being opened; try again later")
    if mandate.agent and participant_of(context.view, mandate.agent) is None:
        raise Rejected("unknown_participant", f"agent {mandate.agent[:60]!r} is not registered")
    _put_resource(books, mandate.resource, replace(resource, agent=mandate.agent))


def _on_outage(context: Context, content: bytes) -> None:
    """Open or close the signer's breaker at a tie-line. This affects only intervals whose gate is still open."""
    books, outage = RegionIntervals(context), Outage.decode(content)
    if books.ties.breaker_owner(outage.tie) != context.signer:
        raise Rejected("not_owner", f"{context.signer} owns no end of tie-line {outage.tie[:60]!r} in this region")
    outage = replace(outage, from_s=max(outage.from_s, books.first_open_s))
    check_open(books, Interval(outage.from_s, books.parameters.duration_s))
    books.outages.add(outage)


def check_open(books: RegionIntervals, interval: Interval) -> None:
    """Raise Rejected unless the interval's gate is open and the interval is within the horizon.

    The horizon is the range of intervals that accept offers. It has a fixed length, and normally starts at the first
    open gate. But no gates close while the chain is stalled, so the whole range could end up in the past. To prevent
    this, the horizon also moves with the clock. If several gates are overdue, it starts at the latest of them.
    """
    parameters, earliest_s = books.parameters, books.first_open_s
    length = parameters.duration_s
    if interval != Interval(interval.start_s, length) or (interval.start_s - parameters.opens_s) % length:
        raise Rejected("no_such_interval", f"an interval starts every {length} s, beginning at {parameters.opens_s} s")
    if interval.start_s < earliest_s:
        raise Rejected("gate_closed", f"the gate of the interval at {interval.start_s} s is closed")
    if interval.start_s >= _horizon_s(books):
        raise Rejected("too_early", f"only the next {parameters.horizon} intervals are open; submit again later")


def _next_gate_s(books: RegionIntervals) -> int:
    """Return the start of the interval whose gate closes next. The horizon starts there."""
    due = None if books.parameters.stepper else books.due(books.context.block.time_ms)
    return max(books.first_open_s, 0 if due is None else due.start_s)


def _horizon_s(books: RegionIntervals) -> int:
    """Return the time at which the horizon ends, in seconds."""
    return _next_gate_s(books) + books.parameters.horizon * books.parameters.duration_s


# Statements.


def _on_statement(context: Context, content: bytes) -> None:
    books, statement, block = RegionIntervals(context), Statement.decode(content), context.block
    topic = statement.topic
    validators = validator_set(context.view, CURRENT, block.chain_id, block.epoch)
    check_quorum(statement, validators, block.chain_id, block.scheme)
    if topic.step is Step.GATE:
        check_open(books, topic.interval)
        _close_gate(books, topic.interval)
    elif topic.step is Step.SCHEDULE:
        _set_schedule(books, topic, statement.message)
    elif topic.step is Step.METERED:
        _bill(books, topic, statement.message)
    elif topic.step is Step.SUSPECTS:
        _suspect(books, topic, statement.message)
    elif topic.step is Step.SHIPMENTS:
        books.shipments.receive(statement.message)
        context.emit(DELIVERED_EVENT, statement.message)
    elif topic.step in SETTLEMENT_STEPS:
        _check_settlement_step(books, topic)
        if topic.step is Step.TIES:
            books.ties.put_stated(topic.interval, statement.message)
        else:
            _accept(books, topic, statement.message)
    else:
        raise Rejected("unexpected", f"{topic}: this statement belongs on the hub's chain")


def _suspect(books: RegionIntervals, topic: Topic, message: bytes) -> None:
    """Store the list of suspected meters. The list affects only intervals whose gate is still open."""
    if books.gate is None or topic.interval >= books.gate or topic != Topic(topic.interval, topic.step):
        raise Rejected("unexpected", f"{topic}: the interval must be over, and attempt and round must be 0")
    first = Interval(books.first_open_s, books.parameters.duration_s)
    books.suspects.put(topic.interval, first, message)


def _check_settlement_step(books: RegionIntervals, topic: Topic) -> None:
    if books.gate is None or topic.interval > books.gate or topic != Topic(topic.interval, topic.step):
        raise Rejected("unexpected", f"{topic}: the interval's gate must be closed, and attempt and round must be 0")
    if books.is_settled(topic.interval):
        raise Rejected("too_late", f"{topic}: the interval is settled")
    if books.records.get(_STATED + topic.encode()) is not None:
        raise Rejected("stated", f"{topic}: the region has already made this statement")
    books.records.put(_STATED + topic.encode(), b"\x01")


def _accept(books: RegionIntervals, topic: Topic, message: bytes) -> None:
    """Store the amount to which the region agrees. The region votes against a netting with a different amount."""
    amount = Amount.decode(message).amount
    books.escrow.put_expected_amount(books.nonce_of(topic), NEUTRAL, books.parameters.asset, amount)
    if topic.step is Step.ACCEPT:
        books.context.emit(EXCHANGED_EVENT, Paid(topic.interval, amount).encode())


def _close_gate(books: RegionIntervals, interval: Interval) -> None:
    """Close the gate of an interval. Delete offers for earlier intervals that never got a schedule."""
    for key, _ in books.records.items(_OFFER):
        if key[len(_OFFER) :][:INTERVAL_BYTES] >= interval.encode():
            break
        books.records.delete(key)
    books.records.put(_GATE, interval.encode())


def _set_schedule(books: RegionIntervals, topic: Topic, message: bytes) -> None:
    interval, last = topic.interval, books.scheduled_topic
    if interval != books.gate or (last is not None and last.interval == interval):
        rule = "only the interval whose gate closed last can get a schedule, and only once"
        raise Rejected("unexpected", f"{topic}: {rule}")
    schedule, offers = Schedule.decode(message), books.offers(interval)
    if [row.resource for row in schedule.rows] != list(offers):
        raise Rejected("other_resources", "a schedule must have one row for each resource with an offer, and no others")
    for row in schedule.rows:
        curve = offers[row.resource]
        if not curve.lowest_w <= row.power_w <= curve.highest_w:
            raise Rejected("beyond_offer", f"{row.resource}: {row.power_w} W is outside its offer")
    prefix, scores, spread = interval.encode(), books.scores, books.parameters.imbalance_spread
    for row in schedule.rows:
        offer = books.records.find(_OFFER + prefix + row.resource.encode(), OwnOffer)
        assert offer is not None, "the schedule has the resources with offers"
        distrust = scores.distrust_per_mille(offer.owner, row.resource)
        agreed = (row.power_w, row.price, offer.owner, offer.curve.highest_w)
        position = Position(*agreed, distrust_per_mille=distrust, imbalance_spread=spread)
        books.records.put(_SCHEDULE + prefix + row.resource.encode(), position.encode())
        books.records.delete(_OFFER + prefix + row.resource.encode())
    if schedule.transfer:
        books.escrow.put_expected_amount(books.nonce(interval), NEUTRAL, books.parameters.asset, schedule.transfer)
    books.records.put(_SCHEDULED, topic.encode())
    _dispatch(books, interval, schedule.rows)
    _prune(books, interval)


def _dispatch(books: RegionIntervals, interval: Interval, rows: Sequence[Scheduled]) -> None:
    """Emit the Merkle root over the instructions.

    A device obeys an instruction only with two proofs: a Merkle path to this root, and proof that the root is final.
    """
    leaves = [leaf_hash(leaf) for leaf in setpoints(interval, rows, books.context.view.tree.secret)]
    if leaves:
        books.context.emit(DISPATCH_EVENT, Dispatch(interval, MerkleTree(leaves).root, len(leaves)).encode())


def _prune(books: RegionIntervals, interval: Interval) -> None:
    """Delete the records of intervals whose deadline for late readings has passed."""
    late_s = reading_rules(books.context.view).late_limit_s
    for prefix in (_SCHEDULE, _STATED):
        for key, _ in books.records.items(prefix):
            if Interval.of_key(key[len(prefix) :]).end_s + late_s >= interval.start_s:
                break
            books.records.delete(key)
    books.ties.prune(late_s, interval.start_s)
    books.suspects.prune(late_s, interval.start_s)


# Bills.


def _bill(books: RegionIntervals, topic: Topic, message: bytes) -> None:
    """Pay or charge owners for their metered energy. If a bill corrects an earlier one, settle only the difference."""
    interval, paid = topic.interval, 0
    bill = Bill.decode(message)
    if bill.readings_height >= books.context.block.height:
        raise Rejected("malformed", f"{topic}: the bill refers to block {bill.readings_height}, which does not exist")
    positions = books.positions(interval)
    missed_before = _missed_ppm(positions, interval.duration_s)
    for row in bill.rows:
        before = positions.get(row.resource)
        if before is None:
            raise Rejected("not_scheduled", f"{row.resource[:60]!r} has no schedule at {interval.start_s} s")
        if topic.round != before.version + 1:
            raise Rejected("bad_version", f"{row.resource}: version {before.version + 1} is next, not {topic.round}")
        amount = credit(before.power_w, before.price, row.energy_wh, interval.duration_s, before.imbalance_spread)
        if abs(amount) > AMOUNT_MAX:
            raise Rejected("bad_amount", f"{row.resource}: {amount} micro-units for {row.energy_wh} Wh exceed int64")
        after = positions[row.resource] = replace(
            before,
            version=topic.round,
            metered_wh=row.energy_wh,
            substituted=row.substituted,
            credited=amount,
            estimated_wh=row.estimated_wh,
        )
        books.records.put(_SCHEDULE + interval.encode() + row.resource.encode(), after.encode())
        pay(books, before.owner, amount - before.credited)
        paid += amount - before.credited
    books.context.emit(BILLED_EVENT, Billed(interval, topic.round, paid).encode())
    for name, missed_ppm in _missed_ppm(positions, interval.duration_s).items():
        is_unpaid = topic.round == 1 and books.owed(name) < 0
        books.scores.lose(name, PPM if is_unpaid else missed_ppm - missed_before[name], interval)


def _missed_ppm(positions: Mapping[str, Position], duration_s: int) -> dict[str, int]:
    """Return the share of energy that was not delivered or not measured as agreed, in millionths.

    The result has an entry for each owner, and one for each resource.
    """
    whole_wh, missed_wh = Counter[str](), Counter[str]()
    for resource, position in positions.items():
        energy_wh, not_delivered_wh = position.energy_wh(duration_s)
        for name in (position.owner, resource_entry(resource)):
            whole_wh[name] += energy_wh
            missed_wh[name] += not_delivered_wh
    return {name: missed_wh[name] * PPM // max(1, energy_wh) for name, energy_wh in whole_wh.items()}


def pay(books: RegionIntervals, owner: str, amount: int) -> None:
    """Transfer an amount between the neutral account and an owner, together with any earlier unpaid bills.

    A positive amount goes to the owner. If the payer cannot afford the whole sum, nothing is paid and the debt remains.
    """
    view, asset, neutral = books.context.view, books.parameters.asset, NEUTRAL.decode()
    owner = present_name(view, owner)
    due = amount + books.owed(owner)
    payer, payee = (neutral, owner) if due > 0 else (owner, neutral)
    still_owed = 0
    if due:
        try:
            accounts.transfer(view, asset, payer, payee, abs(due))
        except Rejected:
            still_owed = due
    set_sum(books.records, money_key(_OWED, owner.encode(), asset), still_owed)


def release_owed(books: RegionIntervals, owner: str) -> int:
    """Clear an owner's unpaid bills and return their total. Call this when another party takes them over."""
    owed = books.owed(owner)
    set_sum(books.records, money_key(_OWED, owner.encode(), books.parameters.asset), 0)
    return owed


def _on_conviction(context: Context, payload: bytes) -> None:
    """Lower the score of the organization whose validator was convicted of misconduct."""
    owner = Conviction.decode(payload).participant.removesuffix(VALIDATOR)
    RegionIntervals(context).scores.convict(owner)


# Meters.


def check_meter_name(books: RegionIntervals, device: str, signer: str) -> None:
    """Raise Rejected if this device name is reserved for somebody else's meter."""
    if device.endswith(CHECK):
        rules = books.suspects.rules
        is_allowed, holder = rules is not None and signer in rules.accredited, "an accredited participant"
    elif device.endswith(FEEDER):
        is_allowed, holder = signer == books.parameters.operator, "the operator of the grid"
    elif parsed := parse_register_name(device):
        resource = books.resource(parsed[0])
        owner = books.ties.owners().get(parsed[0]) if resource is None else resource.owner
        is_allowed, holder = signer == owner, f"the owner of a resource or tie-line named {parsed[0]}"
    else:
        return
    if not is_allowed:
        raise Rejected("not_owner", f"only {holder} can register the meter {device}")


def _guard_device(context: Context, content: bytes) -> None:
    device = checked_name(parse(pb.NewDevice, content, PAYLOAD_MAX).device)
    check_meter_name(RegionIntervals(context), device, context.signer)


# Changes.


def _change_rules(context: Context, content: bytes) -> None:
    books, change = RegionIntervals(context), IntervalChange.decode(content)
    if change.operator is not None and participant_of(context.view, change.operator) is None:
        raise Rejected("unknown_participant", f"operator {change.operator[:60]!r} is not registered")
    before, next_gate_s = books.parameters, _next_gate_s(books)
    books.records.put(_PARAMETERS, changed(before, change).encode())
    if _next_gate_s(books) > next_gate_s:
        remedy = f"raise `gate_closure_s` in steps of at most {before.duration_s} s, one step after each schedule"
        raise Rejected("bad_rules", f"the region would skip the interval at {next_gate_s} s; {remedy}")
    context.emit(NEW_RULES_EVENT, NewRules(before, books.parameters).encode())


def _on_new_rules(context: Context, payload: bytes) -> None:
    """Hand the grid operator's breakers and meters over to a new operator, and delete offers beyond the new horizon.

    This work is too costly for `_change_rules`, which runs each time a validator requests the change. This listener
    runs only when a quorum has requested the change.
    """
    books, rules = RegionIntervals(context), NewRules.decode(payload)
    if rules.after.operator != rules.before.operator:
        books.ties.hand_over(rules.before.operator, rules.after.operator)
    horizon_s = _horizon_s(books)
    for key, _ in books.records.items(_OFFER):
        if Interval.of_key(key[len(_OFFER) :]).start_s >= horizon_s:
            books.records.delete(key)


def _change_resource(context: Context, content: bytes) -> None:
    named = NamedResource.decode(content)
    _put_resource(RegionIntervals(context), checked_name(named.name), named.resource)


def _connect(context: Context, content: bytes) -> None:
    """Register or change a resource, if its current owner, its new owner and the grid operator have agreed."""
    books, named = RegionIntervals(context), NamedResource.decode(content)
    before = books.resource(named.name)
    needed = {books.parameters.operator, named.resource.owner, before.owner if before else named.resource.owner}
    missing = sorted(needed - {*context.parties})
    if missing:
        problem = f"{missing[0]} must agree as well" if missing[0] else "it needs a grid operator, and there is none"
        raise Rejected("not_party", f"connection {named.name[:60]}: {problem}")
    if before is not None and is_pseudonym(before.owner) and _is_sold(books, before, named.resource):
        _check_standing(books, before.owner)
    _put_resource(books, checked_name(named.name), named.resource)


def _is_sold(books: RegionIntervals, before: Resource, after: Resource) -> bool:
    """Return whether a resource changes hands. A new pseudonym of the same owner does not count."""
    return present_name(books.context.view, before.owner) != present_name(books.context.view, after.owner)


def _check_standing(books: RegionIntervals, owner: str) -> None:
    """Raise Rejected if a pseudonymous owner has unpaid bills or too low a score.

    Such an owner could otherwise start afresh by selling its resource to a new pseudonym of its own.
    """
    if books.owed(owner) < 0 or books.scores.score(owner) < books.scores.least:
        remedy = "to change your pseudonym, use `new_pseudonym` first; to sell the resource, ask the validators"
        raise Rejected("bad_standing", f"{owner} has unpaid bills or too low a score; {remedy}")


def _put_resource(books: RegionIntervals, name: str, resource: Resource) -> None:
    if participant_of(books.context.view, resource.owner) is None:
        raise Rejected("unknown_participant", f"resource {name}: its owner {resource.owner[:60]!r} is not registered")
    if name in books.ties.owners():
        raise Rejected("name_taken", f"{name} is a tie-line; a resource needs another name, because both have meters")
    before = books.resource(name)
    check_connection(name, resource, before)
    books.records.put(_RESOURCE + name.encode(), resource.encode())
    if before is not None and before != resource:
        _withdraw_offers(books, name)
    if before is not None and _is_sold(books, before, resource):
        books.context.emit(NEW_OWNER_EVENT, name.encode())


def _withdraw_offers(books: RegionIntervals, name: str) -> None:
    """Delete a resource's offers for open intervals.

    The offers might exceed the resource's new limits, or come from its former owner.
    """
    length = books.parameters.duration_s
    for start_s in range(books.first_open_s, _horizon_s(books), length):
        books.records.delete(_OFFER + Interval(start_s, length).encode() + name.encode())


def _genesis(context: Context, section: Mapping[str, object]) -> None:
    books = RegionIntervals(context)
    parameters = read_parameters(section, NAME)
    if parameters.stepper and participant_of(context.view, parameters.stepper) is None:
        raise GenesisError(f"{NAME}: stepper {parameters.stepper} is not a participant; add it, or remove `stepper`")
    if context.view.get(Asset.key(parameters.asset)) is None:
        raise GenesisError(f"{NAME}: asset {parameters.asset} does not exist on this chain; add it to `assets`")
    books.records.put(_PARAMETERS, parameters.encode())
    for part in (books.ties, books.suspects, books.scores):
        part.initialize(section, NAME)
    for name, resource in read_resources(section, NAME):
        if books.resource(name) is not None:
            raise GenesisError(f"{NAME}: resource {name} is listed twice; remove one")
        _put_resource(books, name, resource)


INTERVAL_REGION = Module(
    name=NAME,
    handlers={
        OFFERS: _on_offers,
        TARGET: _on_target,
        OUTAGE: _on_outage,
        MANDATE: _on_mandate,
        STATEMENT: _on_statement,
    },
    guards={"register_device": _guard_device},
    changes={RULES: _change_rules, RESOURCE: _change_resource},
    agreements={CONNECTION: _connect},
    genesis=_genesis,
    listeners={MISCONDUCT_EVENT: _on_conviction, NEW_RULES_EVENT: _on_new_rules},
)
"""The ledger module. It needs the escrow module of a region."""
BILLING_PREFIXES = tuple(INTERVAL_REGION.prefix + key for key in (_PARAMETERS, _GATE, _SCHEDULE))
"""Prefixes of the entries that decide which bill is due. The decision also depends on meters and readings."""
RESOURCES_PREFIX = INTERVAL_REGION.prefix + _RESOURCE
"""Prefix of the resource entries. Billing watches them for new owners, since only the owner's meters count."""
