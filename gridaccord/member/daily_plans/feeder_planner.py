"""Registers an owner's resources on a bidding feeder's chain. The feeder's operator then sends them to the parent."""

from __future__ import annotations

import asyncio

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import PREFIX
from coordinator.interval.chain.region.feeder_books import PARENT_KEY, parent_of
from coordinator.ledger.formats.state_tree import tree_of
from coordinator.ledger.machine.view import View
from coordinator.node.network.day_ahead_calls import read_day_ahead, register, register_feeder
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.setup.home import Home
from coordinator.scheduling.stage import Say, quiet
from gridaccord.member import codes
from gridaccord.member.daily_plans.course import Course
from gridaccord.member.daily_plans.day import Request, Result
from gridaccord.member.daily_plans.feeder_day import FeederInPlanning, FeederTerms
from gridaccord.member.daily_plans.planner import Planner, is_feeder, planned_region
from gridaccord.member.daily_plans.terms import Views
from gridaccord_base.errors import ConfigurationError


def planner_of(home: Home, region: str, say: Say = quiet, calls: NodeCalls | None = None) -> Planner:
    """Return the planner of a region or of a feeder. Raises ConfigurationError."""
    kind = FeederPlanner if is_feeder(home, planned_region(home, region)) else Planner
    return kind(home, region, say, calls)


class FeederPlanner(Planner):
    """An organization's part in the plans of a feeder. The parent's operator makes them."""

    can_set_plans = False

    async def close(self) -> None:
        await self.calls.close()

    async def views(self) -> Views:
        return Views(await self._region_view(PREFIX + PARENT_KEY), View(tree_of([])))

    def terms(self, views: Views) -> FeederTerms:
        parent = parent_of(RegionIntervals.of(views.region))
        assert parent is not None, "a chain with `parent_nodes` is a feeder"
        return FeederTerms(self.region, views, self.home.chain_folder(self.region), parent)

    async def plan(self, request: Request) -> Result:
        """Register for a day, or return the plan that has come from the parent."""
        if request.alone:
            raise ConfigurationError(f"--alone: feeder {self.region} gets its plans from its parent; leave this out")
        views = await self.views()
        region = RegionIntervals.of(views.region)
        on_chain = await read_day_ahead(self.calls)
        if (existing := on_chain.plan(request.day)) and not request.again:
            return Result(planned=existing)
        course = await Course.read(self.calls, region, on_chain, request.day)
        terms = self.terms(views)
        day = await asyncio.to_thread(FeederInPlanning, self.calls.organization, terms, request, course, self.say)
        request.approve(day.warnings)
        await register(self.calls, request.day, day.models.assets, day.models.bids, day.models.holders)
        sent = None
        if self.calls.organization == region.parameters.operator:
            # The parent's operator waits only as long for this feeder.
            await self._await_owners(day, request.owners_wait_s / 2)
            sent = await asyncio.to_thread(day.feeder_day, await read_day_ahead(self.calls))
            request.approve(day.warnings)
            await register_feeder(self.calls, sent)
        if existing:
            message = f"the day keeps its plan until the operator of region {terms.parent.name} runs `plan --again`"
            day.warnings.append(codes.REGISTERED_AFTER_PLAN(message, [self.region]))
        awaits_parent = bool(sent and sent.models.singles())
        return Result(day.models, diagnostics=tuple(day.warnings), awaits_parent=awaits_parent)
