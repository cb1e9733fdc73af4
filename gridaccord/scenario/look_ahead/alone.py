"""The look-ahead of the stores in one feeder, which takes the prices at its head as given."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from actors.fleet.plan import MILLION, PlannedStore, Target
from actors.fleet.storage import UNITS_PER_WH
from coordinator.commitment.programs.periods import Period
from coordinator.market.feeder_bid import without_idle_outages
from coordinator.market.offers import MarketRules, Offer, Step, build_book, tabulate
from gridaccord.scenario.cases import SECONDS_PER_HOUR
from gridaccord.scenario.look_ahead.outlook import Outlook
from gridaccord.scenario.store_sites import StoreSite
from topology.dc import DcNetwork

_IDLE_W = 1 << 16
"""The head also supplies the losses of idle transformers."""


class FeederHorizon(NamedTuple):
    """All that a feeder knows about the intervals with these `numbers`. Its head is bus 0 of its networks.

    `offers` are those of its resources besides the stores, and `ends` are the keywords of `Outlook` for its seams.
    """

    numbers: range
    times: Sequence[tuple[int, float]]
    """The length of each interval in seconds, and its weight in hours."""
    networks: Sequence[DcNetwork]
    offers: Sequence[Sequence[Offer]]
    head_micro_per_mwh: Sequence[int]
    sites: Sequence[StoreSite]
    rules: MarketRules
    ends: Mapping[str, Any]
    is_relied_on: bool
    """True if a commitment takes the planned powers as given."""

    def targets(self) -> dict[str, list[Target]]:
        """Return the targets of each store. Raises SolverError."""
        outlook = Outlook(self.numbers, self.times[0][0], self._period, self.sites, self.rules, **self.ends)
        plans = {}
        for column, site in enumerate(self.sites):
            targets = [outlook.target(column, number) for number in self.numbers]
            is_held = self.is_relied_on and site.store.fuel_micro_per_mwh is None
            plans[site.store.name] = self._held(site.store, targets) if is_held else targets
        return plans

    def _held(self, store: PlannedStore, targets: Sequence[Target]) -> list[Target]:
        """Return targets at which a store gives up planned energy only for more than it will fetch at the head.

        Behind a full limit, the water value is low. But a store that lacks energy no longer fills that limit, and the
        committed units lack its power. So that energy is worth the price at the head times the efficiency.
        """
        held = []
        later_micro_per_mwh = None
        for number, target, head in reversed([*zip(self.numbers, targets, self.head_micro_per_mwh, strict=True)]):
            if target.level <= target.lowest_level + UNITS_PER_WH:
                later_micro_per_mwh = None
            highest = target.highest_micro_per_mwh
            highest = highest if later_micro_per_mwh is None else max(highest, later_micro_per_mwh)
            held.append(target._replace(highest_micro_per_mwh=highest))
            if target.power_w > 0:
                sold_micro_per_mwh = head * store.physics_in(number).discharge_ppm // MILLION
                later_micro_per_mwh = max(sold_micro_per_mwh, later_micro_per_mwh or sold_micro_per_mwh)
        return held[::-1]

    def _period(self, number: int) -> Period:
        place = number - self.numbers.start
        network = without_idle_outages(self.networks[place])
        offers = self.offers[place]
        limits = (site.store.limits_in(number) for site in self.sites)
        own_w = sum(abs(offer.fixed_w) + sum(step.width_w for step in offer.steps) for offer in offers)
        reach_w = 2 * (own_w + sum(max(limit.charge_w, limit.discharge_w) for limit in limits)) + _IDLE_W
        parent = Offer("parent", network.bus_ids[0], -reach_w, (Step(2 * reach_w, self.head_micro_per_mwh[place]),))
        position = {site: at for at, site in enumerate(network.site_ids)}
        steps = tabulate(build_book([*offers, parent], {}, position, self.rules), self.rules).steps
        duration_s, weight_h = self.times[place]
        return Period(network, steps, duration_s / SECONDS_PER_HOUR, weight_h)
