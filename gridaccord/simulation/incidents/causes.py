"""Explains why power was scarce at some sites, or why it could not be used there.

Prices show what would have helped. A resource counts only if the price at its own site is extreme too, and a limit
only if its shadow price is. So a unit that has failed behind a full line is not blamed.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cached_property

import numpy as np

from coordinator.market.offers import MICRO
from coordinator.market.sites import values_at_sites
from gridaccord.planning.schedules.inputs import store_name
from gridaccord.scenario.saved import saved_links_w
from gridaccord.simulation.book import shed_w
from gridaccord.simulation.incidents.facts import ROUNDING_W, Barrier, ClearedInterval, Roster
from gridaccord.simulation.incidents.log import Causes
from gridaccord.simulation.incidents.shortfall import rounding_wh
from gridaccord.simulation.incidents.units import WatchedUnit
from gridaccord_base.grouping import grouped
from topology.arrays import BoolArray, IntArray, component_labels
from topology.units import W_PER_MW, watts

SCARCITY = 1
SURPLUS = -1
SAME_PER_MWH = 0.01
LINE_OUTAGE = "outage of line {}"
_FULL_LINK = "the limit of link {}"
ALONE = "region {} cleared its own market"
_EXTREME_SHARE = 0.1
"""A price, or a difference of prices, is extreme from this share of the cap on."""
_WITHHELD = "withheld offers of {}"
_BUDGET = "a limit on the CO2 or energy of {}"
_RAMPS = "the ramps of {}"
_BAND = "the band that the plan leaves {}"
_Reasons = Iterator[tuple[str, float]]
"""Phrases about one resource, each with the power in W that it explains."""


class Diagnosis:
    """The causes in one interval. The `planned` units must still be in their state before it."""

    def __init__(self, roster: Roster, planned: Mapping[int, WatchedUnit], cleared: ClearedInterval) -> None:
        self._roster = roster
        self._planned = planned
        self._cleared = cleared
        self._extreme = _EXTREME_SHARE * roster.rules.price_cap_micro_per_mwh / MICRO
        self._level_wh = dict(zip(roster.stores, (cleared.stored_mwh * W_PER_MW).tolist(), strict=True))
        self._causes: dict[tuple[int, int], Causes] = {}
        self.site_price = values_at_sites(cleared.network, cleared.lmp)
        self.shed_w = shed_w(cleared.offers, cleared.power_w)

    @cached_property
    def system(self) -> IntArray:
        """A label for each site. Sites have the same one if lines, links or converters connect them."""
        network = self._cleared.network
        if not network.link_ids and not network.conversions.ids:
            return network.components
        from_site = np.concatenate([network.from_bus, network.link_from, network.conversions.bus])
        to_site = np.concatenate([network.to_bus, network.link_to, network.conversions.converter + network.bus_count])
        return component_labels(from_site, to_site, len(network.site_ids))

    def causes(self, sign: int, site: int) -> Causes:
        """Return the causes of SCARCITY or SURPLUS in the system of a site."""
        key = sign, int(self.system[site])
        if key not in self._causes:
            self._causes[key] = self._explained(sign, self.system == key[1])
        return self._causes[key]

    def guessed_links(self, site: int) -> Iterator[str]:
        """Yield the links without a rating that cause scarcity in the system of a site.

        Such a link is at the reader's guess, or is held at its saved flow. Any other limit comes from the user.
        """
        if (case := self._roster.case) is None:
            return
        cleared = self._cleared
        network = cleared.network
        for name in self.causes(SCARCITY, site).get(_FULL_LINK, ()):
            if name not in case.guessed_link_limits_mw or cleared.interval.changes.get(("link_in_service", name)) == 0:
                continue
            link = network.link_ids.index(name)
            is_forward = cleared.lmp[network.link_to[link]] > cleared.lmp[network.link_from[link]]
            limit_w = network.link_max_w[link] if is_forward else -network.link_min_w[link]
            is_held = network.link_min_w[link] == network.link_max_w[link] == saved_links_w(case.grid).get(name)
            if is_held or abs(limit_w - watts(case.guessed_link_limits_mw[name])) <= ROUNDING_W:
                yield name

    def _explained(self, sign: int, is_inside: BoolArray) -> Causes:
        cleared = self._cleared
        is_affected = is_inside & (sign * self.site_price >= self._extreme)
        of_grid = [*self._limits(is_inside), *self._barriers(sign, is_affected)]
        reasons = [
            (power_w, phrase, self._roster.shown[place])
            for place in np.flatnonzero(is_affected[cleared.site]).tolist()
            for phrase, power_w in (self._unavailable(place) if sign == SCARCITY else self._inflexible(place))
        ]
        reasons += self._extreme_offers(sign, is_affected)
        if sign == SCARCITY and (case := self._roster.case):
            reasons += [
                (store.discharge_mw * W_PER_MW, "idle store {}", store.id)
                for store in case.stores
                if is_affected[case.grid.bus_position[store.bus]] and store_name(store) not in self._roster.place
            ]
        reasons = sorted((row for row in reasons if row[0] > ROUNDING_W), key=lambda row: (-row[0], row[1:]))
        causes = grouped((*of_grid, *(row[1:] for row in reasons)))
        unexplained_w = self.shed_w[is_inside[cleared.site]].sum() - sum(row[0] for row in reasons)
        # Prices of scarcity outlast an exclusion only if the excluded region could not have covered the shortage.
        has_limit = any(phrase != ALONE for phrase, _ in of_grid)
        if sign == SCARCITY and not has_limit and (not reasons or unexplained_w > ROUNDING_W):
            causes["too little capacity" if self._roster.case else "too little power on offer"] = []
        return causes or {"too little demand": []}

    def _limits(self, is_inside: BoolArray) -> Iterator[tuple[str, str]]:
        """Yield the limits that split the prices of a system."""
        network = self._cleared.network
        if np.ptp(self._cleared.lmp[is_inside[: network.bus_count]]) < self._extreme:
            return
        for limit in sorted(self._cleared.limits, key=lambda limit: (-round(limit.shadow_price_per_mwh), limit.name)):
            if limit.shadow_price_per_mwh < self._extreme:
                break
            if limit.kind != "line":
                yield "the limit {}", f"'{limit.name}'"
            elif is_inside[network.from_bus[network.branch_ids.index(limit.name)]]:
                yield "the limit of line {}", limit.name

    def _barriers(self, sign: int, is_affected: BoolArray) -> Iterator[tuple[str, str]]:
        """Yield the full links and the open lines that lead from an affected bus to one with a milder price."""
        cleared = self._cleared
        network = cleared.network
        buses = network.bus_ids
        links = zip(network.link_ids, network.link_from.tolist(), network.link_to.tolist(), strict=True)
        barriers = [Barrier(_FULL_LINK, link, buses[start], buses[end]) for link, start, end in links]
        del barriers[network.real_link_count :]
        if (case := self._roster.case) and (changes := cleared.interval.changes):
            barriers += [
                Barrier(LINE_OUTAGE, line.id, line.from_bus, line.to_bus)
                for series, lines in (("branch_in_service", case.grid.branches), ("link_in_service", case.grid.links))
                for line in lines
                if changes.get((series, line.id)) == 0
            ]
        for barrier in dict.fromkeys((*barriers, *cleared.barriers)):
            ends = [buses.index(barrier.from_bus), buses.index(barrier.to_bus)]
            prices = sign * cleared.lmp[ends]
            if is_affected[ends[prices.argmax()]] and np.ptp(prices) >= self._extreme:
                yield barrier.phrase, barrier.name

    def _extreme_offers(self, sign: int, is_affected: BoolArray) -> Iterator[tuple[float, str, str]]:
        """Yield the offers that set the price at their site."""
        offers = self._cleared.offers
        site = self._cleared.site[offers.owner]
        is_marginal = np.abs(offers.price_micro_per_mwh / MICRO - self.site_price[site]) <= SAME_PER_MWH
        width_w = offers.by_resource(offers.width_w * (is_marginal & is_affected[site]))
        phrase = "the high price that {} asks" if sign == SCARCITY else "the low price that {} asks"
        for place in np.flatnonzero(width_w).tolist():
            _, mark_up_micro = self._roster.share_of_budgets(place, self._cleared.interval)
            is_mostly_budget = sign * mark_up_micro / MICRO > sign * self.site_price[self._cleared.site[place]] / 2
            yield width_w[place], _BUDGET if is_mostly_budget else phrase, self._roster.shown[place]

    def _unavailable(self, place: int) -> _Reasons:
        """Yield the reasons why a resource offered less than its capacity."""
        cleared = self._cleared
        interval = cleared.interval
        offered_w = cleared.offers.fixed_w[place] + cleared.offers.offered_w[place]
        honest_w = cleared.honest.fixed_w[place] + cleared.honest.offered_w[place]
        if store := self._roster.stores.get(place):
            limits = store.limits_in(cleared.number)
            is_empty = self._level_wh[place] <= limits.least_wh + rounding_wh(
                store, cleared.number, interval.duration_s
            )
            phrase = _WITHHELD if store.strategy or offered_w < honest_w else "energy that {} keeps for later"
            yield "empty store {}" if is_empty else phrase, limits.discharge_w + limits.solar_w - max(offered_w, 0)
            yield "charging that {} cannot put off", min(-offered_w, -cleared.power_w[place])
            return
        if unit := self._roster.units.get(place):
            least_w, most_w = self._roster.range_w(place, interval)
            phrase = "low availability of {}"
            if interval.changes.get(("unit_in_service", unit.id)) == 0 or most_w <= 0 < least_w:
                phrase = "outage of {}"
            elif interval.changes.get(("committed", unit.id)) == 0:
                phrase = "{} switched off by a series"
            yield phrase, unit.max_mw * W_PER_MW - (most_w if most_w >= least_w else honest_w)
        if planned := self._planned.get(place):
            least_w, most_w = planned.range_w(interval)
            reach_w = min(most_w, planned.reach_w(interval)[1])
            if honest_w <= 0:
                yield "{} not running", most_w if most_w >= least_w else 0
            elif reach_w <= honest_w + ROUNDING_W:
                yield _RAMPS, most_w - reach_w
            else:
                yield _BAND if unit else "the reduced offer of {}", most_w - honest_w
            honest_w = min(honest_w, reach_w)
        allotted_w, mark_up_micro = self._roster.share_of_budgets(place, interval)
        if mark_up_micro / MICRO >= self._extreme:
            allowed_w = min(honest_w, max(allotted_w, offered_w))
            yield _BUDGET, honest_w - allowed_w
            honest_w = allowed_w
        yield _WITHHELD, honest_w - offered_w

    def _inflexible(self, place: int) -> _Reasons:
        """Yield the reasons why a resource could not inject less."""
        cleared = self._cleared
        interval = cleared.interval
        fixed_w = cleared.offers.fixed_w[place]
        store = self._roster.stores.get(place)
        planned = self._planned.get(place)
        if store and fixed_w <= 0:
            room_wh = store.physics_in(cleared.number).capacity_wh - self._level_wh[place]
            if store.direction < 0 and room_wh <= rounding_wh(store, cleared.number, interval.duration_s):
                yield "full store {}", store.limits_in(cleared.number).charge_w + fixed_w
        elif planned and fixed_w > planned.range_w(interval)[0] + ROUNDING_W:
            is_ramping = planned.reach_w(interval)[0] >= fixed_w - ROUNDING_W
            yield f"too little demand within {_RAMPS if is_ramping else _BAND}", fixed_w
        elif (unit := self._roster.units.get(place)) and interval.must_take_mw.get(unit.id):
            yield "too little demand for the must-take power of {}", fixed_w
        else:
            yield (
                f"too little demand for the {'minimum power' if unit or planned else 'fixed injection'} of {{}}",
                fixed_w,
            )
