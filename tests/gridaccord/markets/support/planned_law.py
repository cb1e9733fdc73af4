"""Clears a planned market with the product, and compares each stage of the result with the reference.

The commitment is optimal within the search's gap. For this commitment, the dispatch is feasible and has the least cost,
the prices are optimal, and no resource can earn more at them.
"""

import warnings
from dataclasses import dataclass, replace
from itertools import pairwise

import pandas as pd
import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.mark_up import MarkUp
from tests.gridaccord.markets.support.planned_markets import FEEDER, FEEDER_BUSES, Unit, tables_of
from tests.gridaccord.markets.support.planned_reference import (
    MISSING_ROOM_PER_MWH,
    RESERVE,
    TERMINAL,
    best_profit,
    distance_from_feasible_mw,
    gain_from_trade,
    optimum_for,
    optimum_of,
    price_of,
)

SEARCH_GAP = 1e-3
SAME_COST = 2
SAME_COST_SHARE = 4e-5
SAME_POWER_MW = 0.05
SAME_PRICE_PER_MWH = 0.05
NO_GAIN = 0.05
NO_REGRET = 10
AWARDS_GAP = 0.1
"""Awards may cost this share more than a pick-up that is chosen anew for each outage."""


@dataclass(frozen=True)
class Stage:
    """The result of one stage. The frames have a row for each hour, and `prices` has the reserve's if it has one."""

    name: str
    prices: pd.DataFrame
    dispatch_mw: pd.DataFrame
    reserve_mw: pd.DataFrame | None = None
    production_cost: float | None = None
    is_sold_by_feeder: bool = False
    shares: pd.DataFrame | None = None


def simulated_stages(market, key):
    """Return the stages of a study with the key `commitment` or `day_ahead`."""
    with warnings.catch_warnings(action="ignore", category=ga.DiagnosticWarning):
        result = _study(market, **{key: True}).simulate(_strategies(market), coupled=market.is_coupled)
    if market.is_zonal:
        return [Stage("zonal market", _by_hour(result.prices), _by_hour(result.dispatch - result.redispatch))]
    final = Stage(
        "real time" if key == "day_ahead" else "market",
        _by_hour(result.prices.join(_at_terminals(result.own_lmp)) if market.secures_infeeds else result.prices),
        _by_hour(result.dispatch),
        production_cost=result.totals["production_cost"],
        shares=_by_hour(result.pickup_shares) if market.secures_infeeds else None,
    )
    if key == "commitment":
        return [final]
    prices = _by_hour(result.day_ahead_prices)
    if market.reserve_mw:
        prices[RESERVE] = result.reserve_prices["all"].to_numpy()
    ahead = Stage("day ahead", prices, _by_hour(result.positions), _by_hour(result.reserves), shares=final.shares)
    return [_with_feeder(market, ahead, final), final]


def stages_on_chains(market, folder, key="day_ahead"):
    """Return the stages of a verified run with the key `commitment` or `day_ahead`."""
    study = _study(market, organizations=1, devices={"meters": 20 if market.feeder_store else 16}, **{key: True})
    run = study.run(_strategies(market), output=folder, in_process=True)
    assert run.verified, [*run.verification.failures]
    production_cost = run.totals["production_cost_eur"]
    tables = run.tables
    shares = None
    if market.secures_infeeds:
        by_resource = _pivoted(tables["pickup_shares"].to_pandas(), "resource", "share")
        shares = by_resource.rename(columns=lambda name: name.removeprefix("unit-"))
    final = Stage("real time", _by_hour(run.prices), _by_hour(run.dispatch), None, production_cost, shares=shares)
    if key == "commitment":
        return [final]
    positions = tables["positions"].to_pandas()
    positions["resource"] = positions["resource"].str.replace("^(unit|converter)-", "", regex=True)
    prices = _pivoted(positions, "bus", "price_eur_per_mwh").filter(market.buses)
    if market.reserve_mw:
        prices[RESERVE] = _pivoted(tables["reserves"].to_pandas(), "product", "price_eur_per_mwh")["all"]
    positions_mw = _pivoted(positions, "resource", "position_mw")
    ahead = Stage("day ahead", prices, positions_mw, _pivoted(positions, "resource", "up_mw"), shares=shares)
    return [_with_feeder(market, ahead, final), final]


def _at_terminals(own_lmp):
    return own_lmp.filter(regex="^(unit|storage)-").rename(columns=lambda name: TERMINAL + name.removeprefix("unit-"))


def _with_feeder(market, ahead, final):
    """Return the day-ahead stage. A feeder sells as a whole, so only the prices outside it can be judged."""
    if not market.feeder_store:
        return ahead
    return Stage(
        ahead.name,
        ahead.prices.drop(columns=[*FEEDER_BUSES], errors="ignore"),
        final.dispatch_mw,
        is_sold_by_feeder=True,
    )


def _study(market, **keys):
    if outages := ["n-1"] * market.is_secured + ["units", "links"][: 1 + bool(market.link)] * market.secures_infeeds:
        keys["security"] = outages
    if market.feeder_store:
        keys["bid_in_parent"] = [FEEDER]
    if market.is_zonal:
        keys["pricing"] = "zonal"
    return ga.Study(tables_of(market), losses=market.has_losses, **keys)


def _strategies(market):
    return {name: MarkUp(per_mwh) for name, per_mwh in market.mark_ups_per_mwh.items()}


def _by_hour(frame):
    return frame.reset_index(drop=True)


def _pivoted(rows, column, value):
    return _by_hour(rows.pivot_table(index="interval", columns=column, values=value))


def assert_law(market, stages, features=()):
    """Fail with the faults of each stage, and with its prices and dispatch beside those of the reference."""
    best = optimum_of(market)
    assert best is not None, "the reference finds no solution for this market"
    assert not best.burns_power, "the reference burns power in this market, so it cannot judge it"
    if market.secures_infeeds and not market.has_stated_shares:
        market, best = _with_awards(market, stages[-1], best)
    reports = [report for stage in stages if (report := _report(market, stage, best))]
    if reports:
        heading = [f"features: {', '.join(features)}"] if features else []
        pytest.fail("\n\n".join([*heading, *reports, repr(market)]), pytrace=False)


def _with_awards(market, stage, free):
    """Return the market with the product's shares, and its optimum for the product's commitment.

    The best shares are no convex problem, so the optimum with a `free` pick-up bounds the cost instead.
    """
    awarded = replace(market, awards=stage.shares.fillna(0).to_dict("records"))
    optimum = optimum_for(awarded, commitment_of(market, stage))
    assert optimum is not None, f"no dispatch is secure with these shares:\n{stage.shares}\n{market!r}"
    assert free.cost * (1 - SEARCH_GAP) <= optimum.cost <= free.cost * (1 + AWARDS_GAP)
    return awarded, optimum


def assert_law_for_rehearsed_losses(market, stages):
    """Check a consortium that sells a store with losses, whose prices have the loss factors of an earlier power flow.

    They may be off by 1 per MWh, and the store may shift its energy within that. Real time still keeps all reserve.
    """
    for stage in stages:
        optimum = optimum_for(market, commitment_of(market, stage))
        assert gain_from_trade(market, optimum, stage.prices, 1) <= NO_GAIN, _side_by_side(stage, optimum)
    final = stages[-1]
    assert distance_from_feasible_mw(market, commitment_of(market, final), final.dispatch_mw) <= SAME_POWER_MW
    assert sum(_offered_cost(market, unit, final) for unit in market.resources) == pytest.approx(
        optimum_of(market).cost, rel=SEARCH_GAP
    )


def _offered_cost(market, resource, stage):
    true_cost = _true_cost(resource, stage, commitment_of(market, stage)) if isinstance(resource, Unit) else 0
    return true_cost + _mark_up(market, resource.name, stage)


def _report(market, stage, best):
    """Return the text about a stage that breaks the law, or None."""
    commitment = commitment_of(market, stage)
    optimum = best if commitment == best.commitment else optimum_for(market, commitment)
    if optimum is None or optimum.burns_power:
        problem = "is infeasible" if optimum is None else "makes the reference burn power"
        fault = f"commitment: {commitment} {problem}; the best is {best.commitment}"
        return f"{stage.name}:\n- {fault}\n{_side_by_side(stage, best)}"
    regrets = {} if stage.is_sold_by_feeder else regrets_of(market, stage)
    faults = [f"- {fault}" for fault in _faults(market, stage, optimum, best, regrets)]
    if not faults:
        return None
    shown_regrets = ", ".join(f"{name} {regret:z,.2f}" for name, regret in regrets.items())
    return "\n".join([f"{stage.name}:", *faults, _side_by_side(stage, optimum), f"regrets: {shown_regrets}"])


def _faults(market, stage, optimum, best, regrets):
    commitment = optimum.commitment
    if optimum.cost > best.cost * (1 + SEARCH_GAP):
        yield f"commitment: {commitment} costs {optimum.cost:,.2f}, but {best.commitment} costs {best.cost:,.2f}"
    distance_mw = distance_from_feasible_mw(market, commitment, stage.dispatch_mw, optimum.missing_room_mwh)
    if distance_mw > SAME_POWER_MW:
        yield f"limits: the dispatch is {distance_mw:,.3f} MW away from any that keeps all balances, limits and rules"
    same_cost = SAME_COST + SAME_COST_SHARE * optimum.cost
    true_cost = sum(_true_cost(unit, stage, commitment) for unit in market.units)
    offered_cost = true_cost + sum(_mark_up(market, name, stage) for name in market.mark_ups_per_mwh)
    offered_cost += MISSING_ROOM_PER_MWH * optimum.missing_room_mwh
    if offered_cost != pytest.approx(optimum.cost, abs=same_cost):
        yield f"cost: the dispatch costs {offered_cost:,.2f} with its mark-ups, and the optimum {optimum.cost:,.2f}"
    if stage.production_cost is not None and stage.production_cost != pytest.approx(true_cost, abs=same_cost):
        yield f"total: the result states {stage.production_cost:,.2f}, but its dispatch costs {true_cost:,.2f}"
    # Selecting the buses makes a missing price an error.
    buses = [bus for bus in market.buses if not (stage.is_sold_by_feeder and bus in FEEDER_BUSES)]
    prices = stage.prices[buses].join(stage.prices.filter(regex=f"^({RESERVE}$|{TERMINAL})"))
    gain = gain_from_trade(market, optimum, prices, SAME_PRICE_PER_MWH)
    if gain > NO_GAIN:
        yield f"prices: no optimal prices lie within {SAME_PRICE_PER_MWH} of ours; trade at ours gains {gain:,.2f}"
    if regretful := [name for name, regret in regrets.items() if regret > NO_REGRET]:
        yield f"regret: {', '.join(regretful)} could earn more at our prices"


def commitment_of(market, stage):
    """Return the states of the units with starts. Each has a minimum, so its power shows its state."""
    return {
        unit.name: [int(power_mw > SAME_POWER_MW) for power_mw in stage.dispatch_mw[unit.name]]
        for unit in market.units
        if unit.has_starts
    }


def regrets_of(market, stage):
    """Return how much more each resource could earn at the stage's prices, given its commitment.

    If the stage has no price for reserve, the holders are left out. They forgo a profit for the reserve's sake.
    So are the units that can fail, if it lacks their own prices.
    """
    commitment = commitment_of(market, stage)
    regrets = {}
    for resource in market.resources:
        power_mw = stage.dispatch_mw[resource.name]
        if resource in market.failing_resources and TERMINAL + resource.name not in stage.prices:
            continue
        profit = price_of(resource, stage.prices) @ power_mw
        profit -= _mark_up(market, resource.name, stage)
        if isinstance(resource, Unit):
            profit -= _true_cost(resource, stage, commitment)
            if resource.holds_reserve and RESERVE not in stage.prices:
                continue
            if resource.holds_reserve and resource.name in stage.reserve_mw:
                profit += stage.prices[RESERVE] @ stage.reserve_mw[resource.name]
        regrets[resource.name] = best_profit(market, resource, commitment, stage.prices) - profit
    return regrets


def _true_cost(unit, stage, commitment):
    power_mw = stage.dispatch_mw[unit.name]
    cost = (unit.cost_per_mwh * power_mw + unit.quadratic_cost * power_mw**2).sum(skipna=False)
    if unit.has_starts:
        cost += unit.start_cost * sum(now > before for before, now in pairwise([0, *commitment[unit.name]]))
    return cost


def _mark_up(market, name, stage):
    return market.mark_ups_per_mwh.get(name, 0) * stage.dispatch_mw[name].sum()


def _side_by_side(stage, optimum):
    """Return a table with a column for each hour, in which each of our rows stands above that of the reference."""
    rows = {}
    for quantity, ours, reference in (
        ("price", stage.prices, optimum.prices),
        ("MW", stage.dispatch_mw, optimum.dispatch_mw),
    ):
        for name in reference:
            if name in ours:
                rows[quantity, name, "ours"] = ours[name]
            rows[quantity, name, "reference"] = reference[name]
    return pd.DataFrame(rows).T.to_string(float_format="{:z.2f}".format)
