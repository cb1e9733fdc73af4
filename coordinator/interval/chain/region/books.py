"""A region's entries about intervals, and the names of its transactions and events.

Key                              entry
parameters                       Parameters
resource/<name>                  Resource
gate                             the last interval whose gate is closed
target                           the interval whose gate the stepper wants to close
offer/<interval><name>           OwnOffer; kept until the interval has its schedule
scheduled                        the topic of the last schedule
for_positions                    ForPositions of the last schedule, if its transfer has such a part
last_losses                      ScheduledLosses of the last coupled schedule
refunds                          Refunds of the last interval in which a holder could not deliver its reserve
shares                           PlannedShares of the last interval whose plan has any
sold_power                       SoldPositions of the last interval with day-ahead prices
shed                             the demand that the last schedule sheds, in W (16 bytes); only without a stepper
schedule/<interval><name>        Position (schedule and bill); kept as long as late readings can correct the bill
limit_rules                      LimitRules, if schedules give limits to connections
limits/<interval><name>          LimitOrder of the connection with this first resource; kept like the schedule
period/<interval>                Period; written at gate closure, and kept like the schedule
flows/<interval>                 `Flows.step_s` in 8 bytes, if the interval's bill has flows; kept like the schedule
flows/<interval><name>           Flows with the one row of this resource
wants_flows/<name>               the time from which contracts need a resource's flows, in 8 bytes
version_<number>                 the first interval whose gate closed under this protocol version, from 3 on
since/<name>                     the first interval of a resource that was connected while the market ran
loss_surplus/<interval>          the surplus of marginal loss prices (16 bytes); kept until the first bill
stated/<topic>                   present once this TIES, ACCEPT or REPAY statement has been applied; prevents a replay
owed/<owner> 0x00 <asset>        what the region still owes the owner (16 bytes); negative if the owner is in debt

`charges`, `forecasts`, `silence`, `suspension`, `feeder_books`, `region_ties`, `region_outages`, `region_grids` and
`conduct/` list more entries.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from coordinator.escrow.chain.books import RegionLedger
from coordinator.escrow.chain.handlers import ESCROW_REGION
from coordinator.escrow.chain.money import money, money_key
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.interval.chain.region_grids import RegionGrids
from coordinator.interval.chain.region_outages import RegionOutages
from coordinator.interval.chain.region_records import (
    Parameters,
    Position,
    Resource,
)
from coordinator.interval.chain.region_ties import RegionTies
from coordinator.interval.conduct.scores import RegionScores
from coordinator.interval.conduct.suspects import RegionSuspects
from coordinator.interval.statements.connection_limits import LimitOrder, LimitRules
from coordinator.interval.statements.positions import ForPositions, Refunds, SoldPositions
from coordinator.interval.statements.responders import PlannedShare, PlannedShares
from coordinator.interval.statements.schedules import (
    BillTotals,
    Curve,
    Flows,
    ScheduledLosses,
    scheduled_wh,
)
from coordinator.interval.statements.shipments import Channel
from coordinator.interval.statements.topics import (
    INTERVAL_BYTES,
    Interval,
    Topic,
    agreed_nonce,
    netting_nonce,
)
from coordinator.ledger.formats.codec import Height, Int64, Int128, Record, Uint32
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.registry import parameter, present_name, protocol
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, Records, View, reading_context
from topology.grid import FEEDER
from topology.pickup import PowerRange

NAME = "interval_region"
PREFIX = NAME.encode() + b"/"
OFFERS, TARGET, OUTAGE, MANDATE = "interval_offers", "interval_target", "tie_outage", "mandate"
RULES, RESOURCE, CONNECTION = "interval_rules", "resource", "connection"
DISPATCH_EVENT, BILLED_EVENT, EXCHANGED_EVENT, NEW_OWNER_EVENT = "dispatch", "billed", "exchanged", "new_owner"
DELIVERED_EVENT, NEW_RULES_EVENT = "delivered", "new_rules"
GRID_CHANGE, GRID_EVENT = "grid_change", "grid_changed"
NEW_ENDS = "ties"
FOR_POSITIONS_KEY = b"for_positions"
LAST_LOSSES_KEY = b"last_losses"
REFUNDS_KEY = b"refunds"
SHARES_KEY = b"shares"
SOLD_POWER_KEY = b"sold_power"
SEALING_NAME, SEALED = "sealing", b"sealed/"
"""The name of the module for sealed offers, and the key prefix of offers that are still sealed.

After gate closure, sealed offers are opened. The schedule waits until no sealed offer is left. During this wait, owners
cannot change their agents.
"""
PARAMETERS_KEY, RESOURCE_KEY, GATE_KEY, TARGET_KEY = b"parameters", b"resource/", b"gate", b"target"
OFFER_KEY, SCHEDULED_KEY, SCHEDULE_KEY = b"offer/", b"scheduled", b"schedule/"
OWED_KEY, STATED_KEY = b"owed/", b"stated/"
PERIOD_KEY, SINCE_KEY = b"period/", b"since/"
SHED_KEY = b"shed"
SUSPENDED_KEY = b"suspended/"
_FIRST_NOTED_VERSION = 3
_FIRST_GATE_KEY = b"version_%d"
FLOWS_KEY, WANTS_FLOWS_KEY = b"flows/", b"wants_flows/"
LOSS_SURPLUS_KEY, LOSS_REFUND_EVENT = b"loss_surplus/", "loss_refund"
ROOM_EVENT = "room_paid"
STANDING_EVENT = "standing_offers"
CONNECTION_LIMITS, LIMIT_RULES_KEY, LIMITS_KEY, LIMITS_EVENT = "connection_limits", b"limit_rules", b"limits/", "limits"
LAST_GATE = "last_gate_s"
"""A parameter of the chains of a run: the start of its last interval."""
GATES_FOR_READINGS = "gates_for_readings"
"""A parameter of genesis, 1 or 2. With a stepper, a first bill waits for readings until this many more gates close."""
IN_TREE = "in_tree_of_groups"
"""A parameter of genesis. If it is there, the region's hub is part of a tree, whose grid cannot change."""
BILLING_PREFIXES = tuple(PREFIX + key for key in (PARAMETERS_KEY, GATE_KEY, SCHEDULE_KEY))
"""Prefixes of the entries that decide which bill is due. The decision also depends on meters and readings."""
PARAMETERS_PREFIX = PREFIX + PARAMETERS_KEY
RESOURCES_PREFIX = PREFIX + RESOURCE_KEY
"""Prefix of the resource entries. Billing watches them for new owners, since only the owner's meters count."""


@dataclass(frozen=True, slots=True)
class Billed(Record):
    """The event `billed`: a version of an interval's bill, and the sum that it paid to resources in micro-units."""

    interval: Interval
    version: Uint32
    paid: Int128


@dataclass(frozen=True, slots=True)
class Paid(Record):
    """The content of the events `exchanged`, `recovered`, `rent_paid`, `unopened`, `collected` and `loss_refund`.

    `amount` is what the neutral account receives for the interval, in micro-units.
    """

    interval: Interval
    amount: Int64


@dataclass(frozen=True, slots=True)
class OwnOffer(Record):
    """An offer and its owner. This owner is billed even if the resource is sold before the interval."""

    ADDED = 2
    owner: str
    curve: Curve
    lost_w: tuple[Int64, Int64] | None = None
    """As in the `Bid` of a feeder."""
    is_forecast: bool = False
    """True for a standing offer, which the chain makes for a resource without one."""


@dataclass(frozen=True, slots=True)
class Period(Record):
    """The time whose energy an interval's bill covers: from `from_s` to the end of the interval.

    `from_s` is the end of the previous schedule, so energy that flowed without a schedule is billed with the next one.
    A gap between two readings is filled if it lasts at most `reach_s`.
    """

    from_s: Height
    reach_s: Height
    gate_height: Height
    gate_time_s: Height


def gaps_before(interval: Interval, period: Period, step_s: int) -> list[Interval]:
    """Divide the time without a schedule before an interval into parts of `step_s` seconds."""
    starts_s = range(period.from_s, interval.start_s, step_s)
    return [Interval(start_s, min(step_s, interval.start_s - start_s)) for start_s in starts_s]


@dataclass(frozen=True, slots=True)
class RegionIntervals:
    """The region's entries about intervals. Anyone may read them; only the handlers of this package write them."""

    context: Context
    records: Records = field(init=False, repr=False, compare=False)
    """The entries of this module."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "records", Records(self.context.view, PREFIX))

    @staticmethod
    def of(view: View) -> RegionIntervals:
        """Return the entries in a state, for reading."""
        return RegionIntervals(reading_context(view))

    @property
    def escrow(self) -> RegionLedger:
        """The books of the escrow protocol on the same chain."""
        return RegionLedger(self.context.of_module(ESCROW_REGION.prefix))

    @property
    def parameters(self) -> Parameters:
        """The current parameters."""
        parameters = self.records.find(PARAMETERS_KEY, Parameters)
        assert parameters is not None, "genesis writes the parameters of intervals"
        return parameters

    @property
    def gate(self) -> Interval | None:
        """The last interval whose gate is closed."""
        return self.records.find(GATE_KEY, Interval)

    @property
    def target(self) -> Interval | None:
        """The interval whose gate the stepper wants to close."""
        return self.records.find(TARGET_KEY, Interval)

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
        return self.records.find(RESOURCE_KEY + name.encode(), Resource)

    def resources(self) -> dict[str, Resource]:
        """Return all resources by name, in the byte order of their names."""
        entries = self.records.items(RESOURCE_KEY)
        return {key[len(RESOURCE_KEY) :].decode(): Resource.decode(value) for key, value in entries}

    def offers(self, interval: Interval) -> dict[str, Curve]:
        """Return the offers for an interval, by resource."""
        prefix = OFFER_KEY + interval.encode()
        return {key[len(prefix) :].decode(): OwnOffer.decode(value).curve for key, value in self.records.items(prefix)}

    def own_offers(self, interval: Interval) -> dict[str, Curve]:
        """Return the offers without those that are only forecasts."""
        return self._offers(interval, is_forecast=False)

    def standing_offers(self, interval: Interval) -> dict[str, Curve]:
        """Return the offers that the chain has made from forecasts."""
        return self._offers(interval, is_forecast=True)

    def _offers(self, interval: Interval, *, is_forecast: bool) -> dict[str, Curve]:
        prefix = OFFER_KEY + interval.encode()
        offers = ((key, OwnOffer.decode(value)) for key, value in self.records.items(prefix))
        return {key[len(prefix) :].decode(): offer.curve for key, offer in offers if offer.is_forecast == is_forecast}

    def stated_losses_w(self, interval: Interval) -> dict[str, PowerRange]:
        """Return the losses that feeders have stated with their offers for an interval, by resource."""
        prefix = OFFER_KEY + interval.encode()
        offers = ((key, OwnOffer.decode(value)) for key, value in self.records.items(prefix + FEEDER.encode()))
        return {key[len(prefix) :].decode(): offer.lost_w for key, offer in offers if offer.lost_w}

    def period(self, interval: Interval) -> Period | None:
        """Return the period of an interval. It has none if its gate closed under protocol version 1."""
        return self.records.find(PERIOD_KEY + interval.encode(), Period)

    def note_versions(self, gate: Interval) -> None:
        """Store this interval as the first of each protocol version that has come into force since the last gate."""
        for version in range(_FIRST_NOTED_VERSION, protocol(self.context.view).version + 1):
            if not self._closed_under(version, gate):
                self.records.put(_FIRST_GATE_KEY % version, gate.encode())

    def applies(self, rule: Rule, interval: Interval) -> bool:
        """Return whether a rule was in force when an interval's gate closed. For those of version 2, ask `period`."""
        assert rule.since >= _FIRST_NOTED_VERSION, f"chains do not note the first gate of {rule.name}"
        return self._closed_under(rule.since, interval)

    def in_force_from_s(self, rule: Rule) -> int | None:
        """Return the start of the first interval to which a rule `applies`, or None while the chain lacks the rule."""
        if (first := self.records.find(_FIRST_GATE_KEY % rule.since, Interval)) is not None:
            return first.start_s
        return self.first_open_s if rule.applies(self.context.view) else None

    def _closed_under(self, version: int, interval: Interval) -> bool:
        first = self.records.find(_FIRST_GATE_KEY % version, Interval)
        return first is not None and first <= interval

    def want_flows(self, resource: str, from_s: int) -> None:
        """Let a resource's bills have flows from a time on. Any module may call this."""
        key, value = WANTS_FLOWS_KEY + resource.encode(), from_s.to_bytes(8)
        self.records.put(key, min(value, self.records.get(key) or value))

    def wanting_flows(self, interval: Interval) -> set[str]:
        """Return the resources whose flows are needed in an interval's bill."""
        found = self.records.items(WANTS_FLOWS_KEY)
        return {key[len(WANTS_FLOWS_KEY) :].decode() for key, value in found if int.from_bytes(value) < interval.end_s}

    def gaps(self, interval: Interval) -> list[Interval]:
        """Return the times without a schedule for which an interval's bill has flows."""
        step_s = int.from_bytes(self.records.get(FLOWS_KEY + interval.encode()) or b"")
        period = self.period(interval) if step_s else None
        return [] if period is None else gaps_before(interval, period, step_s)

    def flows(self, interval: Interval, resource: str) -> tuple[tuple[int, int], ...]:
        """Return what a resource injected and withdrew in each of `gaps` and in the interval, or nothing."""
        found = self.records.find(FLOWS_KEY + interval.encode() + resource.encode(), Flows)
        return () if found is None else found.rows[0][1]

    def unoffered(self, interval: Interval) -> list[str]:
        """Return the resources that need a price in an interval's schedule, although they have made no offer."""
        if self.period(interval) is None:
            return []  # Protocol version 1 bills no resource without an offer.
        names = (key[len(RESOURCE_KEY) :] for key, _ in self.records.items(RESOURCE_KEY))
        offers = OFFER_KEY + interval.encode()
        silent = (name for name in names if self.records.get(offers + name) is None)
        return [name.decode() for name in silent if self.was_connected(name.decode(), interval)]

    def was_connected(self, resource: str, interval: Interval) -> bool:
        """Return whether a registered resource already existed in an interval."""
        return (self.records.find(SINCE_KEY + resource.encode(), Interval) or interval) <= interval

    def connected_from_s(self, resource: str) -> int:
        """Return the start of a registered resource's first interval, or 0 if it was there before the first gate."""
        first = self.records.find(SINCE_KEY + resource.encode(), Interval)
        return 0 if first is None else first.start_s

    def has_prices(self, interval: Interval | None = None) -> bool:
        """Return whether some resource has a schedule in this interval, or by default in any."""
        return any(self.records.items(SCHEDULE_KEY + (b"" if interval is None else interval.encode())))

    def has_schedule(self, gate: Interval) -> bool:
        """Return whether the last closed gate has its schedule."""
        last = self.scheduled_topic
        return last is not None and last.interval == gate

    def is_suspended(self, interval: Interval) -> bool:
        """Return whether an interval's market was suspended, so that the suspension price applies."""
        return self.records.get(SUSPENDED_KEY + interval.encode()) is not None

    @property
    def for_positions(self) -> ForPositions | None:
        """The part of the last schedule's transfer that is due to a day-ahead market, or None."""
        return self.records.find(FOR_POSITIONS_KEY, ForPositions)

    @property
    def last_losses(self) -> ScheduledLosses | None:
        """The losses of the last schedule. The next coupling begins with their flows."""
        return self.records.find(LAST_LOSSES_KEY, ScheduledLosses)

    def refunds_micro(self, gate: Interval) -> tuple[int, ...]:
        """Return the refunds for undeliverable reserve that the region gives in the coupling after a gate closure."""
        refunds = self.records.find(REFUNDS_KEY, Refunds)
        return refunds.amounts_micro if refunds is not None and refunds.interval == gate else ()

    def planned_shares(self, gate: Interval) -> tuple[PlannedShare, ...]:
        """Return what the plan says about the responders in the interval whose gate has closed."""
        shares = self.records.find(SHARES_KEY, PlannedShares)
        return shares.units if shares is not None and shares.interval == gate else ()

    def sold_positions(self, gate: Interval) -> SoldPositions | None:
        """Return the power that was sold a day ahead for the interval whose gate has closed."""
        sold = self.records.find(SOLD_POWER_KEY, SoldPositions)
        return sold if sold is not None and sold.interval == gate else None

    @property
    def shed_w(self) -> int:
        """The demand that the last schedule sheds. It is 0 with a stepper."""
        return int.from_bytes(self.records.get(SHED_KEY) or b"")

    @property
    def scheduled_topic(self) -> Topic | None:
        """The topic of the last schedule. Its attempt is `ALONE` if the region cleared its own market."""
        return self.records.find(SCHEDULED_KEY, Topic)

    def position(self, interval: Interval, resource: str) -> Position | None:
        """Return a resource's schedule and bill in an interval, or None."""
        return self.records.find(SCHEDULE_KEY + interval.encode() + resource.encode(), Position)

    def positions(self, interval: Interval) -> dict[str, Position]:
        """Return the schedules and bills of an interval, by resource."""
        prefix = SCHEDULE_KEY + interval.encode()
        return {key[len(prefix) :].decode(): Position.decode(value) for key, value in self.records.items(prefix)}

    @property
    def limit_rules(self) -> LimitRules | None:
        """The rules for the limits of connections, or None if schedules have no such limits."""
        return self.records.find(LIMIT_RULES_KEY, LimitRules)

    def limits(self, interval: Interval) -> list[LimitOrder]:
        """Return the limits of all connections in an interval."""
        return [LimitOrder.decode(value) for _, value in self.records.items(LIMITS_KEY + interval.encode())]

    @property
    def oldest_limits(self) -> Interval | None:
        """The first interval whose limits are still kept."""
        return next((Interval.of_key(key[len(LIMITS_KEY) :]) for key, _ in self.records.items(LIMITS_KEY)), None)

    def bill_totals(self, interval: Interval) -> BillTotals | None:
        """Return the sums of an interval's bills, or None while a bill is missing."""
        deviation_wh = energy_wh = 0
        for _, value in self.records.items(SCHEDULE_KEY + interval.encode()):
            position = Position.decode(value)
            if not position.version:
                return None
            deviation_wh += position.metered_wh - scheduled_wh(position.power_w, interval.duration_s)
            energy_wh += abs(position.metered_wh)
        return BillTotals(deviation_wh, energy_wh)

    @property
    def first_scheduled(self) -> Interval | None:
        """The oldest interval that still has schedules, or None if there is none."""
        keys = (key[len(SCHEDULE_KEY) :] for key, _ in self.records.items(SCHEDULE_KEY))
        return next(map(Interval.of_key, keys), None)

    def scheduled(self, after: Interval | None = None) -> list[Interval]:
        """Return the intervals that have schedules, in chronological order."""
        last = None if after is None else SCHEDULE_KEY + after.encode() + b"\xff"
        return list(self.intervals_under(SCHEDULE_KEY, last))

    def intervals_under(self, prefix: bytes, after: bytes | None) -> Iterator[Interval]:
        """Yield the intervals that follow a prefix in the keys `after` one. This reads one entry of each interval."""
        while found := next(self.records.items(prefix, after), None):
            encoded = found[0][len(prefix) :][:INTERVAL_BYTES]
            yield Interval.decode(encoded)
            after = prefix + encoded + b"\xff"

    def owed(self, owner: str) -> int:
        """Return how much the region still owes an owner, in micro-units. It is negative if the owner is in debt."""
        return money(
            self.records, money_key(OWED_KEY, present_name(self.context.view, owner).encode(), self.parameters.asset)
        )

    def total_owed(self) -> int:
        """Return the sum of `owed` over all participants, including former owners."""
        return sum(money(self.records, key) for key, _ in self.records.items(OWED_KEY))

    def nonce(self, interval: Interval) -> bytes:
        """Return the nonce of the interval's netting."""
        return netting_nonce(interval, self.parameters.topology, self.parameters.asset)

    @property
    def first_open_s(self) -> int:
        """UTC time in seconds at which the first interval with an open gate starts."""
        gate = self.gate
        return self.parameters.opens_s if gate is None else gate.end_s

    @property
    def readings_due_s(self) -> int:
        """With a stepper, the readings of all intervals that end by this time are due, and bills wait no longer."""
        gates, gate = int(parameter(self.context.view, GATES_FOR_READINGS) or 1), self.gate
        return self.parameters.opens_s if gate is None else gate.end_s - gates * gate.duration_s

    @property
    def last_gate(self) -> Interval | None:
        """The last interval of a run, once its gate is closed."""
        gate = self.gate
        return gate if gate and parameter(self.context.view, LAST_GATE) == str(gate.start_s) else None

    def is_settled(self, interval: Interval) -> bool:
        """Return whether the deadline for late readings of an interval has passed."""
        gate = self.gate
        return gate is not None and interval.end_s + reading_rules(self.context.view).late_limit_s < gate.start_s

    @property
    def outages(self) -> RegionOutages:
        """Changes of the breakers at the region's ends of tie-lines."""
        return RegionOutages(self.records)

    @property
    def grids(self) -> RegionGrids:
        """Changes of the region's own grid."""
        return RegionGrids(self.records)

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
        return RegionScores(self.records, self.parameters.opens_s if gate is None else gate.start_s, gate is not None)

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
