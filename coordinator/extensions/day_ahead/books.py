"""A region's entries about the day-ahead stage, and its transactions and events.

A day is an `Interval` that spans all intervals of a plan. It may begin at any interval. A new plan for the rest of a
day without prices ends that day early.

Key                     entry
model/<name>            Models of one resource: the latest that its owner has registered
plan/<day>              DayPlan; kept until its side payments are made and no later plan can continue it
joint/<day>             the same DayPlan as its operator has set it, if it has resources of feeders
feeder_day/<name> 0x00 <day>  the FeederDay that a feeder has registered; kept until the day is over
sent/<hash><day>        in a feeder: present for the Models of each resource that it has registered with its parent
bids/<day>              in a feeder: Models with the bids that share the position of its curve
released/<day><name>    the first interval in which the resource no longer follows the plan
failed/<day><feeder>    Failures that a feeder has reported for a sold day; in the feeder itself, without a name
rules/<day>             PlanRules, for a plan that was set under protocol version 4 or later
orders/<day><number>    Instructions, in the order of their arrival
shares/<day><start>     PlannedShares that the operator has set in place of those of a sold day
derate/<day><start><unit>  the available power that an owner has declared; a unit has its place in the plan
ranges/<day><start>     the lowest and highest power in the final offers of the holders of reserve
standby/<day><interval> the units on standby, with the prices of their final offers
of_feeder/<day><interval><name>  StatedReserve of a feeder that has positions on its own chain
fitted                  the last interval whose offers were fitted to a plan
unbilled                the last interval for which a region without resources has stated its sums
due/<interval>          present from its schedule to its first bill, if the interval's positions count; has its refund
billed/<interval>       Deliveries; kept until the side payments of the day are made
withdrawn/<day><owner>  the electricity in Wh that an owner's resources have withdrawn so far; kept as long
other/<day><carrier><owner>  the same for the other carriers of planned units, each as 8 bytes of its hash
paid/<day>              present once the side payments of the day are made
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Annotated

from coordinator.interval.statements.pools import StatedReserve
from coordinator.interval.statements.responders import PlannedShares
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Int64, Int128, Record, Size, Uint32
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Records, View
from coordinator.scheduling.bands import begun, state_after
from coordinator.scheduling.costs import shares_micro
from coordinator.scheduling.model import (
    INTERVALS_MAX,
    SECONDS_PER_HOUR,
    Assets,
    Directive,
    Output,
    Plan,
    Powers,
    Series,
    State,
    Store,
    Unit,
)
from coordinator.scheduling.pricing.availability import Derate
from coordinator.scheduling.pricing.result import Bid, Priced
from coordinator.scheduling.pricing.sharing import Sharing
from coordinator.scheduling.reserves import Holder
from coordinator.scheduling.splice import continuing, during, first_part
from coordinator.scheduling.storage import last_energies_wh, power_range_w
from topology.grid import ELECTRICITY, feeder_resource

NAME = "day_ahead"
PREFIX = NAME.encode() + b"/"
MODELS, PLAN, RELEASE = "day_ahead_models", "day_ahead_plan", "day_ahead_release"
FITTED_EVENT, RELEASED_EVENT, PAID_EVENT = "fitted_offer", "released", "side_payments"
MODEL_KEY, PLAN_KEY, RELEASED_KEY, FITTED_KEY = b"model/", b"plan/", b"released/", b"fitted"
BILLED_KEY, WITHDRAWN_KEY, PAID_KEY = b"billed/", b"withdrawn/", b"paid/"
OTHER_WITHDRAWN_KEY = b"other/"
SHARES_EVENT = "planned_shares"
SETTLED_EVENT, DUE_KEY = "settled_positions", b"due/"
INSTRUCT = "day_ahead_instructions"
INSTRUCTIONS_KEY = b"orders/"
NEW_SHARES_KEY = b"shares/"
DERATES = "day_ahead_derates"
DERATE_KEY = b"derate/"
RANGES_KEY = b"ranges/"
STANDBY_KEY = b"standby/"
FEEDER_RESERVE_KEY = b"of_feeder/"
FEEDER_RESERVE_EVENT = "feeder_reserve"
FEEDER_DAY = "day_ahead_feeder_day"
FEEDER_DAY_KEY = b"feeder_day/"
JOINT_KEY = b"joint/"
SHARING_BIDS_KEY = b"bids/"
PARENT_PLAN_EVENT = "plan_of_parent"
PARENT_INSTRUCTIONS_EVENT = "instructions_of_parent"
FAILURES = "day_ahead_failures"
FAILED_KEY = b"failed/"
SENT_KEY = b"sent/"
UNBILLED_KEY = b"unbilled"
RULES_EVENT = "plan_rules"
RULES_KEY = b"rules/"


@dataclass(frozen=True, slots=True)
class Models(Record):
    """The transaction `day_ahead_models`: the costs and limits of the signer's units and stores on one day.

    For a day with prices, it also has the `bids` of the signer's other resources, and the offers of reserve. The
    operator decides what these count for.
    """

    ADDED = 2
    day: Interval
    assets: Assets
    bids: tuple[Bid, ...] = ()
    holders: tuple[Holder, ...] = ()

    def singles(self) -> dict[str, Models]:
        """Return the models of each resource, by its name."""
        none = self.with_only(()).assets
        found = {one.name: Models(self.day, replace(none, units=(one,))) for one in self.assets.units}
        found |= {one.name: Models(self.day, replace(none, stores=(one,))) for one in self.assets.stores}
        found |= {one.name: self.with_only((one,)) for one in self.bids}
        return found | {
            one.name: replace(found[one.name], holders=(replace(one, counts_for=()),)) for one in self.holders
        }

    def with_only(self, bids: tuple[Bid, ...]) -> Models:
        """Return the same day with these bids, and nothing else."""
        return Models(self.day, replace(self.assets, units=(), stores=()), bids)

    def named(self, names: Container[str]) -> Models:
        """Return the models of these resources."""
        return self.selected(lambda name: name if name in names else None)

    def selected(self, new_name: Callable[[str], str | None]) -> Models:
        """Return the models of the resources that get a new name."""

        def renamed[Named: (Unit, Store, Bid, Holder)](models: Sequence[Named]) -> tuple[Named, ...]:
            return tuple(replace(model, name=name) for model in models if (name := new_name(model.name)) is not None)

        assets = replace(self.assets, units=renamed(self.assets.units), stores=renamed(self.assets.stores))
        return Models(self.day, assets, renamed(self.bids), renamed(self.holders))

    def ranges_w(self, number: int) -> dict[str, tuple[int, int]]:
        """Return the lowest and the highest power that a plan can give each resource in an interval."""
        units = {unit.name: (0, output.max_w if (output := unit.output(number)) else 0) for unit in self.assets.units}
        stores = {store.name: power_range_w(store, number) for store in self.assets.stores}
        return units | stores | {bid.name: (bid.output(number).min_w, bid.output(number).max_w) for bid in self.bids}

    def __add__(self, other: Models) -> Models:
        units = self.assets.units + other.assets.units
        assets = replace(self.assets, units=units, stores=self.assets.stores + other.assets.stores)
        return Models(self.day, assets, self.bids + other.bids, self.holders + other.holders)


def name_in_parent(feeder: str, resource: str) -> str:
    """Return the name that a feeder's resource has in its parent's plan."""
    return f"{feeder_resource(feeder)}/{resource}"


@dataclass(frozen=True, slots=True)
class FeederDay(Record):
    """The transaction `day_ahead_feeder_day`: what a feeder's operator registers in the parent's plan.

    `rest` has the expected curve of all else in the feeder, for each interval of the day and of its look-ahead. The
    plan must reach the feeder `gate_closure_s` before the day. On a day with prices, the owners' `bids` share the
    position of that curve. They stay on the feeder's chain.
    """

    models: Models
    rest: Annotated[tuple[Output, ...], Size(1, 2 * INTERVALS_MAX)]
    is_priced: bool
    gate_closure_s: Uint32
    bids: tuple[Bid, ...] = ()

    def curve(self, name: str) -> Bid:
        """Return the `rest` of the day as a bid."""
        return Bid(name, self.rest[: self.models.assets.count])

    def in_parent(self, feeder: str) -> Models:
        """Return the models as the parent names them. On a day with prices, the curve is the last bid."""
        models = self.models.selected(lambda name: name_in_parent(feeder, name))
        return replace(models, bids=(*models.bids, self.curve(feeder_resource(feeder)))) if self.is_priced else models


@dataclass(frozen=True, slots=True)
class PlanPrices(Record):
    """The planned prices of a day that is not sold ahead. Nothing is paid at them: they only guide the offers.

    Each unit, and then each store, has a price for each interval. A unit that its bands never hold has none.
    """

    micro_per_mwh: tuple[Series, ...]
    has_losses: bool


@dataclass(frozen=True, slots=True)
class DayPlan(Record):
    """The transaction `day_ahead_plan`. `reserve_w` is the region's share of the reserve that all regions need.

    A plan that is `priced` has the region's result of the day-ahead market. If the plan `expects_trade` with absent
    regions, nobody has agreed to the other side of its positions. They then guide the offers, but are not paid.
    Without `sharing`, the region bears its uplift alone. A joint plan also has resources of these `feeders`.
    `shares` has each unit that may pick up lost power, with its share in each interval.
    """

    ADDED = 6
    day: Interval
    assets: Assets
    plan: Plan
    reserve_w: Powers
    priced: Priced | None = None
    expects_trade: bool = False
    sharing: Sharing | None = None
    plan_prices: PlanPrices | None = None
    feeders: tuple[str, ...] = ()
    shares: tuple[tuple[str, tuple[Int64, ...]], ...] = ()

    @property
    def models(self) -> Models:
        """All that owners must have registered for this plan."""
        if self.priced is None:
            return Models(self.day, self.assets)
        book = self.priced.book
        return Models(self.day, self.assets, tuple(one for one in book.bids if one.name), book.reserves.holders)

    @property
    def intervals(self) -> list[Interval]:
        """The intervals of the day."""
        return self.intervals_of(self.assets.duration_s)

    def intervals_of(self, length_s: int) -> list[Interval]:
        """Return the market's intervals. They may be shorter than those of a priced plan."""
        return [Interval(start_s, length_s) for start_s in range(self.day.start_s, self.day.end_s, length_s)]

    @property
    def names(self) -> list[str]:
        """The names of the units, then those of the stores."""
        return names_of(self.assets)

    def until(self, end_s: int) -> DayPlan:
        """Return the first part of a plan without day-ahead prices."""
        passed = (end_s - self.day.start_s) // self.assets.duration_s
        prices = self.plan_prices
        return replace(
            self,
            day=Interval(self.day.start_s, end_s - self.day.start_s),
            assets=during(self.assets, range(passed)),
            plan=first_part(self.assets, self.plan, passed),
            reserve_w=self.reserve_w[:passed],
            shares=tuple((name, shares[:passed]) for name, shares in self.shares),
            plan_prices=prices and replace(prices, micro_per_mwh=tuple(own[:passed] for own in prices.micro_per_mwh)),
        )

    def assets_from(self, start_s: int, failed: Container[str]) -> Assets:
        """Return the assets of the rest of the day. A failed unit cannot run, and a failed store is left out."""
        passed = (start_s - self.day.start_s) // self.assets.duration_s
        later = during(self.assets, range(passed, self.assets.count))
        rest = continuing(later, self.assets, self.plan, passed, is_exact=False)
        units = (
            replace(own, outputs=(None,), before=State(False, 1)) if own.name in failed else own for own in rest.units
        )
        return replace(rest, units=tuple(units), stores=tuple(own for own in rest.stores if own.name not in failed))

    def is_replaced_by(self, rest: DayPlan, released: Container[str]) -> bool:
        """Return whether another plan is a new plan for the rest of this day, from the same models."""
        is_rest = self.day.start_s <= rest.day.start_s < self.day.end_s == rest.day.end_s
        is_banded = self.priced is None and rest.priced is None
        return is_rest and is_banded and rest.assets == self.assets_from(rest.day.start_s, released)

    def directives(self, name: str, length_s: int, instructions: Iterable[Instruction]) -> list[Directive]:
        """Return what a unit is to do in each of the market's intervals. The latest instruction counts."""
        parts = self.assets.duration_s // length_s
        directives = [Directive(is_on) for is_on in self.plan.units[self.names.index(name)].on for _ in range(parts)]
        for instruction in (instruction for instruction in instructions if instruction.resource == name):
            directive = Directive(instruction.on, instruction.setpoint_w, instruction.output)
            for start_s in range(instruction.start_s, instruction.end_s, length_s):
                directives[(start_s - self.day.start_s) // length_s] = directive
        return directives


@dataclass(frozen=True, slots=True)
class PlanRules(Record):
    """The event `plan_rules`. A day keeps the rules of the protocol version under which its plan was set."""

    version: Uint32 = 0

    def has(self, rule: Rule) -> bool:
        """Return whether a rule of version 4 or later applies to the day."""
        return self.version >= rule.since


@dataclass(frozen=True, slots=True)
class Instruction(Record):
    """A `Directive` for a unit from `start_s` to `end_s`, whatever its plan says.

    The uplift for an instruction stays in its region, unless it is `for_market`: it serves the demand of all regions.
    """

    ADDED = 1
    resource: str
    start_s: Int64
    end_s: Int64
    on: bool
    setpoint_w: Int64 | None = None
    output: Output | None = None
    for_market: bool = False


@dataclass(frozen=True, slots=True)
class Instructions(Record):
    """The transaction `day_ahead_instructions`: the operator starts, stops or holds units in real time.

    Each entry of `shares` replaces all shares that the plan has for its interval.
    """

    ADDED = 1
    instructions: tuple[Instruction, ...]
    shares: tuple[PlannedShares, ...] = ()


@dataclass(frozen=True, slots=True)
class Derates(Record):
    """The transaction `day_ahead_derates`: an owner declares the available power of units with reserve or a share."""

    derates: tuple[Derate, ...]


def feeder_day_key(feeder: str) -> bytes:
    return FEEDER_DAY_KEY + feeder.encode() + b"\0"


def names_of(assets: Assets) -> list[str]:
    """Return the names of the units, then those of the stores."""
    return [*(unit.name for unit in assets.units), *(store.name for store in assets.stores)]


@dataclass(frozen=True, slots=True)
class Release(Record):
    """The transaction `day_ahead_release`: a resource leaves all plans, for example because it has failed."""

    resource: str


@dataclass(frozen=True, slots=True)
class Failures(Record):
    """The letter `day_ahead_failures`: the units of a feeder that have sold power for a day, and now offer none."""

    day: Interval
    units: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Released(Record):
    """The event `released`: a resource does not follow the plan of a day from the interval `first` on."""

    day: Interval
    resource: str
    first: Interval


@dataclass(frozen=True, slots=True)
class SidePayment(Record):
    """A line of a day's side payments, in micro-units. A unit receives `amount`; for a consumer it is negative.

    A consumer's line has no `resource`, and sums up all resources of its owner that withdraw the `carrier`.
    A converter with several products has the value of each in `product_values`.
    """

    ADDED = 2
    owner: str
    amount: Int128
    resource: str = ""
    cost: Int128 = 0
    revenue: Int128 = 0
    withdrawn_wh: Int128 = 0
    carrier: str = ELECTRICITY
    product_values: tuple[tuple[str, Int128], ...] = ()

    def by_carrier(self, most_micro: int | None = None) -> dict[str, int]:
        """Return what the demand for each carrier pays of a unit's amount, or of the first `most_micro` of it."""
        values = dict(self.product_values) or {self.carrier: 1}
        amount = self.amount if most_micro is None else min(self.amount, most_micro)
        return dict(zip(values, shares_micro(amount, [*values.values()]), strict=True))


@dataclass(frozen=True, slots=True)
class SidePayments(Record):
    """The event `side_payments`. A day with many lines has several events."""

    day: Interval
    lines: tuple[SidePayment, ...]


@dataclass(frozen=True, slots=True)
class SettledLine(Record):
    """The `Payment` of a resource, in micro-units."""

    ADDED = 3
    resource: str
    day_ahead: Int128
    bought_back: Int128
    reserve: Int128
    reserve_charge: Int128
    reserve_cost: Int128
    missing_reserve_w: Int64 = 0
    forgone_margin: Int128 = 0
    room: Int128 = 0

    @property
    def total(self) -> int:
        return self.day_ahead + self.bought_back + self.reserve + self.reserve_charge + self.room


@dataclass(frozen=True, slots=True)
class Settled(Record):
    """The event `settled_positions`. An interval with many lines has several events."""

    interval: Interval
    lines: tuple[SettledLine, ...]


@dataclass(frozen=True, slots=True)
class Delivery(Record):
    """A unit's schedule in an interval, and the metered energy in its first bill.

    `earned` is what its position and its reserves have brought in besides, less the offered cost of these reserves.
    It would have earned the `forgone_margin` too, if it could have delivered all its reserve.
    A suspended schedule `is_instructed`. `product_values` has the value of each of a converter's several products.
    A unit on standby has the `standby_price` of its offer, in micro-units per MWh.
    """

    ADDED = 5
    owner: str
    power_w: Int64
    price: Int64
    metered_wh: Int64
    earned: Int128 = 0
    forgone_margin: Int128 = 0
    is_instructed: bool = False
    product_values: tuple[tuple[str, Int128], ...] = ()
    standby_price: Int64 | None = None

    @staticmethod
    def in_full(power_w: int, price: int, duration_s: int, earned: int = 0) -> Delivery:
        """Return the delivery of a unit in a study, which has neither owners nor meters."""
        return Delivery("", power_w, price, -(-power_w * duration_s // SECONDS_PER_HOUR), earned)


@dataclass(frozen=True, slots=True)
class Deliveries(Record):
    """The deliveries of an interval, in the order of the plan's units. A unit without a schedule has None."""

    units: tuple[Delivery | None, ...]


@dataclass(frozen=True, slots=True)
class DayAhead:
    """The entries of the module. Anyone may read them; only its handlers write them."""

    records: Records

    @staticmethod
    def of(view: View) -> DayAhead:
        """Return the entries in a state."""
        return DayAhead(Records(view, PREFIX))

    def days(self) -> list[Interval]:
        """Return the days that have a plan, in order."""
        return [Interval.of_key(key[len(PLAN_KEY) :]) for key, _ in self.records.items(PLAN_KEY)]

    def plan(self, day: Interval) -> DayPlan | None:
        """Return the plan of a day, or None."""
        return self.records.find(PLAN_KEY + day.encode(), DayPlan)

    def joint_plan(self, day: Interval) -> DayPlan | None:
        """Return the plan of a day with the resources of the region's feeders, or None."""
        return self.records.find(JOINT_KEY + day.encode(), DayPlan) or self.plan(day)

    def feeder_days(self, day: Interval) -> dict[str, FeederDay]:
        """Return what each feeder has registered for a day, or else for the longer day of which it is the rest."""
        found = {}
        for key, value in self.records.items(FEEDER_DAY_KEY):
            feeder, _, sent_day = key.removeprefix(FEEDER_DAY_KEY).partition(b"\0")
            if (sent := Interval.of_key(sent_day)).start_s <= day.start_s and sent.end_s == day.end_s:
                found[feeder.decode()] = FeederDay.decode(value)
        return found

    def plan_at(self, time_s: int) -> DayPlan | None:
        """Return the plan that covers a time, or None."""
        return next((self.plan(day) for day in self.days() if day.start_s <= time_s < day.end_s), None)

    def released(self, day: Interval, name: str) -> Interval | None:
        """Return the first interval in which a resource no longer follows the plan of a day, or None."""
        return self.records.find(RELEASED_KEY + day.encode() + name.encode(), Interval)

    def released_names(self, day: Interval) -> list[str]:
        """Return the resources that have left the plan of a day."""
        prefix = RELEASED_KEY + day.encode()
        return [key[len(prefix) :].decode() for key, _ in self.records.items(prefix)]

    def failed_in_feeders(self, day: Interval) -> list[str]:
        """Return the units that feeders have reported as failed on a sold day, by their names in the joint plan."""
        entries = self.records.items(FAILED_KEY + day.encode())
        return [name for _, value in entries for name in Failures.decode(value).units]

    def rules(self, day: Interval) -> PlanRules:
        """Return the rules of a planned day."""
        return self.records.find(RULES_KEY + day.encode(), PlanRules) or PlanRules()

    def instructions(self, day: Interval) -> list[Instruction]:
        """Return the operator's instructions for a day, in order."""
        stored = self.records.items(INSTRUCTIONS_KEY + day.encode())
        return [instruction for _, value in stored for instruction in Instructions.decode(value).instructions]

    def reserves_of_feeders(self, day: Interval, interval: Interval) -> dict[str, StatedReserve]:
        """Return what feeders have stated about their reserve in an interval, by the names of their resources."""
        entries = self.records.items(FEEDER_RESERVE_KEY + day.encode() + interval.encode())
        return {stated.resource: stated for stated in (StatedReserve.decode(value) for _, value in entries)}

    def models(self, day: Interval, duration_s: int) -> Models:
        """Return all that is registered for a day with intervals of this length, by name."""
        registered = (Models.decode(value) for _, value in self.records.items(MODEL_KEY))
        found = [one for one in registered if (one.day, one.assets.duration_s) == (day, duration_s)]
        units = tuple(unit for one in found for unit in one.assets.units)
        stores = tuple(store for one in found for store in one.assets.stores)
        bids, holders = tuple(bid for one in found for bid in one.bids), tuple(h for one in found for h in one.holders)
        return Models(day, Assets(day.duration_s // duration_s, duration_s, units, stores), bids, holders)

    def assets(self, day: Interval, duration_s: int) -> Assets:
        """Return the units and stores that are registered for a day, by name.

        If a plan ends as the day begins, they begin in the state in which that plan leaves them.
        """
        registered = self.models(day, duration_s).assets
        units, stores = {one.name: one for one in registered.units}, {one.name: one for one in registered.stores}
        earlier = self.plan_at(day.start_s - 1)
        if earlier is not None and (earlier.day.end_s, earlier.assets.duration_s) == (day.start_s, duration_s):
            self._continue(earlier, units, stores)
        return Assets(day.duration_s // duration_s, duration_s, tuple(units.values()), tuple(stores.values()))

    def _continue(self, earlier: DayPlan, units: dict[str, Unit], stores: dict[str, Store]) -> None:
        kept = {name for name in earlier.names if self.released(earlier.day, name) is None}
        begin = begun if Rule.EASED_FIRST_STATE.applies(self.records.view) else _begun_before_v3
        for unit, planned in zip(earlier.assets.units, earlier.plan.units, strict=True):
            if unit.name in kept and unit.name in units:
                units[unit.name] = begin(units[unit.name], state_after(unit, planned))
        for store, last_wh in zip(earlier.assets.stores, last_energies_wh(earlier.assets, earlier.plan), strict=True):
            if store.name in kept and store.name in stores:
                left_wh = max(last_wh, 0)
                stores[store.name] = replace(stores[store.name], initial_wh=min(left_wh, stores[store.name].max_wh))


def _begun_before_v3(unit: Unit, state: State) -> Unit:
    """Return a unit in a state, even if its model cannot go on from it."""
    return replace(unit, before=state)
