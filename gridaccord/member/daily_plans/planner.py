"""Registers an owner's resources for a day. A region's operator then plans the day with the other regions.

Every step is safe to repeat. Long calculations run in a thread, so that the caller's other work goes on.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection
from contextlib import aclosing, suppress
from dataclasses import replace
from functools import cached_property

from coordinator.extensions.day_ahead import board, books
from coordinator.extensions.day_ahead.books import DayAhead, DayPlan
from coordinator.extensions.day_ahead.results import binding_sales
from coordinator.extensions.day_ahead.talking import Outcome
from coordinator.interval.chain import region_grids
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RESOURCES_PREFIX, RegionIntervals
from coordinator.interval.chain.region.books import GATE_KEY, PARAMETERS_PREFIX, PREFIX
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.records import PARAMETER, PROTOCOL
from coordinator.ledger.formats.state_tree import tree_of
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.view import View
from coordinator.node.network.day_ahead_calls import (
    HubRounds,
    read_day_ahead,
    register,
    set_plan,
    sign_result,
    talk_alone,
)
from coordinator.node.network.node_calls import NodeCalls, OwnNode
from coordinator.node.services.excerpt import OF_HUB
from coordinator.node.setup.credential_files import has_gateway_key
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.interval_files import FIRST_TERMS
from coordinator.node.setup.trading import check_trading
from coordinator.scheduling.pricing.planned import SitePrices
from coordinator.scheduling.stage import Say, quiet
from gridaccord.audit.meter_keys import state_folder
from gridaccord.audit.run_ledgers import LEDGER, open_view
from gridaccord.member import codes
from gridaccord.member.daily_plans.course import Course
from gridaccord.member.daily_plans.day import Begin, DayInPlanning, Request, Result
from gridaccord.member.daily_plans.kept_diagnostics import KeptDiagnostics
from gridaccord.member.daily_plans.kept_prices import KeptPrices
from gridaccord.member.daily_plans.terms import RegionTerms, Views
from gridaccord_base.errors import ConfigurationError
from protos.gridaccord.v1 import service_pb2 as pb

OWNERS_WAIT_S = 30
_OPERATOR_WAIT_S = 1800
_LOOK_S = 0.5
_HUB_ANSWER_S = 3.0


def chains_with(home: Home, module: str) -> list[str]:
    """Return the chains of a node that have a module."""
    chains = (*home.settings.chains, *home.settings.follows)
    return [chain.name for chain in chains if home.genesis(chain.name).has_module(module)]


def is_feeder(home: Home, region: str) -> bool:
    return any(chain.name == region and chain.parent_nodes for chain in home.settings.chains)


def planned_region(home: Home, name: str) -> str:
    """Return the region with this name, or the only one. Raises ConfigurationError unless it has a day-ahead stage."""
    regions = chains_with(home, books.NAME)
    for chain in home.settings.chains:
        if chain.parent_nodes and chain.name not in regions and (chain.name == name or not regions):
            problem = "it is a street, or it was founded before 0.11.0 or below a region without plans"
            remedy = "offer its resources in real time; its parent's operator plans with a forecast of the feeder"
            raise ConfigurationError(f"chain {chain.name}: this feeder takes no plan, because {problem}; {remedy}")
    if not regions:
        remedy = "the consortium file needs the section `day_ahead`"
        raise ConfigurationError(f"{home.path}: no region of this node has a day-ahead stage; {remedy}")
    of_hub = [region for region in regions if not is_feeder(home, region)] or regions
    if name in regions or (not name and len(of_hub) == 1):
        return name or of_hub[0]
    raise ConfigurationError(f"--chain: give one of the regions {', '.join(regions)}")


async def hub_copy(home: Home, hub: Genesis, node: OwnNode) -> View:
    """Return the entries of a hub that a plan needs, as the organization's node has them. Raises CallFailed."""
    if (ledger := home.chain_folder(hub.name) / LEDGER).exists():
        with open_view(ledger) as view:
            return View(tree_of(sorted(entry for prefix in OF_HUB for entry in view.items(prefix))))
    entries: dict[bytes, bytes] = {}
    request = pb.ExcerptRequest(chain_id=hub.chain_id)
    async with node.client() as client, aclosing(client.replies("StreamExcerpt", request)) as parts:
        async for part in parts:
            entries.update(zip(part.keys, part.values, strict=True))
            if part.header:
                return View(tree_of(sorted(entries.items())))
    raise CallFailed(f"{node.address}: the node has sent no state of {hub.name}; try again", is_transient=True)


class Planner:
    """An organization's part in the plans of one region. All methods raise GridAccordError."""

    can_set_plans = True

    def __init__(self, home: Home, region: str, say: Say = quiet, calls: NodeCalls | None = None) -> None:
        """A caller that also sends transactions to the region gives its `calls`, so that they take turns."""
        self.home = home
        self.region = planned_region(home, region)
        self.say = say
        # A gateway with a key of its own may only read the folders of the chains.
        writable = state_folder(home.path, self.region) if has_gateway_key(home.path) else None
        self._kept = KeptDiagnostics(writable or home.chain_folder(self.region))
        self.kept_prices = KeptPrices(writable or home.chain_folder(self.region))
        self.calls = calls or NodeCalls(home.path, self.region)

    @cached_property
    def hub(self) -> NodeCalls:
        chain = chains_with(self.home, board.NAME)[0]
        return NodeCalls(self.home.path, chain, node_signs=self.calls.node_signs, own_node=self.calls.own_node)

    async def close(self) -> None:
        """Close the connections."""
        await self.calls.close()
        await self.hub.close()

    async def views(self) -> Views:
        """Read the two chains. Raises CallFailed while one of them is still raising its protocol version."""
        region = await self._region_view()
        hub = await self._hub_view()
        check_trading(hub, self.hub.genesis.name)
        return Views(region, hub)

    async def _region_view(self, *further: bytes) -> View:
        changes = PREFIX + region_grids.PLANNED_KEY
        of_terms = PROTOCOL, PARAMETERS_PREFIX, PARAMETER + FIRST_TERMS.encode()
        region = await self.calls.view(*of_terms, RESOURCES_PREFIX, PREFIX + GATE_KEY, changes, *further)
        check_trading(region, self.region)
        return region

    async def _hub_view(self) -> View:
        """Read the hub. If none of its validators answers, the node's own copy serves."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_HUB_ANSWER_S):
                return await self.hub.view(*OF_HUB)
        return await hub_copy(self.home, self.hub.genesis, self.calls.own_node)

    async def finish(self, planned: DayPlan) -> None:
        """As the operator, repeat the steps that follow a plan, in case they were interrupted."""
        await sign_result(self.hub, planned, harmless="gate_closed")
        await HubRounds(self.hub, self.region, planned.day).leave()

    def terms(self, views: Views) -> RegionTerms:
        """Return the hub's terms, with this node's grid files."""
        hub_folder = self.home.chain_folder(self.hub.genesis.name)
        return RegionTerms(self.region, views, self.home.chain_folder(self.region), hub_folder)

    async def plan_in_parts(self, request: Request) -> dict[Interval, Result]:
        """Plan a day. If new terms divide it, plan one part after the other."""
        views = await self.views()
        on_chain = await read_day_ahead(self.calls)
        kept = () if request.again else on_chain.days()
        parts = [request.day] if request.day in kept else self.terms(views).parts(request.forecast, request.day)
        if parts != [request.day]:
            request = replace(request, forecast=replace(request.forecast, reaches_s=request.day.end_s))
        if self.calls.organization != RegionIntervals.of(views.region).parameters.operator:
            parts = [part for part in parts if part not in kept] or parts
        results = {}
        for part in parts:
            results[part] = await self.plan(replace(request, day=part))
            request = replace(request, after=part, owners_wait_s=OWNERS_WAIT_S)
        return results

    async def _await_earlier_part(self, request: Request, earlier: Interval) -> None:
        """Wait until the operator has used an owner's models, because the chain keeps those of one plan only."""
        start = request.forecast.written_time(earlier.end_s)
        self.say(f"new terms divide the day; registered until {start}, and waiting for the operator's plan")
        give_up_s = min(request.give_up_s, time.time() + _OPERATOR_WAIT_S)
        while True:
            ends_s = [day.end_s for day in (await read_day_ahead(self.calls)).days()]
            # A new plan drops all later plans, so an old plan of the earlier part is not the last.
            if earlier.end_s in (ends_s[-1:] if request.again else ends_s):
                return
            if time.time() >= give_up_s:
                problem = f"new terms divide the day, and your resources are registered only until {start}"
                raise ConfigurationError(f"{problem}; repeat this while the region's operator plans the day")
            await asyncio.sleep(_LOOK_S)

    async def plan(self, request: Request) -> Result:
        """Register for an undivided day or for one part, and plan it if the organization is the region's operator."""
        views = await self.views()
        region = RegionIntervals.of(views.region)
        is_operator = self.calls.organization == region.parameters.operator
        if request.after and not is_operator:
            await self._await_earlier_part(request, request.after)
        on_chain = await read_day_ahead(self.calls)
        if (existing := on_chain.joint_plan(request.day)) and not request.again:
            if is_operator:
                await self.finish(existing)
            elif existing.priced is None:
                raise ConfigurationError("the day has its plan already; add --again, and ask the operator to do so too")
            if (diagnostics := self._kept.of(existing)) is not None:
                return Result(planned=existing, diagnostics=diagnostics)
            message = "this node's folder does not have the diagnostics of this plan"
            return Result(planned=existing, diagnostics=(codes.PLAN_SET_BEFORE(message, [self.region]),))
        hub = HubIntervals.of(views.hub)
        if is_operator:
            may_trade = request.forecast.is_priced and not request.alone
            self._check_signed_trade(request, hub, on_chain, None if may_trade else ())
        course = await Course.read(self.calls, region, on_chain, request.day)
        if is_operator:
            request = replace(request, foreseen=self.foreseen(course, request.day))
        terms = self.terms(views)
        day = await asyncio.to_thread(DayInPlanning, self.calls.organization, terms, request, course, self.say)
        request.approve([*day.warnings, *(day.store_doubts(day.models.assets) if is_operator else ())])
        if not request.resumes:
            await register(self.calls, request.day, day.models.assets, day.models.bids, day.models.holders)
        if not is_operator:
            if existing:
                message = "the day keeps its plan and your positions until the operator runs `plan --again`"
                day.warnings.append(codes.REGISTERED_AFTER_PLAN(message, [self.region]))
            return Result(day.models, diagnostics=tuple(day.warnings))
        await self._await_owners(day, request.owners_wait_s)
        begin = await asyncio.to_thread(day.prepared, await read_day_ahead(self.calls))
        request.approve(day.warnings)
        rounds = HubRounds(self.hub, self.region, request.day)
        # After an interruption or a failed call, the region stays on the hub, so that it can catch up.
        try:
            outcome = await self.talk(request, rounds, begin)
            planned = day.plan_of(outcome)
            signers = planned.priced.terms.regions if planned.priced and not planned.expects_trade else ()
            self._check_signed_trade(request, hub, on_chain, signers)
            result = day.result_of(outcome, planned)
            self._kept.keep(planned, result.diagnostics)
            self.kept_prices.keep(planned, outcome.planned.prices or {})
            await set_plan(self.calls, planned)
            await sign_result(self.hub, planned)
        except CallFailed:
            raise
        except Exception:
            await rounds.leave()
            raise
        await rounds.leave()
        return result

    def foreseen(self, course: Course, day: Interval) -> SitePrices:
        """Return the prices that the plan before a day expects for it. After a gap, there are none."""
        if not course.plans or (last := course.plans[-1]).day.end_s != day.start_s:
            return {}
        return self.kept_prices.after(course.books.joint_plan(last.day) or last)

    async def _await_owners(self, day: DayInPlanning, most_s: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(most_s):
                while day.unregistered(await read_day_ahead(self.calls)):
                    await asyncio.sleep(_LOOK_S)

    def _check_signed_trade(
        self, request: Request, hub: HubIntervals, before: DayAhead, signers: Collection[str] | None
    ) -> None:
        """Raise ConfigurationError if a new plan would drop signed trade, which the hub would still settle.

        A plan drops those that begin with it or later. Only a result of all parties to a trade replaces it on the hub.
        `signers` are the regions of the new result, or None while any region may still join.
        """
        day = request.day
        names = hub.parameters.regions
        members = {names[number] for number in hub.members(day.start_s)}
        # The later parts of a divided day are planned next.
        replaced_until_s = max(day.end_s, request.forecast.reaches_s)
        for dropped in filter(None, (before.plan(other) for other in before.days() if other.start_s >= day.start_s)):
            for interval in dropped.intervals_of(hub.parameters.duration_s):
                sales = binding_sales(hub, interval)
                parties = {sale.region for sale in sales.regions} if sales else set()
                if self.region not in parties:
                    continue
                partners = parties - {self.region}
                absent = set() if signers is None else (partners & members) - {*signers}
                if interval.start_s >= replaced_until_s:
                    remedy = "plan only the last day that is sold again, and instruct units on earlier days"
                elif absent:
                    remedy = f"let {', '.join(sorted(absent))} run `plan --again --day-ahead` together with this region"
                else:
                    continue
                start = request.forecast.written_time(interval.start_s)
                problem = f"a new plan would drop the signed trade with {', '.join(sorted(partners))} at {start}"
                raise ConfigurationError(f"region {self.region} keeps its plans, because {problem}; {remedy}")

    async def talk(self, request: Request, rounds: HubRounds, begin: Begin) -> Outcome:
        """Take part in the rounds. If they take too long, plan alone."""

        def show(number: int, regions: list[str]) -> None:
            if not (request.alone or number % 10):
                self.say(f"round {number}: {', '.join(regions)}")

        self.say(
            f"region {self.region}: {'planning alone' if request.alone else 'waiting for the other regions to join'}"
        )
        talking = asyncio.create_task(rounds.talk(begin, show, alone=request.alone))
        try:
            while time.time() < request.give_up_s:
                await asyncio.wait([talking], timeout=_LOOK_S)
                if talking.done():
                    return talking.result()
        finally:
            talking.cancel()
        outcome = await talk_alone(begin([self.region]))
        return outcome._replace(left_out=dict.fromkeys(outcome.left_out, "no joint plan could be made in time"))
