"""`gridaccord plan`: an owner registers its units for a day, and a region's operator plans the day with the others."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Container, Iterator, Sequence
from dataclasses import replace
from datetime import datetime, time, timedelta
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import Annotated, Any

import typer

from coordinator.commitment.costs import switches
from coordinator.commitment.disclosure import RegionDay
from coordinator.commitment.model import INTERVALS_MAX, MILLION, Assets
from coordinator.commitment.pricing.result import Priced
from coordinator.commitment.pricing.settlement import payments
from coordinator.day_ahead import board, books
from coordinator.day_ahead.books import DayPlan, names_of
from coordinator.day_ahead.newer_records import EARLIER_INTERVALS_MAX
from coordinator.day_ahead.selling import offers_to_register, only_registered, with_registered
from coordinator.day_ahead.talking import Looking, Outcome, talk
from coordinator.interval.chain import hub_books
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RESOURCES_PREFIX, RegionIntervals
from coordinator.interval.chain.region.books import PARAMETERS_PREFIX
from coordinator.interval.party.region_party import RegionKnowledge
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.records import PROTOCOL
from coordinator.ledger.machine.versions import Rule
from coordinator.market.offers import Offer, build_book
from coordinator.node.network.day_ahead_calls import HubRounds, read_day_ahead, register, set_plan, sign_result
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.home import Home
from coordinator.node.setup.interval_files import read_public, region_knowledge
from gridaccord.cli.consortium.serve import AsJson, HomePath
from gridaccord.scenario.cases import SECONDS_PER_HOUR, MarketInterval, interval_at, interval_demand_w, run_intervals
from gridaccord.scenario.day_ahead.inputs import region_days, sites_of_case
from gridaccord.scenario.day_ahead.look_ahead import hours_after, looking_ahead, with_refilled_stores
from gridaccord.scenario.day_ahead.planning import PlanCost
from gridaccord.scenario.day_ahead.reserves import counted_for, unbought_warnings
from gridaccord.scenario.day_ahead.store_outlook import StoreOutlook
from gridaccord.scenario.scenario import LOOK_AHEAD_H
from gridaccord.scenario.units import unit_offers
from gridaccord.study.command import Co2Price, LookAhead
from gridaccord.terminal import echo
from topology.case_files import read_case
from topology.dc import build_dc_network
from topology.errors import suggestion
from topology.grid import Case, load_name
from topology.varying import Emissions

_ROUNDING_W = 2000
_ELSEWHERE = ""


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
    again: Annotated[bool, typer.Option("--again", help="Replace the day's plan, and drop all later ones.")] = False,
    without: Annotated[
        list[str] | None, typer.Option(metavar="RESOURCE", help="Leave a registered unit or store out of the plan.")
    ] = None,
    as_json: AsJson = False,
    quiet: Annotated[bool, typer.Option("--quiet", help="Show no progress.")] = False,
    allow_unread: Annotated[bool, typer.Option("--allow-unread", help="Go on without unreadable records.")] = False,
    look_ahead: LookAhead = LOOK_AHEAD_H,
    day_ahead: Annotated[
        bool, typer.Option("--day-ahead", help="Also sell energy and reserve for the day. All regions must give this.")
    ] = False,
    co2_price: Co2Price = 0.0,
) -> None:
    """Register your units for a day. As a region's operator, also decide with the other regions which units run.

    The operators of all regions run this command at about the same time, with the same --from and --hours.
    If it is interrupted, run it again.
    """
    opened, case = Home(home), read_case(forecast, allow_unread=allow_unread)
    case, region = Emissions(case).priced_case(co2_price) if co2_price else case, _region(opened, chain)
    intervals, later = _intervals(case, str(forecast), start, hours)
    say = (lambda _: None) if quiet else partial(echo, err=True)
    operator = _Operator(opened, region, intervals, later, look_ahead, say, is_priced=day_ahead)
    found = asyncio.run(operator.run(case, without or (), alone=alone, again=again))
    if as_json:
        echo(json.dumps(found, indent=2))
    else:
        echo("\n".join(_lines(found)))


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


def _intervals(
    case: Case, source: str, start: str, hours: int | None
) -> tuple[list[MarketInterval], list[MarketInterval]]:
    """Return the intervals of the day, and those that follow it in the same steps."""
    every = run_intervals(case, source, None)
    first = interval_at(every, start, source)
    hours = hours or _hours_of_day(first, every)
    end_s = first.start_s + hours * SECONDS_PER_HOUR
    found = [one for one in every if first.start_s <= one.start_s < end_s]
    if [one.start_s for one in found] != [*range(first.start_s, end_s, first.duration_s)] or found[-1].end_s != end_s:
        remedy = "give series in equal steps for the whole day, or another --hours"
        raise ConfigurationError(f"{source}: the series do not cover {hours} hours from {first.time}; {remedy}")
    if len(found) > INTERVALS_MAX:
        raise ConfigurationError(f"--hours: a plan has at most {INTERVALS_MAX} intervals; give fewer hours")
    later = enumerate(one for one in every if one.start_s >= end_s)
    steps = takewhile(lambda pair: pair[1].end_s == end_s + (pair[0] + 1) * first.duration_s, later)
    return found, [one for _, one in steps]


def _hours_of_day(first: MarketInterval, every: Sequence[MarketInterval]) -> int:
    """Return 24, or 23 or 25 if the day begins at local midnight and the clocks change in it."""
    start = datetime.fromisoformat(first.time)
    if start.time() != time():
        return 24
    last = [timed for timed in every if datetime.fromisoformat(timed.time).date() == start.date()][-1]
    end = start.replace(tzinfo=datetime.fromisoformat(last.time).tzinfo) + timedelta(days=1)
    return (end - start) // timedelta(hours=1)


class _Operator:
    """The steps of the command for one region and day."""

    def __init__(
        self,
        home: Home,
        region: str,
        intervals: Sequence[MarketInterval],
        later: Sequence[MarketInterval],
        look_ahead_h: int,
        say: Callable[[str], None],
        is_priced: bool = False,
    ) -> None:
        self._is_priced = is_priced
        self._known_intervals = [*intervals, *later]
        self._ahead = hours_after(self._known_intervals, range(len(intervals)), look_ahead_h)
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
        view = await self._calls.view(PARAMETERS_PREFIX, RESOURCES_PREFIX, PROTOCOL)
        here, name = RegionIntervals.of(view), self._calls.organization
        public = read_public(self._home.chain_folder(self._hub_name), here.parameters.topology)
        known = region_knowledge(view, public, self._home.chain_folder(self._region))
        views = (view, await self._hub.view(PROTOCOL))
        self._has_fine_energy = all(map(Rule.FINE_STORED_ENERGY.applies, views))
        if len(self._intervals) > EARLIER_INTERVALS_MAX and not all(map(Rule.LONG_DAYS.applies, views)):
            problem = f"over {EARLIER_INTERVALS_MAX} intervals need protocol version {Rule.LONG_DAYS.since}"
            raise ConfigurationError(f"--hours: {problem}; raise it on the region and the hub, or give fewer hours")
        expected, offers = self._forecast(case, known, self._intervals)
        rounds, is_operator = HubRounds(self._hub, self._region, self._day), name == here.parameters.operator
        found: dict[str, object] = {"region": self._region, "from": self._intervals[0].time}
        if (existing := (await read_day_ahead(self._calls)).plan(self._day)) and not again:
            if not is_operator and existing.priced is None:
                raise ConfigurationError("the day has its plan already; add --again, and ask the operator to do so too")
            if is_operator:
                await sign_result(self._hub, existing, harmless="gate_closed")
                await rounds.leave()
            return found | _summary(existing) | {"is_new": False}
        if self._is_priced and not all(map(Rule.DAY_AHEAD_MARKET.applies, views)):
            needed = Rule.DAY_AHEAD_MARKET.since
            raise ConfigurationError(f"--day-ahead: the region and the hub need protocol version {needed}; raise it")
        resources, length_s = here.resources(), expected.assets.duration_s
        if length_s != here.parameters.duration_s and not self._is_priced:
            remedy = f"give series in steps of {here.parameters.duration_s} s, or add --day-ahead"
            raise ConfigurationError(f"the forecast has intervals of {length_s} s; {remedy}")
        for unknown in (one for one in names_of(expected.assets) if one not in resources):
            remedy = "remove it from the forecast, or connect it first"
            raise ConfigurationError(f"region {self._region} has no resource {unknown}; {remedy}")
        units = tuple(one for one in expected.assets.units if resources[one.name].obeys(name))
        stores = tuple(one for one in expected.assets.stores if resources[one.name].obeys(name))
        models = replace(expected.assets, units=units, stores=stores)
        looks_ahead = Rule.PLANS_LOOK_AHEAD.applies(view)
        bids, holders = offers_to_register(
            expected, {key: one.bus for key, one in resources.items() if one.obeys(name)}
        )
        await register(self._calls, self._day, models if looks_ahead else with_refilled_stores(models), bids, holders)
        found["registered"] = len(units) + len(stores)
        found |= {"registered_bids": len(bids)} if self._is_priced else {}
        if not is_operator:
            return found
        on_chain = await read_day_ahead(self._calls)
        registered = on_chain.models(self._day, length_s)
        bidders = [one.name for one in registered.bids if self._is_priced]
        assets = _without(on_chain.assets(self._day, length_s), without, bidders)
        site_of = {one: resources[one].bus for one in names_of(assets)}
        selling = site_of | {one: resources[one].bus for one in bidders if one not in without}
        for new in (one for one, site in selling.items() if site not in known.grid.network.site_ids):
            raise ConfigurationError(f"{new} is at a bus that the grid of genesis lacks; add --without {new}")
        day = replace(expected, assets=assets, site_of=site_of, offers=_others(offers, site_of))
        day = with_registered(day, registered, selling, partial(counted_for, case, ""))
        day = replace(day, may_shed=all(map(Rule.DAY_AHEAD_SHEDDING.applies, views)))
        # An interruption is no Exception. The region then stays on the hub, so that it can catch up.
        try:
            outcome = await self._talk(case, known, day, rounds, alone)
            own = outcome.planned.plan
            own = own if looks_ahead else replace(own, units=tuple(replace(unit, end_w=None) for unit in own.units))
            priced = outcome.planned.priced and only_registered(outcome.planned.priced, registered, selling)
            planned = DayPlan(self._day, assets, own, tuple(day.reserve_w), priced)
            await set_plan(self._calls, planned)
            await sign_result(self._hub, planned)
        except Exception:
            await rounds.leave()
            raise
        await rounds.leave()
        left_out = dict.fromkeys(outcome.left_out, "--alone was given") if alone else outcome.left_out
        if cost := PlanCost.of(self._intervals[0].time, outcome.day or day, outcome.planned.turn):
            found["expected"] = cost._asdict()
        warnings = [*_doubts(outcome), *(() if self._is_priced else unbought_warnings(case, is_planned=True))]
        return found | _summary(planned) | {"is_new": True, "left_out": left_out, "warnings": warnings}

    def _forecast(
        self, case: Case, known: RegionKnowledge, intervals: Sequence[MarketInterval]
    ) -> tuple[RegionDay, list[list[Offer]]]:
        """Return the region's part of the forecast in these intervals, and the offers of all its units and loads."""
        own = {*known.grid.network.site_ids}
        of_bus = [self._region if bus.id in own else _ELSEWHERE for bus in case.grid.buses]
        if self._region not in of_bus:
            raise ConfigurationError(f"the forecast has no bus of region {self._region}; give the region's own case")
        offers = [_offers(case, known, one) for one in intervals]
        region_of = case.grid.region_of_site(of_bus)
        day = region_days(case, intervals, region_of, offers, known.rules, day_ahead=self._is_priced)[self._region]
        stores = tuple(replace(store, has_fine_energy=self._has_fine_energy) for store in day.assets.stores)
        day = replace(day, assets=replace(day.assets, stores=stores))
        return day, [[offer for offer in given if offer.bus in own] for given in offers]

    def _looking(self, case: Case, known: RegionKnowledge, day: RegionDay) -> Looking:
        """Return the day with any look-ahead. A forecast of the region alone values stores as if it did not trade."""
        intervals, first, network = self._known_intervals, self._ahead.start, known.grid.network
        is_alone = {bus.id for bus in case.grid.buses} <= {*network.bus_ids}
        position = {site: place for place, site in enumerate(network.site_ids)} if is_alone else case.grid.site_position
        outlook = StoreOutlook(
            case.grid,
            intervals,
            sites_of_case(case, intervals) if day.assets.stores else (),
            lambda number: build_book(_offers(case, known, intervals[number]), {}, position, known.rules),
            (lambda _: network) if is_alone else build_dc_network,
            known.rules,
            goes_on=True,
        )
        # This may take long, so it is done before the other regions wait.
        if day.assets.stores:
            self._say(f"region {self._region}: valuing the energy in its stores")
        # Regions that cannot read fine energy cannot read a day's water value either.
        day_stop = first if self._has_fine_energy else None
        worths = [outlook.recorded_values(stop, day_stop) for stop in range(first, self._ahead.stop + 1)]

        def with_ahead(count: int) -> RegionDay:
            if not count:
                return looking_ahead(day, None, worths[0])
            ahead, offers = self._forecast(case, known, intervals[first : first + count])
            ahead = replace(ahead, site_of=day.site_of, offers=_others(offers, day.site_of))
            return looking_ahead(day, ahead, worths[count])

        return with_ahead

    async def _talk(
        self, case: Case, known: RegionKnowledge, day: RegionDay, rounds: HubRounds, alone: bool
    ) -> Outcome:
        view = await self._hub.view(hub_books.PREFIX, PROTOCOL)
        on_hub, horizon = HubIntervals.of(view), self._known_intervals[: self._ahead.stop]
        known = replace(known, rules=on_hub.market_rules(known.rules))
        ties_out = [on_hub.ties_out(Interval(one.start_s, one.duration_s)) for one in horizon]
        looking = self._looking(case, known, day) if Rule.PLANS_LOOK_AHEAD.applies(view) else None
        if looking is None:
            # The earlier messages cannot say what stored energy is worth, so no store may use up any.
            day = replace(day, assets=with_refilled_stores(day.assets))
        self._say(f"region {self._region}: {'planning alone' if alone else 'waiting for the other regions to join'}")

        def show(number: int, regions: list[str]) -> None:
            if not (alone or number % 10):
                self._say(f"round {number}: {', '.join(regions)}")

        begin = partial(talk, known, day, ties_out, looking=looking, prices_losses=Rule.DAY_AHEAD_LOSSES.applies(view))
        return await rounds.talk(begin, show, alone=alone)


def _offers(case: Case, known: RegionKnowledge, interval: MarketInterval) -> list[Offer]:
    loads = (Offer(load_name(bus), bus, -w, ()) for bus, w in interval_demand_w(case.grid, interval).items() if w)
    return [*unit_offers(case, interval, known.rules, None, may_cap=True), *loads]


def _others(offers: Sequence[Sequence[Offer]], planned: Container[str]) -> list[list[Offer]]:
    return [[offer for offer in own if offer.id not in planned] for own in offers]


def _without(assets: Assets, names: Sequence[str], bidders: Sequence[str]) -> Assets:
    known = [*names_of(assets), *bidders]
    for unknown in (name for name in names if name not in known):
        problem = f"{unknown} is not registered for this day{suggestion(unknown, known)}"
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
    return {"units": units, "stores": stores} | (_market(planned.priced) if planned.priced else {})


def _market(priced: Priced) -> dict[str, object]:
    """Return the result of the day-ahead market. Prices are per MWh, and those of reserves per MW and hour."""

    def whole(millionths: Sequence[int]) -> list[float]:
        return [one / MILLION for one in millionths]

    length_s, count = priced.duration_s, len(priced.terms.intervals)
    paid = [payments(priced, number * length_s, length_s, lambda _: 0) for number in range(count)]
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


def _lines(found: dict[str, Any]) -> list[str]:
    head = f"region {found['region']}, from {found['from']}"
    if "units" not in found:
        bids = f", other offers: {found['registered_bids']}" if "registered_bids" in found else ""
        return [
            f"{head}: registered units and stores: {found['registered']}{bids}; the region's operator sets the plan"
        ]
    state = "the plan is on the chain" if found["is_new"] else "the plan was set before; --again replaces it"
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
        *(f"warning: {line}" for line in found.get("warnings", ())),
    ]
