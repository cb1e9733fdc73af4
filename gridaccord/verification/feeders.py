"""Checks of the feeders that bid in their parents.

A task checks each feeder's divisions by the integer certificate, from the feeder's own folder. The driver then compares
what a feeder and its parent have signed about each other.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

import numpy as np

from actors.fleet.production import per_mwh
from coordinator.interval.statements.topics import Interval
from coordinator.market.errors import CertificateError
from coordinator.market.feeders.bid import verify_division
from coordinator.market.sites import price_at_sites
from gridaccord.results.feeder_outcome import Divided, FeederRecord
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.tables import Row
from gridaccord.verification.lines import LineChecks
from gridaccord.verification.verdict import Check
from gridaccord_base.text import some_of
from topology.grid import feeder_resource, offering_site
from topology.units import W_PER_MW

if TYPE_CHECKING:
    from gridaccord.results.collect import RunRecord

_PRICE_EUR_PER_MWH = 1e-3
"""Validators and this check solve for the prices on their own, from prices at the head in whole micro-units."""
_RELATIVE_PRICE = 1e-6


class DivisionChecks:
    """The checks within some feeders. `limit_rows` are their rows of the table `limits`."""

    def __init__(self) -> None:
        self.dispatch = Check("feeder_dispatch", 0.0, "")
        self.prices = Check("feeder_prices", _PRICE_EUR_PER_MWH, "EUR/MWh")
        self.gaps = Check("feeder_gaps", 0.0, "")
        self.lines = LineChecks()
        self.limit_rows: list[Row] = []

    def add(self, other: DivisionChecks) -> None:
        """Add the results of other feeders."""
        self.dispatch.add(other.dispatch)
        self.prices.add(other.prices)
        self.gaps.add(other.gaps)
        self.lines.add(other.lines)
        self.limit_rows += other.limit_rows

    def checked(self, history: RegionHistory, divisions: Iterable[Divided]) -> Iterator[Divided]:
        """Check all schedules of a feeder, and yield each division after its checks."""
        unsolved = set(history.schedules)
        for divided in divisions:
            unsolved.remove(divided.interval)
            self._certificate(history, divided)
            self._prices(history, divided)
            self._rows(history, divided)
            yield divided
        for interval in sorted(unsolved):
            self.dispatch.add_condition(False, interval, history.name, "", "no dispatch fits its stated rows")

    def _certificate(self, history: RegionHistory, divided: Divided) -> None:
        """Check the balance, all limits, the losses and voltages, and that the feeder forgoes at most its gap."""
        interval = divided.interval
        offers = history.offers[interval]
        for row in history.schedules[interval].schedule.rows:
            is_offered = offers[row.resource].lowest_w <= row.power_w <= offers[row.resource].highest_w
            self.dispatch.add_condition(is_offered, interval, history.name, row.resource, "it is beyond its offer")
        problem = divided.problem
        try:
            verify_division(problem.network, 0, problem.steps, problem.rules, divided.division)
        except CertificateError as error:
            check = self.gaps if error.condition == "gap" else self.dispatch
            check.add_condition(False, interval, history.name, "", str(error))
        else:
            self.dispatch.checked += problem.network.bus_count + problem.network.branch_count
            self.gaps.checked += 1

    def _prices(self, history: RegionHistory, divided: Divided) -> None:
        network = divided.network
        at_sites = price_at_sites(network, divided.division.clearing.price).tolist()
        derived = dict(zip(network.site_ids, map(per_mwh, at_sites), strict=True))
        for row in history.schedules[divided.interval].schedule.rows:
            site = offering_site(row.resource, history.resources[row.resource].bus, derived)
            if (price := derived.get(site)) is not None:
                self._price(per_mwh(row.price), price, divided.interval, history.name, row.resource)

    def _price(self, stated: float, derived: float, interval: Interval, region: str, element: str) -> None:
        allowed = _PRICE_EUR_PER_MWH + _RELATIVE_PRICE * abs(derived)
        self.prices.add_deviation(abs(stated - derived), interval, region, element, allowed)

    def _rows(self, history: RegionHistory, divided: Divided) -> None:
        """Check what a schedule states about losses and voltages, and list the limits besides lines that bind."""
        interval = divided.interval
        network = divided.problem.network
        clearing = divided.division.clearing
        schedule = history.schedules[interval].schedule
        flow_w = clearing.flow_w(network)
        if (losses := clearing.losses) is not None and schedule.losses is not None:
            self.lines.check_losses(interval, history.name, losses, flow_w.astype(np.float64), range(len(losses)))
            for stated, derived in zip(schedule.losses.shadow_price, losses.shadow_price.tolist(), strict=True):
                self._price(per_mwh(stated), per_mwh(derived), interval, history.name, "price of losses")
            priced = losses.solved(np.array(schedule.losses.shadow_price), losses.violation_w)
            self.lines.check_surplus(interval, history.name, priced.surplus_exact(), schedule.losses.surplus)
        if network.feeders:
            self.lines.check_voltages(interval, network, clearing.voltages, flow_w)
        if clearing.voltages:
            self.lines.check_set_points(interval, clearing.voltages, schedule.rows)
        for limit in (
            limit for rows in (clearing.outages, *clearing.others) if rows for limit in rows.results(network, flow_w)
        ):
            numbers = (limit.flow_w / W_PER_MW, limit.limit_w / W_PER_MW, limit.shadow_price_per_mwh)
            self.limit_rows.append(
                (interval.start_s * 1000, limit.kind, limit.name, *numbers, limit.overload_w / W_PER_MW)
            )


class LetterChecks:
    """Compares each feeder with its parent: the curve, the instruction, and the gap."""

    def __init__(self, record: RunRecord) -> None:
        self._record = record
        self._unchecked = Counter[str]()
        self.check = Check("feeder_letters", 0.0, "")

    @property
    def unchecked(self) -> list[str]:
        lines = [f"{what} ({count:,})" for what, count in self._unchecked.items()]
        if unseen := self._record.unseen_feeders:
            lines.append(
                f"the offers, grids and bills inside {_feeders(unseen)}, which only their validators have;"
                " tables have each as one resource"
            )
        seen = {region.name for region in self._record.histories}
        if orphans := [feeder.name for feeder in self._record.feeders if feeder.parent not in seen]:
            lines.append(
                f"the market and the account in the parent of {_feeders(orphans)}; instructions rest on the"
                " signatures of the parent's quorum"
            )
        return lines

    def run(self) -> None:
        histories = {region.name: region for region in self._record.histories}
        for feeder in self._record.feeders:
            if (parent := histories.get(feeder.parent)) is not None:
                self._compare(feeder, parent)

    def _compare(self, feeder: FeederRecord, parent: RegionHistory) -> None:
        history = feeder.history
        resource = feeder_resource(feeder.name)
        instructions = parent.feeder_rows.get(resource, {})
        prices = set[int]()
        for interval in sorted(instructions.keys() | history.schedules.keys()):
            instruction = instructions.get(interval)
            prices.update([instruction.price] if instruction else [])

            def expect(holds: bool, problem: str, interval: Interval = interval) -> None:
                self.check.add_condition(holds, interval, feeder.name, "", problem)

            offer = parent.offers.get(interval, {}).get(resource)
            if offer is not None and (offer.fixed_w or offer.steps):
                expect(offer == history.curves.get(interval), f"it has not signed its offer in {parent.name}")
            signed = history.schedules.get(interval)
            if signed is None or (division := signed.schedule.division) is None:
                continue
            if signed.is_alone:
                # Its parent's next instruction may have overtaken the one for this interval.
                is_known = division.price in prices or any(row.price == division.price for row in instructions.values())
                expect(is_known, f"{parent.name} has never given it this price")
                self._unchecked["the optimum of an interval in which a feeder followed no instruction"] += 1
            else:
                is_followed = instruction and (instruction.power_w, instruction.price) == (
                    division.export_w,
                    division.price,
                )
                expect(bool(is_followed), f"its export or its price is not the instruction of {parent.name}")
            gap = parent.feeder_gaps.signed.get((interval, feeder.name))
            if gap is not None and not gap.unproven:
                expect(gap == history.feeder_gaps.total(interval), f"{parent.name} has another gap than its schedules")


def _feeders(names: Sequence[str]) -> str:
    return f"the feeder{'s' * (len(names) > 1)} {some_of(names)}"
