"""What must hold for the public result of a market. Each check yields a line for each violation."""

from dataclasses import replace

import numpy as np

from tests.gridaccord.markets.commitment.days.model import Surprises
from tests.gridaccord.markets.commitment.days.optimum import GAP, optimum
from tests.gridaccord.markets.commitment.days.studies import simulated, with_batteries_moved
from tests.gridaccord.markets.support.random_markets import LOST_LOAD

COST_SHARE = 0.01
SAME_PRICE = 0.003
SLACK_MW = 10.001e-6
ROUNDING_MW = 3e-6


def _where(is_violated, resource, text, *values, period="interval"):
    for number in np.flatnonzero(is_violated):
        figures = (f"{np.broadcast_to(value, len(is_violated))[number]:.10g}" for value in values)
        yield f"{period} {number}, {resource}: {text.format(*figures)}"


def _before(values, first):
    return np.append(first, np.asarray(values)[:-1])


def _by_day(days, values):
    return np.reshape(np.asarray(values), (-1, 24 // days.step_h)).sum(axis=1)


def _actual_mw(days, result, series):
    if days.surprises.drawn_errors:
        return result.actuals[series].to_numpy()
    return days.surprises.actual_mw.get(series, days.forecast_mw[series])


def _available_mw(days, result, unit):
    series = f"available:{unit.name}"
    available_mw = _actual_mw(days, result, series) if series in days.forecast_mw else unit.available_mw
    return available_mw * ~days.during(days.surprises.outages.get(unit.name, ()))


def shed_mw(days, result):
    served_mw = {bus: -result.dispatch[f"load-{bus}"].to_numpy() for bus in days.areas}
    return {bus: (_actual_mw(days, result, f"demand:{bus}") - served_mw[bus]).round(6) for bus in days.areas}


def _cost(days, result, unit):
    power_mw = result.dispatch[unit.name].to_numpy()
    return power_mw * days.step_h * unit.cost_per_mwh + unit.starts(power_mw) * unit.start_cost * (days.mode != "plain")


def _money_slack(days, result, resource, bus):
    """Return for each interval what the tolerances of price and power are worth."""
    power_mw = result.dispatch[resource].abs()
    if days.mode == "day_ahead":
        power_mw = np.maximum(power_mw, result.positions[resource].abs())
    return (SAME_PRICE * power_mw + SLACK_MW * result.prices[bus].abs()).to_numpy() * days.step_h


def optimal_cost(days, result):
    """The stated cost is that of the dispatch. With an exact forecast, it is that of the program over all hours."""
    cost = sum(_cost(days, result, unit).sum() for unit in days.units)
    for total, gained in (("production_cost", 0), ("net_cost", result.totals["stored_value"])):
        if abs((result.totals[total] + gained) / cost - 1) > 1e-4:
            yield f"all intervals and units: {total} is {result.totals[total]:.8g}, but the dispatch costs {cost:.8g}"
    if days.is_exact:
        least = optimum(days).cost
        rounding = days.count * days.step_h * SLACK_MW * max(unit.cost_per_mwh for unit in days.units)
        if not max(least * (1 - GAP) - rounding, least * (1 - COST_SHARE)) <= cost <= least * (1 + COST_SHARE):
            yield f"all intervals and units: {cost:.8g} is {cost / least - 1:+.2%} from the optimum of {least:.8g}"


def prices_kept(days, result):
    """Until the first surprise, real time has the day-ahead prices."""
    for bus in days.areas if days.mode == "day_ahead" else ():
        real = result.prices[bus].to_numpy()[: days.foreseen]
        ahead = result.day_ahead_prices[bus].to_numpy()[: days.foreseen]
        yield from _where(~(abs(real - ahead) <= SAME_PRICE), f"bus {bus}", "{}, but {} a day ahead", real, ahead)


def unit_limits(days, result):
    """No unit gives more than it has. Until the first surprise, planned units also keep all their rules."""
    for unit in days.units:
        power_mw = result.dispatch[unit.name].to_numpy()
        most_mw = _available_mw(days, result, unit)
        yield from _where(power_mw > most_mw + SLACK_MW, unit.name, "{} MW, of {} available", power_mw, most_mw)
        if days.mode == "plain" or not unit.min_mw:
            continue
        is_foreseen = days.during(range(days.foreseen))
        is_on = power_mw > 0
        is_low = is_foreseen & is_on & (power_mw < unit.min_mw - SLACK_MW)
        yield from _where(is_low, unit.name, "{} MW is below its minimum", power_mw)
        switches = is_on != _before(is_on, unit.on_before)
        change_mw = abs(power_mw - _before(power_mw, power_mw[0] * unit.on_before))
        is_fast = is_foreseen & (change_mw > np.where(switches, unit.switching_mw, unit.ramp_mw) + SLACK_MW)
        yield from _where(is_fast, unit.name, "a change of {} MW is beyond its ramp", change_mw)
        lasted = np.full(days.count, np.inf)
        lasted[switches] = np.diff(np.flatnonzero(switches), prepend=-np.inf)
        is_early = is_foreseen & (lasted < np.where(is_on, unit.min_down, unit.min_up))
        yield from _where(is_early, unit.name, "it switches after {} intervals, within its minimum time", lasted)


def _reachable_mw(days, result, unit, number):
    """Return a power that a unit could surely have had in an interval, after what it did before."""
    power_mw = result.dispatch[unit.name].to_numpy()
    most_mw = _available_mw(days, result, unit)[number]
    if not unit.min_mw:
        return most_mw
    # It must be able to stop before an announced outage.
    remaining = min(np.flatnonzero(unit.available_mw[number:] == 0), default=np.inf)
    most_mw = min(most_mw, unit.switching_mw + max(remaining - 1, 0) * unit.ramp_mw)
    was_on = np.append(unit.on_before, power_mw[:number] > 0)
    if was_on[-1]:
        return min(most_mw, power_mw[number - 1] + unit.ramp_mw) if number else most_mw
    can_start = not was_on[-unit.min_down :].any() and remaining >= unit.min_up
    return min(most_mw, unit.switching_mw) * can_start


def _transfer_mw(days, result, number, from_bus, to_bus):
    """Return how much more power the lines could carry from one bus to another."""
    factors = days.ptdf[from_bus] - days.ptdf[to_bus]
    limits = (
        (line.rating_mw - np.sign(factor) * result.flows[line.from_bus + line.to_bus].iloc[number]) / abs(factor)
        for line, factor in zip(days.lines, factors, strict=True)
        if abs(factor) > 1e-9
    )
    return min(limits, default=np.inf)


def _relief_mw(days, result, unit, number, bus, lacking_mw):
    """Return how much of the demand that a bus has shed the unit could have served, at a lower cost."""
    dispatch = result.dispatch.iloc[number]
    room_mw = _reachable_mw(days, result, unit, number) - dispatch[unit.name]
    relief_mw = min(room_mw, lacking_mw, _transfer_mw(days, result, number, unit.bus, bus))
    if dispatch[unit.name] or not unit.min_mw:
        return relief_mw
    yielding_mw = sum(dispatch[other.name] for other in days.units if other.bus == unit.bus and not other.min_mw)
    running_cost = unit.start_cost + unit.switching_mw * unit.min_up * days.step_h * unit.cost_per_mwh
    return relief_mw * (relief_mw + yielding_mw >= unit.min_mw and relief_mw * days.step_h * LOST_LOAD > running_cost)


def demand_served(days, result):
    """Nothing is shed before the first surprise, nor later beside a unit that could have run."""
    shed = shed_mw(days, result)
    for bus, lacking_mw in shed.items():
        for number in np.flatnonzero(lacking_mw > 0):
            place = f"interval {number}, load-{bus}: {lacking_mw[number]:.10g} MW are shed"
            if number < days.foreseen:
                yield f"{place}, although all is as forecast"
                continue
            for unit in days.units:
                if (relief_mw := _relief_mw(days, result, unit, number, bus, lacking_mw[number])) > SLACK_MW:
                    yield f"{place}, while {unit.name} could have served {relief_mw:.10g} MW"
    shed_mwh = sum(shed.values()).sum() * days.step_h
    if abs(shed_mwh - result.totals["shed_mwh"]) > SLACK_MW * days.step_h:
        yield f"all intervals and loads: {shed_mwh:.10g} MWh are shed, but shed_mwh is {result.totals['shed_mwh']:.10g}"


def _sells_scarce_energy(days, result):
    """Return the intervals from which a store sells without a break, until it is empty and its bus sheds demand."""
    shed = shed_mw(days, result)
    sells = days.during(())
    for store in days.stores:
        is_empty = result.stored[store.resource].to_numpy() <= store.min_mwh + _store_slack_mwh(days, store)
        is_missed = is_empty & (shed[store.bus] > ROUNDING_MW)
        for number in np.flatnonzero(result.dispatch[store.resource].to_numpy()[:-1] > SLACK_MW)[::-1]:
            is_missed[number] |= is_missed[number + 1]
        sells |= is_missed
    return sells


def true_scarcity(days, result):
    """The price of lost load needs more than a few watts that loads or stores lack."""
    lacking_mw = sum(shed_mw(days, result).values())
    is_foreseen = days.during(range(days.foreseen))
    lacks_energy = sum(_shortfall_mwh(days, result, store) for store in days.stores) > 0
    will_lack_energy = np.logical_or.accumulate(lacks_energy[::-1])[::-1]
    is_served = (lacking_mw <= ROUNDING_MW) & (is_foreseen | ~(will_lack_energy | _sells_scarce_energy(days, result)))
    for bus in days.areas:
        prices = result.prices[bus].to_numpy()
        is_scarce = np.where(is_foreseen, abs(prices) > LOST_LOAD / 2, abs(prices - LOST_LOAD) <= SAME_PRICE)
        yield from _where(is_scarce & is_served, f"bus {bus}", "the price is {}, with {} MW shed", prices, lacking_mw)


def _store_slack_mwh(days, store):
    return SLACK_MW * days.step_h / store.discharge_efficiency


def _balance_mwh(days, result, store):
    """Return the level that follows from the level before, the dispatch, the inflow, the use and the spill.

    A level below zero is energy that the owner did not get. The store is then empty.
    """
    power_mw = result.dispatch[store.resource].to_numpy()
    drawn_mw = np.where(power_mw > 0, power_mw / store.discharge_efficiency, power_mw * store.charge_efficiency)
    kept_mwh = store.kept_share * _before(result.stored[store.resource], store.initial_mwh).clip(0)
    lost_mwh = store.used_mwh + result.spilled[store.resource].to_numpy()
    return kept_mwh + (store.inflow_mw - drawn_mw) * days.step_h - lost_mwh


def _shortfall_mwh(days, result, store):
    shortfall_mwh = store.min_mwh - _balance_mwh(days, result, store)
    return shortfall_mwh * (shortfall_mwh > _store_slack_mwh(days, store))


def store_limits(days, result):
    """Each store keeps its power and capacity, and its energy adds up."""
    for store in days.stores:
        name = store.resource
        slack_mwh = _store_slack_mwh(days, store)
        power_mw = result.dispatch[name].to_numpy()
        level_mwh = result.stored[name].to_numpy()
        spill_mwh = result.spilled[name].to_numpy()
        balance_mwh = _balance_mwh(days, result, store)
        is_beyond = (power_mw > store.discharge_mw + SLACK_MW) | (-power_mw > store.charge_mw + SLACK_MW)
        yield from _where(is_beyond, name, "{} MW is beyond its power", power_mw)
        yield from _where(level_mwh > store.max_mwh + slack_mwh, name, "{} MWh is beyond its capacity", level_mwh)
        adds_up = np.minimum(abs(level_mwh - balance_mwh), abs(level_mwh - balance_mwh.clip(0))) <= slack_mwh
        yield from _where(~adds_up, name, "it holds {} MWh, but its balance gives {}", level_mwh, balance_mwh)
        oversells = (power_mw > SLACK_MW) & (balance_mwh < -slack_mwh)
        yield from _where(oversells, name, "it sells {} MWh that it does not have", -balance_mwh)
        wastes = (spill_mwh < 0) | (spill_mwh > store.inflow_mw * days.step_h + slack_mwh)
        yield from _where(wastes, name, "it spills {} MWh, which is no part of its inflow", spill_mwh)
        yield from _where(~np.isfinite(result.energy_values[name]), name, "its energy has no value")


def missing_energy(days, result):
    """No store lacks energy before the first surprise. What stores lack later is reported."""
    shortfalls_mwh = {store.resource: _shortfall_mwh(days, result, store) for store in days.stores}
    lacking_mwh = sum(shortfalls_mwh.values()).sum()
    reported_mwh = result.totals["missing_mwh"]
    slack_mwh = sum(_store_slack_mwh(days, store) for store in days.stores)
    for name, shortfall_mwh in shortfalls_mwh.items():
        early_mwh = shortfall_mwh[: days.foreseen]
        yield from _where(early_mwh > 0, name, "it lacks {} MWh, although all is as forecast", early_mwh)
        if reported_mwh < lacking_mwh - slack_mwh * np.count_nonzero(sum(shortfalls_mwh.values())):
            yield from _where(
                shortfall_mwh > 0, name, "it lacks {} MWh; missing_mwh is {}", shortfall_mwh, reported_mwh
            )
    if reported_mwh > lacking_mwh + slack_mwh * days.count:
        yield f"all intervals and stores: missing_mwh is {reported_mwh:.10g}, but they lack {lacking_mwh:.10g} MWh"


def _is_at_fault(days, result, unit):
    """Return the intervals in which a unit fails or withholds, and those until it is back at its position."""
    if days.mode != "day_ahead":
        return days.during(())
    position_mw = result.positions[unit.name].to_numpy()
    is_short = result.dispatch[unit.name].to_numpy() < position_mw - SLACK_MW
    events = [*days.surprises.outages.get(unit.name, ()), *days.surprises.withheld.get(unit.name, ())]
    at_fault = days.during(events) | (_available_mw(days, result, unit) < position_mw - ROUNDING_MW)
    for number in range(1, days.count) if unit.min_mw else ():
        at_fault[number] |= at_fault[number - 1] and is_short[number]
    return at_fault


def _uplift(days, result, resource, bus):
    """Return what a resource receives beyond the prices of its energy."""
    revenue_per_h = result.dispatch[resource] * result.prices[bus]
    if days.mode == "day_ahead":
        revenue_per_h += result.positions[resource] * (result.day_ahead_prices[bus] - result.prices[bus])
    return (result.payments[resource] - revenue_per_h * days.step_h).to_numpy()


def no_loss(days, result):
    """A unit loses nothing on a day on which it follows the market."""
    for unit in days.units:
        profit = _by_day(days, result.payments[unit.name] - _cost(days, result, unit))
        follows = _by_day(days, _is_at_fault(days, result, unit)) == 0
        loses = profit < -_by_day(days, _money_slack(days, result, unit.name, unit.bus))
        yield from _where(follows & loses, unit.name, "it follows the market, and loses {}", -profit, period="day")


def no_refund(days, result):
    """Uplift is at most a unit's starts and its trades at a loss, without what it buys back through its own fault."""
    for unit in days.units:
        power_mw = result.dispatch[unit.name].to_numpy()
        has_position = days.mode == "day_ahead"
        position_mw = result.positions[unit.name].to_numpy() if has_position else power_mw
        ahead = (result.day_ahead_prices if has_position else result.prices)[unit.bus].to_numpy()
        ordered_mw = (power_mw - position_mw).clip(np.where(_is_at_fault(days, result, unit), 0, -np.inf))
        loss_per_h = (position_mw * (unit.cost_per_mwh - ahead)).clip(0)
        loss_per_h += (ordered_mw * (unit.cost_per_mwh - result.prices[unit.bus].to_numpy())).clip(0)
        starts = unit.starts(power_mw) | unit.starts(position_mw)
        slack = _money_slack(days, result, unit.name, unit.bus)
        most = _by_day(days, loss_per_h * days.step_h + starts * unit.start_cost + slack)
        uplift = _by_day(days, _uplift(days, result, unit.name, unit.bus))
        text = "its uplift is {}, but following the market has cost it at most {}"
        yield from _where(uplift > most, unit.name, text, uplift, most, period="day")


def _bus_of_resource(days):
    buses = {f"load-{bus}": bus for bus in days.areas} | {unit.name: unit.bus for unit in days.units}
    return buses | {store.resource: store.bus for store in days.stores}


def uplift_paid(days, result):
    """What some receive as uplift, others pay."""
    resources = _bus_of_resource(days).items()
    unpaid = _by_day(days, sum(_uplift(days, result, *resource) for resource in resources))
    slack = _by_day(days, sum(_money_slack(days, result, *resource) for resource in resources))
    yield from _where(abs(unpaid) > slack, "all resources", "their uplift sums to {}", unpaid, period="day")


def same_money(days, result):
    """It does not matter whether the case or the scenario has a battery."""
    moved = with_batteries_moved(days)
    payments = simulated(moved).payments
    for (name, bus), moved_name in zip(_bus_of_resource(days).items(), _bus_of_resource(moved), strict=True):
        money = _by_day(days, result.payments[name])
        moved_money = _by_day(days, payments[moved_name])
        differs = abs(money - moved_money) > _by_day(days, _money_slack(days, result, name, bus))
        yield from _where(differs, name, "it gets {}, but {} if the batteries move", money, moved_money, period="day")


def no_foresight(days, result):
    """A surprise changes nothing before it happens."""
    if 0 < days.foreseen < days.count and not days.surprises.withheld:
        calm = simulated(replace(days, surprises=Surprises())).dispatch[: days.foreseen]
        for name, power_mw in result.dispatch[: days.foreseen].items():
            differs = abs(power_mw - calm[name]) > SLACK_MW
            yield from _where(differs, name, "{} MW, but {} without the later surprise", power_mw, calm[name])


OF_ONE_RESULT = (
    optimal_cost,
    prices_kept,
    unit_limits,
    demand_served,
    true_scarcity,
    store_limits,
    missing_energy,
    no_loss,
    no_refund,
    uplift_paid,
)
ALL = (*OF_ONE_RESULT, same_money, no_foresight)


def violations(days, result, checks=ALL):
    return [f"{check.__name__}: {line}" for check in checks for line in check(days, result)]
