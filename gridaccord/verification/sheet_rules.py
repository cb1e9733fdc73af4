"""Settles a hub's sheet again, in fractions, by the documented rules. It uses none of the validators' arithmetic.

Energy is positive if it leaves a member, and money if the member receives it. Amounts are in micro-units.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from fractions import Fraction

from coordinator.escrow.protocol.netting import MeterRules
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_ties import TieRules
from coordinator.interval.statements.sheets import Declaration, Due, End
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO, MarketRules
from gridaccord.results.hub_history import HubHistory
from gridaccord.verification.bill_rules import PRICES_PER_MICRO
from topology.grid import ELECTRICITY

CENT_MICRO = MICRO // 100
_OUTSIDE = ""
_PRICE_RANGE = (MarketRules().price_floor_micro_per_mwh, MarketRules().price_cap_micro_per_mwh)
Number = Fraction | int
_ByMember = Mapping[str, Number]


def value_micro(energy_wh: Number, price: Number) -> Fraction:
    return Fraction(energy_wh * price, 10**6 * PRICES_PER_MICRO)


def whole_wh(power_w: int, duration_s: int) -> int:
    return round(Fraction(power_w * duration_s, 3600))


def shares(total: Number, *choices: _ByMember) -> dict[str, Fraction]:
    """Divide a sum by the first weights of which any is positive. Negative weights count as 0."""
    for choice in choices:
        if whole := sum(weight for weight in choice.values() if weight > 0):
            return {name: Fraction(total * max(0, weight), whole) for name, weight in choice.items()}
    return dict.fromkeys(choices[0], Fraction())


def flow_by_meters_wh(rules: MeterRules, near_wh: Number, far_wh: Number, *, agree: bool) -> Number | None:
    """Return the flow that two readings of a tie-line give, or None if the rule takes neither."""
    smaller, larger = sorted((near_wh, far_wh), key=lambda end_wh: (abs(end_wh), end_wh))
    by_rule: dict[str, Number | None] = {
        "mean": Fraction(near_wh + far_wh, 2),
        "smaller": smaller if near_wh * far_wh > 0 else 0,
        "larger": larger,
        "from_end": near_wh,
        "to_end": far_wh,
        "schedule": None,
    }
    return by_rule["mean" if agree else rules.disagreement.name.lower()]


def is_within_tolerance(rules: MeterRules, near_wh: int, far_wh: int) -> bool:
    share_wh = Fraction(max(abs(near_wh), abs(far_wh)) * rules.tolerance_per_mille, 1000)
    return abs(near_wh - far_wh) <= rules.tolerance_wh + share_wh


@dataclass(frozen=True, slots=True)
class Island:
    """The members that one carrier connects. If the island `leads_out`, it goes on beyond the hub's group."""

    carrier: str
    members: tuple[str, ...]
    leads_out: bool


class SheetRules:
    """The rules for a sheet on one hub's own chain."""

    def __init__(self, hub: HubHistory, interval: Interval) -> None:
        assert hub.view is not None, "sheets come from an execution of the chain"
        tree = HubIntervals.of(hub.view).tree
        names = hub.parameters.regions
        sheet = hub.sheets.by_interval[interval]
        ties = hub.tie_rules_in(interval)
        self._sheet = sheet
        self._duration_s = interval.duration_s
        self._is_group = tree is not None and not tree.is_top
        self._borders = dict(zip(names, sheet.basis.borders, strict=False))
        self._coupled = {names[number] for number in sheet.basis.coupled}
        self._sides = defaultdict[str, dict[str, End]](dict)
        for member, border in self._borders.items():
            for end in border.ends:
                self._sides[end.name][member] = end
        self._metered_wh = dict(self._exports_by_meters_wh(ties)) if ties else {}

    def _declared(self, member: str) -> Declaration:
        return self._sheet.declarations.get(member) or Declaration()

    def _carrier(self, member: str, name: str) -> str:
        """Return the carrier of a member's end. Until the member has declared, its neighbour's word counts."""
        witnesses = [side for side in (member, *self._sides[name]) if side in self._sheet.declarations]
        return dict(self._declared(witnesses[0]).other_ends).get(name, ELECTRICITY) if witnesses else ELECTRICITY

    def _ends(self, member: str, carrier: str) -> list[End]:
        return [end for end in self._borders[member].ends if self._carrier(member, end.name) == carrier]

    @property
    def carriers(self) -> list[str]:
        of_ends = {self._carrier(member, name) for name, sides in self._sides.items() for member in sides}
        declared = {energy.carrier for one in self._sheet.declarations.values() for energy in one.energies}
        return sorted({ELECTRICITY, *of_ends, *(declared if self._sheet.basis.is_one_grid else ())})

    def islands(self, carrier: str) -> Iterator[Island]:
        """Yield the islands of a carrier. Without an agreement, a hub in a tree has only one."""
        neighbours = defaultdict[str, set[str]](set)
        for name, sides in self._sides.items():
            if all(self._carrier(member, name) == carrier for member in sides):
                near, far = [*sides, _OUTSIDE][:2]
                neighbours[near].add(far)
                neighbours[far].add(near)
        left = set(self._borders)
        while left:
            reached = {*left, _OUTSIDE} if self._sheet.basis.is_one_grid else {min(left)}
            more = reached
            while more := {other for member in more for other in neighbours[member]} - reached:
                reached = reached | more
            left -= reached
            yield Island(carrier, tuple(sorted(reached - {_OUTSIDE})), self._is_group and _OUTSIDE in reached)

    # Energy.

    def _exports_by_meters_wh(self, ties: TieRules) -> Iterator[tuple[tuple[str, str], int]]:
        """Yield the export over each end whose readings count. A reading beyond the line's `limit_w` does not."""
        for line in ties.lines:
            signs = {line.from_region: 1, line.to_region: -1}
            shown_wh = [
                -sign * energy_wh
                for member, sign in signs.items()
                for name, energy_wh in self._declared(member).imports_wh
                if name == line.name and abs(energy_wh) * 3600 <= line.limit_w * self._duration_s
            ]
            sides = self._sides.get(line.name, {})
            if not shown_wh or len({self._carrier(member, line.name) for member in sides}) != 1:
                continue
            both_wh = shown_wh[0], shown_wh[-1]
            flow_wh = flow_by_meters_wh(ties.meters, *both_wh, agree=is_within_tolerance(ties.meters, *both_wh))
            if flow_wh is not None:
                yield from (((member, line.name), signs[member] * round(flow_wh)) for member in sides)

    def _scheduled_wh(self, ends: list[End]) -> int:
        return sum(whole_wh(end.export_w, self._duration_s) for end in ends)

    def billed_wh(self, member: str, carrier: str) -> int | None:
        """Return a member's deviation by its bills, or None if it has declared none, or meters tell all its flows."""
        declared = self._declared(member)
        ends = self._ends(member, carrier)
        is_metered = bool(ends) and all((member, end.name) in self._metered_wh for end in ends)
        if is_metered or carrier not in (energy.carrier for energy in declared.energies):
            return None
        return declared.energy(carrier).net_wh - (self._scheduled_wh(ends) if declared.was_alone else 0)

    def deviations_wh(self, island: Island) -> dict[str, Fraction]:
        """Return each member's final export less the scheduled one."""
        by_meters_wh = Counter[str]()
        flows_wh: dict[str, Number] = dict.fromkeys(island.members, 0)
        estimates_wh = dict.fromkeys(island.members, 0)
        for member in island.members:
            metered = [end for end in self._ends(member, island.carrier) if (member, end.name) in self._metered_wh]
            by_meters_wh[member] = sum(self._metered_wh[member, end.name] for end in metered)
            by_meters_wh[member] -= self._scheduled_wh(metered)
            if (billed_wh := self.billed_wh(member, island.carrier)) is not None:
                flows_wh[member] = billed_wh - by_meters_wh[member]
                estimates_wh[member] = self._declared(member).energy(island.carrier).estimated_wh
        # Energy without a counterpart stays first with the estimates, and then with the side that declares too much.
        excess_wh = sum(flows_wh.values()) - self.total(island).deviation_wh
        sign = 1 if excess_wh > 0 else -1
        errors_wh = shares(sign * min(sign * excess_wh, sum(estimates_wh.values())), estimates_wh)
        left_wh = {member: flows_wh[member] - errors_wh[member] for member in island.members}
        too_much_wh = {member: sign * flow_wh for member, flow_wh in left_wh.items()}
        cuts_wh = shares(excess_wh - sum(errors_wh.values()), too_much_wh, dict.fromkeys(left_wh, 1))
        return {member: by_meters_wh[member] + left_wh[member] - cuts_wh[member] for member in island.members}

    # Money.

    def total(self, island: Island) -> Due:
        """Return the energy and the money that an island's members divide. Only a group has any."""
        above = self._sheet.from_above.due(island.carrier) if island.leads_out else Due(island.carrier)
        energy_wh = above.deviation_wh
        energy_micro = above.energy_micro + above.rent_micro
        rent_micro = 0
        if not self._coupled:  # No agreement of the group has passed its transfer on.
            energy_wh += above.scheduled_wh
            energy_micro = above.agreed_energy_micro + above.energy_micro
            rent_micro = above.agreed_rent_micro + above.rent_micro
        return Due(above.carrier, above.price, deviation_wh=energy_wh, energy_micro=energy_micro, rent_micro=rent_micro)

    def agreed(self, island: Island, member: str) -> Due:
        """Return a member's scheduled export at the price of the ends that carry it, and the rest as rent."""
        border = self._borders[member]
        ends = self._ends(member, island.carrier)
        net_wh = self._scheduled_wh(ends)
        parts = shares(1, {end.name: net_wh * self._scheduled_wh([end]) for end in ends}, {end.name: 1 for end in ends})
        price = round(sum(parts[end.name] * end.price for end in ends))
        energy_micro = round(value_micro(self._scheduled_wh(ends), price))
        transfer_micro = sum(map(self._transfer_micro, ends))
        if island.carrier == ELECTRICITY:
            energy_micro += border.positions_micro
            transfer_micro = border.transfer_micro - sum(self._transfer_micro(e) for e in border.ends if e not in ends)
        proven = self.total(island).price if self._coupled.isdisjoint(island.members) else price
        return Due(island.carrier, proven, self._scheduled_wh(ends), energy_micro, transfer_micro - energy_micro)

    def _transfer_micro(self, end: End) -> int:
        """Return the payment for a link at its own price, or for a pipe at the mean price of both ends."""
        sides = [end] if end.is_link else [*self._sides[end.name].values()]
        return round(value_micro(self._scheduled_wh([end]), Fraction(sum(side.price for side in sides), len(sides))))

    def asked_price(self, member: str, carrier: str) -> int:
        """Return the price at which a member has billed, within the range of offers."""
        lowest, highest = (limit * PRICES_PER_MICRO for limit in _PRICE_RANGE)
        return sorted((lowest, self._declared(member).energy(carrier).price, highest))[1]

    def amounts_micro(self, island: Island, deviations_wh: Mapping[str, int]) -> dict[str, tuple[Fraction, Fraction]]:
        """Return what each member receives for its deviation, and as rent."""
        total = self.total(island)
        worths: dict[str, Fraction] = {}
        earned = dict.fromkeys(island.members, 0)
        # The rest goes by deviation. Without a proven price, it is what exporters have paid, and importers bear it.
        absolute_wh = {member: abs(energy_wh) for member, energy_wh in deviations_wh.items()}
        bearers_wh = dict(absolute_wh)
        for member, energy_wh in deviations_wh.items():
            agreed = self.agreed(island, member)
            if agreed.price is None:
                worths[member] = value_micro(max(0, energy_wh), self.asked_price(member, island.carrier))
                bearers_wh[member] = -energy_wh
            else:
                worths[member] = value_micro(energy_wh, agreed.price)
                earned[member] = agreed.agreed_rent_micro if agreed.agreed_rent_micro > CENT_MICRO else 0
        # A member whose ends have different prices gets the one that leaves the least rent.
        left = total.energy_micro - sum(worths.values(), Fraction(0))
        sign = 1 if left > 0 else -1
        room = {
            member: max(sign * (value_micro(deviations_wh[member], end.price) - worths[member]) for end in ends)
            for member in island.members
            if (ends := self._ends(member, island.carrier)) and not self._coupled.isdisjoint(island.members)
        }
        most = sum((own for own in room.values() if own > 0), Fraction(0))
        for member, more in shares(sign * min(abs(left), most), room).items():
            worths[member] += more
        # Those who earn the interval's rent get that on deviations too, and can lose at most what they have earned.
        left = total.energy_micro - sum(worths.values(), Fraction(0))
        rents = shares(max(left, Fraction(-sum(earned.values()))), earned)
        alike = dict.fromkeys(island.members, 1)
        rests = shares(left - sum(rents.values()), bearers_wh, absolute_wh, alike)
        passed_on = shares(total.rent_micro, earned, alike)
        return {member: (worths[member] + rests[member], rents[member] + passed_on[member]) for member in worths}
