"""The terms under which each interval is planned, and the times at which new terms divide a day.

One plan follows new tie-lines and limits. It cannot span a change of the regions, because all regions of a plan sign
each of its intervals, and share its uplift. All intervals of a plan also have losses and feeders, or none has them.
"""

from __future__ import annotations

from dataclasses import replace
from functools import cache
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.changes import MarketTerms
from coordinator.interval.statements.grids import GridChange
from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.region_party import RegionKnowledge
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View
from coordinator.market.coupling.public import PublicNetwork
from coordinator.node.setup.interval_files import files_of_region, read_terms, region_knowledge, terms_folder
from gridaccord.member.daily_plans.forecast import PAST_S, Forecast
from gridaccord.member.daily_plans.new_lines import AgreedLines, rebuilding
from gridaccord_base.errors import ConfigurationError
from topology.grid import Case


class Views(NamedTuple):
    """The parts of the two chains' states that a plan needs."""

    region: View
    hub: View


class RegionTerms:
    """The hub's terms, with their grid files in a node's folders. Methods raise ConfigurationError."""

    def __init__(self, region: str, views: Views, folder: Path, hub_folder: Path) -> None:
        self.views = views
        self._region = region
        self._folder = folder
        self._hub_folder = hub_folder
        self._hub = HubIntervals.of(views.hub)
        self._all_terms = self._hub.all_terms()
        self._public = cache(self._read_public)
        self._rebuilding = cache(lambda old_s, new_s: rebuilding(self.knowledge(old_s), self.knowledge(new_s)))

    def _read_public(self, files: bytes) -> PublicNetwork:
        return read_terms(self._hub_folder, self.views.hub, files)

    def _has_files(self, terms: MarketTerms) -> bool:
        return terms_folder(self._hub_folder, terms.files).is_dir()

    def border_buses(self, start_s: int) -> set[str]:
        """Return the boundary buses of the regions that trade in an interval, as far as this node knows them."""
        if (terms := self._hub.terms(start_s)) is not None and not self._has_files(terms):
            return set()
        public = self._public(self._hub.grid_files(start_s)).interconnection
        departed = self._hub.departed(start_s)
        owners = zip(public.boundary_ids, public.boundary_region.tolist(), strict=True)
        return {bus for bus, region in owners if region not in departed}

    def foreign_sites(self) -> set[str]:
        """Return the sites in the region's grid whose resources belong to another region."""
        return set()

    def lines_in(self, case: Case, day: Interval) -> AgreedLines:
        """Return the lines between regions under all terms that the forecast of a day may span."""
        first_s = max((terms.from_s for terms in self._all_terms if terms.from_s <= day.start_s - PAST_S), default=0)
        spanned = (terms for terms in self._all_terms if terms.from_s >= first_s and self._has_files(terms))
        agreed = {terms.from_s: self._public(terms.files).interconnection for terms in spanned}
        return AgreedLines(case, agreed, self._hub.outages.ties_out)

    def members(self, start_s: int) -> set[str]:
        """Return the regions that trade in an interval."""
        return {self._hub.parameters.regions[number] for number in self._hub.members(start_s)}

    def knowledge(self, start_s: int) -> RegionKnowledge:
        """Return the region's grid under the terms of an interval, without announced changes."""
        views = self.views
        if (terms := self._hub.terms(start_s)) is not None and self._region not in terms.members:
            raise ConfigurationError(f"region {self._region} does not trade at the start of this day; plan another day")
        files = files_of_region(views.hub, self._region, views.region, start_s)
        known = region_knowledge(views.region, self._public(files), self._folder, files)
        rules = replace(known.rules, directs_links=Rule.LINK_DIRECTIONS.applies(views.hub))
        return replace(known, rules=self._hub.penalties.applied_to(rules))

    def parts(self, forecast: Forecast, day: Interval) -> list[Interval]:
        """Return the parts of a day that need plans of their own, as far as the region trades in them."""
        edges_s = {day.start_s, day.end_s}
        for before, terms in pairwise(self._all_terms):
            if day.start_s < terms.from_s < day.end_s and terms.files != before.files:
                step_s = forecast.step_s(day, self._hub.parameters.duration_s)
                if into_step_s := (terms.from_s - day.start_s) % step_s:
                    # Only the two pieces of this step get shorter steps, because a whole day could have too many.
                    edges_s |= {terms.from_s - into_step_s, terms.from_s, terms.from_s - into_step_s + step_s}
                elif terms.members != before.members or self._physics(terms) != self._physics(before):
                    edges_s.add(terms.from_s)
        parts = (Interval(start_s, end_s - start_s) for start_s, end_s in pairwise(sorted(edges_s)))
        return [part for part in parts if self._region in self.members(part.start_s)] or [day]

    def _physics(self, terms: MarketTerms) -> tuple[bool, bool]:
        """Return whether the market has losses, and whether it has feeders."""
        public = self._public(terms.files)
        return public.interconnection.tie_resistance is not None, any(public.states_rows)

    def with_known_grids(self, forecast: Forecast, day: Interval) -> Forecast:
        """Return a forecast whose look-ahead ends before the first terms whose files this node lacks."""
        for terms in self._all_terms:
            is_needed = terms.from_s >= day.end_s and self.basis_s(day, terms.from_s) == terms.from_s
            if is_needed and not self._has_files(terms):
                return replace(forecast, look_ahead_most_s=min(forecast.look_ahead_most_s, terms.from_s - day.end_s))
        return forecast

    def basis_s(self, day: Interval, start_s: int) -> int:
        """Return the time from which the plan of a day has the terms that it uses for an interval.

        A region has no grid under terms that leave it out, so the look-ahead then builds on the earlier grids.
        """
        later = (terms for terms in self._all_terms if day.start_s < terms.from_s <= start_s)
        usable_s = (terms.from_s for terms in later if self.members(day.start_s) <= {*terms.members})
        return max(usable_s, default=day.start_s)

    def changes_since(self, basis_s: int, start_s: int) -> tuple[GridChange, ...]:
        """Return the change, if any, that the terms of an interval make to the region's grid of `basis_s`."""
        later = [terms for terms in self._all_terms if basis_s < terms.from_s <= start_s]
        if not (later and self._region in later[-1].members and self._has_files(later[-1])):
            return ()
        change = self._rebuilding(basis_s, later[-1].from_s)
        return () if change.is_empty else (change,)

    def uncoupled_lines(self, day: Interval, start_s: int) -> set[str]:
        """Return the region's tie-lines and links that work in an interval, but not in the grid of a day's plan."""
        hub = self._hub
        terms = hub.terms(start_s)
        if terms is None:
            return set()
        own = {line.name for line in (*terms.ties, *terms.links) if self._region in (line.from_region, line.to_region)}
        known = hub.existing(own, replace(day, start_s=self.basis_s(day, start_s)))
        return own.difference(hub.outages.ties_out(start_s), {*known} - {*self.ties_out(day, start_s)})

    def ties_out(self, day: Interval, start_s: int) -> tuple[str, ...]:
        """Return the tie-lines and links that do not couple in an interval of a day or of its look-ahead.

        Besides outages, these are the lines that new terms remove, and those to a newcomer, whose offers are unknown.
        """
        hub = self._hub
        basis = replace(day, start_s=self.basis_s(day, start_s))
        out = hub.existing(hub.outages.ties_out(start_s), basis)
        used = hub.terms(basis.start_s)
        if used is None:
            return out
        lines = (*used.ties, *used.links)
        planning = self.members(day.start_s)
        inner = (line.name for line in lines if {line.from_region, line.to_region} <= planning)
        idle = {line.name for line in lines}.difference(hub.existing(inner, replace(day, start_s=start_s)))
        return tuple(sorted(idle.union(out)))
