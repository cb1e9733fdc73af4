"""The calculations for the rest of a day that has its plan. Owners register nothing: the plan has their models.

A day without prices gets a new plan. A day that is sold keeps its positions, and its units get instructions.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from itertools import groupby

from coordinator.extensions.day_ahead.books import DayAhead, DayPlan, Instruction, Models, names_of
from coordinator.extensions.day_ahead.selling import with_registered
from coordinator.extensions.day_ahead.talking import Outcome
from coordinator.ledger.machine.versions import Rule
from coordinator.node.network.day_ahead_calls import Talk
from coordinator.scheduling.bands import begun
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import Assets, Plan, Unit
from coordinator.scheduling.stage import Say
from gridaccord.member.daily_plans.course import Course
from gridaccord.member.daily_plans.day import Begin, DayInPlanning, Request
from gridaccord.member.daily_plans.states import FirstStates
from gridaccord.member.daily_plans.terms import RegionTerms
from gridaccord.planning.schedules.stores import with_reachable_limits
from gridaccord.simulation.two_settlement.conflicts import kept_on, with_possible_units
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import some_of


class RestInPlanning(DayInPlanning):
    """The day of the request is the rest of the `running` plan. Its reports have the resources that have failed."""

    def __init__(
        self, organization: str, terms: RegionTerms, request: Request, course: Course, say: Say, running: DayPlan
    ) -> None:
        super().__init__(organization, terms, request, course, say)
        if self._period_s != running.assets.duration_s:
            problem = f"the day's plan has steps of {running.assets.duration_s} s"
            raise ConfigurationError(f"{problem}; give the forecast these steps for the rest of the day")
        self._running = running
        self._passed = (request.day.start_s - running.day.start_s) // self._period_s
        self._failed = request.reports.available_w.keys()
        self._may_decommit = False

    def prepared(self, on_chain: DayAhead) -> Begin:
        """Return what begins the talk. As in a study, units that have sold keep running unless the plan then misses."""
        keeping = super().prepared(on_chain)

        def begin(joined: Collection[str]) -> Talk[Outcome]:
            kept = yield from keeping(joined)
            if not (self._running.priced and kept.planned.misses):
                return kept
            self._may_decommit = True
            free = yield from DayInPlanning.prepared(self, on_chain)({*joined} - kept.left_out.keys())
            self._may_decommit = False
            return min(kept, free, key=lambda outcome: outcome.planned.turn.missing_w)

        return begin

    def _region_day(self, on_chain: DayAhead) -> RegionDay:
        running = self._running
        span = self._request.day
        if running.priced:
            assets = self._in_real_state(running.assets_from(span.start_s, self._failed), on_chain)
        else:
            assets = running.assets_from(span.start_s, on_chain.released_names(running.day))
        joint = on_chain.joint_plan(running.day) or running
        self._take_feeders([feeder for feeder in self._registered_feeders(on_chain) if feeder.name in joint.feeders])
        if lacking := sorted({*names_of(assets)} - self._site_of.keys()):
            raise ConfigurationError(f"the region no longer has {some_of(lacking)}; release these from the plan")
        self._assets = assets
        self._registered = Models(span, assets)
        self._takes_prices = Rule.PLANNED_PRICES.applies(on_chain.records.view)
        if stranded := [*self._sites.stranded(self._registered, self._site_of)]:
            raise ConfigurationError(f"the grid lacks the bus of {some_of(stranded)}; release these from the plan")
        self._selling = {name: self._site_of[name] for name in names_of(assets)}
        day = replace(self._with_feeders(self._forecast.with_assets(assets, self._selling)), curved={})
        later = range(self._passed, running.assets.count)
        if running.priced is None:
            return replace(day, reserve_w=running.reserve_w[self._passed :])
        # The operator's forecast is newer than its own bids. Other owners keep theirs.
        others = self._site_of.keys() - self._owned.keys() - self._failed
        foreign = (bid for bid in running.models.bids if bid.name in others)
        bids = tuple(replace(bid, outputs=tuple(map(bid.output, later))) for bid in foreign)
        day = with_registered(day, Models(span, assets, bids), self._site_of, lambda _: ())
        return replace(day, reserves=None, reserve_w=[*map(running.plan.reserve_w, later)])

    def _planned_feeders(self) -> tuple[str, ...]:
        return self._running.feeders

    def _in_real_state(self, planned: Assets, on_chain: DayAhead) -> Assets:
        """Return the assets of a day that is sold. The operator's own instructions stay in force."""
        request = self._request
        running = self._running
        states = FirstStates(request.forecast, request.day, self._course, request.reports).of_units(planned)
        local = [order for order in on_chain.instructions(running.day) if not order.for_market]

        def as_ordered(unit: Unit) -> Unit:
            ordered_on = {
                number: order.on
                for order in local
                for number, timed in enumerate(self._horizon[: planned.count])
                if order.resource == unit.name and order.start_s < timed.end_s and timed.start_s < order.end_s
            }
            outputs = [unit.output(number) if ordered_on.get(number, True) else None for number in range(planned.count)]
            forced = {*unit.must_run_in, *(number for number, is_on in ordered_on.items() if is_on)}
            unit = replace(unit.with_outputs(outputs), must_run_in=tuple(sorted(forced)))
            return begun(unit, states.get(unit.name, unit.before))

        levels_wh = {store.name: store.initial_wh for store in self.models.assets.stores}
        stores = (replace(own, initial_wh=levels_wh.get(own.name, own.initial_wh)) for own in planned.stores)
        assets = replace(planned, units=tuple(map(as_ordered, planned.units)), stores=tuple(stores))
        assets = with_reachable_limits(with_possible_units(assets))
        if self._may_decommit:
            return assets
        pairs = zip(assets.units, running.plan.units, strict=True)
        units = (kept_on(unit, sold.on[self._passed :], assets.duration_s) for unit, sold in pairs)
        return replace(assets, units=tuple(units))

    def instructions(self, plan: Plan, on_chain: DayAhead) -> Iterator[Instruction]:
        """Yield the instructions with which the units of a day that is sold follow a new plan.

        A failed unit gets none, because uplift would then cover what it has to buy back.
        """
        span = self._request.day
        length_s = self._course.parameters.duration_s
        starts_s = range(span.start_s, span.end_s, length_s)
        earlier = on_chain.instructions(self._running.day)
        for unit, own in zip(self._running.assets.units, plan.units, strict=True):
            if unit.name in self._failed:
                continue
            directives = self._running.directives(unit.name, length_s, earlier)[-len(starts_s) :]
            wanted = (own.on[(start_s - span.start_s) // self._period_s] for start_s in starts_s)
            news = (
                None if is_on == directive.on else is_on for is_on, directive in zip(wanted, directives, strict=True)
            )
            from_s = span.start_s
            for is_on, spell in groupby(news):
                until_s = from_s + len([*spell]) * length_s
                if is_on is not None:
                    yield Instruction(unit.name, from_s, until_s, is_on, for_market=True)
                from_s = until_s
