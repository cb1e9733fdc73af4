"""Checks a region's side of the sheets: its declarations follow from its ledger, and it has booked the results."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.charges import Reason, charges
from coordinator.interval.chain.region.resuming import resumed
from coordinator.interval.chain.region.sheet_books import own_line
from coordinator.interval.chain.region.suspension import open_micro
from coordinator.interval.statements.sheets import Borders, Declaration, Due, SheetResult
from coordinator.interval.statements.topics import Interval
from gridaccord.results.hub_history import HubHistory
from gridaccord.results.region_history import Bill, RegionHistory
from gridaccord.verification.declaration_rules import BilledLine
from gridaccord.verification.sheet_rules import shares, value_micro
from gridaccord.verification.verdict import Check
from topology.grid import ELECTRICITY

_WH_PER_MWH = 10**6


class RegionSheetChecks:
    """The checks of one region against the chain of its own hub. `gaps` counts what is still open."""

    def __init__(self, check: Check, region: RegionHistory, hub: HubHistory) -> None:
        self._check = check
        self._region = region
        self._hub = hub
        self._books = RegionIntervals.of(region.view)
        self._is_restored = bool(resumed(self._books).time_ms)
        self.gaps = Counter[str]()

    def run(self) -> None:
        region = self._region
        if region.snapshot_height:
            return
        declared = self._declarations()
        results = self._results()
        bills = defaultdict[Interval, list[Bill]](list)
        for bill in region.bills:
            bills[bill.interval].append(bill)
        open_sums_micro = self._open_sums_micro(results)
        for interval, signed in region.schedules.items():
            borders = signed.schedule.borders or (region.first_borders if region.is_on_sheet(interval) else None)
            has_sheet = interval in self._hub.sheets.by_interval
            if borders is None:
                self.gaps["intervals of whose sheet a region has not learned yet"] += has_sheet
                continue
            if has_sheet and not signed.is_alone:
                self._borders(interval, borders)
            line = BilledLine(region, interval, bills[interval])
            declaration = declared.get(interval, Declaration())
            found = self._compared(interval, borders, line, declaration)
            if found.failures and self._is_restored and declaration.version > 1:
                self.gaps["declarations that a restored region has taken back from the hub"] += 1
                continue
            self._check.add(found)
            open_sum = self._booked(interval, borders, line, results.get(interval, SheetResult()), declaration.version)
            if open_sum is not None and interval in open_sums_micro:
                self._check.add_deviation(abs(open_sums_micro[interval] - open_sum), interval, region.name, "income")

    def _require(self, condition: bool, interval: Interval, element: str, problem: str) -> None:
        self._check.add_condition(condition, interval, self._region.name, element, problem)

    # To the hub.

    def _declarations(self) -> dict[Interval, Declaration]:
        """Return the last declaration that the region has shipped for each interval."""
        arrived = [shipment for sender, shipment in self._hub.shipments.sent if sender == self._region.name]
        count = self._books.shipments.counts.sent
        queued = [*self._books.shipments.queued(len(arrived))]
        unknown = {shipment.interval for shipment in arrived[count:] if shipment.declaration}
        under_way = {shipment.interval for shipment in queued if shipment.declaration}
        self.gaps[f"declarations that the hub has from {self._region.name}, but its ledger lacks"] += len(unknown)
        self.gaps["declarations that have not reached the hub"] += len(under_way)
        return {one.interval: one.declaration for one in (*arrived[:count], *queued) if one.declaration}

    def _borders(self, interval: Interval, borders: Borders) -> None:
        """Check that a coupled region declares each carrier that its ends in the agreement have."""
        on_sheet = self._hub.by_region(self._hub.sheets.by_interval[interval].basis.borders)
        ends = on_sheet[self._region.name].ends if interval in self._hub.transfers else ()
        is_whole = all(dict(borders.other_ends).get(end.name, ELECTRICITY) in borders.carriers for end in ends)
        self._require(is_whole, interval, "borders", "its schedule lacks a carrier that leaves the region")

    def _compared(self, interval: Interval, borders: Borders, line: BilledLine, declaration: Declaration) -> Check:
        """Compare a declaration with the latest readings and bills. After a full coupling, silence is no deviation."""
        check = Check(self._check.name, self._check.tolerance, self._check.unit)
        name = self._region.name
        readings_wh = {row.resource: row.energy_wh for row in self._region.tie_readings.get(interval, ())}
        pairs: dict[str, tuple[object, object]] = {"readings in Wh": (dict(declaration.imports_wh), readings_wh)}
        is_awaited = line.is_alone or self._region.schedules[interval].schedule.suspension or borders.has_meters
        if declaration.is_billed or (line.is_billed and borders.carriers and is_awaited):
            pairs["billed"] = declaration.is_billed, line.is_billed
            pairs["alone"] = declaration.was_alone, line.is_alone
            pairs["carriers of its ends"] = declaration.other_ends, borders.other_ends
        for carrier in sorted({*borders.carriers, *(energy.carrier for energy in declaration.energies)}):
            energy = declaration.energy(carrier)
            net_wh = line.net_wh(carrier) * line.is_billed
            pairs[f"net {carrier} in Wh"] = energy.net_wh, net_wh
            pairs[f"estimated {carrier} in Wh"] = energy.estimated_wh, line.estimated_wh(carrier) * line.is_billed
            if line.is_alone and line.is_billed:
                # An exporter's price repays its bills. That of an importer counts only if meters show an export.
                miss = value_micro(_WH_PER_MWH, energy.price - line.own_price(carrier))
                miss = value_micro(net_wh, energy.price) - line.paid_micro(carrier) if net_wh > 0 else miss
                check.add_deviation(float(abs(miss)), interval, name, f"price of {carrier}")
        for element, (declared, due) in pairs.items():
            problem = f"it has declared {declared}, but its ledger gives {due}"
            check.add_condition(declared == due, interval, name, element, problem)
        return check

    # From the hub.

    def _results(self) -> dict[Interval, SheetResult]:
        """Return the last result that the region has taken for each interval."""
        name = self._region.name
        taken = {one.interval: one.sheet_result for one in self._region.delivered if one.sheet_result}
        sheets = self._hub.sheets.by_interval
        for interval in sheets if self._is_restored else ():  # A resumption brings results without a shipment.
            if (kept := own_line(self._books, interval).result) != SheetResult():
                taken[interval] = kept
        made = {(one.interval, one.sheet_result) for one in self._hub.shipments.forwarded.get(name, ())}
        for interval, result in taken.items():
            self._require((interval, result) in made, interval, "result", "the hub did not make it")
        under_way = sum(sheet.results.get(name) != taken.get(interval) for interval, sheet in sheets.items())
        self.gaps["results of the settlement that their region has not booked"] += under_way
        return taken

    def _open_sums_micro(self, results: Mapping[Interval, SheetResult]) -> dict[Interval, int]:
        """Return the income that each interval has booked beyond the hub's result, and check the total of these."""
        region = self._region
        if self._is_restored:
            self.gaps["restored regions, whose income from the settlement has parts in dropped blocks"] += 1
            return {}
        booked = Counter(region.income_micro)
        booked.update(region.adjustments_micro)
        for transfer in (transfer for transfers in region.pooled.values() for transfer in transfers):
            booked[transfer.interval] -= transfer.received_micro - transfer.passed_on_micro
        for interval, result in results.items():
            booked[interval] -= self._received_micro(interval, result)
        if all(map(region.is_on_sheet, region.schedules)):
            self._check.add_deviation(abs(booked.total() - open_micro(self._books)), None, region.name, "open sum", 0)
        # The neutral account writes off an open sum with a later interval, once it deletes the line.
        off = [at for at in filter(region.is_on_sheet, region.schedules) if booked[at] and not self._is_kept(at)]
        self.gaps[f"intervals whose open sum {region.name} has written off"] += len(off)
        return {} if off else {at: booked[at] for at in region.schedules}

    def _is_kept(self, interval: Interval) -> bool:
        return own_line(self._books, interval).borders is not None

    def _received_micro(self, interval: Interval, result: SheetResult) -> int:
        """Return a result's energy and rent. Only a coupled schedule has booked the transfer before."""
        signed = self._region.schedules.get(interval)
        lacks_transfer = signed is None or signed.is_alone
        return sum(due.beyond_transfer_micro + lacks_transfer * due.transfer_micro for due in result.dues)

    def _booked(
        self, interval: Interval, borders: Borders, line: BilledLine, result: SheetResult, version: int
    ) -> float | None:
        """Check the adjustments, and return the sum that the interval may leave open, if that can be told."""
        if not line.is_billed:
            return -self._received_micro(interval, result)
        dues = [result.due(carrier) for carrier in borders.carriers if line.is_alone]
        known = [due for due in dues if result.version == version and not due.is_pending]
        paid_micro = self._region.adjustments_micro[interval]
        if len(known) == len(dues):
            due_micro = sum(line.adjustment_micro(due) for due in dues if line.traded_wh(due.carrier).total())
            self._check.add_deviation(float(abs(paid_micro - due_micro)), interval, self._region.name, "adjustment")
        for due in () if self._books.is_settled(interval) else known:
            self._traders(interval, line, due)
        if len(known) == len(dues):
            return 0
        if known or not all(line.traded_wh(due.carrier).total() for due in dues):
            return None
        # Until the result is final, the region counts on all that it has paid its owners.
        return float(paid_micro + sum(line.paid_micro(due.carrier) - due.for_export_micro for due in dues))

    def _traders(self, interval: Interval, line: BilledLine, due: Due) -> None:
        """Check that an adjustment has reached the payers of the bills, by their energy."""
        positions = self._books.positions(interval)
        traded_wh = Counter[str]()
        for resource, energy_wh in line.traded_wh(due.carrier).items():
            traded_wh[positions[resource].payer] += energy_wh
        lines = charges(self._books, Reason.ADJUSTMENT, interval, due.carrier)
        parts = shares(line.adjustment_micro(due), traded_wh)
        for payer in sorted({*parts, *lines}) if traded_wh.total() else ():
            miss = (lines[payer].amount if payer in lines else 0) - parts.get(payer, 0)
            self._check.add_deviation(float(abs(miss)), interval, self._region.name, f"adjustment of {payer}")
