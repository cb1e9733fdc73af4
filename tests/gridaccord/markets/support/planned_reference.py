"""One program for all hours of a planned market. It imports nothing of the product, and judges the product's results.

A commitment maps each unit with starts to its states, 0 or 1. The costs include the mark-ups of strategies.
"""

from dataclasses import dataclass, field
from math import inf, radians

import pandas as pd

from tests.gridaccord.markets.support.convex_program import BASE_MW, ConvexProgram, scaled
from tests.gridaccord.markets.support.planned_markets import (
    BASE_MVA,
    FEEDER_BUSES,
    HEAT_BUS,
    HeatPump,
    Store,
    region_of,
)

RESERVE = "reserve"
"""The column of the reserve in a frame of prices. The other columns are buses."""
TERMINAL = "terminal of "
"""With the name of a unit that can fail, the column of its own price."""
MISSING_ROOM_PER_MWH = 2500
_MOST_LOSS_MW = 500
_WASTE_MW = 0.01
_TRADE_MW = 100


@dataclass
class Columns:
    """A resource in a program. Each list has an entry for each hour."""

    power: list = field(default_factory=list)
    """The terms of its power."""
    reserve: list = field(default_factory=list)
    states: list = field(default_factory=list)


def products_of(resource):
    """Return what each bus gets for one MW of a resource. A heat pump's power is what it draws."""
    if isinstance(resource, HeatPump):
        return {resource.bus: -1, HEAT_BUS: resource.cop}
    return {resource.bus: 1}


def add_resource(program, resource, hours, commitment):
    """Add the columns, costs and rules of a resource. Without a commitment, the program chooses the states."""
    if isinstance(resource, Store):
        return _add_store(program, resource, hours)
    if isinstance(resource, HeatPump):
        return Columns([[(program.add_column(high=resource.max_mw), 1)] for _ in hours])
    return _add_unit(program, resource, hours, commitment)


def _add_unit(program, unit, hours, commitment):
    columns = Columns()
    starts = []
    for hour in hours:
        power = program.add_column(high=unit.max_mw, cost=unit.cost_per_mwh + unit.mark_up_per_mwh)
        reserve = program.add_column(high=inf if unit.holds_reserve else 0)
        if not unit.has_starts:
            state = program.add_column(1, 1)
        elif commitment is None:
            state = program.add_column(0, 1, is_integer=True)
        else:
            state = program.add_column(commitment[unit.name][hour], commitment[unit.name][hour])
        if unit.quadratic_cost:
            # cost >= c2 power^2
            program.add_square(power, cost=unit.quadratic_cost * BASE_MW**2)
        # power + reserve <= max_mw state
        program.add_row([(power, 1), (reserve, 1), (state, -unit.max_mw)], high=0)
        if unit.has_starts:
            # power >= min_mw state
            program.add_row([(power, 1), (state, -unit.min_mw)], low=0)
            # start(t) >= state(t) - state(t-1)
            starts.append(program.add_column(high=1, cost=unit.start_cost))
            state_before = [(columns.states[-1], 1)] if hour else []
            program.add_row([(starts[-1], 1), (state, -1), *state_before], low=0)
            # The sum of the starts in the last min_up_h hours <= state
            program.add_row([*((start, 1) for start in starts[-unit.min_up_h :]), (state, -1)], high=0)
        if unit.ramp_mw_per_h and hour:
            # power(t) + reserve(t) - power(t-1) <= ramp
            program.add_row([(power, 1), (reserve, 1), *scaled(columns.power[-1], -1)], high=unit.ramp_mw_per_h)
            # power(t-1) - power(t) <= ramp
            program.add_row([*columns.power[-1], (power, -1)], high=unit.ramp_mw_per_h)
        columns.power.append([(power, 1)])
        columns.reserve.append(reserve)
        columns.states.append(state)
    return columns


def _add_store(program, store, hours):
    columns = Columns()
    level_before = []
    for _ in hours:
        discharge = program.add_column(high=store.power_mw, cost=store.mark_up_per_mwh)
        charge = program.add_column(high=store.power_mw, cost=-store.mark_up_per_mwh)
        level = program.add_column(high=store.max_mwh)
        # level(t) = level(t-1) + efficiency charge - discharge
        program.add_row([(level, -1), *level_before, (charge, store.charge_efficiency), (discharge, -1)], 0, 0)
        level_before = [(level, 1)]
        columns.power.append([(discharge, 1), (charge, -1)])
    return columns


class MarketProgram:
    """The cheapest dispatch of all hours. `priced_rows` has the balances and the reserve, by name and hour."""

    def __init__(self, market, commitment):
        self.market = market
        self.program = ConvexProgram()
        self.columns = {
            resource.name: add_resource(self.program, resource, market.hours, commitment)
            for resource in market.resources
        }
        self._commitment = commitment
        self.priced_rows = {}
        self.losses = []
        self.missing_room = []
        for hour in market.hours:
            self._add_balances(hour)
            if market.reserve_mw:
                self._add_reserve(hour)

    def _add_balances(self, hour):
        market = self.market
        arrivals = {bus: [] for bus in market.buses}
        injections = {name: columns.power[hour] for name, columns in self.columns.items()}
        for unit in market.failing_resources:
            # The limits after outages act on the unit's terminal, which therefore has a price of its own.
            sent = self.program.add_column(low=-inf)
            row = self.program.add_row([*injections[unit.name], (sent, -1)], 0, 0)
            self.priced_rows[TERMINAL + unit.name, hour] = row
            injections[unit.name] = [(sent, 1)]
        for resource in market.resources:
            for bus, factor in products_of(resource).items():
                arrivals[bus] += scaled(injections[resource.name], factor)
        of_link = {}
        if link := market.link:
            sent = self.program.add_column(-link.max_mw, link.max_mw)
            of_link = {link.from_bus: [(sent, -1)], link.to_bus: [(sent, 1)]}
            for bus, terms in of_link.items():
                arrivals[bus] += terms
        shifts = {line: self.program.add_column(-line.shift_range_deg, line.shift_range_deg) for line in market.lines}
        flows = self._add_trades() if market.is_zonal else self._add_flows(market.lines, shifts)
        if market.has_losses:
            for line, flow in flows.items():
                # loss >= resistance flow^2 / base_mva, and each end supplies half of it
                square = self.program.add_square(flow)
                loss_mw = line.resistance_pu * BASE_MW**2 / BASE_MVA
                self.losses.append((square, flow, loss_mw))
                arrivals[line.from_bus].append((square, -loss_mw / 2))
                arrivals[line.to_bus].append((square, -loss_mw / 2))
        for bus, terms in arrivals.items():
            # injections - losses + inflow = demand
            demand_mw = market.demand_mw[bus][hour]
            self.priced_rows[bus, hour] = self.program.add_row(terms + _inflow(flows, bus), demand_mw, demand_mw)
        meshed = [line for line in market.lines if line.to_bus not in FEEDER_BUSES]
        for failed in meshed if market.is_secured else ():
            self._add_outage([line for line in market.lines if line != failed], shifts, flows, [])
        if of_link and market.secures_infeeds:
            self._add_outage(market.lines, shifts, flows, [(bus, scaled(terms, -1)) for bus, terms in of_link.items()])
        for failed in market.failing_resources:
            lost = scaled(injections[failed.name], -1)
            changes = [(failed.bus, lost), *self._add_pickup(hour, failed, injections)]
            # The responders replace the lost power.
            self.program.add_row([term for _, terms in changes for term in terms], 0, 0)
            self._add_outage(market.lines, shifts, flows, changes)

    def _add_outage(self, lines, shifts, flows, changes):
        """Let these lines bear an outage. `changes` has pairs of a bus and its further injection."""
        flows_after = self._add_flows(lines, shifts)
        # inflow after the outage + further injection = inflow before it. The other buses imply this for the first one.
        for bus in self.market.buses[1:]:
            if bus != HEAT_BUS:
                further = [term for at, terms in changes if at == bus for term in terms]
                self.program.add_row(_inflow(flows_after, bus) + further + scaled(_inflow(flows, bus), -1), 0, 0)

    def _add_pickup(self, hour, failed, injections):
        """Yield the bus of each responder, and what it picks up: share * level while it runs."""
        program = self.program
        shares = self.market.shares_in(hour)
        level = program.add_column(low=-inf)
        for unit in self.market.failing_units:
            is_open = unit.has_starts and self._commitment is None
            runs = is_open or not unit.has_starts or self._commitment[unit.name][hour]
            if unit == failed or not runs or (shares and not shares.get(unit.name)):
                continue
            state = self.columns[unit.name].states[hour]
            picked_up = program.add_column(low=0 if not shares and failed in self.market.failing_units else -inf)
            missing = program.add_column(cost=MISSING_ROOM_PER_MWH)
            self.missing_room.append((missing, 1))
            # power + pick-up <= max_mw state + missing room <= (max_mw + a large number) state
            program.add_row([*injections[unit.name], (picked_up, 1), (state, -unit.max_mw), (missing, -1)], high=0)
            program.add_row([(missing, 1), (state, -_MOST_LOSS_MW)], high=0)
            # A store that fails while it charges leaves a surplus, which needs no room.
            program.add_row([(picked_up, 1), (state, _MOST_LOSS_MW)], low=0)
            if shares:
                # |pick-up - share level| <= a large number * (1 - state)
                most_mw = is_open * _MOST_LOSS_MW * shares[unit.name] / min(filter(None, shares.values()))
                difference = [(picked_up, 1), (level, -shares[unit.name])]
                if is_open:
                    program.add_row([*difference, (state, most_mw)], high=most_mw)
                    program.add_row([*difference, (state, -most_mw)], low=-most_mw)
                else:
                    program.add_row(difference, 0, 0)
            yield unit.bus, [(picked_up, 1)]

    def _add_trades(self):
        """Return the column of the trade over each line. It ignores the angles, and has no limit within a zone."""
        trades = {}
        for line in self.market.lines:
            is_border = region_of(self.market, line.from_bus) != region_of(self.market, line.to_bus)
            limit_mw = line.rating_mw if is_border else inf
            trades[line] = self.program.add_column(-limit_mw, limit_mw)
        return trades

    def _add_flows(self, lines, shifts):
        """Return the column of each line's flow. The angles count in radians times `BASE_MVA`."""
        first_bus, *other_buses = (bus for bus in self.market.buses if bus != HEAT_BUS)
        angles = {bus: self.program.add_column(low=-inf) for bus in other_buses}
        angles[first_bus] = self.program.add_column(0, 0)
        flows = {}
        for line in lines:
            # -rating <= flow <= rating
            flows[line] = self.program.add_column(-line.rating_mw, line.rating_mw)
            # reactance flow = angle(from) - angle(to) - shift
            difference = [(angles[line.from_bus], 1), (angles[line.to_bus], -1), (shifts[line], -radians(BASE_MVA))]
            self.program.add_row([(flows[line], -line.reactance_pu), *difference], 0, 0)
        return flows

    def _add_reserve(self, hour):
        # The sum of the units' reserves - surplus = requirement
        held = [(self.columns[unit.name].reserve[hour], 1) for unit in self.market.units]
        surplus = self.program.add_column()
        required_mw = self.market.reserve_mw
        self.priced_rows[RESERVE, hour] = self.program.add_row([*held, (surplus, -1)], required_mw, required_mw)

    def burns_power(self, solution):
        """Return whether a line or a store loses more than physics allows. Negative prices make this pay."""
        values = solution.values
        waste_mw = [loss_mw * (values[square] - (values[flow] / BASE_MW) ** 2) for square, flow, loss_mw in self.losses]
        for store in (store for store in self.market.stores if store.charge_efficiency < 1):
            waste_mw += [min(values[column] for column, _ in terms) for terms in self.columns[store.name].power]
        return max(waste_mw, default=0) > _WASTE_MW


def _inflow(flows, bus):
    return [(flow, (line.to_bus == bus) - (line.from_bus == bus)) for line, flow in flows.items()]


@dataclass(frozen=True)
class Optimum:
    """The frames have a row for each hour. Other prices and another dispatch may be optimal too."""

    commitment: dict
    cost: float
    prices: pd.DataFrame
    dispatch_mw: pd.DataFrame
    burns_power: bool
    missing_room_mwh: float = 0


def optimum_for(market, commitment):
    """Return the optimum for a commitment, or None if that cannot serve the demand and hold the reserve."""
    model = MarketProgram(market, commitment)
    solution = model.program.solve()
    if solution is None:
        return None
    prices = {}
    for (name, _), row in model.priced_rows.items():
        prices.setdefault(name, []).append(solution.duals[row])
    dispatch_mw = {name: list(map(solution.value_of, columns.power)) for name, columns in model.columns.items()}
    burns_power = model.burns_power(solution)
    frames = pd.DataFrame(prices), pd.DataFrame(dispatch_mw)
    return Optimum(commitment, solution.cost, *frames, burns_power, solution.value_of(model.missing_room))


def optimum_of(market):
    """Return the optimum with the best commitment, or None if the market has no solution."""
    switched = [unit.name for unit in market.units if unit.has_starts]
    if not switched:
        return optimum_for(market, {})
    model = MarketProgram(market, None)
    values = model.program.search()
    if values is None:
        return None
    commitment = {name: [round(values[state]) for state in model.columns[name].states] for name in switched}
    return optimum_for(market, commitment)


def gain_from_trade(market, optimum, prices, spread_per_mwh):
    """Return what the market saves if it may also buy at `prices` plus the spread, and sell at them less the spread.

    By duality, it saves nothing if and only if some optimal prices lie within the spread of `prices`.
    """
    model = MarketProgram(market, optimum.commitment)
    for (name, hour), row in model.priced_rows.items():
        for direction in (1, -1) if name in prices else ():
            trade = model.program.add_column(high=_TRADE_MW, cost=direction * prices[name][hour] + spread_per_mwh)
            model.program.add_to_row(row, trade, direction)
    return optimum.cost - model.program.solve().cost


def distance_from_feasible_mw(market, commitment, dispatch_mw, missing_room_mwh=0):
    """Return by how much some power must change, until the dispatch keeps all balances, limits and rules."""
    model = MarketProgram(market, commitment)
    program = model.program
    program.costs = [0] * len(program.costs)
    distance = program.add_column(cost=1)
    if model.missing_room:
        program.add_row(model.missing_room, high=missing_room_mwh + _WASTE_MW)
    for name, columns in model.columns.items():
        for terms, power_mw in zip(columns.power, dispatch_mw[name], strict=True):
            # |power - power_mw| <= distance
            program.add_row([*terms, (distance, 1)], low=power_mw)
            program.add_row([*terms, (distance, -1)], high=power_mw)
    return program.solve().cost


def price_of(resource, prices):
    """Return what a resource earns for one MW in each hour. A unit that can fail has its own price."""
    if TERMINAL + resource.name in prices:
        return prices[TERMINAL + resource.name]
    return sum(factor * prices[bus] for bus, factor in products_of(resource).items())


def best_profit(market, resource, commitment, prices):
    """Return the most that a resource can earn alone at these prices, with its own rules and its commitment."""
    program = ConvexProgram()
    columns = add_resource(program, resource, market.hours, commitment)
    for hour in market.hours:
        program.add_cost(columns.power[hour], -price_of(resource, prices)[hour])
        if columns.reserve and RESERVE in prices:
            program.add_cost([(columns.reserve[hour], 1)], -prices[RESERVE][hour])
    return -program.solve().cost
