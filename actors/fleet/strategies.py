"""Strategies: classes that researchers write to decide what units offer.

A strategy is a class with a method `offer`. In each interval, this method gets a `Unit` and returns steps of power in
MW, each with its price in money per MWh. The following strategy adds a mark-up to the cost of its unit, and raises the
mark-up until the unit sells nothing:

    # bidding.py, beside the scenario
    class MarkUp:
        def __init__(self, step=5):
            self.step = step
            self.mark_up = 0

        def offer(self, unit):
            return [(power_mw, price + self.mark_up) for power_mw, price in unit.cost]

        def operate(self, result):  # optional: called after each interval
            self.mark_up += self.step if result.power_mw > 0 else -self.step

The scenario names the class, the units, and the arguments of `__init__`:

    strategies:
      - units: [steam, diesel]
        class: bidding:MarkUp
        parameters: {step: 2}

A store can have a strategy too. `unit.cost` then holds the offer that the store would make without a strategy.

Each unit, or each firm, has its own instance of the class, which can keep anything in its attributes. For random
choices, use `unit.random`: the offers are then the same whether the run uses one process or Ray. When an interrupted
run is resumed, it creates new instances and repeats all earlier calls of `offer` and `operate`. Repeating the calls
restores each instance's attributes.
"""

from __future__ import annotations

import inspect
import sys
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import cached_property
from importlib import import_module
from importlib.util import find_spec
from itertools import accumulate, pairwise
from math import copysign, inf, isfinite
from pathlib import Path
from random import Random
from types import ModuleType
from typing import Any, Literal, Protocol, overload

from actors.fleet.errors import FleetError
from actors.fleet.minimums import NOTHING, is_block, minimum_cost_micro_per_mwh, with_block_as_step
from actors.fleet.plan import FleetPlan, PlannedStrategy, Position
from actors.fleet.production import per_mwh, profit
from coordinator.interval.statements.schedules import STEPS_MAX, Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO, MarketRules, Step
from coordinator.scheduling.model import MILLION, SECONDS_PER_HOUR
from gridaccord_base.copies import SharedByCopies
from gridaccord_base.text import suggestion
from topology.units import W_PER_MW, watts

Steps = Sequence[tuple[float, float]]
"""Steps of an offer: power in MW, and price in money per MWh. The power is positive to sell and negative to buy."""
PACKED = "packed_object"
"""The name of a generated module that holds the copy of a program's class or object."""
_FORECAST_S = 24 * SECONDS_PER_HOUR
_USUAL_RULES = MarketRules()
_BELOW_LOST_LOAD_PER_MWH = 0.0001
_ANCHOR_MW = 2.0**-30
"""A strategy sees the anchor of a store as a step of a milliwatt, so that it marks the anchor up like any offer."""


@dataclass(frozen=True, slots=True)
class Result:
    """The result of a unit in one interval."""

    start: datetime
    """Start of the interval, in UTC."""
    price: float
    """LMP at the unit's bus in money per MWh, or the price of a study's pricing rule. It is 0 without a schedule."""
    power_mw: float
    """Dispatch: the power that the unit injected. Negative power is withdrawal."""
    profit: float
    """The settled profit, as in a study's `profits`. A day's starts and uplift count in its last interval."""
    name: str = ""
    """The unit. The strategy of a firm gets a result for each of its units."""


@dataclass(frozen=True, slots=True)
class Unit:
    """The information that a strategy gets about its unit before each interval."""

    name: str
    start: datetime
    """Start of the interval, in UTC."""
    hours: float
    """Length of the interval."""
    cost: Steps
    """The available power as offer steps, each at its true cost. Units without a strategy offer these steps."""
    fixed_mw: float
    """Power that the unit injects at any price, in addition to its offer. Negative power is withdrawal."""
    past: Sequence[Result]
    """The results of all earlier intervals."""
    random: Random
    """Random numbers that depend only on the scenario's seed and the unit."""
    stage: Literal["day_ahead", "real_time"] = "real_time"
    """With the key `day_ahead`, a unit first offers for each interval of the next day. `cost` is then a forecast."""
    forecast_mw: float | None = None
    """With `day_ahead`: the most power that the forecast gives the unit, including `fixed_mw`."""
    position_mw: float = 0.0
    """In real time: the power that the unit has sold a day ahead. It buys back what it does not deliver."""
    day_ahead_price: float | None = None
    """In real time: the price at which the unit has sold its position."""
    price_forecast: Sequence[float] = field(default=(), repr=False, compare=False)
    """The prices at the unit's bus in this interval and the next 24 hours, if all offer at cost and no store trades."""
    firm: Mapping[str, Steps] = field(default_factory=dict, repr=False, compare=False)
    """The `cost` of each unit for which this object offers, by its name."""
    is_preview: bool = False
    """Whether a plan asks a copy of the object what it would offer. Nothing that the copy learns is kept."""
    minimum_cost: float = 0.0
    """The true cost of the unit's minimum power, per MWh. A `UnitOffer` can ask another price for it."""

    @property
    def available_mw(self) -> float:
        """The maximum total power that an offer may sell."""
        return sum(max(0.0, power_mw) for power_mw, _ in self.cost)


@dataclass(frozen=True, slots=True)
class UnitOffer:
    """The steps of a strategy, with a price of its own for the unit's minimum power."""

    steps: Steps
    minimum_price: float
    """In money per MWh. The market weighs this price when it decides if the unit runs."""


class Withheld(tuple[tuple[float, float], ...]):
    """An offer without steps, which says that the whole unit is withheld, including its minimum power."""


class Strategy(Protocol):
    """The methods of a strategy. A class needs no base class, and may omit `operate`. A subclass may omit both."""

    def offer(self, unit: Unit) -> Steps | UnitOffer:
        """Return the steps to offer in the next interval, in any order. To withhold power, leave it out.

        To withhold the whole unit, return `Withheld()`.
        """
        return unit.cost

    def operate(self, result: Result) -> None:
        """Receive the result of an interval."""
        return None


@dataclass(frozen=True, slots=True)
class LiveStrategy(PlannedStrategy):
    """A strategy whose object exists already, in this process."""

    made: Any = None

    @staticmethod
    def of(unit: str, made: object, firm: tuple[str, ...] = ()) -> LiveStrategy:
        kind = type(made)
        return LiveStrategy(unit, kind.__module__, kind.__name__, {}, firm=firm, prices_minimum=True, made=made)


class UserObject:
    """Wraps a user's object. Its exceptions become FleetErrors that show the file, line, unit and interval.

    If the strategy's module is a file beside the scenario, each unit loads its own copy. Units then share no global
    variables, even if they run in the same process.
    """

    def __init__(self, given: PlannedStrategy, method: str) -> None:
        """Raises FleetError if there is no such class with this method, or if the object cannot be made."""
        self._given = given
        if isinstance(given, LiveStrategy):
            self.made, self._file = given.made, _file_of(given.made, method)
            return
        self._file = _file(given)
        with self.errors_named():
            module = _module(given, self._file)
        kind: Any = getattr(module, given.class_name, None)
        if not hasattr(kind, method):
            known = [name for name, value in vars(module).items() if hasattr(value, method)]
            problem = f"there is no class {given.class_name} with a method `{method}`"
            raise FleetError(f"strategy {self._file}: {problem}{suggestion(given.class_name, known)}")
        is_packed = given.module == PACKED
        self._file = _file_of(kind, method) if is_packed else self._file
        with self.errors_named():
            self.made = kind if is_packed and not isinstance(kind, type) else kind(**deepcopy(given.parameters))

    @contextmanager
    def errors_named(self, start: datetime | None = None) -> Iterator[None]:
        """Turn each error of the user's code into a FleetError."""
        try:
            yield
        except Exception as error:
            frames = [frame for frame in traceback.extract_tb(error.__traceback__) if frame.filename == self._file]
            line = error.lineno if isinstance(error, SyntaxError) else frames[-1].lineno if frames else None
            place = Path(self._file).name if line is None else f"{Path(self._file).name}:{line}"
            when = "" if start is None else f", interval {start.isoformat()}"
            problem = " ".join(f"{type(error).__name__}: {error}".split())
            raise FleetError(f"strategy {place} (unit {self._given.unit}{when}): {problem}") from None


class UserStrategy(UserObject):
    """An object of a user's class that makes offers."""

    def __init__(self, given: PlannedStrategy) -> None:
        super().__init__(given, "offer")
        self._strategy: Strategy = self.made

    def offer(self, unit: Unit) -> Steps | UnitOffer:
        """Return the next offer, as numbers. Raises FleetError."""
        with self.errors_named(unit.start):
            offer = self._strategy.offer(unit)
            if isinstance(offer, Withheld):
                return Withheld()
            given = offer.steps if isinstance(offer, UnitOffer) else offer
            steps = [(float(power_mw), float(price)) for power_mw, price in given]
            return UnitOffer(steps, float(offer.minimum_price)) if isinstance(offer, UnitOffer) else steps

    def operate(self, result: Result) -> None:
        """Pass on the result of an interval, if the class defines `operate`. Raises FleetError."""
        if hasattr(self._strategy, "operate"):
            with self.errors_named(result.start):
                self._strategy.operate(result)


@dataclass(frozen=True, slots=True)
class Briefing(SharedByCopies):
    """What a strategy knows in advance about the intervals of real time, which last for `duration_s`.

    `firm_costs` takes the number of an interval, and returns the expected cost of each unit of the firm.
    `shown_starts_s` has the time in the case for each start that the market has moved.
    A unit adds its name to `empty_offers` if an empty list withholds its minimum. Its previews share that set.
    """

    duration_s: int = SECONDS_PER_HOUR
    prices_micro_per_mwh: Sequence[int] = ()
    firm_costs: Callable[[int], Mapping[str, Curve]] | None = None
    rules: MarketRules = _USUAL_RULES
    shown_starts_s: Mapping[int, int] = field(default_factory=dict)
    empty_offers: set[str] = field(default_factory=set)

    def start_of(self, interval: Interval) -> datetime:
        return datetime.fromtimestamp(self.shown_starts_s.get(interval.start_s, interval.start_s), UTC)


_NO_BRIEFING = Briefing()


class _PriceForecast(SharedByCopies, Sequence[float]):
    """Some of the expected prices, per MWh. They take a clearing each, so they are found only if they are read."""

    def __init__(self, prices_micro_per_mwh: Sequence[int], numbers: range) -> None:
        self._prices_micro_per_mwh = prices_micro_per_mwh
        self._numbers = numbers

    @cached_property
    def _prices(self) -> list[float]:
        return [self._prices_micro_per_mwh[number] / MICRO for number in self._numbers]

    def __len__(self) -> int:
        return len(self._numbers)

    @overload
    def __getitem__(self, place: int) -> float: ...

    @overload
    def __getitem__(self, place: slice) -> Sequence[float]: ...

    def __getitem__(self, place: int | slice) -> float | Sequence[float]:
        return self._prices[place]

    def __repr__(self) -> str:
        return repr(self._prices)


@dataclass(frozen=True, slots=True)
class MarkUps(SharedByCopies):
    """An agent's action, in micro-units per MWh: one mark-up, or one for each time of the day.

    `time_of_day` has the place in `micro_per_mwh` for the number of each interval.
    """

    micro_per_mwh: Sequence[int] = (0,)
    time_of_day: Sequence[int] = ()

    def at(self, number: int) -> int:
        return self.micro_per_mwh[self.time_of_day[number] if self.time_of_day else 0]


class StrategyOffers:
    """Asks a strategy for offers and tells it results, in the whole numbers of the market. Methods raise FleetError.

    `cost` is the true cost of the resource, and `sold` is its day-ahead position. `number` counts the intervals of the
    briefing. An agent adds `mark_ups` to the strategy's offer, or to the cost if there is no strategy.
    With `is_running`, `cost` is that of a committed unit if it runs. The offer of a withheld unit is then `NOTHING`.
    """

    def __init__(self, strategy: PlannedStrategy | None, random: Random, briefing: Briefing = _NO_BRIEFING) -> None:
        self.name = strategy.unit if strategy else ""
        self.user = UserStrategy(strategy) if strategy else None
        self._prices_minimum = strategy is None or strategy.prices_minimum
        self._random = random
        self._briefing = briefing
        self.past: list[Result] = []
        self.mark_ups = MarkUps()
        self.is_preview = False

    def offer(
        self,
        interval: Interval,
        cost: Curve,
        sold: Position | None,
        number: int = 0,
        firm_costs: Mapping[str, Curve] | None = None,
        *,
        is_running: bool = False,
    ) -> Curve:
        """Return the offer for real time. `firm_costs` replaces the expected ones."""
        if self.user is None:
            return self._marked_up(self.shown(cost, is_running), cost, number, is_running)
        unit = self._unit(interval, cost, number, is_running, firm_costs)
        if sold is not None:
            unit = replace(
                unit,
                forecast_mw=sold.forecast_w / W_PER_MW,
                position_mw=sold.power_w / W_PER_MW,
                day_ahead_price=per_mwh(sold.price),
            )
        return self._asked(self.user, unit, cost, number, is_running)

    def offer_ahead(self, interval: Interval, cost: Curve, number: int = 0, *, is_running: bool = False) -> Curve:
        """Return the offer for the day-ahead market."""
        if self.user is None:
            return self._marked_up(self.shown(cost, is_running), cost, number, is_running)
        unit = self._unit(interval, cost, number, is_running)
        unit = replace(unit, stage="day_ahead", forecast_mw=cost.highest_w / W_PER_MW)
        return self._asked(self.user, unit, cost, number, is_running)

    def shown(self, cost: Curve, is_running: bool) -> Curve:
        """Return a cost as the strategy gets it."""
        return with_block_as_step(cost, self._briefing.rules) if is_running else cost

    def operate(self, interval: Interval, power_w: int, price: int, earned: float) -> None:
        """Pass on the power, the price and the profit of an interval."""
        if self.user is None:
            return
        start = self._briefing.start_of(interval)
        result = Result(start, per_mwh(price), power_w / W_PER_MW, earned, self.name)
        self.user.operate(result)
        self.past.append(result)

    def _unit(
        self, interval: Interval, cost: Curve, number: int, is_running: bool, costs: Mapping[str, Curve] | None = None
    ) -> Unit:
        briefing = self._briefing
        if costs is None:
            costs = briefing.firm_costs(number) if briefing.firm_costs else {}
        stop = min(number + max(_FORECAST_S // briefing.duration_s, 1), len(briefing.prices_micro_per_mwh))
        numbers = range(number, stop, max(interval.duration_s // briefing.duration_s, 1))
        shown = self.shown(cost, is_running)
        steps = _signed_steps(shown)
        return Unit(
            self.name,
            briefing.start_of(interval),
            interval.duration_s / SECONDS_PER_HOUR,
            steps,
            idle_power_w(shown) / W_PER_MW,
            tuple(self.past),
            self._random,
            price_forecast=_PriceForecast(briefing.prices_micro_per_mwh, numbers),
            firm={name: _signed_steps(curve) for name, curve in costs.items()} | {self.name: steps},
            is_preview=self.is_preview,
            minimum_cost=minimum_cost_micro_per_mwh(cost, briefing.rules) / MICRO if cost.fixed_w > 0 else 0.0,
        )

    def _asked(self, user: UserStrategy, unit: Unit, cost: Curve, number: int, is_running: bool) -> Curve:
        answer = user.offer(unit)
        steps = answer.steps if isinstance(answer, UnitOffer) else answer
        rules = self._briefing.rules
        steps = _stopped_at_limits(steps, unit.cost, rules)
        problem = _problem(steps, unit, rules)
        if isinstance(answer, UnitOffer):
            problem = problem or _problem([(0.0, answer.minimum_price)], unit, rules)
            if not self._prices_minimum:
                problem = "a gateway offers a unit's minimum at cost, and takes no `minimum_price`; return only steps"
        if problem:
            raise FleetError(f"strategy of unit {self.name}, interval {unit.start.isoformat()}: {problem}")
        steps = _before_shedding(steps, rules)
        fixed_w = idle_power_w(cost) - watts(_bought_mw(steps))
        offer = Curve(fixed_w, _in_whole_numbers(steps), cost.fixed_cost_micro_per_h)
        if _trades_at_anchor(cost):
            anchors = (round(price * MICRO) for power_mw, price in steps if abs(power_mw) == _ANCHOR_MW)
            offer = offer.anchored_at(next(anchors, None))
        elif (steps or not unit.cost) and len(offer.steps) < STEPS_MAX:
            offer = offer.anchored_at(cost.anchor_micro_per_mwh)
        if isinstance(answer, UnitOffer):
            return self._marked_up(offer, cost, number, is_running, round(answer.minimum_price * MICRO))
        if is_running and cost.fixed_w > 0 and not (offer.steps if is_block(cost) else steps):
            if not (steps or isinstance(answer, Withheld)):
                self._briefing.empty_offers.add(self.name)
            return NOTHING
        return self._marked_up(offer, cost, number, is_running)

    def _marked_up(
        self, offer: Curve, cost: Curve, number: int, is_running: bool, minimum_micro_per_mwh: int | None = None
    ) -> Curve:
        """Add the agent's mark-up to all prices. A minimum without a price gets the whole mark-up of the first step."""
        rules = self._briefing.rules
        steps = offer.steps
        if mark_up := self.mark_ups.at(number):
            steps = tuple(Step(width_w, rules.capped(price + mark_up)) for width_w, price in steps)
            if not _trades_at_anchor(cost):
                steps = replace(offer, steps=steps).anchored_at(offer.anchor_micro_per_mwh).steps
        if cost.fixed_w <= 0 or not self._prices_minimum:
            return Curve(offer.fixed_w, steps, offer.fixed_cost_micro_per_h)
        added_micro_per_mwh = 0
        if minimum_micro_per_mwh is not None:
            added_micro_per_mwh = minimum_micro_per_mwh + mark_up - minimum_cost_micro_per_mwh(cost, rules)
        elif steps and (true_steps := self.shown(cost, is_running).steps):
            added_micro_per_mwh = steps[0].price_micro_per_mwh - true_steps[0].price_micro_per_mwh
        fixed_cost = cost.fixed_cost_micro_per_h + added_micro_per_mwh * cost.fixed_w // MILLION
        return Curve(cost.fixed_w, () if is_block(cost) else steps, fixed_cost)


def scheduled_margin(interval: Interval, cost: Curve, sold: Position | None, power_w: int, price: int) -> float:
    """Return what a schedule and a position earn beyond the cost. A device on a chain knows no more before its bill."""
    per_h = profit(cost, power_w, per_mwh(price))
    if sold is not None:
        per_h += sold.power_w / W_PER_MW * per_mwh(sold.price - price) + sold.reserve_micro_per_h / MICRO
    return per_h * (interval.duration_s / SECONDS_PER_HOUR)


def in_micro_units(money: float) -> float:
    """Round money, so that the noise of floats lets no learner choose differently in a study and in its run."""
    return round(money * MICRO) / MICRO


def idle_power_w(cost: Curve) -> int:
    """Return the power of a resource that neither buys nor sells."""
    return max(cost.fixed_w, min(0, cost.fixed_w + sum(step.width_w for step in cost.steps)))


def _signed_steps(curve: Curve) -> Steps:
    """Return a curve's offer steps as (MW, price) pairs. The power is positive for selling and negative for buying."""
    found, start_w = [], curve.fixed_w
    for width_w, price in curve.steps:
        bought_w = min(width_w, max(0, -start_w))
        found += [(power_w / W_PER_MW, price / MICRO) for power_w in (-bought_w, width_w - bought_w) if power_w]
        if not width_w and _trades_at_anchor(curve):
            found.append((copysign(_ANCHOR_MW, start_w), price / MICRO))
        start_w += width_w
    return found


def _trades_at_anchor(cost: Curve) -> bool:
    """Return whether a store offers to trade at its expected price. Only then may a mark-up move its anchor."""
    expected = cost.anchor_micro_per_mwh
    if expected is None or _USUAL_RULES.is_scarcity(expected):
        return False
    return cost.fixed_w + sum(width_w for width_w, price in cost.steps if price <= expected) != idle_power_w(cost)


def _bought_mw(steps: Steps) -> float:
    return sum(max(0.0, -power_mw) for power_mw, _ in steps)


def _stopped_at_limits(steps: Steps, cost: Steps, rules: MarketRules) -> Steps:
    """Cut prices at the cap or the floor, if the resource's own offer goes at least halfway to that limit.

    A store uses such prices for energy that it must keep or get rid of, so an ordinary mark-up would pass the limit.
    For other offers, a price beyond the limits remains an error.
    """
    floor = rules.price_floor_micro_per_mwh / MICRO
    cap = rules.price_cap_micro_per_mwh / MICRO
    lowest = floor if any(price <= floor / 2 for _, price in cost) else -inf
    highest = cap if any(price >= cap / 2 for _, price in cost) else inf
    return [(power_mw, min(max(price, lowest), highest) if isfinite(price) else price) for power_mw, price in steps]


def _before_shedding(steps: Steps, rules: MarketRules) -> Steps:
    """Move prices at the value of lost load just below it. In a tie, the market would shed demand beside idle power."""
    lost_micro_per_mwh = rules.value_of_lost_load_micro_per_mwh
    return [
        (power_mw, price - _BELOW_LOST_LOAD_PER_MWH if round(price * MICRO) == lost_micro_per_mwh else price)
        for power_mw, price in steps
    ]


def _problem(steps: Steps, unit: Unit, rules: MarketRules) -> str:
    """Return what is wrong with the steps of an offer, or an empty string."""
    # A study widens the usual limits if a unit's cost needs that.
    lowest = min(rules.price_floor_micro_per_mwh, _USUAL_RULES.price_floor_micro_per_mwh) / MICRO
    highest = max(rules.price_cap_micro_per_mwh, _USUAL_RULES.price_cap_micro_per_mwh) / MICRO
    if len(steps) > STEPS_MAX:
        return f"the offer has {len(steps)} steps; offer at most {STEPS_MAX}"
    for power_mw, price in steps:
        if not isfinite(power_mw):
            return f"a step of {power_mw:g} MW is invalid; offer a finite power"
        if not lowest <= price <= highest:
            return f"a price of {price:g} per MWh is out of range; offer {lowest:g} to {highest:g}"
    if watts(_bought_mw(steps)) > watts(_bought_mw(unit.cost)):
        return f"the offer buys {_bought_mw(steps):g} MW in total; buy at most {_bought_mw(unit.cost):g} MW"
    offered_mw, available_mw = sum(max(0.0, power_mw) for power_mw, _ in steps), unit.available_mw
    if watts(offered_mw) > watts(available_mw):
        return f"the offer sells {offered_mw:g} MW in total; offer at most {available_mw:g} MW"
    return ""


def _in_whole_numbers(steps: Steps) -> tuple[Step, ...]:
    """Return the offer steps in whole watts and micro-units, sorted by price.

    Rounding each step separately would let the errors add up, so this function rounds the cumulative power instead.
    """
    ordered = sorted(steps, key=lambda step: step[1])
    ends = [0, *(watts(end_mw) for end_mw in accumulate(abs(power_mw) for power_mw, _ in ordered))]
    pairs = zip(pairwise(ends), ordered, strict=True)
    made = [Step(end - start, round(price * MICRO)) for (start, end), (_, price) in pairs]
    return tuple(step for step in made if step.width_w)


def check_strategies(plan: FleetPlan) -> None:
    """Instantiate each strategy, so that errors appear before a run starts. Raises FleetError."""
    for resource in plan.entries:
        if resource.strategy is not None:
            UserStrategy(resource.strategy)


def _file(given: PlannedStrategy) -> str:
    """Return the module's file name as it appears in tracebacks. Raises FleetError if there is no such module."""
    if given.code is not None:
        return f"{given.module}.py"
    try:
        found = find_spec(given.module)
    except ImportError:
        found = None
    if found is None or found.origin is None:
        remedy = f"put {given.module}.py beside the scenario, or install the module"
        raise FleetError(f"strategy {given.module}:{given.class_name}: there is no module {given.module}; {remedy}")
    return found.origin


def _file_of(owner: object, method: str) -> str:
    """Return the file that defines the user's code of a class or object, as it appears in tracebacks."""
    methods = (inspect.unwrap(getattr(owner, name, len)) for name in (method, "operate"))
    files = (one.__code__.co_filename for one in methods if hasattr(one, "__code__"))
    return next((file for file in files if file != __file__), __file__)


def _module(given: PlannedStrategy, file: str) -> ModuleType:
    if given.code is None:
        return import_module(given.module)
    module = ModuleType(f"{given.module}:{given.unit}")
    # Register the module, because `@dataclass` looks it up in `sys.modules`.
    sys.modules[module.__name__] = module
    exec(compile(given.code, file, "exec"), vars(module))
    return module
