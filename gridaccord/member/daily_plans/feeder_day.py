"""The calculations with which a bidding feeder registers in its parent's plan, as an aggregator does.

The feeder names its units with rules, and its holders of reserve. All else becomes one expected curve, so the parent
sees no line and no meter. Other stores stay out of the plan, and bid on their own forecast.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from coordinator.extensions.day_ahead.books import DayAhead, FeederDay, Models, names_of
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_books import Parent
from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.region_party import RegionKnowledge
from coordinator.market.feeders.bid import FeederMarket
from coordinator.market.offers import Offer
from coordinator.node.setup.interval_files import feeder_knowledge
from coordinator.scheduling.model import MILLION, Assets, Output
from coordinator.scheduling.rehearsal import step_table
from coordinator.scheduling.stage import Say
from gridaccord.member.daily_plans.course import Course
from gridaccord.member.daily_plans.day import DayInPlanning, Request
from gridaccord.member.daily_plans.new_lines import AgreedLines
from gridaccord.member.daily_plans.states import FirstStates
from gridaccord.member.daily_plans.terms import RegionTerms, Views
from gridaccord.planning.schedules.reserves import named_holders, reserve_rows
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import some_of
from topology.codes import UNUSED_RECORD
from topology.grid import ELECTRICITY, Case

_ROUNDING_W = 100
_MOST_LOSS_SHARE = 0.1
"""Lines lose at most this share of a further watt. If less arrives at the head, a limit binds."""


class FeederTerms(RegionTerms):
    """A feeder is on no hub. It is a whole grid, whose terms never change."""

    def __init__(self, feeder: str, views: Views, folder: Path, parent: Parent) -> None:
        super().__init__(feeder, views, folder, folder)
        self.parent = parent

    def knowledge(self, start_s: int) -> RegionKnowledge:
        known = feeder_knowledge(self.views.region, self._folder)
        return replace(known, rules=self.parent.penalties.applied_to(known.rules))

    def members(self, start_s: int) -> set[str]:
        return {self._region}

    def border_buses(self, start_s: int) -> set[str]:
        return set()

    def foreign_sites(self) -> set[str]:
        return {self.parent.head}

    def lines_in(self, case: Case, day: Interval) -> AgreedLines:
        return AgreedLines(case, {}, lambda _: ())


class FeederInPlanning(DayInPlanning):
    """A day on a feeder's chain. Owners register there, and the operator passes their models on."""

    def __init__(self, organization: str, terms: FeederTerms, request: Request, course: Course, say: Say) -> None:
        case = request.forecast.case
        holders = named_holders(case) if request.forecast.is_priced else set()
        self._bidding_stores = {store.resource for store in case.stores if store.id not in holders}
        self._head = terms.parent.head
        super().__init__(organization, terms, request, course, say)
        is_only_feeder = {bus.id for bus in case.grid.buses} <= {*self._known.grid.network.bus_ids}
        if is_only_feeder and (required := [row.id for row in reserve_rows(case)]):
            problem = (
                "required [reserve is|reserves are] not bought, because only the parent's forecast requires reserve"
            )
            self.warnings.append(UNUSED_RECORD.counted(problem, required))

    def _models(self, first: FirstStates) -> Models:
        return super()._models(first).selected(lambda name: None if name in self._bidding_stores else name)

    def unregistered(self, on_chain: DayAhead) -> list[str]:
        return [name for name in super().unregistered(on_chain) if name not in self._bidding_stores]

    def feeder_day(self, on_chain: DayAhead) -> FeederDay:
        """Return what the operator registers in the parent's plan. Raises ConfigurationError, SolverError."""
        request = self._request
        is_priced = request.forecast.is_priced
        day = self._region_day(on_chain)
        registered = self._registered
        holding = {holder.name for holder in registered.holders} if is_priced else set()
        # A resource without a choice can hold no reserve.
        flexible = {bid.name for bid in registered.bids if any(output.steps for output in bid.outputs)}
        names = {*names_of(day.assets)} | (self._selling.keys() & holding & flexible)
        models = replace(registered, assets=day.assets, holders=registered.holders if is_priced else ())
        models = models.named(names)
        self._check_carriers(names)
        without_assets = replace(day, assets=Assets(day.assets.count, self._period_s, (), ()))
        ahead = self._forecast.looking_ahead(without_assets, len(self._horizon) - day.assets.count).ahead
        offers = [
            [offer for offer in own if offer.id not in names] for own in (*day.offers, *(ahead.offers if ahead else ()))
        ]
        rest = tuple(self._curve(number, own) for number, own in enumerate(offers))
        for number in range(day.assets.count):
            self._check_room(number, models, offers[number], rest[number])
        gate_closure_s = RegionIntervals.of(self._views.region).parameters.gate_closure_s
        others = self._selling.keys() - names - holding - self._other_carriers(self._selling)
        if not all(map(self._has_room_for_all, offers[: day.assets.count], rest)):
            # At the head's price, these would sell more than the feeder's limits let out.
            others -= flexible
        return FeederDay(
            models, rest, is_priced, gate_closure_s, tuple(bid for bid in registered.bids if bid.name in others)
        )

    def _has_room_for_all(self, offers: Sequence[Offer], curve: Output) -> bool:
        lowest_w = sum(offer.fixed_w for offer in offers)
        highest_w = sum(Output.of(offer).max_w for offer in offers)
        lacking_w = max(abs(curve.min_w - lowest_w), abs(curve.max_w - highest_w))
        return lacking_w <= self._most_losses_w(max(-lowest_w, highest_w))

    def _most_losses_w(self, power_w: int) -> float:
        return _ROUNDING_W + (0 if self._known.grid.network.resistance is None else _MOST_LOSS_SHARE * power_w)

    def _other_carriers(self, names: Iterable[str]) -> set[str]:
        carrier_of = self._request.forecast.case.grid.carrier_of
        converters = self._known.grid.network.conversions.ids
        sites = ((name, self._site_of[name]) for name in names)
        return {name for name, site in sites if site in converters or carrier_of.get(site, ELECTRICITY) != ELECTRICITY}

    def _check_carriers(self, names: set[str]) -> None:
        if other := sorted(self._other_carriers(names)):
            problem = f"a parent plans only electricity in its feeders, so not {some_of(other)}"
            raise ConfigurationError(f"{problem}; leave these out with `without`, or let the feeder not bid")

    def _curve(self, number: int, offers: Sequence[Offer]) -> Output:
        """Return the least cost of each export in an interval, within the feeder's limits."""
        grid = self._grids.versions[number].known.grid
        rules = self._known.rules
        sites = {*grid.network.site_ids}
        steps = step_table([offer for offer in offers if offer.bus in sites], grid, rules)
        head = grid.network.bus_ids.index(self._head)
        curve = FeederMarket(grid.network, head, steps, rules, is_coarse=True).curve(has_range=False)
        priced = tuple((width_w, rules.capped(price)) for width_w, price in curve.steps if width_w)
        return Output(curve.fixed_w, priced, curve.fixed_cost_micro_per_h)

    def _check_room(self, number: int, models: Models, offers: Sequence[Offer], rest: Output) -> None:
        """Raise ConfigurationError if the planned resources compete with the rest for a limit of the feeder.

        The plan adds their power to the curve at the head. That is right only if their lowest and their highest power
        move both ends of the curve by as much, apart from losses.
        """
        ranges_w = models.ranges_w(number)
        for powers_w in zip(*ranges_w.values(), strict=True):
            if not any(powers_w):
                continue
            planned = (Offer(name, self._site_of[name], w, ()) for name, w in zip(ranges_w, powers_w, strict=True))
            curve = self._curve(number, [*offers, *planned])
            moved_w = curve.min_w - rest.min_w, curve.max_w - rest.max_w
            lacking_w = max(abs(sum(powers_w) - end_w) for end_w in moved_w)
            if lacking_w > self._most_losses_w(sum(map(abs, powers_w))):
                problem = (
                    f"at {self._horizon[number].time}, the feeder's grid lacks {lacking_w / MILLION:,.3f} MW of room"
                )
                remedy = "limit their power in the forecast, leave them out with `without`, or let the feeder not bid"
                raise ConfigurationError(f"{problem} for its planned resources ({some_of([*ranges_w])}); {remedy}")
