"""Computes a region's line on a sheet from its bills and its schedule, in fractions, by the documented rules."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from fractions import Fraction

from coordinator.interval.statements.schedules import Metered
from coordinator.interval.statements.sheets import Due
from coordinator.interval.statements.sites import Site
from coordinator.interval.statements.topics import Interval
from gridaccord.results.region_history import Bill, RegionHistory
from gridaccord.verification.bill_rules import PRICES_PER_MICRO, credit_micro
from gridaccord.verification.sheet_rules import Number, value_micro, whole_wh
from topology.grid import ELECTRICITY

_AT_ELECTRIC_BUS = Site()


class BilledLine:
    """The latest bills of a region's interval. Injection is positive."""

    def __init__(self, region: RegionHistory, interval: Interval, bills: Iterable[Bill]) -> None:
        self._signed = region.schedules[interval]
        self._duration_s = interval.duration_s
        self._plans = {row.resource: row for row in self._signed.schedule.rows}
        self._sites = region.special_sites_in(interval)
        terms = self._signed.suspension
        self._suspension_prices = terms.prices_micro_per_mwh if terms else {}
        self.is_alone = self._signed.is_alone
        self._lost_wh = whole_wh(self._signed.schedule.bought_losses_w, interval.duration_s)
        if self._signed.schedule.borders is None:
            # The region learned of the sheet later, when it knew only the prices at which it had compensated itself.
            self._lost_wh = 0
            self._suspension_prices = self._suspension_prices if terms and terms.has_own_compensation else {}
        self.is_billed = not self._plans
        self.rows: dict[str, Metered] = {}
        for bill in bills:
            self.rows |= {row.resource: row for row in bill.rows}
            # A region alone knows nothing yet while it has neither a reading nor a schedule for any resource.
            self.is_billed |= not self.is_alone or any(r.energy_wh or not r.substituted for r in self.rows.values())

    def _site(self, resource: str) -> Site:
        return self._sites.get(resource, _AT_ELECTRIC_BUS)

    def _of_carrier_wh(self, resource: str, energy_wh: int, carrier: str) -> int:
        return self._site(resource).by_carrier(energy_wh).get(carrier, 0) if energy_wh else 0

    def net_wh(self, carrier: str) -> int:
        """Return the export of a region alone, or else the energy beyond the schedule."""
        if self.is_alone:
            lost_wh = self._lost_wh if carrier == ELECTRICITY else 0
            return sum(self._of_carrier_wh(name, row.energy_wh, carrier) for name, row in self.rows.items()) - lost_wh
        beyond_wh = [
            self._of_carrier_wh(name, row.energy_wh - whole_wh(self._plans[name].power_w, self._duration_s), carrier)
            for name, row in self.rows.items()
        ]
        # Registers count whole Wh, so 1 Wh for each resource is no deviation.
        return sum(beyond_wh) if abs(sum(beyond_wh)) > len(beyond_wh) - beyond_wh.count(0) else 0

    def estimated_wh(self, carrier: str) -> int:
        estimates = (row for row in self.rows.values() if row.substituted)
        return sum(abs(self._of_carrier_wh(r.resource, r.estimated_wh or r.energy_wh, carrier)) for r in estimates)

    def own_price(self, carrier: str) -> Fraction:
        """Return the suspension price of a carrier, or else the mean price of the resources at its buses."""
        if carrier in self._suspension_prices:
            return Fraction(self._suspension_prices[carrier] * PRICES_PER_MICRO)
        prices = [self._plans[name].price for name in self.rows if self._site(name) == Site(carrier)]
        return Fraction(sum(prices), len(prices) or 1)

    def paid_micro(self, carrier: str) -> Fraction:
        """Return what a region alone has paid its owners for its net energy. With LMPs, it keeps their rent."""
        if not self._suspension_prices:
            return value_micro(self.net_wh(carrier), self.own_price(carrier))
        paid = Fraction()
        for name, row in self.rows.items():
            plan = self._plans[name]
            site = self._site(name)
            # A converter's flows have the prices of their carriers. The rest of its bill belongs to its product.
            flows_wh = site.by_carrier(row.energy_wh) if site.converts else {}
            worths = {own: value_micro(energy_wh, self.own_price(own)) for own, energy_wh in flows_wh.items()}
            paid += worths.get(carrier, 0)
            if site.product == carrier:
                spread = self._signed.imbalance_spread
                paid += credit_micro(plan.power_w, row.energy_wh, self._duration_s, plan.price, spread)
                paid -= sum(worths.values())
        return paid

    def adjustment_micro(self, due: Due) -> Number:
        """Return the sum that gives the billed energy of a region alone the price in the hub's result."""
        billed_wh = self.net_wh(due.carrier)
        export_wh = due.scheduled_wh + due.deviation_wh
        for_export = due.agreed_energy_micro + due.energy_micro
        if due.price is not None:
            return for_export + value_micro(billed_wh - export_wh, due.price) - self.paid_micro(due.carrier)
        if billed_wh and not export_wh:
            return 0
        return Fraction(for_export * billed_wh, export_wh or 1) - self.paid_micro(due.carrier)

    def traded_wh(self, carrier: str) -> Counter[str]:
        """Return each resource's injection if the region has exported, or else its withdrawal. Without either, both."""
        net_wh = self.net_wh(carrier)
        own_wh = {name: self._of_carrier_wh(name, row.energy_wh, carrier) for name, row in self.rows.items()}
        return Counter({name: abs(energy_wh) for name, energy_wh in own_wh.items() if energy_wh * net_wh >= 0})
