"""The part of the day-ahead market's linear program that belongs to one resource, in integers.

The solver and the certificate read the same blocks. Variables are in W, and the energy of a store counts as the power
that delivers it in one interval. Each variable also has the value that it takes at the resource's position.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from coordinator.commitment.bands import Band, own_limits, within
from coordinator.commitment.model import MILLION, SECONDS_PER_HOUR, Assets, Output, Plan, Store, Unit, UnitPlan
from coordinator.commitment.pricing.result import Bid, Book, Position
from coordinator.commitment.reserves import NO_SIDES, Side
from coordinator.commitment.storage import energies_wh
from coordinator.market.offers import MarketRules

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

    def add_unit(self, unit: Unit, plan: UnitPlan) -> None:
        limits = [own_limits(unit, plan.on, number) for number in range(len(plan.on))]
        for number, limit in enumerate(limits):
            output = unit.output(number) if plan.on[number] else None
            low_w, high_w = plan.end_w if plan.end_w and number == len(limits) - 1 else limit
            band = Band(max(low_w, limit.low_w), min(high_w, limit.high_w))
            self._add_output(within(output, band) if output else Output(0), limit, unit.max_reserve_w)
            if number and plan.on[number - 1] and plan.on[number]:
                before, now = self.choices[-2:]
                rise, fixed_rise_w = [*now.power, *_negated(before.power)], now.fixed_w - before.fixed_w
                if unit.ramp_up_w < limit.high_w - limits[number - 1].low_w:
                    self._at_most([*rise, *now.up], unit.ramp_up_w - fixed_rise_w)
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
        gain, drain = store.charge_ppm * MILLION, ONE * MILLION // store.discharge_ppm
        least, most, first = as_w(store.min_wh), as_w(store.max_wh), as_w(store.initial_wh)
        before, ends_wh = self._variable(first, first, 0, first), energies_wh(store, self.position.power_w, duration_s)
        fullest = first * ONE
        # The certificate's tolerance grows with each range, so a huge store counts only what a day can move.
        moved_w = sum(store.charge_w) + sum(store.discharge_w) * drain // ONE + sum(map(abs, store.inflow_w))
        reach = 2 * (moved_w + self.tolerance_w) if store.has_fine_energy else _ENDLESS_W
        for number, (power_w, end_wh) in enumerate(zip(self.position.power_w, ends_wh, strict=True)):
            is_free, inflow_w = number not in self.position.limited, store.inflow_w[number]
            limit = Band(-store.charge_w[number], store.discharge_w[number])
            charge = self._variable(0, -limit.low_w if is_free else max(-power_w, 0), 0, max(-power_w, 0))
            discharge = self._variable(0, limit.high_w if is_free or power_w > 0 else 0, 0, max(power_w, 0))
            last = min(as_w(max(end_wh, store.final_wh)), most)
            lowest = max(last if number == len(ends_wh) - 1 else least, as_w(end_wh) - reach)
            if store.has_fine_energy:
                # Rounding must not ask for more energy than the store can have by then.
                fullest = min(fullest * store.kept_ppm // MILLION - limit.low_w * gain + inflow_w * ONE, most * ONE)
                lowest = min(lowest, fullest // ONE)
            energy = self._variable(lowest, min(most, as_w(end_wh) + reach), 0, as_w(end_wh))
            flows = [(energy, ONE), (before, -store.kept_ppm * MILLION), (charge, -gain), (discharge, drain)]
            self.last_energy_row = len(self.constraints)
            self.constraints.append(Constraint(flows, min(inflow_w, 0), inflow_w))
            now = self._add_choice(0, [(discharge, ONE), (charge, -ONE)], limit, limit.high_w - limit.low_w)
            for up, _ in now.up:
                self._at_most([(up, drain), (energy, -ONE)], -least)
            # A reservoir makes room by spilling.
            for down, _ in now.down if max(store.inflow_w) <= 0 else ():
                self._at_most([(down, gain), (energy, ONE)], most)
            before = energy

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
