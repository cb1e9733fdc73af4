"""Payments between regions after a coupling, computed from public integers. The payments sum to zero.

At nodal prices, the amount that a region's loads pay differs from the amount that its generators earn. Let surplus_k be
the loads' payments minus the generators' earnings in region k. Then every region satisfies

    surplus_k + E_k + F_k = rent of its own lines,   E_k = sum_boundary lambda_i * export_i
                                                     F_k = sum_boundary beta_i * theta_i
    beta = L_k lambda_B - sum_l mu_l * row_l

Here lambda and theta are the prices and the angles at the boundary buses. L_k is the region's reduced Laplacian (see
`topology.kron`). For each flowgate l of the region, mu_l is the shadow price. The vector row_l says how the flow on l
changes with the angle at each boundary bus.

E_k is the value of the region's exports at boundary prices. F_k is the region's compensation for loop flows: power that
enters the region at one boundary bus and leaves at another. The region receives E_k + F_k, or pays if this sum is
negative.

Together, the regions usually pay more than they receive. The difference, -sum (E_k + F_k), goes into a pool called the
interface fund. This fund equals the total rent of the tie-lines.
The regions at the two ends of a tie-line share its rent equally. The rent of a line is -mu * flow. The rent can be
negative only if the line's limits force it to carry power.

The owner of a controllable link buys power from the sending region and sells it to the receiving region, each at the
local LMP.

A phase shifter adds a fixed flow, shift_flow, to its line. Let lambda_from and lambda_to be the prices at the line's
ends, and mu its shadow price. The added flow is then worth -shift_flow * (lambda_from - lambda_to - mu). This value
belongs to the interface fund if the shifter is in a tie-line, and otherwise to the shifter's region.

Other kinds of limits put further shadow prices on lines, which count like mu. A region's row for losses, and its part
in a public sum of flows, are among its flowgates. The rent that a row for losses earns on a tie-line is not shared,
because each region bears the losses of its own end. The same holds for the rows that a region states for its feeders.

A responder's region pays it the rent of its room. Of that rent, -mu * factor * flow accrues on each failing line, such
as the terminal of a unit in another region. The owners of these lines pass it on to the responder's region.
No price collects that rent for the stated loss of a bidding feeder, so all demand shares it instead.

Every amount is rounded once to micro-units, half to even. The rounding account receives the remainder.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.public import TIE, PublicNetwork
from coordinator.market.coupling.rows.table import tie_loss_price
from coordinator.market.fixed_point import (
    ANGLE_BITS,
    FACTOR_BITS,
    FINE_BITS,
    PRICE_BITS,
    divide_half_even,
    dot,
    multiply,
)
from coordinator.market.offers import MICRO
from topology.arrays import IntArray
from topology.grid import is_stated_loss

SECONDS_PER_HOUR = 3600


@dataclass(frozen=True)
class RegionalTransfer:
    """The amounts that one region receives from the others for an interval, in micro-units.

    If an amount is negative, the region pays.
    `energy` is the value of the region's exports (E in the module docstring). `loop_flow` is the compensation for loop
    flows (F). `interface_share` is the region's part of the interface fund.
    `links` is the money for power that the region sells to the owners of controllable links, or buys from them.
    `room` is for the room that its responders keep for other regions' outages, less what others keep for its own.
    """

    region: str
    energy: int
    loop_flow: int
    interface_share: int
    links: int
    room: int = 0

    @property
    def total(self) -> int:
        """The sum of these amounts."""
        return self.energy + self.loop_flow + self.interface_share + self.links + self.room


@dataclass(frozen=True)
class InterregionalSettlement:
    """All payments of an interval. `transfers`, `link_receipts` (per owner) and `rounding` sum to exactly zero.

    `interface_fund` is the total that regions paid into the interface fund. `tie_rent` has the rent of each tie-line.
    All amounts are in micro-units.
    """

    transfers: tuple[RegionalTransfer, ...]
    link_receipts: dict[str, int]
    interface_fund: int
    tie_rent: dict[str, int]
    rounding: int

    @property
    def total(self) -> int:
        """The sum of all payments. It is zero, because `rounding` takes the remainder."""
        return sum(transfer.total for transfer in self.transfers) + sum(self.link_receipts.values()) + self.rounding


def settle(public: PublicNetwork, outcome: PublicOutcome, duration_s: int) -> InterregionalSettlement:
    """Return the payments between regions for an interval that lasts `duration_s`."""
    interconnection = public.interconnection
    names = interconnection.region_names
    money = _Money(duration_s)
    energy = [money.micro(value) for value in _energy_exact(public, outcome)]
    loop = [money.micro(value, FINE_BITS + ANGLE_BITS) for value in _loop_flow_exact(public, outcome)]
    shares, rents = [0] * len(names), {}
    ends = zip(interconnection.tie_from, interconnection.tie_to, strict=True)
    owner = interconnection.boundary_region
    for tie, ((head, tail), rent) in enumerate(zip(ends, _tie_value_exact(public, outcome), strict=True)):
        amount = money.micro(rent)
        rents[interconnection.tie_ids[tie]] = amount
        shares[int(owner[head])] += amount - amount // 2
        shares[int(owner[tail])] += amount // 2
    flow_w = public.tie_flow_w(outcome.boundary_angle)
    for gate, shadow in zip(outcome.flowgates, outcome.shadow_price.tolist(), strict=True):
        if gate.is_own_sum:
            shares[gate.owner] += money.micro(
                dot(tie_loss_price(gate, shadow), interconnection.tie_shift_flow_w - flow_w)
            )
    paid, receipts = _link_payments(public, outcome, money)
    room = [money.micro(value, 2 * FACTOR_BITS + 1) for value in _room_exact(public, outcome)]
    transfers = tuple(RegionalTransfer(*row) for row in zip(names, energy, loop, shares, paid, room, strict=True))
    fund = -sum(energy) - sum(loop)
    rounding = -(sum(transfer.total for transfer in transfers) + sum(receipts.values()))
    return InterregionalSettlement(transfers, receipts, fund, rents, rounding)


class _Money:
    """Computes power * price * duration in micro-units. Power is in W, and price in 2**-20 micro-units per MWh."""

    def __init__(self, duration_s: int) -> None:
        self._duration_s = duration_s

    def micro(self, exact: int, bits: int = 0) -> int:
        """Return `exact` * 2**-bits in micro-units, rounded once, half to even."""
        return divide_half_even(exact * self._duration_s, (SECONDS_PER_HOUR * MICRO) << (PRICE_BITS + bits))


def _energy_exact(public: PublicNetwork, outcome: PublicOutcome) -> list[int]:
    """Return E of each region: the value of its net exports over tie-lines, at its own boundary prices."""
    interconnection = public.interconnection
    flow = public.tie_flow_w(outcome.boundary_angle)
    values = []
    owner = interconnection.boundary_region
    for region in range(interconnection.region_count):
        out = owner[interconnection.tie_from] == region
        into = owner[interconnection.tie_to] == region
        exported = dot(outcome.boundary_price[interconnection.tie_from[out]], flow[out])
        values.append(exported - dot(outcome.boundary_price[interconnection.tie_to[into]], flow[into]))
    return values


def _loop_flow_exact(public: PublicNetwork, outcome: PublicOutcome) -> list[int]:
    """Return each region's compensation for loop flows (F), from the published Laplacian and flowgate rows.

    The values are scaled up by 2**(FINE_BITS + ANGLE_BITS).
    """
    interconnection = public.interconnection
    values, gate_price = [], outcome.gate_price
    for region, laplacian in enumerate(public.laplacians_fine):
        block = interconnection.boundary_of(region)
        price, angle = outcome.boundary_price[block], outcome.boundary_angle[block]
        size = len(price)
        rows = np.repeat(np.arange(size), size)
        beta = multiply(laplacian.ravel(), np.tile(price, size)).scattered(rows, size)
        for gate, shadow in zip(outcome.flowgates, gate_price, strict=True):
            if gate.owner == region and shadow:
                beta = beta - multiply(gate.published_row_fine, np.full(size, shadow, dtype=np.int64))
        for row, shadow in zip(public.sum_rows_fine[:, block], outcome.sum_price, strict=True):
            beta = beta - multiply(row, np.full(size, shadow, dtype=np.int64))
        values.append(sum(beta.at(bus) * int(angle[bus]) for bus in range(size)))
    return values


def _room_exact(public: PublicNetwork, outcome: PublicOutcome) -> list[int]:
    """Return what each region receives for the room of responders, scaled up by 2**(2 * FACTOR_BITS + 1)."""
    interconnection = public.interconnection
    limits = outcome.outages
    values = [0] * interconnection.region_count
    for row in np.flatnonzero(limits.is_priced_room).tolist():
        price = -limits.shadow_price.item(row) * limits.weight.item(row)
        for line, factor in zip(limits.failing(row), limits.factors_of(row), strict=True):
            gate = outcome.flowgates[line]
            if is_stated_loss(gate.branch):
                continue
            owners = [gate.owner] * 2
            if gate.owner == TIE:
                ends = [interconnection.tie_from[gate.line], interconnection.tie_to[gate.line]]
                owners = interconnection.boundary_region[ends].tolist()
            half = price * factor * outcome.gate_flow_w.item(line)
            for owner in owners:
                values[owner] -= half
                values[outcome.flowgates[limits.line[row]].owner] += half
    return values


def tie_shadow_prices(public: PublicNetwork, outcome: PublicOutcome) -> IntArray:
    """Return the shadow price on each tie-line whose rent its ends share: that of limits, outages and public sums."""
    sums = public.sums.solved(outcome.sum_price, outcome.sum_violation_w)
    return outcome.tie_shadow_price + outcome.tie_outage_price() + sums.line_price(len(outcome.tie_shadow_price))


def _tie_value_exact(public: PublicNetwork, outcome: PublicOutcome) -> list[int]:
    """Return the rent of each tie-line, including the value of its phase shifter."""
    interconnection = public.interconnection
    flow, shift = public.tie_flow_w(outcome.boundary_angle), interconnection.tie_shift_flow_w
    mu = tie_shadow_prices(public, outcome)
    drop = outcome.boundary_price[interconnection.tie_from] - outcome.boundary_price[interconnection.tie_to]
    value = -multiply(mu, flow) - multiply(shift, drop - mu)
    return [value.at(tie) for tie in range(len(flow))]


def _link_payments(public: PublicNetwork, outcome: PublicOutcome, money: _Money) -> tuple[list[int], dict[str, int]]:
    """Return what each region receives for links (negative if it pays), and what each owner receives."""
    interconnection = public.interconnection
    paid = [0] * interconnection.region_count
    receipts: dict[str, int] = {}
    for end, price in zip(public.link_ends, outcome.link_end_price.tolist(), strict=True):
        amount = money.micro(end.sign * price * int(outcome.link_w[end.link]))
        owner = interconnection.link_owners[end.link] or f"link {interconnection.link_ids[end.link]}"
        paid[end.region] -= amount
        receipts[owner] = receipts.get(owner, 0) + amount
    return paid, receipts
