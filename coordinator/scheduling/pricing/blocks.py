"""The part of the day-ahead market's linear program that belongs to one resource, in integers.

The solver and the certificate read the same blocks. Variables are in W, and the energy of a store counts as the power
that delivers it in one interval. Each variable also has the value that it takes at the resource's position.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from coordinator.market.offers import MarketRules
from coordinator.scheduling.bands import Band, own_limits, within
from coordinator.scheduling.model import (
    MILLION,
    SECONDS_PER_HOUR,
    Assets,
    Output,
    Plan,
    Store,
    StoreInterval,
    Unit,
    UnitPlan,
)
from coordinator.scheduling.pricing.result import Bid, Book, Position
from coordinator.scheduling.reserves import NO_SIDES, Side
from coordinator.scheduling.storage import discharged_w, energies_wh, spillable_w

ONE = MILLION * MILLION
"""The coefficient 1."""
TOLERANCE_W = 100
_ENDLESS_W = 1 << 200
Sum = list[tuple[int, int]]
"""Pairs of a variable and its coefficient."""


class Variable(NamedTuple):
    low: int
    high: int
    cost: int
    value: int


class Constraint(NamedTuple):
    terms: Sum
    low: int | None
    high: int | None


class Choice(NamedTuple):
    """A resource in an interval: its power is `fixed_w` plus a sum. The sum of each award has one variable or none."""

    fixed_w: int
    power: Sum
    up: Sum
    down: Sum


class Block:
    """The variables and constraints of a resource. `sides` are its offers of upward and downward reserve."""

    def __init__(self, position: Position, sides: tuple[Side, Side]) -> None:
        self.position, self.sides = position, sides
        self.variables: list[Variable] = []
        self.constraints: list[Constraint] = []
        self.choices: list[Choice] = []
        self.tolerance_w = TOLERANCE_W
        self.last_energy_row: int | None = None
        self.flows: list[tuple[Sum, Sum, Sum]] = []
        """A store's own power, its solar power and its spill, in each interval."""

    def add_unit(self, unit: Unit, plan: UnitPlan) -> None:
        limits = [own_limits(unit, plan.on, number) for number in range(len(plan.on))]
        # A plan without awards has already chosen the units that hold its reserve.
        held_w = [0] * len(limits) if self.sides[0].most_w else plan.reserve_w
        for number, limit in enumerate(limits):
            output = unit.output(number) if plan.on[number] else None
            low_w, high_w = plan.end_w if plan.end_w and number == len(limits) - 1 else limit
            band = Band(max(low_w, limit.low_w), min(high_w, limit.high_w - held_w[number]))
            self._add_output(within(output, band) if output else Output(0), limit, unit.max_reserve_w)
            if number and plan.on[number - 1] and plan.on[number]:
                before, now = self.choices[-2:]
                rise, fixed_rise_w = [*now.power, *_negated(before.power)], now.fixed_w - before.fixed_w
                if unit.ramp_up_w < limit.high_w - limits[number - 1].low_w:
                    self._at_most([*rise, *now.up], unit.ramp_up_w - held_w[number] - fixed_rise_w)
                if unit.ramp_down_w < limits[number - 1].high_w - limit.low_w:
                    self._at_most([*_negated(rise), *now.down], unit.ramp_down_w + fixed_rise_w)

    def add_bid(self, bid: Bid, rules: MarketRules) -> None:
        """Add a bid. While it may be shed or curtailed, it holds no reserve."""
        for output in map(bid.output, range(len(self.position.power_w))):
            limit = Band(0, 0) if has_last_resort(output, rules) else Band(output.min_w, output.max_w)
            self._add_output(output, limit, output.max_w - output.min_w)

    def add_store(self, store: Store, duration_s: int) -> None:
        """Add a store that ends with at least the energy of its position. Its awards must last for an interval."""

        def as_w(energy_wh: int) -> int:
            return energy_wh * SECONDS_PER_HOUR // duration_s

        self.tolerance_w = max(TOLERANCE_W, 2 * as_w(TOLERANCE_W))
        ends_w = [*map(as_w, energies_wh(store, self.position.power_w, duration_s, self.position.unused))]
        first = as_w(store.initial_wh)
        before = self._variable(first, first, 0, first)
        for number, (now, (lowest, highest)) in enumerate(
            zip(store.intervals, self._levels(store, ends_w, duration_s), strict=True)
        ):
            gain, drain = _gain_and_drain(now)
            charge, discharge = self._add_directions(store, number)
            energy = self._variable(lowest, highest, now.holding_price * duration_s // SECONDS_PER_HOUR, ends_w[number])
            flows = [(energy, ONE), (before, -now.kept_ppm * MILLION), (charge, -gain), (discharge, drain)]
            inflow_w = store.inflow_w[number]
            most_spilled_w = spillable_w(store, number, duration_s)
            spill: Sum = []
            if most_spilled_w and not store.is_plain:
                spilled_w = min(max(inflow_w - self.value(flows), 0), most_spilled_w)
                spill.append((self._variable(0, most_spilled_w, now.spill_price, spilled_w), ONE))
            self.last_energy_row = len(self.constraints)
            self.constraints.append(
                Constraint(flows + spill, inflow_w if spill else inflow_w - most_spilled_w, inflow_w)
            )
            own = [(discharge, ONE), (charge, -ONE)]
            # A plant that follows its heat holds no reserve.
            limit = Band(0, 0) if store.burns_fuel else Band(-store.charge_w[number], store.discharge_w[number])
            choice = self._add_choice(
                0, _negated(own) if store.burns_fuel else [*own], limit, limit.high_w - limit.low_w
            )
            for up, _ in choice.up:
                self._at_most([(up, drain), (energy, -ONE)], -as_w(now.min_wh))
            # A reservoir makes room by spilling.
            for down, _ in choice.down if max(store.inflow_w) <= 0 else ():
                called = [(down, gain)]
                if store.has_true_room and store.discharge_w[number] and drain > gain:
                    # A call first replaces the discharge. `room_for_reserve` has the same rule.
                    shrinks = now.max_wh < (store.at(number - 1).max_wh if number else store.initial_wh)
                    called = [(down, drain)] if shrinks else [*called, (discharge, drain - gain)]
                self._at_most([*called, (energy, ONE)], max(as_w(now.max_wh), highest))
            used_w = now.solar_w - self.position.unused.at(number)[1]
            solar = [(self._variable(0, now.solar_w, 0, used_w), ONE)] if now.solar_w else []
            choice.power.extend(solar)
            self.flows.append((own, solar, spill))
            before = energy

    def value(self, terms: Sum) -> int:
        """Return a sum at the resource's position."""
        return sum(self.variables[variable].value * coefficient for variable, coefficient in terms) // ONE

    def _levels(self, store: Store, ends_w: Sequence[int], duration_s: int) -> Iterator[tuple[int, int]]:
        """Yield the lowest and the highest energy after each interval."""
        intervals = store.intervals
        # The certificate's tolerance grows with each range, so a huge store counts only what a day can move.
        drained = sum(
            _gain_and_drain(now)[1] * power_w for now, power_w in zip(intervals, store.discharge_w, strict=True)
        )
        charged = sum(
            max(_gain_and_drain(now)[0], ONE) * power_w for now, power_w in zip(intervals, store.charge_w, strict=True)
        )
        moved_w = (charged + drained) // ONE + sum(map(abs, store.inflow_w))
        reach = 2 * (moved_w + self.tolerance_w) if store.has_fine_energy else _ENDLESS_W
        fullest = emptiest = store.initial_wh * SECONDS_PER_HOUR // duration_s * ONE
        for number, (now, end_w) in enumerate(zip(intervals, ends_w, strict=True)):
            gain, drain = _gain_and_drain(now)
            least, most = (
                level_wh * SECONDS_PER_HOUR // duration_s for level_wh in (store.least_wh(number), now.max_wh)
            )
            lowest = max(min(max(end_w, least), most) if number == len(ends_w) - 1 else least, end_w - reach)
            inflow = store.inflow_w[number] * ONE
            # Rounding must not ask for more energy than the store can have by then, nor for less.
            if store.has_fine_energy:
                fullest = min(fullest * now.kept_ppm // MILLION + store.charge_w[number] * gain + inflow, most * ONE)
                lowest = min(lowest, fullest // ONE)
            if not store.is_plain:
                lost = store.discharge_w[number] * drain + spillable_w(store, number, duration_s) * ONE
                emptiest = max(emptiest * now.kept_ppm // MILLION + inflow - lost, lowest * ONE)
                most = max(most, -(-emptiest // ONE))
            yield lowest, min(most, end_w + reach)

    def _add_directions(self, store: Store, number: int) -> tuple[int, int]:
        """Return the variables of charging and discharging. The power beyond each kink bears the rise of the cost."""
        now = store.at(number)
        own_w = discharged_w(store, number, self.position.power_w[number], self.position.unused)
        is_free = number not in self.position.limited
        charged_w = max(-own_w, 0)
        charge = self._variable(0, store.charge_w[number] if is_free else charged_w, now.charge_price, charged_w)
        discharge = self._variable(
            0, store.discharge_w[number] * (is_free or own_w > 0), now.discharge_price, max(own_w, 0)
        )
        for kink_w, rise in store.kinks:
            direction = discharge if kink_w > 0 else charge
            _, most_w, _, power_w = self.variables[direction]
            excess = self._variable(0, max(most_w - abs(kink_w), 0), rise, max(power_w - abs(kink_w), 0))
            self._at_most([(direction, ONE), (excess, -ONE)], abs(kink_w))
        return charge, discharge

    def _add_output(self, output: Output, limit: Band, most_up_w: int) -> None:
        power, left_w = [], self.position.power_w[len(self.choices)] - output.min_w
        for width_w, price in output.steps:
            power.append((self._variable(0, width_w, price, min(max(left_w, 0), width_w)), ONE))
            left_w -= width_w
        self._add_choice(output.min_w, power, limit, most_up_w)

    def _add_choice(self, fixed_w: int, power: Sum, limit: Band, most_up_w: int) -> Choice:
        """Add the next interval. The power must stay within `limit` if an award is called."""
        number, (upward, downward), range_w = len(self.choices), self.sides, limit.high_w - limit.low_w
        up = self._award(upward, min(range_w, most_up_w), self.position.up_w[number])
        down = self._award(downward, range_w, self.position.down_w[number])
        if up:
            self._at_most([*power, *up], limit.high_w - fixed_w)
        if down:
            self._at_most([*_negated(power), *down], fixed_w - limit.low_w)
        self.choices.append(Choice(fixed_w, power, up, down))
        return self.choices[-1]

    def _award(self, side: Side, most_w: int, award_w: int) -> Sum:
        most_w = min(most_w, side.most_w)
        return [(self._variable(0, most_w, side.price, award_w), ONE)] if most_w > 0 else []

    def _variable(self, low: int, high: int, cost: int, value: int) -> int:
        self.variables.append(Variable(low, high, cost, value))
        return len(self.variables) - 1

    def _at_most(self, terms: Sum, high: int) -> None:
        self.constraints.append(Constraint(terms, None, high))


def has_last_resort(output: Output, rules: MarketRules) -> bool:
    """Return whether a step sheds or curtails fixed power. No owner may ask for its price."""
    return any(abs(price) == rules.value_of_lost_load_micro_per_mwh for _, price in output.steps)


def _gain_and_drain(now: StoreInterval) -> tuple[int, int]:
    """Return the coefficients of charging and discharging in the balance of a store."""
    return now.charge_ppm * MILLION, ONE * MILLION // now.discharge_ppm


def _negated(terms: Sum) -> Sum:
    return [(variable, -coefficient) for variable, coefficient in terms]


def blocks(
    assets: Assets, plan: Plan, book: Book, positions: Sequence[Position], rules: MarketRules
) -> Iterator[Block]:
    """Yield the block of each unit, store and bid of a region."""
    sides = book.reserves.sides()
    models: tuple[Unit | Store | Bid, ...] = (*assets.units, *assets.stores, *book.bids)
    for place, (model, position) in enumerate(zip(models, positions, strict=True)):
        block = Block(position, sides.get(position.name, NO_SIDES))
        if isinstance(model, Unit):
            block.add_unit(model, plan.units[place])
        elif isinstance(model, Store):
            block.add_store(model, assets.duration_s)
        else:
            block.add_bid(model, rules)
        yield block
