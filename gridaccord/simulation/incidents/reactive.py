"""Notes the prices and the dispatch that are inexact because a load and a unit share one price at a feeder's bus.

A load keeps its power factor, so its watt affects a voltage or a current otherwise than the watt of a unit. A row of
the market has one slope for both. The true price of each is `LMP + sum of shadow price * (stated - true slope)`.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from coordinator.market.fixed_point import PRICE_BITS, from_fixed
from coordinator.market.offers import LOAD, MICRO
from coordinator.market.voltages import FeederRows, Voltages
from gridaccord.simulation.book import Columns, accepted_columns_w
from gridaccord.simulation.incidents.facts import ROUNDING_W, SAME_PRICE_PER_MWH, ClearedInterval
from gridaccord.simulation.incidents.feeders import phasors_pu
from gridaccord.simulation.incidents.log import Kind
from gridaccord.simulation.incidents.monitor import Monitor
from topology.ac.feeder_flow import FeederFlow
from topology.ac.feeder_loads import beyond_watt
from topology.ac.feeder_rows import SLOPE_BITS, slope_tolerance
from topology.ac.newton import NoSolutionError
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.units import RATIO_BITS, W_PER_MW

_PRICE_TOLERANCE = 0.05
"""This share of a unit's price may be due to reactive power."""
_COST_TOLERANCE = 0.001
"""A dispatch may waste this share of what the power of a feeder's resources is worth at its head."""


class _TruePrices(NamedTuple):
    """The prices per MWh at each of a feeder's buses besides its head.

    `of_limits` is the part of the LMP that the rows cause. A price counts as exact within `precision`.
    """

    placed: FeederRows
    of_limits: FloatArray
    of_unit: FloatArray
    of_load: FloatArray
    precision: float


def note_reactive_prices(monitor: Monitor, cleared: ClearedInterval, stated: Voltages) -> None:
    """Note what units get for the reactive power of loads, and what the order of the offers at a bus wastes."""
    if not stated.shadow_price.any():
        return
    is_load = np.array([name.startswith(LOAD) for name in monitor.roster.names], dtype=np.bool_)
    sites = len(cleared.network.site_ids)
    demand_w = np.bincount(cleared.site, np.maximum(-cleared.power_w, 0) * is_load, sites).astype(np.float64)
    has_unit = np.bincount(cleared.site, ~is_load, sites) > 0
    shadow_prices = iter(np.abs(from_fixed(stated.shadow_price, PRICE_BITS)) / MICRO)
    feeders = []
    for placed in stated.feeders:
        shadow_per_mwh = np.array([next(shadow_prices) for _ in placed.rows])
        if not (placed.rows and (has_unit[placed.bus] & (placed.feeder.var_per_w[1:] != 0)).any()):
            continue
        try:
            feeders.append(_true_prices(placed, shadow_per_mwh, cleared.lmp[placed.bus], demand_w[placed.bus]))
        except NoSolutionError:
            # A run's check of the voltages reports this.
            continue
    if feeders:
        _note_payments(monitor, cleared, feeders)
        _note_dispatch(monitor, cleared, feeders, is_load)


def _true_prices(placed: FeederRows, shadow_per_mwh: FloatArray, lmp: FloatArray, demand_w: FloatArray) -> _TruePrices:
    """Return the prices at the stated voltages and settings. Raises NoSolutionError."""
    flow = FeederFlow(placed.feeder.fixed_at(placed.settings))
    voltage_pu = phasors_pu(placed)
    demand_w = np.insert(demand_w, 0, 0)
    w_per_w, _ = beyond_watt(flow.feeder, np.abs(voltage_pu) * (1 << RATIO_BITS)) / (1 << RATIO_BITS)
    injection_w = flow.circuit.power_mva(voltage_pu).real * W_PER_MW + demand_w * w_per_w
    bounds = np.array([row.bound for row in placed.rows], dtype=np.int64)
    solution = flow.solve(injection_w, demand_w)
    slopes = flow.slopes(solution, bounds) * [[row.scale] for row in placed.rows]
    per_slope = shadow_per_mwh / (1 << SLOPE_BITS)
    of_limits = -per_slope @ np.array([row.slopes[1:] for row in placed.rows])
    of_unit = -per_slope @ slopes.real
    of_load = -per_slope @ (slopes.real + flow.further_load_slopes(solution, slopes))
    others = lmp - of_limits
    precision = float(per_slope.sum()) * slope_tolerance(passes=0)
    return _TruePrices(placed, of_limits, others + of_unit[1:], others + of_load[1:], precision)


def _note_payments(monitor: Monitor, cleared: ClearedInterval, feeders: list[_TruePrices]) -> None:
    """Note the units that relieve a limit, and whose price is that of the load beside them."""
    supply_w = np.bincount(cleared.site, np.maximum(cleared.power_w, 0), len(cleared.network.site_ids))
    amounts = {}
    for prices in feeders:
        buses = prices.placed.bus
        var_per_w = prices.placed.feeder.var_per_w[1:]
        allowed = _PRICE_TOLERANCE * np.abs(cleared.lmp[buses])
        is_suspect = (supply_w[buses] > ROUNDING_W) & (var_per_w != 0) & (prices.of_limits > allowed)
        excess = cleared.lmp[buses] - prices.of_unit
        # A capacitive load supports the voltage, so its price can also be below that of active power.
        excess = np.where(var_per_w < 0, np.abs(excess), excess)
        for place in np.flatnonzero(is_suspect & (excess > allowed)):
            per_h = excess.item(place) * supply_w.item(buses[place]) / W_PER_MW
            amounts[cleared.network.bus_ids[buses[place]]] = per_h * cleared.interval.hours
    cause = "a bus has one price, and that of its load includes the effect of its reactive power on a limit"
    monitor.log.add(Kind.REACTIVE_PRICE, cleared.interval, amounts, {cause: []})


def _note_dispatch(monitor: Monitor, cleared: ClearedInterval, feeders: list[_TruePrices], is_load: BoolArray) -> None:
    """Note what offers would gain by another power at their true prices. The sum estimates the wasted cost."""
    columns = Columns.of(cleared.offers, monitor.roster.rules)
    accepted_w = accepted_columns_w(cleared.offers, cleared.power_w)
    site = cleared.site[columns.owner]
    amounts = {}
    for prices in feeders:
        buses = prices.placed.bus
        steps, place = _at_buses(site, buses, len(cleared.network.site_ids))
        offered = columns.price_per_mwh[steps]
        true = np.where(is_load[columns.owner[steps]], prices.of_load[place], prices.of_unit[place])
        powers_w = accepted_w[steps], columns.width_w[steps]
        gain_per_h = _regret_per_h(true - offered, *powers_w, prices.precision)
        # A step that does not fit its LMP either is held by something else, such as a ramp.
        gain_per_h *= _regret_per_h(cleared.lmp[site[steps]] - offered, *powers_w, SAME_PRICE_PER_MWH) == 0
        at_bus_per_h = np.bincount(place, gain_per_h, len(buses)) * (prices.placed.feeder.var_per_w[1:] != 0)
        head = cleared.network.bus_ids.index(prices.placed.feeder.bus_ids[0])
        power_mw = np.abs(cleared.power_w[np.isin(cleared.site, buses)]).sum() / W_PER_MW
        if at_bus_per_h.sum() > _COST_TOLERANCE * power_mw * abs(cleared.lmp[head]):
            for bus, per_h in zip(buses[at_bus_per_h > 0], at_bus_per_h[at_bus_per_h > 0].tolist(), strict=True):
                amounts[cleared.network.bus_ids[bus]] = per_h * cleared.interval.hours
    cause = "the offers at a bus run in the order of their prices, although only its load takes reactive power"
    monitor.log.add(Kind.REACTIVE_DISPATCH, cleared.interval, amounts, {cause: []})


def _at_buses(site: IntArray, buses: IntArray, sites: int) -> tuple[IntArray, IntArray]:
    """Return the steps at these buses, and the place of each step's bus among the buses."""
    place = np.full(sites, -1)
    place[buses] = np.arange(len(buses))
    steps = np.flatnonzero(place[site] >= 0)
    return steps, place[site[steps]]


def _regret_per_h(margin: FloatArray, accepted_w: FloatArray, width_w: FloatArray, precision: float) -> FloatArray:
    """Return what each step misses: its margin per MWh on the unused power, or its loss on the used power."""
    wrong_w = np.where(margin > 0, width_w - accepted_w, accepted_w)
    is_clear = (np.abs(margin) > precision) & (wrong_w > ROUNDING_W)
    return np.asarray(np.abs(margin) * wrong_w * is_clear / W_PER_MW)
