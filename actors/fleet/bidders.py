"""The offers of one resource, interval after interval. Each way of making offers has its own class.

Bidder     a load, or a unit that offers at cost; its offers are fixed in advance in the fleet's plan
Store      a store, whose offer follows from the value of its stored energy
Asking     a store that may be paid no more than it asks
Committed  a unit that has sold a day ahead, and moves within its ramps in real time
Strategic  a unit or store whose offers come from a user-defined class (`strategies`)

`number` is the index of an interval in the plan. Power is in W, and is positive for injection. A `price` is a
fixed-point number, as in schedules: its unit is 2**-20 micro-units per MWh.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from copy import copy, deepcopy
from dataclasses import replace
from itertools import pairwise
from random import Random

from actors.fleet import storage
from actors.fleet.plan import Course, FleetPlan, Planned, PlannedStore, PlannedStrategy, Position, Target
from actors.fleet.previews import Previews
from actors.fleet.store_offers import HELD_MICRO_PER_MWH, USUAL_RULES, needed_power_w, offer_from_target
from actors.fleet.strategies import Briefing, StrategyOffers, idle_power_w
from coordinator.commitment.bands import Band, within
from coordinator.commitment.model import MILLION, Output
from coordinator.commitment.storage import TOLERANCE_WH, energy_after_wh
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MarketRules, Step

_SECONDS_PER_HOUR = 3600
_WORD = 1 << 62
_SLIVER_W = 10
ANCHOR_W = 2


class Bidder:
    """A unit that offers at cost, or a load that bids for its demand. Other bidders override these methods."""

    _CHANGING: tuple[str, ...] = ()

    def __init__(self, curves: Sequence[Curve] | Mapping[int, Curve]) -> None:
        self.curves = curves

    def __deepcopy__(self, memo: dict[int, object]) -> Bidder:
        """Return a copy with its own state. The tables for all intervals never change, so copies share them."""
        memo[id(self)] = found = copy(self)
        vars(found).update({name: deepcopy(getattr(self, name), memo) for name in self._CHANGING})
        return found

    @property
    def stored_wh(self) -> float:
        """The stored energy."""
        return 0.0

    def offer(self, number: int) -> Curve:
        """Return the offer for the next interval. Each call for the same interval returns the same offer."""
        return self.curves[number]

    def cost(self, number: int) -> Curve:
        """Return the true cost of the power that the resource can have in the next interval."""
        return self.offer(number)

    def incurred_cost(self, number: int, power_w: int) -> Curve:
        """Return the cost that counts for the profit of the next interval, if the resource runs at this power."""
        return self.cost(number)

    def idle_w(self, number: int) -> int:
        """Return the power at which the resource runs if it gets no instruction."""
        return self.cost(number).fixed_w

    def operate(self, number: int, power_w: int, price: int) -> None:
        """Run the next interval at `power_w`, which must be within the offer. `price` is the LMP at the bus."""

    def state(self) -> list[int]:
        """Return the state that `resume` restores."""
        return []

    def resume(self, state: Sequence[int]) -> None:
        """Restore the bidder from the result of an earlier call to `state()`."""


class Store(Bidder):
    """A store. It buys when the price is below the future value of its energy, and sells when the price is above.

    `level` is its energy in thousandths of a watt-second, and `spilled_wh` what did not fit in the last interval.
    """

    _CHANGING = ("_target_in",)

    def __init__(
        self,
        plan: FleetPlan,
        store: PlannedStore,
        target_in: Callable[[int], Target] | None = None,
        rules: MarketRules = USUAL_RULES,
    ) -> None:
        """`target_in` replaces the store's `targets` while the look-ahead is still being made.

        With neither, the store plans alone, from the forecast in `plan`.
        """
        super().__init__(())
        if not (target_in or store.targets) and store.name in plan.forecast_micro_per_mwh:
            store = store.as_price_taker()
        self._store = store
        self._duration_s = plan.duration_s
        self._rules = rules
        self._target_in = target_in or (lambda number: store.targets[number])
        if store.is_price_taker:
            self._values = storage.values_of(store, plan.forecast_micro_per_mwh[store.name], plan.duration_s)
        self.begin_anew()

    def begin_anew(self) -> None:
        """Return to the first energy, as after a gap between typical days."""
        self.level = self._store.stored_wh * storage.UNITS_PER_WH
        self.spilled_wh = 0.0

    @property
    def stored_wh(self) -> float:
        """The stored energy."""
        return self.level / storage.UNITS_PER_WH

    def value_micro_per_mwh(self, number: int) -> int:
        """Return the marginal value of the stored energy, after the interval has been operated."""
        if not self._store.is_price_taker:
            return self._target_in(number).value_micro_per_mwh
        return next((value for _, high, value in self._values[number].spans if high >= self.level), 0)

    def targets(self, count: int) -> list[Target]:
        """Return the targets of the first intervals. A price taker has none."""
        return [] if self._store.is_price_taker else [*map(self._target_in, range(count))]

    def offer(self, number: int) -> Curve:
        """Return the store's offer, which depends on how full it is."""
        if self._store.is_price_taker:
            return storage.offer(self._store, number, self._values[number], self.level, self._duration_s)
        target = self._target_in(number)
        return offer_from_target(self._store, number, target, self.level, self._duration_s, self._rules)

    def incurred_cost(self, number: int, power_w: int) -> Curve:
        """Return the cost of fuel. The prices of a planned offer hold the store to its plan, and are no costs."""
        if self._store.is_price_taker:
            return self.cost(number)
        return Curve(power_w, (), (self._store.fuel_micro_per_mwh or 0) * power_w // MILLION)

    def idle_w(self, number: int) -> int:
        """Return the store's power without an instruction. It charges just enough to meet its owner's needs."""
        return needed_power_w(self._store, number, self._lowest_level(number), self.level, self._duration_s)

    def operate(self, number: int, power_w: int, price: int) -> None:
        """Change the stored energy."""
        self.level, spilled = storage.stored_and_spilled(self._store, number, self.level, power_w, self._duration_s)
        self.spilled_wh = spilled / storage.UNITS_PER_WH

    def go_to(self, number: int) -> None:
        """Continue with another interval, with at least the energy that the owner's needs require by then."""
        self.level = max(self.level, self._lowest_level(number - 1) if number else 0)

    def state(self) -> list[int]:
        """Return the stored energy, in two words if it does not fit into one."""
        return [self.level] if self.level < _WORD else [*divmod(self.level, _WORD)]

    def resume(self, state: Sequence[int]) -> None:
        """Restore the stored energy."""
        self.level = state[0] if len(state) == 1 else state[0] * _WORD + state[1]

    def _lowest_level(self, number: int) -> int:
        return self._values[number].least if self._store.is_price_taker else self._target_in(number).lowest_level


class Asking(Store):
    """A store under a pricing rule that may settle at its offer. It trades only at the price that it expects."""

    def offer(self, number: int) -> Curve:
        """Return an offer with no sale below the expected price, and no purchase for a later sale above it."""
        curve = super().offer(number)
        if self._store.is_price_taker:
            return curve
        expected = self._target_in(number).price_micro_per_mwh
        cap = self._rules.price_cap_micro_per_mwh
        least = min(expected, cap) - HELD_MICRO_PER_MWH
        most = max(expected, self._rules.price_floor_micro_per_mwh) + HELD_MICRO_PER_MWH
        can_sell = self._store.limits_in(number).discharge_w > 0
        steps = []
        begin_w = curve.fixed_w
        for width_w, price in curve.steps:
            bought_w = min(width_w, max(-begin_w, 0))
            # A bid at the cap is for energy that the market needs later.
            bid = min(price, most) if can_sell and price < cap else price
            steps += [Step(bought_w, bid), Step(width_w - bought_w, max(price, least))]
            begin_w += width_w
        fixed_cost = max(curve.fixed_w, 0) * least // MILLION
        return Curve(curve.fixed_w, tuple(step for step in steps if step.width_w), fixed_cost)


class Committed(Bidder):
    """A unit that has sold a day ahead. In real time, it offers the power that it can reach from its last output."""

    _CHANGING = ("curves", "course")

    def __init__(self, curves: Sequence[Curve] | Mapping[int, Curve], course: Course) -> None:
        super().__init__(curves)
        self.course = course
        self.last_w = course.before_w
        """The power in the last interval, if the unit ran."""

    def cost(self, number: int) -> Curve:
        """Return the cost within the ramps. Where a unit's limits have moved by more than its ramp, they win."""
        curve, ramps_w = self.curves[number], self.course.ramps_w
        if ramps_w is None:
            return curve
        position = self.course.positions[number]
        limits = Band(curve.fixed_w, curve.highest_w)
        band = limits
        spare_w = position.tolerance_w // 2
        if self.last_w is not None:
            low_w = self.last_w - ramps_w[1]
            high_w = self.last_w + ramps_w[0]
            if low_w - spare_w <= position.power_w <= high_w + spare_w:
                low_w = min(low_w, position.power_w - spare_w)
                high_w = max(high_w, position.power_w + spare_w)
            band = _clipped((low_w, high_w), band)
        if position.corridor_w:
            low_w, high_w = position.corridor_w
            band = _clipped((min(low_w, band.high_w - spare_w), max(high_w, band.low_w + spare_w)), band)
        return curve if band == limits else as_curve(within(as_output(curve), band))

    def offer(self, number: int) -> Curve:
        """Return the cost, at the prices to which the position holds the unit."""
        position = self.course.positions[number]
        curve = held(self.cost(number), position)
        return _anchored(curve, position) if position.anchors else curve

    def operate(self, number: int, power_w: int, price: int) -> None:
        """Note the output."""
        curve = self.curves[number]
        self.last_w = min(max(power_w, curve.fixed_w), curve.highest_w) if curve.highest_w else None

    def state(self) -> list[int]:
        """Return the last output, if there is one."""
        return [] if self.last_w is None else [self.last_w]

    def resume(self, state: Sequence[int]) -> None:
        """Restore the last output."""
        self.last_w = state[0] if state else None


class CommittedStore(Committed):
    """A store that has sold a day ahead in a stored run of release 0.4.0. It offers what its energy allows."""

    def __init__(self, curves: Sequence[Curve] | Mapping[int, Curve], course: Course, duration_s: int) -> None:
        super().__init__(curves, course)
        self._duration_s = duration_s
        self.energy_wh = course.stores[0].initial_wh if course.stores else 0

    def cost(self, number: int) -> Curve:
        """Return the offer within the energy. A position may miss that by a rounding error, as its plan may."""
        first, per_h = self._first(number), _SECONDS_PER_HOUR / self._duration_s
        model, place = self.course.stores[first], number - first
        kept_wh = self.energy_wh * model.kept_ppm // MILLION
        spare_w = (kept_wh - model.min_wh) * per_h + model.inflow_w[place]
        most_w = spare_w * model.discharge_ppm / MILLION if spare_w > 0 else spare_w * MILLION / model.charge_ppm
        low_w = -min(model.charge_w[place], int(max(model.max_wh - kept_wh, 0) * per_h * MILLION / model.charge_ppm))
        high_w = max(min(model.discharge_w[place], int(most_w)), low_w)
        at_w = min(max(self.course.positions[number].power_w, -model.charge_w[place]), model.discharge_w[place])
        if low_w - TOLERANCE_WH <= at_w <= high_w + TOLERANCE_WH:
            low_w, high_w = min(low_w, at_w), max(high_w, at_w)
        return replace(as_curve(within(as_output(self.curves[number]), Band(low_w, high_w))), fixed_cost_micro_per_h=0)

    def operate(self, number: int, power_w: int, price: int) -> None:
        """Change the stored energy."""
        first = self._first(number)
        model, place = self.course.stores[first], number - first
        self.energy_wh = max(energy_after_wh(model, place, self.energy_wh, power_w, self._duration_s), 0)

    def state(self) -> list[int]:
        """Return the stored energy."""
        return [self.energy_wh]

    def resume(self, state: Sequence[int]) -> None:
        """Restore the stored energy."""
        (self.energy_wh,) = state

    def _first(self, number: int) -> int:
        return max(first for first in self.course.stores if first <= number)


def _clipped(ends_w: tuple[int, int], limits: Band) -> Band:
    return Band(*(min(max(power_w, limits.low_w), limits.high_w) for power_w in ends_w))


def as_curve(output: Output) -> Curve:
    return Curve.of(output.offer("", ""))


def as_output(curve: Curve) -> Output:
    return Output.of(curve.offer("", ""))


def held(curve: Curve, position: Position) -> Curve:
    """Return an offer at the prices to which a position holds its unit.

    The unit gives up a few watts on the other side at nearly the same price. If the forecast is right and no other unit
    sets the price at its bus, that price is then the day-ahead price.
    """
    if not position.held:
        return curve
    at_w, edge_w = position.power_w, position.power_w + position.held * _SLIVER_W
    steps, begin_w = [], curve.fixed_w
    for width_w, price in curve.steps:
        cuts_w = {begin_w, begin_w + width_w, *(one for one in (at_w, edge_w) if 0 < one - begin_w < width_w)}
        for low_w, high_w in pairwise(sorted(cuts_w)):
            limit = position.held_micro_per_mwh + (HELD_MICRO_PER_MWH if low_w >= at_w else -HELD_MICRO_PER_MWH)
            if position.held < 0:
                steps.append(Step(high_w - low_w, max(price, limit) if low_w >= edge_w else price))
            else:
                steps.append(Step(high_w - low_w, min(price, limit) if high_w <= edge_w else price))
        begin_w += width_w
    return replace(curve, steps=tuple(steps))


def _anchored(curve: Curve, position: Position) -> Curve:
    """Return an offer that has the day-ahead price for a few watts on both sides of the position, even at a limit."""
    if not curve.fixed_w <= position.power_w <= curve.highest_w:
        return curve
    low_w = position.power_w - ANCHOR_W
    below = as_curve(within(as_output(curve), Band(min(curve.fixed_w, low_w), low_w)))
    above = as_curve(within(as_output(curve), Band(position.power_w + ANCHOR_W, curve.highest_w)))
    slivers = (Step(ANCHOR_W, position.held_micro_per_mwh + side * HELD_MICRO_PER_MWH) for side in (-1, 1))
    steps = sorted((*below.steps, *slivers, *above.steps), key=lambda step: step.price_micro_per_mwh)
    return replace(below, steps=tuple(steps))


class Strategic(Bidder):
    """A unit or store whose offers come from a user-defined class.

    `honest` is the bidder that the resource would use without a strategy. It provides the true cost and the limits.

    The saved state consists of the power and the price in each past interval. `resume` uses these values to replay all
    calls to the strategy, so the strategy object need not be saved.
    """

    _CHANGING = ("_honest", "strategy", "firm", "_state")

    def __init__(
        self,
        plan: FleetPlan,
        name: str,
        honest: Bidder,
        strategy: PlannedStrategy | None,
        running: Sequence[Curve] = (),
        briefing: Briefing | None = None,
    ) -> None:
        """Without a `strategy`, only an agent changes the offers.

        If a plan narrows the honest offers, the strategy offers for the costs `running`, and the plan narrows that.
        """
        super().__init__(())
        self._name = name
        self._honest = honest
        self._plan = plan
        self._running = running
        briefing = briefing or Briefing(plan.duration_s, plan.strategy_forecasts.get(name, ()))
        self.strategy = StrategyOffers(strategy, Random(plan.draw("strategy", name, 32)), briefing)
        self.firm: Sequence[Strategic] = ()
        self._offered: Curve | None = None
        self._state: list[int] = []

    @property
    def stored_wh(self) -> float:
        """The stored energy."""
        return self._honest.stored_wh

    def offer(self, number: int) -> Curve:
        """Return the strategy's offer. The strategy is called only once per interval. Raises FleetError."""
        if self._offered is None:
            for interval, cost in self._course.ahead.get(number, ()):
                later = (interval.start_s - self._plan.intervals[0].start_s) // self._plan.duration_s
                self.offer_ahead(interval, cost, later)
            sold = self._course.positions.get(number)
            costs = {member.strategy.name: member._whole_cost(number) for member in self.firm}
            offered = self.strategy.offer(self._plan.intervals[number], self._whole_cost(number), sold, number, costs)
            self._offered = offered if sold is None else held(offered, sold)
        return self._within(self._offered, self._honest.cost(number)) if self._running else self._offered

    def offer_within(self, number: int, planned: Curve) -> Curve:
        """Return the strategy's offer within another plan, in which the unit has this cost. Raises FleetError."""
        offered = self.whole_offer(number)
        return self._within(offered, planned) if self._running else planned

    def whole_offer(self, number: int) -> Curve:
        """Return the strategy's offer before a plan narrows it. Raises FleetError."""
        self.offer(number)
        assert self._offered is not None
        return self._offered

    def offer_ahead(self, interval: Interval, cost: Curve, number: int = 0) -> Curve:
        """Return the offer for the day-ahead market's period that begins with `number`. Raises FleetError."""
        return self.strategy.offer_ahead(interval, cost, number)

    def expected_offer(self, number: int, previews: Previews) -> Curve:
        """Return the offer to expect in real time. The strategy itself is not asked."""
        sold = self._course.positions.get(number)
        offered = previews.offer(self._name, number, self._honest.cost(number), sold)
        return offered if sold is None else held(offered, sold)

    def _whole_cost(self, number: int) -> Curve:
        return self._running[number] if self._running else self._honest.cost(number)

    @staticmethod
    def _within(offered: Curve, planned: Curve) -> Curve:
        if not planned.highest_w:
            return planned
        return as_curve(within(as_output(offered), Band(planned.fixed_w, planned.highest_w)))

    @property
    def _course(self) -> Course:
        return self._honest.course if isinstance(self._honest, Committed) else Course()

    def idle_w(self, number: int) -> int:
        """Return the power of the unit if it neither buys nor sells."""
        return idle_power_w(self._honest.cost(number))

    def operate(self, number: int, power_w: int, price: int, extra_per_h: float = 0.0) -> None:
        """Run the interval, and tell the strategy the resulting price, power and profit. Raises FleetError.

        `extra_per_h` is the money that a study's pricing rule pays in addition to the price.
        """
        self.offer(number)
        cost = self._honest.incurred_cost(number, power_w)
        sold = self._course.positions.get(number)
        self.strategy.operate(self._plan.intervals[number], cost, sold, power_w, price, extra_per_h)
        self._honest.operate(number, power_w, price)
        self._state += (power_w, price)
        self._offered = None

    def state(self) -> list[int]:
        """Return the power and the price of each interval."""
        return self._state

    def resume(self, state: Sequence[int]) -> None:
        """Replay all earlier intervals."""
        for number, (power_w, price) in enumerate(zip(state[::2], state[1::2], strict=True)):
            self.operate(number, power_w, price)


def bidder_of(plan: FleetPlan, entry: Planned) -> Bidder:
    """Return the bidder of a resource in a plan. Raises FleetError if its strategy cannot be used."""
    running = () if isinstance(entry, PlannedStore) else entry.running
    if isinstance(entry, PlannedStore):
        honest: Bidder = Store(plan, entry)
    elif entry.course is not None and entry.course.stores:
        honest = CommittedStore(entry.curves, entry.course, plan.duration_s)
    else:
        honest = Bidder(entry.curves) if entry.course is None else Committed(entry.curves, entry.course)
    return honest if entry.strategy is None else Strategic(plan, entry.name, honest, entry.strategy, running)
