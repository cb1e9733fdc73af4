"""`gridaccord plan`: an owner registers its units for a day, and a region's operator plans the day with the others."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from coordinator.extensions.day_ahead.books import DayPlan, names_of
from coordinator.extensions.day_ahead.reserve_charges import ReserveCharges
from coordinator.interval.statements.sites import Site, sites_of_network
from coordinator.interval.statements.topics import Interval
from coordinator.node.setup.home import Home
from coordinator.scheduling.costs import switches
from coordinator.scheduling.model import DEFAULT_NODES, MILLION, Effort
from coordinator.scheduling.pricing.result import Position, Priced
from coordinator.scheduling.pricing.settlement import Payment, payments
from gridaccord.cli.clear import Co2Price, PlanGap, PlanNodes
from gridaccord.cli.consortium.serve import AsJson, HomePath
from gridaccord.cli.strict_check import stop_if_refused
from gridaccord.member.daily_plans.day import Request, Result
from gridaccord.member.daily_plans.feeder_planner import planner_of
from gridaccord.member.daily_plans.forecast import Forecast, read_priced_case
from gridaccord.member.daily_plans.planner import Planner
from gridaccord.planning.schedules.planning import PlanCost
from gridaccord.scenario.cases import SECONDS_PER_HOUR
from gridaccord.scenario.scenario import LOOK_AHEAD_H, LOOK_AHEAD_MAX_H
from gridaccord.strictness import strictness_of
from gridaccord.terminal import Accept, Quiet, Strict, echo, progress_printer, show_caution, show_diagnostics
from gridaccord_base.diagnostics import diagnostics_json
from gridaccord_base.json_text import json_text
from topology.dc_builder import build_dc_network
from topology.grid import Grid


def plan(
    home: HomePath,
    forecast: Annotated[
        Path, typer.Argument(metavar="FORECAST", help="A case with the region's units, and its series for the day.")
    ],
    start: Annotated[str, typer.Option("--from", help="The start of the day, such as 2030-01-01T00:00Z.")],
    hours: Annotated[
        int | None,
        typer.Option(min=1, max=168, help="The length of the day. Default: 24, or from midnight to midnight."),
    ] = None,
    chain: Annotated[str, typer.Option("--chain", help="The region. Default: the only one of the node.")] = "",
    alone: Annotated[bool, typer.Option("--alone", help="Plan without other regions, and expect no trade.")] = False,
    again: Annotated[
        bool,
        typer.Option("--again", help="Replace the day's plan, and drop all later ones, but no signed trade."),
    ] = False,
    without: Annotated[
        list[str] | None, typer.Option(metavar="RESOURCE", help="Leave a registered unit or store out of the plan.")
    ] = None,
    as_json: AsJson = False,
    quiet: Quiet = False,
    allow_unread: Annotated[bool, typer.Option("--allow-unread", help="Go on without unreadable records.")] = False,
    look_ahead: Annotated[
        int,
        typer.Option(min=0, max=LOOK_AHEAD_MAX_H, help="The hours after each day that its plan takes into account."),
    ] = LOOK_AHEAD_H,
    day_ahead: Annotated[
        bool, typer.Option("--day-ahead", help="Also sell energy and reserve for the day. All regions must give this.")
    ] = False,
    co2_price: Co2Price = 0.0,
    plan_gap: PlanGap = None,
    plan_nodes: PlanNodes = DEFAULT_NODES,
    strict: Strict = False,
    accept: Accept = None,
) -> None:
    """Register your units for a day. As a region's operator, also decide with the other regions which units run.

    The operators of all regions run this command at about the same time, with the same --from and --hours.
    If it is interrupted, run it again.
    """
    strictness = strictness_of(strict, accept)
    planner = planner_of(Home(home), chain, progress_printer(quiet))
    case = read_priced_case(forecast, co2_price, allow_unread=allow_unread)
    expected = Forecast(case, str(forecast), day_ahead, look_ahead, effort=Effort(plan_gap, plan_nodes))
    day = expected.day_from(start, hours)
    request = Request(expected, day, without or (), alone, again, approve=partial(stop_if_refused, strictness))
    results = asyncio.run(_run(planner, request))
    values, *later = (
        {
            "region": planner.region,
            "from": expected.written_time(part.start_s),
            **_values(of_part, case.grid, is_priced=day_ahead),
        }
        for part, of_part in results.items()
    )
    if later:
        values["later_parts"] = later
    diagnostics = dict.fromkeys(diagnostic for of_part in results.values() for diagnostic in of_part.diagnostics)
    result = replace(next(iter(results.values())), diagnostics=tuple(diagnostics))
    if as_json:
        echo(json_text(values | diagnostics_json(result.diagnostics), indent=2))
    else:
        show_caution(result.diagnostics)
        echo("\n".join(line for part in (values, *later) for line in _lines(part, is_feeder=not planner.can_set_plans)))
        show_diagnostics(result.diagnostics, err=False, in_full=True)
    # Doubts from the rounds come after the signature, without which the positions of all regions would lapse.
    strictness.check(result.diagnostics, result)


async def _run(planner: Planner, request: Request) -> dict[Interval, Result]:
    try:
        return await planner.plan_in_parts(request)
    finally:
        await planner.close()


def _values(result: Result, grid: Grid, *, is_priced: bool) -> dict[str, object]:
    """Return a result as values for JSON."""
    values: dict[str, object] = {}
    if result.registered:
        values["registered"] = len(names_of(result.registered.assets))
        values |= {"registered_bids": len(result.registered.bids)} if is_priced else {}
    if result.cost:
        values["expected"] = result.cost._asdict()
    if result.planned:
        values |= _summary(result.planned, grid) | {"is_new": result.registered is not None}
    if result.registered:
        values["left_out"] = result.left_out
    return values


def _summary(planned: DayPlan, grid: Grid) -> dict[str, object]:
    units = [
        {
            "name": unit.name,
            "on": [*own.on],
            "starts": sum(own.on[number] for number, _ in switches(unit, own.on)),
            "power_mw": [power_w / MILLION for power_w in own.power_w],
        }
        for unit, own in zip(planned.assets.units, planned.plan.units, strict=True)
    ]
    stores = [
        {"name": store.name, "power_mw": [power_w / MILLION for power_w in own]}
        for store, own in zip(planned.assets.stores, planned.plan.stores, strict=True)
    ]
    return {"units": units, "stores": stores} | (_market(planned, planned.priced, grid) if planned.priced else {})


def _market(planned: DayPlan, priced: Priced, grid: Grid) -> dict[str, object]:
    """Return the result of the day-ahead market. Prices are per MWh, and those of reserves per MW and hour."""

    def whole(millionths: Sequence[int]) -> list[float]:
        return [one / MILLION for one in millionths]

    length_s, count = priced.duration_s, len(priced.terms.intervals)
    sites = sites_of_network(build_dc_network(grid))

    stores = {store.name for store in planned.assets.stores}

    def demand_w(position: Position, power_w: int) -> int:
        # As on the chain, charging a store is no demand, because the energy's final consumer pays for the reserve.
        return 0 if position.name in stores else sites.get(position.site, Site()).withdrawn(power_w)

    def paid_at(start_s: int) -> dict[str, Payment]:
        payers = ReserveCharges(priced, planned.sharing, start_s, length_s, demand_w)
        charges_micro = payers.shares_micro({part.subject: part.amount_micro for part in payers.parts({}, 0)})
        return payments(priced, start_s, length_s, lambda _: 0, reserve_shares_micro=charges_micro)

    paid = [paid_at(number * length_s) for number in range(count)]
    positions = [
        {
            "name": one.name,
            "bus": one.site,
            "position_mw": whole(one.power_w),
            "up_mw": whole(one.up_w),
            "down_mw": whole(one.down_w),
            "energy_mwh": sum(one.power_w) * length_s / SECONDS_PER_HOUR / MILLION,
            "payment": sum(own[one.name].day_ahead for own in paid) / MILLION,
            "reserve_payment": sum(own[one.name].reserve + own[one.name].reserve_charge for own in paid) / MILLION,
        }
        for one in priced.positions
        if one.name
    ]
    return {
        "day_ahead_prices": {site: whole(own) for site, own in priced.prices},
        "reserve_prices": {name: whole(own) for name, own in priced.reserve_prices},
        "positions": positions,
    }


def _market_lines(found: dict[str, Any]) -> Iterator[str]:
    width = max((len(one["name"]) for one in found["positions"]), default=0)
    prices = [price for own in found["day_ahead_prices"].values() for price in own]
    yield f"day-ahead prices: {min(prices):,.2f} to {max(prices):,.2f} per MWh"
    for name, own in found["reserve_prices"].items():
        yield f"reserve {name}: {min(own):,.2f} to {max(own):,.2f} per MW and hour"
    for one in found["positions"]:
        trade = f"{'buys ' if one['energy_mwh'] < 0 else 'sells'} {abs(one['energy_mwh']):,.3f} MWh"
        reserve = f", reserve {one['reserve_payment']:+,.2f}" if one["reserve_payment"] else ""
        yield f"  {one['name']:<{width}}  {trade}: {one['payment']:+,.2f}{reserve}"


def _lines(found: dict[str, Any], *, is_feeder: bool) -> list[str]:
    head = f"region {found['region']}, from {found['from']}"
    if "units" not in found:
        bids = f", other offers: {found['registered_bids']}" if "registered_bids" in found else ""
        planner = "the parent's" if is_feeder else "the region's"
        return [f"{head}: registered units and stores: {found['registered']}{bids}; {planner} operator sets the plan"]
    state = "the plan is on the chain" if found["is_new"] else "the plan was set before; --again replaces it"
    state = "the plan has come from the parent" if is_feeder else state
    marks = {one["name"]: "".join("#" if is_on else "." for is_on in one["on"]) for one in found["units"]}
    marks |= {
        one["name"]: "".join("+" if mw > 0 else "-" if mw else "." for mw in one["power_mw"]) for one in found["stores"]
    }
    width = max(map(len, marks), default=0)
    return [
        f"{head}: {state}",
        *(f"  {name:<{width}}  {row}" for name, row in marks.items()),
        *(_market_lines(found) if "positions" in found else ()),
        *([f"in all regions, {PlanCost(**found['expected'])}"] if "expected" in found else []),
        *(f"planned without region {name}: {reason}" for name, reason in found.get("left_out", {}).items()),
    ]
