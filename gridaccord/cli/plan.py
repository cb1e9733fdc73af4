"""`gridaccord plan`: an owner registers its units for a day, and a region's operator plans the day with the others."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from coordinator.commitment.costs import switches
from coordinator.commitment.disclosure import RegionDay
from coordinator.commitment.model import INTERVALS_MAX, MILLION, Assets
from coordinator.day_ahead import board, books
from coordinator.day_ahead.books import DayPlan, names_of
from coordinator.day_ahead.talking import Outcome, talk
from coordinator.interval.chain import hub_books
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RESOURCES_PREFIX, RegionIntervals
from coordinator.interval.chain.region.books import PARAMETERS_PREFIX
from coordinator.interval.party.region_party import RegionKnowledge
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.records import PROTOCOL
from coordinator.market.offers import Offer
from coordinator.node.network.day_ahead_calls import HubRounds, read_day_ahead, register, set_plan
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.home import Home
from coordinator.node.setup.interval_files import read_public, region_knowledge
from gridaccord.cli.consortium.serve import AsJson, HomePath
from gridaccord.scenario.cases import SECONDS_PER_HOUR, MarketInterval, interval_at, interval_demand_w, run_intervals
from gridaccord.scenario.day_ahead.inputs import region_days
from gridaccord.scenario.units import unit_offers
from topology.case_files import read_case
from topology.errors import suggestion
from topology.grid import Case, load_name

_ROUNDING_W = 2000
_ELSEWHERE = ""


def plan(
    home: HomePath,
    forecast: Annotated[
        Path, typer.Argument(metavar="FORECAST", help="A case with the region's units, and its series for the day.")
    ],
    start: Annotated[str, typer.Option("--from", help="The start of the day, such as 2030-01-01T00:00Z.")],
    hours: Annotated[int, typer.Option(min=1, max=168, help="The length of the day.")] = 24,
    chain: Annotated[str, typer.Option("--chain", help="The region. Default: the only one of the node.")] = "",
    alone: Annotated[bool, typer.Option("--alone", help="Plan without other regions, and expect no trade.")] = False,
    again: Annotated[bool, typer.Option("--again", help="Replace the day's plan, and drop all later ones.")] = False,
    without: Annotated[
        list[str] | None, typer.Option(metavar="RESOURCE", help="Leave a registered unit or store out of the plan.")
    ] = None,
    as_json: AsJson = False,
    quiet: Annotated[bool, typer.Option("--quiet", help="Show no progress.")] = False,
    allow_unread: Annotated[bool, typer.Option("--allow-unread", help="Go on without unreadable records.")] = False,
) -> None:
    """Register your units for a day. As a region's operator, also decide with the other regions which units run.

    The operators of all regions run this command at about the same time, with the same --from and --hours.
    If it is interrupted, run it again.
    """
    opened, case = Home(home), read_case(forecast, allow_unread=allow_unread)
    region = _region(opened, chain)
    intervals = _intervals(case, str(forecast), start, hours)
    operator = _Operator(opened, region, intervals, (lambda _: None) if quiet else partial(typer.echo, err=True))
    found = asyncio.run(operator.run(case, without or (), alone=alone, again=again))
    if as_json:
        typer.echo(json.dumps(found, indent=2))
    else:
        typer.echo("\n".join(_lines(found)))


def _chains_with(home: Home, module: str) -> list[str]:
    chains = (*home.settings.chains, *home.settings.follows)
    return [one.name for one in chains if home.genesis(one.name).has_module(module)]


def _region(home: Home, name: str) -> str:
    regions = _chains_with(home, books.NAME)
    if not regions:
        remedy = "the consortium file needs the section `day_ahead`"
        raise ConfigurationError(f"{home.path}: no region of this node has a day-ahead stage; {remedy}")
    if name in regions or (not name and len(regions) == 1):
        return name or regions[0]
    raise ConfigurationError(f"--chain: give one of the regions {', '.join(regions)}")


def _intervals(case: Case, source: str, start: str, hours: int) -> list[MarketInterval]:
    every = run_intervals(case, source, None)
    first = interval_at(every, start, source)
    end_s = first.start_s + hours * SECONDS_PER_HOUR
    found = [one for one in every if first.start_s <= one.start_s < end_s]
    if [one.start_s for one in found] != [*range(first.start_s, end_s, first.duration_s)] or found[-1].end_s != end_s:
        remedy = "give series in equal steps for the whole day, or another --hours"
        raise ConfigurationError(f"{source}: the series do not cover {hours} hours from {first.time}; {remedy}")
    if len(found) > INTERVALS_MAX:
        raise ConfigurationError(f"--hours: a plan has at most {INTERVALS_MAX} intervals; give fewer hours")
    return found


class _Operator:
    """The steps of the command for one region and day."""

    def __init__(
        self, home: Home, region: str, intervals: Sequence[MarketInterval], say: Callable[[str], None]
    ) -> None:
        self._home, self._region, self._intervals, self._say = home, region, intervals, say
        self._day = Interval(intervals[0].start_s, intervals[-1].end_s - intervals[0].start_s)
        self._hub_name = _chains_with(home, board.NAME)[0]
        self._calls, self._hub = NodeCalls(home.path, region), NodeCalls(home.path, self._hub_name)

    async def run(self, case: Case, without: Sequence[str], *, alone: bool, again: bool) -> dict[str, object]:
        """Register and plan. Return the result as values for JSON."""
        try:
            return await self._run(case, without, alone, again)
        finally:
            await self._calls.close()
            await self._hub.close()

    async def _run(self, case: Case, without: Sequence[str], alone: bool, again: bool) -> dict[str, object]:
        view = await self._calls.view(PARAMETERS_PREFIX, RESOURCES_PREFIX)
        here, name = RegionIntervals.of(view), self._calls.organization
        public = read_public(self._home.chain_folder(self._hub_name), here.parameters.topology)
        known = region_knowledge(view, public, self._home.chain_folder(self._region))
        expected, offers = self._forecast(case, known)
        rounds, is_operator = HubRounds(self._hub, self._region, self._day), name == here.parameters.operator
        found: dict[str, object] = {"region": self._region, "from": self._intervals[0].time}
        if (existing := (await read_day_ahead(self._calls)).plan(self._day)) and not again:
            if not is_operator:
                raise ConfigurationError("the day has its plan already; add --again, and ask the operator to do so too")
            await rounds.leave()
            return found | _summary(existing) | {"is_new": False}
        resources = here.resources()
        for unknown in (one for one in names_of(expected.assets) if one not in resources):
            remedy = "remove it from the forecast, or connect it first"
            raise ConfigurationError(f"region {self._region} has no resource {unknown}; {remedy}")
        units = tuple(one for one in expected.assets.units if resources[one.name].obeys(name))
        stores = tuple(one for one in expected.assets.stores if resources[one.name].obeys(name))
        await register(self._calls, self._day, replace(expected.assets, units=units, stores=stores))
        found["registered"] = len(units) + len(stores)
        if not is_operator:
            return found
        assets = (await read_day_ahead(self._calls)).assets(self._day, here.parameters.duration_s)
        assets = _without(assets, without)
        site_of = {one: resources[one].bus for one in names_of(assets)}
        for new in (one for one, site in site_of.items() if site not in known.grid.network.site_ids):
            raise ConfigurationError(f"{new} is at a bus that the grid of genesis lacks; add --without {new}")
        others = [[offer for offer in own if offer.id not in site_of] for own in offers]
        day = replace(expected, assets=assets, site_of=site_of, offers=others)
        # An interruption is no Exception. The region then stays on the hub, so that it can catch up.
        try:
            outcome = await self._talk(known, day, rounds, alone)
            planned = DayPlan(self._day, assets, outcome.planned.plan, tuple(day.reserve_w))
            await set_plan(self._calls, planned)
        except Exception:
            await rounds.leave()
            raise
        await rounds.leave()
        left_out = dict.fromkeys(outcome.left_out, "--alone was given") if alone else outcome.left_out
        return found | _summary(planned) | {"is_new": True, "left_out": left_out, "warnings": _doubts(outcome)}

    def _forecast(self, case: Case, known: RegionKnowledge) -> tuple[RegionDay, list[list[Offer]]]:
        """Return the region's day as the forecast has it, and the expected offers of all its units and loads."""
        own = {*known.grid.network.site_ids}
        of_bus = [self._region if bus.id in own else _ELSEWHERE for bus in case.grid.buses]
        if self._region not in of_bus:
            raise ConfigurationError(f"the forecast has no bus of region {self._region}; give the region's own case")
        offers = [
            [
                *unit_offers(case, one, known.rules, None, may_cap=True),
                *(Offer(load_name(bus), bus, -w, ()) for bus, w in interval_demand_w(case.grid, one).items() if w),
            ]
            for one in self._intervals
        ]
        day = region_days(case, self._intervals, case.grid.region_of_site(of_bus), offers, known.rules)[self._region]
        return day, [[offer for offer in given if offer.bus in own] for given in offers]

    async def _talk(self, known: RegionKnowledge, day: RegionDay, rounds: HubRounds, alone: bool) -> Outcome:
        on_hub = HubIntervals.of(await self._hub.view(hub_books.PREFIX, PROTOCOL))
        known = replace(known, rules=on_hub.market_rules(known.rules))
        ties_out = [on_hub.ties_out(Interval(one.start_s, one.duration_s)) for one in self._intervals]
        self._say(f"region {self._region}: {'planning alone' if alone else 'waiting for the other regions to join'}")

        def show(number: int, regions: list[str]) -> None:
            if not (alone or number % 10):
                self._say(f"round {number}: {', '.join(regions)}")

        return await rounds.talk(partial(talk, known, day, ties_out), show, alone=alone)


def _without(assets: Assets, names: Sequence[str]) -> Assets:
    for unknown in (name for name in names if name not in names_of(assets)):
        problem = f"{unknown} is not registered for this day{suggestion(unknown, names_of(assets))}"
        raise ConfigurationError(f"--without: {problem}")
    units = tuple(one for one in assets.units if one.name not in names)
    return replace(assets, units=units, stores=tuple(one for one in assets.stores if one.name not in names))


def _doubts(outcome: Outcome) -> list[str]:
    missing_w, found = outcome.planned.turn.missing_w, []
    if missing_w > _ROUNDING_W:
        found.append(f"the plan misses demand, a limit or the reserve by up to {missing_w / MILLION:,.3f} MW")
    if not outcome.planned.is_settled:
        found.append("limits or losses still changed in the last rehearsal")
    return found


def _summary(planned: DayPlan) -> dict[str, object]:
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
    return {"units": units, "stores": stores}


def _lines(found: dict[str, Any]) -> list[str]:
    head = f"region {found['region']}, from {found['from']}"
    if "units" not in found:
        return [f"{head}: registered units and stores: {found['registered']}; the region's operator sets the plan"]
    state = "the plan is on the chain" if found["is_new"] else "the plan was set before; --again replaces it"
    marks = {one["name"]: "".join("#" if is_on else "." for is_on in one["on"]) for one in found["units"]}
    marks |= {
        one["name"]: "".join("+" if mw > 0 else "-" if mw else "." for mw in one["power_mw"]) for one in found["stores"]
    }
    width = max(map(len, marks), default=0)
    return [
        f"{head}: {state}",
        *(f"  {name:<{width}}  {row}" for name, row in marks.items()),
        *(f"planned without region {name}: {reason}" for name, reason in found.get("left_out", {}).items()),
        *(f"warning: {line}" for line in found.get("warnings", ())),
    ]
