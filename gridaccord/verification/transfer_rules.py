"""Computes what regions pay each other for scheduled exchange, by the rules in the documentation.

The verification compares the ledgers with these amounts. To keep that check independent, this module reuses none of the
validators' arithmetic. Its functions go through tie-lines, boundary buses and links one by one, in whole numbers and
fractions. They round each amount once, half to even, like Python's `round`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from itertools import permutations
from math import floor

import numpy as np

from coordinator.interval.statements.sheets import End
from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.public import TIE, PublicNetwork
from coordinator.scheduling.pricing.result import Border
from gridaccord.verification.bill_rules import PRICES_PER_MICRO
from topology.grid import is_stated_loss
from topology.regions import link_name, tie_name

_ANGLES_PER_RAD = _FACTORS_PER_ONE = 2**40
_LAPLACIANS_PER_W = 2**10
_DETOURS_PER_ONE = 2**16


@dataclass(frozen=True, slots=True)
class Tie:
    """A tie-line in an interval. `near` and `far` are the positions of its ends among the boundary buses.

    `flow_w` is positive from `near` to `far`, and includes `shift_w`, the part that a phase shifter adds.
    """

    name: str
    near: int
    far: int
    flow_w: int
    shift_w: int
    shadow_price: int


def ties_in_service(public: PublicNetwork, outcome: PublicOutcome, ties_out: Collection[str]) -> Iterator[Tie]:
    """Yield the tie-lines in service. Flows follow from the angles at their ends, rounded half up to whole watts."""
    grid, angle = public.interconnection.without_ties(ties_out), outcome.boundary_angle.tolist()
    columns = (grid.tie_from, grid.tie_to, grid.tie_susceptance_w_per_rad, grid.tie_shift_flow_w)
    rows = zip(*(column.tolist() for column in (*columns, outcome.tie_shadow_price)), strict=True)
    for name, (near, far, w_per_rad, shift_w, shadow_price) in zip(grid.tie_names, rows, strict=True):
        flow_w = floor(Fraction(w_per_rad * (angle[near] - angle[far]), _ANGLES_PER_RAD) + Fraction(1, 2))
        yield Tie(name, near, far, flow_w + shift_w, shift_w, shadow_price)


def transfers_micro(
    public: PublicNetwork, outcome: PublicOutcome, ties_out: Collection[str], duration_s: int
) -> tuple[Counter[str], Counter[str]]:
    """Return the amounts that each region and each owner of links receives for a coupled interval."""
    grid, price = public.interconnection, outcome.boundary_price.tolist()
    region_of = [grid.region_names[number] for number in grid.boundary_region]
    exported: Counter[str] = Counter()
    regions: Counter[str] = Counter()
    owners: Counter[str] = Counter()
    ties, after_outages = list(ties_in_service(public, outcome, ties_out)), _further_prices(public, outcome)
    for gate, shadow_price in zip(outcome.flowgates, outcome.shadow_price.tolist(), strict=True):
        if gate.is_own_sum:
            slopes = zip(ties, gate.tie_slope.tolist(), strict=True)
            worth = sum(_times(slope, shadow_price) * (tie.shift_w - tie.flow_w) for tie, slope in slopes)
            regions[grid.region_names[gate.owner]] += _micro(worth, duration_s)
    for tie in ties:
        near, far = region_of[tie.near], region_of[tie.far]
        exported[near] += price[tie.near] * tie.flow_w
        exported[far] -= price[tie.far] * tie.flow_w
        shadow_price = tie.shadow_price + after_outages[TIE, tie.name]
        shifter = tie.shift_w * (price[tie.near] - price[tie.far] - shadow_price)
        rent = _micro(-shadow_price * tie.flow_w - shifter, duration_s)
        regions[far] += rent // 2
        regions[near] += rent - rent // 2
    for number, name in enumerate(grid.region_names):
        regions[name] += _micro(exported[name], duration_s) + _micro(_loop_flow(public, outcome, number), duration_s)
    for end, lmp in zip(public.link_ends, outcome.link_end_price.tolist(), strict=True):
        amount = _micro(end.sign * lmp * int(outcome.link_w[end.link]), duration_s)
        regions[grid.region_names[end.region]] -= amount
        owners[grid.link_owners[end.link] or f"link {grid.link_ids[end.link]}"] += amount
    regions.update(room_transfers_micro(public, outcome, ties_out, duration_s, {}))
    return regions, owners


def sold_tie_flows_w(
    public: PublicNetwork, outcome: PublicOutcome, ties_out: Collection[str], sold: Border
) -> dict[str, int]:
    """Return the day-ahead flow on each tie-line with a flowgate, plus the detours of the flows on the `ties_out`."""
    grid = public.interconnection
    sold_w = dict(sold.tie_flows_w)
    flows_w = {}
    for gate in (gate for gate in outcome.flowgates if gate.owner == TIE):
        detours = 0
        for tie, near, far in zip(grid.tie_ids, grid.tie_from, grid.tie_to, strict=True):
            if tie_name(tie) in ties_out:
                detours += sold_w.get(tie, 0) * round(float(gate.row[near] - gate.row[far]) * _DETOURS_PER_ONE)
        flows_w[gate.branch] = sold_w.get(gate.branch, 0) + detours // _DETOURS_PER_ONE
    return flows_w


def room_transfers_micro(
    public: PublicNetwork, outcome: PublicOutcome, ties_out: Collection[str], duration_s: int, sold_w: Mapping[str, int]
) -> dict[str, int]:
    """Return what each region receives for room: shadow price * the power that responders would pick up for others.

    The flows in `sold_w` replace those of the outcome. The room for the stated loss of a feeder has no transfer.
    """
    grid = public.interconnection
    ends_of = {tie.name: [tie.near, tie.far] for tie in ties_in_service(public, outcome, ties_out)}
    limits = outcome.outages
    worth = dict.fromkeys(grid.region_names, Fraction())
    for row, weight in enumerate(limits.weight.tolist()):
        price = Fraction(-weight * limits.shadow_price.item(row), _FACTORS_PER_ONE)
        lines = (limits.outage.item(row), *limits.more[row].tolist())
        factors = (limits.factor.item(row), *limits.more_factor[row].tolist())
        for line, factor in zip(lines, factors, strict=True) if price and weight != _FACTORS_PER_ONE else ():
            if line >= 0 and not is_stated_loss(outcome.flowgates[line].branch):
                gate = outcome.flowgates[line]
                rent = (
                    price * Fraction(factor, _FACTORS_PER_ONE) * sold_w.get(gate.branch, outcome.gate_flow_w.item(line))
                )
                payers = grid.boundary_region[ends_of[tie_name(gate.branch)]] if gate.owner == TIE else [gate.owner]
                worth[grid.region_names[outcome.flowgates[limits.line[row]].owner]] += rent
                for payer in payers:
                    worth[grid.region_names[payer]] -= rent / len(payers)
    return {region: _micro(own, duration_s) for region, own in worth.items()}


def worth_in_real_time(
    public: PublicNetwork, outcome: PublicOutcome, ties_out: Collection[str], sold: Border
) -> Counter[str]:
    """Return what each region would receive for the day-ahead flows at real-time prices, in W times micro-units/MWh."""
    grid = public.interconnection
    lmp = [Fraction(price, PRICES_PER_MICRO) for price in outcome.boundary_price.tolist()]
    region_of = [grid.region_names[number] for number in grid.boundary_region]
    angle_rad = {bus: Fraction(angle, _ANGLES_PER_RAD) for bus, angle in sold.angles}
    sold_w = dict(sold.tie_flows_w)
    in_service = {tie.name: (place, tie) for place, tie in enumerate(ties_in_service(public, outcome, ties_out))}
    further = _further_prices(public, outcome)
    own_rows = [row for row in zip(outcome.flowgates, outcome.shadow_price.tolist(), strict=True) if row[0].is_own_sum]
    worth: Counter[str] = Counter()
    columns = (grid.tie_from.tolist(), grid.tie_to.tolist(), grid.tie_susceptance_w_per_rad.tolist())
    for branch, near, far, w_per_rad in zip(grid.tie_ids, *columns, strict=True):
        paid = sold_w.get(branch, 0) * (lmp[near] + lmp[far]) / 2
        if tie_name(branch) in in_service:
            place, tie = in_service[tie_name(branch)]
            near_rad = angle_rad[grid.boundary_ids[near]]
            far_rad = angle_rad[grid.boundary_ids[far]]
            shadow_price = Fraction(tie.shadow_price + further[TIE, tie.name], PRICES_PER_MICRO)
            for gate, row_price in own_rows:
                own_price = Fraction(_times(gate.tie_slope.item(place), row_price), PRICES_PER_MICRO)
                shadow_price += own_price
                half_of_rent = round(own_price * w_per_rad * (far_rad - near_rad) / 2)
                worth[grid.region_names[gate.owner]] += 2 * half_of_rent
                worth[region_of[near]] -= half_of_rent
                worth[region_of[far]] -= half_of_rent
            paid -= w_per_rad * (lmp[near] - lmp[far] - shadow_price) * (near_rad + far_rad) / 2
        worth[region_of[near]] += round(paid)
        worth[region_of[far]] -= round(paid)
    for name, power_w in sold.link_flows_w:
        priced_ends = zip(public.link_ends, outcome.link_end_price.tolist(), strict=True)
        ends = [(end, price) for end, price in priced_ends if grid.link_ids[end.link] == name]
        at_mean_price = round(Fraction(power_w * sum(price for _, price in ends), 2 * PRICES_PER_MICRO))
        for end, _ in ends:
            worth[grid.region_names[end.region]] -= end.sign * at_mean_price
    return worth


def borders(public: PublicNetwork, outcome: PublicOutcome, ties_out: Collection[str]) -> dict[str, tuple[int, int]]:
    """Return each region's net export in W, and the mean price at its ends of tie-lines and links."""
    grid, price = public.interconnection, outcome.boundary_price.tolist()
    ends = [
        (int(grid.boundary_region[bus]), flow_w, price[bus])
        for tie in ties_in_service(public, outcome, ties_out)
        for bus, flow_w in ((tie.near, tie.flow_w), (tie.far, -tie.flow_w))
    ]
    for end, lmp in zip(public.link_ends, outcome.link_end_price.tolist(), strict=True):
        ends.append((end.region, -end.sign * int(outcome.link_w[end.link]), lmp))
    found = {}
    for number, name in enumerate(grid.region_names):
        own = [end for end in ends if end[0] == number]
        found[name] = sum(end[1] for end in own), round(Fraction(sum(end[2] for end in own), len(own) or 1))
    return found


def agreed_ends(
    public: PublicNetwork, outcome: PublicOutcome, ties_out: Collection[str], excluded: Collection[int]
) -> Iterator[tuple[int, int, End, Collection[int]]]:
    """Yield each end of a tie-line or link in service: its region, the other region, the end, and its right prices.

    No offer sets a price in an AC grid whose regions are all `excluded`. Its tie-lines have no schedule, and any proven
    price may stand in. An excluded region's end of a link has the price of the other end, if that is proven.
    """
    public = public.without_ties([*ties_out])
    grid = public.interconnection
    buses = [
        *zip(
            grid.boundary_region.tolist(),
            public.impedance.component.tolist(),
            outcome.boundary_price.tolist(),
            strict=True,
        )
    ]
    priced_ends = zip(public.link_ends, outcome.link_end_price.tolist(), strict=True)
    link_ends = [(end, lmp) for end, lmp in priced_ends if grid.link_min_w[end.link] or grid.link_max_w[end.link]]
    places = (*buses, *((end.region, end.component, lmp) for end, lmp in link_ends))
    with_prices = {component for region, component, _ in places if region not in excluded}
    stand_ins = {0, *(lmp for region, _, lmp in places if region not in excluded)}
    for tie in ties_in_service(public, outcome, ()):
        for own, other, sign in ((tie.near, tie.far, 1), (tie.far, tie.near, -1)):
            region, component, lmp = buses[own]
            is_priced = component in with_prices
            yield (
                region,
                buses[other][0],
                End(tie.name, sign * tie.flow_w * is_priced),
                {lmp} if is_priced else stand_ins,
            )
    for (end, lmp), (far, far_lmp) in permutations(link_ends, 2):
        if end.link == far.link:
            prices = {lmp} if end.region not in excluded else {far_lmp} if far.region not in excluded else stand_ins
            export_w = -end.sign * int(outcome.link_w[end.link])
            yield end.region, far.region, End(link_name(grid.link_ids[end.link]), export_w, is_link=True), prices


def rounding_micro(public: PublicNetwork, outcome: PublicOutcome, ties_out: Collection[str], duration_s: int) -> int:
    """Return what one watt on every tie-line is worth. Rounded flows leave a smaller remainder in the transfers."""
    price, after_outages = outcome.boundary_price.tolist(), _further_prices(public, outcome)
    worth = sum(
        abs(price[tie.near] - price[tie.far]) + abs(tie.shadow_price + after_outages[TIE, tie.name])
        for tie in ties_in_service(public, outcome, ties_out)
    )
    return _micro(worth, duration_s)


def _further_prices(public: PublicNetwork, outcome: PublicOutcome) -> Counter[tuple[int, str]]:
    """Return `_prices_after_outages`, plus the shadow price that the public sums of flows put on each tie-line."""
    found, ties = _prices_after_outages(outcome), set(public.interconnection.tie_ids)
    for one, shadow_price in zip(public.interconnection.sums, outcome.sum_price.tolist(), strict=True):
        for branch, weight in zip(one.branches, one.weights, strict=True):
            if branch in ties:
                found[TIE, tie_name(branch)] += _times(weight, shadow_price)
    return found


def _prices_after_outages(outcome: PublicOutcome) -> Counter[tuple[int, str]]:
    """Return the shadow price that the limits after outages put on each line, by its owner and name."""
    names = [(one.owner, tie_name(one.branch) if one.owner == TIE else one.branch) for one in outcome.flowgates]
    limits, found = outcome.outages, Counter[tuple[int, str]]()
    lines = np.c_[limits.line, limits.outage, limits.more].tolist()
    factors = np.c_[limits.factor, limits.more_factor].tolist()
    rows = zip(lines, factors, limits.weight.tolist(), limits.shadow_price.tolist(), strict=True)
    for row, own, weight, price in rows:
        # The price of a responder's room belongs to the row times its weight.
        for line, factor in zip(row, (_FACTORS_PER_ONE, *own), strict=True):
            found[names[line]] += _times(_times(factor, weight), price)
    return found


def _times(factor: int, price: int) -> int:
    """Return a price times a factor, rounded half up."""
    return (2 * factor * price + _FACTORS_PER_ONE) // (2 * _FACTORS_PER_ONE)


def _loop_flow(public: PublicNetwork, outcome: PublicOutcome, region: int) -> Fraction:
    """Return the payment to a region for power that flows through its grid from one boundary bus to another.

    payment = sum(LMP * inflow) - sum(shadow price * flow)

    The first sum is over the region's boundary buses. The inflow is the power that enters the boundary equivalent
    there. The second sum is over the region's flowgates, and its parts in the public sums of flows. All flows are
    computed from the boundary angles alone.
    """
    buses = public.interconnection.boundary_of(region)
    price, angle = outcome.boundary_price[buses].tolist(), outcome.boundary_angle[buses].tolist()
    worth, after_outages = 0, _prices_after_outages(outcome)
    for lmp, row in zip(price, public.laplacians_fine[region].tolist(), strict=True):
        worth += lmp * _product(row, angle)
    for gate, shadow_price in zip(outcome.flowgates, outcome.shadow_price.tolist(), strict=True):
        if gate.owner == region:
            worth -= (shadow_price + after_outages[region, gate.branch]) * _product(
                gate.published_row_fine.tolist(), angle
            )
    for row, shadow_price in zip(public.sum_rows_fine[:, buses].tolist(), outcome.sum_price.tolist(), strict=True):
        worth -= shadow_price * _product(row, angle)
    return Fraction(worth, _LAPLACIANS_PER_W * _ANGLES_PER_RAD)


def _product(row: Sequence[int], angle: Sequence[int]) -> int:
    return sum(entry * value for entry, value in zip(row, angle, strict=True))


def _micro(worth: Fraction | int, duration_s: int) -> int:
    """Convert `worth` (power times price) to the micro-units earned in `duration_s` seconds."""
    return round(Fraction(worth) * duration_s / (3600 * 10**6 * PRICES_PER_MICRO))
