"""Checks that a hub's sheets follow from its agreements and the last declarations, and that the results are paid."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import astuple, replace

from coordinator.escrow.protocol.renetting import collateral_account
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_debts import unpaid_micro
from coordinator.interval.chain.sheets.books import Border, Posting
from coordinator.interval.statements.groups import LARGER_GROUP
from coordinator.interval.statements.pools import Pool
from coordinator.interval.statements.sheets import Declaration, Due, End, SheetResult
from coordinator.interval.statements.topics import Interval
from gridaccord.results.collect import RunRecord
from gridaccord.results.hub_history import EndedInterval, HubHistory, Purpose
from gridaccord.results.hub_sheets import SheetRecord
from gridaccord.verification.sheet_rules import Island, SheetRules, value_micro
from gridaccord.verification.transfer_rules import agreed_ends
from gridaccord.verification.verdict import Check

_ROUNDING_WH = 3
"""The hub divides energy twice, in whole Wh. The first rounding also moves the weights of the second."""


class HubSheetChecks:
    """The checks of all sheets on one hub's own chain. `gaps` counts what is still open."""

    def __init__(self, check: Check, record: RunRecord, name: str, hub: HubHistory) -> None:
        self._check = check
        self._record = record
        self._hub = hub
        self._name = name
        self._ended = {ended.interval: ended for ended in hub.ended}
        self._in_whole_grid = {ended.interval: ended for ended in record.hub.ended}
        self._above = next((one for one in record.hub.parts.values() if name in one.parameters.regions), None)
        self.gaps = Counter[str]()

    def run(self) -> None:
        hub = self._hub
        postings = defaultdict[Interval, list[Posting]](list)
        for version in hub.posted:
            postings[version.posted.interval] += version.posted.postings
        for interval in sorted(postings.keys() - hub.sheets.by_interval.keys()):
            self._check.add_condition(False, interval, "", "postings", "the interval has no sheet")
        for interval, sheet in hub.sheets.by_interval.items():
            self._basis(interval, sheet)
            self._postings(interval, sheet, postings[interval])
            if sheet.declarations or sheet.results or sheet.from_above.dues:
                self._results(interval, sheet)
            if self._above is not None:
                self._with_larger_group(interval, sheet, self._above)
        self.gaps["declarations that came after the hub had closed their interval"] += len(hub.sheets.late)

    def _basis(self, interval: Interval, sheet: SheetRecord) -> None:
        """Check that a sheet has the transfers, flows and prices of the agreement, or none without one."""
        borders = self._hub.by_region(sheet.basis.borders)
        ended = self._ended.get(interval)
        is_one_grid = bool(self._record.hub.parts) and not sheet.basis.coupled
        self._check.add_condition(sheet.basis.is_one_grid == is_one_grid, interval, "", "sheet", "it has other islands")
        if ended is None or not ended.coupled:
            numbers = [number for border in borders.values() for number in _numbers(border)]
            is_empty = not any(numbers) and not sheet.basis.coupled
            self._check.add_condition(is_empty, interval, "", "sheet", "it has prices or flows, but no agreement")
            return
        is_same = {*sheet.basis.coupled} == {*self._hub.members(interval)} - {*ended.excluded}
        self._check.add_condition(is_same, interval, "", "sheet", "it has other coupled members than the agreement")
        for member, border in borders.items():
            miss = abs(border.transfer_micro - self._hub.transfers[interval][member])
            self._check.add_deviation(miss, interval, member, "transfer on the sheet", 0)
        self._ends(ended, borders)

    def _ends(self, ended: EndedInterval, borders: Mapping[str, Border]) -> None:
        """Check that each member has the ends at which the agreed flows leave it, at the agreed prices."""
        whole = self._in_whole_grid.get(ended.interval)
        if whole is None or whole.agreement is None or whole.agreement.known is not None:
            return  # The folder lacks a hub of the tree. The replay of this one has checked its ends.
        folder = self._record.folder
        names = [*borders]
        member_of = dict(enumerate(names))
        if folder.tree is not None:
            member_of = {region: one for one in names for region in folder.tree.outlines[one].regions.tolist()}
        excluded = {region for region, member in member_of.items() if names.index(member) in ended.excluded}
        due = defaultdict[str, list[tuple[End, Collection[int]]]](list)
        ends = agreed_ends(whole.public(folder.public), whole.agreement.outcome, whole.ties_out, excluded)
        for region, neighbour, end, prices in ends:
            if region in member_of and member_of[region] != member_of.get(neighbour):
                due[member_of[region]].append((end, prices))
        for member, border in borders.items():
            # Both directions of an idle link with losses have the same name and flow, so ends can be equal.
            left = [*border.ends]
            for end, prices in sorted(due[member], key=lambda pair: len(pair[1])):
                if fitting := [one for one in left if replace(one, price=0) == end and one.price in prices]:
                    left.remove(fitting[0])
            is_same = len(border.ends) == len(due[member]) and not left
            self._check.add_condition(
                is_same, ended.interval, member, "ends", "flows or prices are not the agreed ones"
            )

    def _postings(self, interval: Interval, sheet: SheetRecord, postings: list[Posting]) -> None:
        """Check that each member's postings add up to its last result."""
        posted = defaultdict[str, Counter[int]](Counter)
        for posting in postings:
            posted[posting.member].update(dict(enumerate(astuple(posting)[1:])))
        for member in sorted(posted.keys() | sheet.results.keys()):
            sums = _sums(sheet.results.get(member, SheetResult()))
            miss = sum(abs(posted[member][place] - total) for place, total in enumerate(sums))
            self._check.add_deviation(miss, interval, member, "postings", 0)

    def _results(self, interval: Interval, sheet: SheetRecord) -> None:
        rules = SheetRules(self._hub, interval)
        carriers = {*rules.carriers, *(due.carrier for result in sheet.results.values() for due in result.dues)}
        islands = [island for carrier in sorted(carriers) for island in rules.islands(carrier)]
        for island in islands:
            self._island(interval, sheet, rules, island)
        self._sent_above(interval, sheet, rules, [island for island in islands if island.leads_out])
        billed = {member for member, declared in sheet.declarations.items() if declared.is_billed}
        with_ends = {member for member, border in self._hub.by_region(sheet.basis.borders).items() if border.ends}
        if billed and with_ends - billed and not sheet.basis.is_full:
            self.gaps["intervals whose settlement still waits for the bills of a region"] += 1

    def _island(self, interval: Interval, sheet: SheetRecord, rules: SheetRules, island: Island) -> None:
        check = self._check
        carrier = island.carrier
        found = {member: sheet.results.get(member, SheetResult()).due(carrier) for member in island.members}
        # Money is computed from the hub's whole Wh, once these are known to be right. A Wh can be worth over a cent.
        amounts = rules.amounts_micro(island, {member: due.deviation_wh for member, due in found.items()})
        is_complete = all(sheet.declarations.get(member, Declaration()).is_billed for member in island.members)
        for member, deviation_wh in rules.deviations_wh(island).items():
            due = found[member]
            problem = f"it is {due.deviation_wh} Wh, but the declarations give {round(deviation_wh)} Wh"
            is_right = abs(due.deviation_wh - deviation_wh) <= _ROUNDING_WH
            check.add_condition(is_right, interval, member, f"deviation of {carrier}", problem)
            energy_micro, rent_micro = amounts[member]
            check.add_deviation(float(abs(due.energy_micro - energy_micro)), interval, member, f"amount for {carrier}")
            check.add_deviation(float(abs(due.rent_micro - rent_micro)), interval, member, f"rent on {carrier}")
            if due != Due(carrier):
                check.add_deviation(_miss_micro(due, rules.agreed(island, member)), interval, member, "agreed amounts")
            is_stuck = due.is_pending and is_complete and not island.leads_out
            check.add_condition(not is_stuck, interval, member, "result", "it is pending, although all have billed")
        total = rules.total(island)
        left_micro = total.beyond_transfer_micro - sum(due.beyond_transfer_micro for due in found.values())
        check.add_deviation(abs(left_micro), interval, "", f"sum of the amounts for {carrier}", 0)

    def _sent_above(self, interval: Interval, sheet: SheetRecord, rules: SheetRules, outward: list[Island]) -> None:
        """Check that a group has declared the sums of its members, at the mean price of those that export."""
        declared = sheet.sent_above or Declaration(was_alone=not sheet.basis.coupled)
        for island in outward:
            carrier = island.carrier
            billed_wh = {member: rules.billed_wh(member, carrier) or 0 for member in island.members}
            own = [sheet.declarations.get(member, Declaration()).energy(carrier) for member in island.members]
            due = (not sheet.basis.coupled, sum(billed_wh.values()), sum(one.estimated_wh for one in own))
            energy = declared.energy(carrier)
            is_same = (declared.was_alone, energy.net_wh, energy.estimated_wh) == due
            element = f"declaration of {carrier}"
            self._check.add_condition(is_same, interval, self._name, element, "it is not the sum of its members' lines")
            miss = sum(
                value_micro(max(0, energy_wh), rules.asked_price(member, carrier) - energy.price)
                for member, energy_wh in billed_wh.items()
            )
            self._check.add_deviation(float(abs(miss)), interval, self._name, f"price of {carrier}")

    def _with_larger_group(self, interval: Interval, sheet: SheetRecord, above: HubHistory) -> None:
        """Check that a group and the hub above it have the same line, unless one of them has yet to copy it."""
        there = above.sheets.by_interval.get(interval) or SheetRecord(sheet.basis)
        arrived = there.declarations.get(self._name) or Declaration()
        sent = sheet.sent_above or Declaration()
        is_sent = arrived == sent or arrived.version != sent.version
        self._check.add_condition(is_sent, interval, self._name, "declaration", "the hub above has another one")
        is_copied = sheet.from_above == there.results.get(self._name, SheetResult())
        if not is_copied and sheet.from_above != SheetResult():
            is_earlier = any(one.sheet_result == sheet.from_above for one in above.shipments.forwarded[self._name])
            self._check.add_condition(is_earlier, interval, self._name, "result", "the hub above did not make it")
        if not is_copied or arrived != sent:
            self.gaps["intervals whose settlement is still under way between groups"] += 1


def check_debts(check: Check, hub: HubHistory, earlier_micro: Mapping[str, int]) -> None:
    """Check that all that a hub has posted is either paid or still owed. `earlier_micro` has sums without a sheet."""
    received = Counter(earlier_micro)
    for posting in (posting for version in hub.posted for posting in version.posted.postings):
        received[posting.member] += sum(astuple(posting)[2:])
    paid = Counter[bytes]()
    for leg in (leg for one in hub.nettings.values() if one.purpose is Purpose.SUSPENSION for leg in one.legs):
        paid[leg.account] += leg.amount
    if hub.view is None:
        return
    books = HubIntervals.of(hub.view)
    accounts = {name: collateral_account(name) for name in hub.parameters.regions}
    if books.tree is not None and not books.tree.is_top:
        accounts[LARGER_GROUP] = f"owner/{LARGER_GROUP}".encode()
        received[LARGER_GROUP] = -received.total()
    for number, (name, account) in enumerate(accounts.items()):
        miss = abs(paid[account] + unpaid_micro(books, number) - received[name])
        check.add_deviation(miss, None, name, "nettings and debts", 0)


def _numbers(border: Border) -> Iterator[int]:
    yield from (border.transfer_micro, border.positions_micro)
    for end in border.ends:
        yield from (end.export_w, end.price)


def _sums(result: SheetResult) -> list[int]:
    """Return a whole result in the order of a posting's numbers."""
    parts = zip(*((due.deviation_wh, due.energy_micro, due.rent_micro) for due in (Due(""), *result.dues)), strict=True)
    pools = (Pool.LOSSES, Pool.UPLIFT, Pool.RESERVE)
    return [*map(sum, parts), *(sum(one.amount_micro for one in result.shared if one.pool is pool) for pool in pools)]


def _miss_micro(found: Due, due: Due) -> float:
    """Return by how much a result misstates the agreement. Another price or schedule is always too much."""
    if (found.price, found.scheduled_wh) != (due.price, due.scheduled_wh):
        return float("inf")
    return abs(found.agreed_energy_micro - due.agreed_energy_micro) + abs(found.transfer_micro - due.transfer_micro)
