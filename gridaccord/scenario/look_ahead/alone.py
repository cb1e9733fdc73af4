"""The look-ahead of the stores in one feeder, which takes the prices at its head as given."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from actors.fleet.plan import Target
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

    def targets(self) -> dict[str, list[Target]]:
        """Return the targets of each store. Raises SolverError."""
        outlook = Outlook(self.numbers, self.times[0][0], self._period, self.sites, self.rules, **self.ends)
        return {
            site.store.name: [outlook.target(column, number) for number in self.numbers]
            for column, site in enumerate(self.sites)
        }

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
