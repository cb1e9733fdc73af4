"""A region's state while an interval is coupled: its offer steps, which of them are public, and the hub's results."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np

from coordinator.ledger.formats.merkle import MerkleTree, SaltTree
from coordinator.market.component_balance import ComponentBalance
from coordinator.market.coupling.public import ActiveFlowgate
from coordinator.market.curved_losses import MOST_PASSES
from coordinator.market.offers import StepKind, StepTable
from coordinator.market.sites import values_at_sites
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork

ROUNDS_FOR_FIRST_WINDOW = 20
MARGINAL_MICRO = 1_000.0
"""The smallest half-width to which a window can shrink, in micro-units per MWh.

The hub needs some offer steps near the last LMP to balance the market.
"""


@dataclass(frozen=True, slots=True)
class PublicationWindow:
    """Selects the offer steps that a region publishes in the first round.

    The window is the last price (LMP) at a step's bus, +/- `half_width_micro_per_mwh`. By default, an LMP of 40 per MWh
    selects the steps priced from 37 to 43. The window shrinks if it would reveal more than `largest_share` of the
    region's offers.
    """

    half_width_micro_per_mwh: int = 3_000_000
    largest_share: float = 0.3
    reveals_first: bool = False
    """Whether a region without earlier prices publishes every offer, instead of those near its own price.

    Markets with few rounds do so. So do the rehearsals of a day, whose offers the plan reveals anyway.
    """
    last_round: int = MOST_PASSES
    """From this round on, a region no longer objects only to bring its losses nearer to the optimum."""

    def within(self, round_limit: int) -> PublicationWindow:
        """Return the window for a market with so many rounds. A lowered limit leaves none to search for the price."""
        if round_limit >= ROUNDS_FOR_FIRST_WINDOW:
            return self
        return replace(self, reveals_first=True, last_round=min(self.last_round, round_limit))

    def reach(self, steps: StepTable, reference: FloatArray) -> float:
        """Return how far the window extends above and below the last LMP, in micro-units per MWh."""
        offers = steps.kind == StepKind.OFFER
        distance = np.sort(np.abs(steps.price_micro_per_mwh - reference[steps.bus])[offers])
        allowed = int(self.largest_share * len(distance))
        widest = float(self.half_width_micro_per_mwh)
        if allowed >= len(distance):
            return widest
        return min(widest, max(float(distance[allowed]) - 0.5, MARGINAL_MICRO))


def merit_order_prices(network: DcNetwork, steps: StepTable, *, with_penalties: bool = False) -> FloatArray:
    """Return a price for each site: that at which the region's own offers would meet its demand for the carrier.

    Lines, trade and converters are ignored. The price only chooses the first offers to publish. A region that lacks
    power expects its dearest offer, or `with_penalties`, the value of lost load.
    """
    carriers = np.array(network.carriers)
    price = np.zeros(network.bus_count)
    by_price = np.argsort(steps.price_micro_per_mwh, kind="stable")
    for buses in (np.flatnonzero(carriers == carrier) for carrier in {*network.carriers}):
        order = by_price[np.isin(steps.bus[by_price], buses)]
        prices = steps.price_micro_per_mwh[order]
        allowed = prices if with_penalties else prices[steps.kind[order] == StepKind.OFFER]
        if len(allowed):
            marginal = np.searchsorted(np.cumsum(steps.width_w[order])[:-1], steps.withdrawal_w[buses].sum())
            price[buses] = np.clip(prices[marginal], allowed[0], allowed[-1])
    return values_at_sites(network, price)


@dataclass
class IntervalState:
    """A region's state while an interval is coupled.

    The region publishes the offer steps in its window: those with a price from `low_price` to `high_price`. Both arrays
    have an entry for each site (a bus or a converter) of the region, in micro-units per MWh.
    """

    interval: pb.Interval
    steps: StepTable
    low_price: FloatArray
    high_price: FloatArray
    leaf_of_step: IntArray
    tree: MerkleTree
    salts: SaltTree
    published: BoolArray
    order: IntArray
    widenings: int = 0
    round: int = 0

    @property
    def inside(self) -> BoolArray:
        """True for the offer steps whose price is in the window."""
        price, site = self.steps.price_micro_per_mwh, self.steps.bus
        return np.asarray((price >= self.low_price[site]) & (price <= self.high_price[site]))

    def widen_to_next(self, balance: ComponentBalance, reference: FloatArray, sign: int, wanted: BoolArray) -> None:
        """Widen the window to include the next offer step in each AC component (a connected part of the grid).

        Suppose that the component's price rises (`sign` is 1) or falls (`sign` is -1). The next offer step is the first
        one whose accepted power would change.

        Each entry of `balance` pairs an offer step with a component that the step affects. Only the entries marked in
        `wanted` are considered. `reference` has the last price at each site (a bus or a converter).
        """
        price, site = self.steps.price_micro_per_mwh[balance.column], self.steps.bus[balance.column]
        distance = sign * (price - reference[site]) / balance.coefficient
        wanted = wanted & (self.steps.kind[balance.column] == StepKind.OFFER) & (distance > MARGINAL_MICRO)
        entries = np.flatnonzero(wanted)[np.argsort(distance[wanted], kind="stable")]
        nearest = entries[np.unique(balance.row[entries], return_index=True)[1]]
        self.include(balance.column[nearest])

    def include(self, chosen: IntArray | BoolArray) -> None:
        """Widen the window to include these offer steps."""
        np.minimum.at(self.low_price, self.steps.bus[chosen], self.steps.price_micro_per_mwh[chosen])
        np.maximum.at(self.high_price, self.steps.bus[chosen], self.steps.price_micro_per_mwh[chosen])


class Start(NamedTuple):
    """Where a rehearsal has ended, and where the first round begins.

    `flow_w` has the region's lines, and then all tie-lines. The others have an entry for each site, in micro-units per
    MWh: its LMP, and both ends of its window.
    """

    flow_w: IntArray
    price: IntArray
    low_price: IntArray
    high_price: IntArray


@dataclass(frozen=True)
class RoundResult:
    """The hub's result, as one region needs it.

    `accepted_w` has an entry for each offer step of the region. `injection_w` has an entry for each bus of the region,
    and includes links and losses. The other fields are public.
    """

    accepted_w: IntArray
    injection_w: IntArray
    energy_price: IntArray
    shadow_price: IntArray
    violation_w: IntArray
    balanced: bool
    cost_price: IntArray = field(default_factory=lambda: np.zeros(0, dtype=np.int64))
    """The shadow prices of the rows with a cost."""
    link_w: tuple[int, ...] = ()
    dispatch_prices: tuple[IntArray, IntArray] | None = None
    """The energy prices and the shadow prices before the pricing run, if the hub states them."""


@dataclass(frozen=True)
class RegionLimits:
    """The limits that the hub enforces, with one region's part in their flows. All regions list the same limits.

    The flow that must lie from `min_w` to `max_w` is the sum of all regions' `factors @ site_w + fixed_w`. Here
    `site_w` is the net injection at each site of a region, including links. `factors` has the shape (limits, sites).
    The flow is also a weighted sum of flowgates. `gates` has these with their weights, for each limit.
    """

    names: tuple[str, ...]
    min_w: IntArray
    max_w: IntArray
    factors: FloatArray
    fixed_w: FloatArray
    gates: Sequence[Sequence[tuple[ActiveFlowgate, float]]] = ()


@dataclass(frozen=True)
class BoundaryValues:
    """Agreed integers at every boundary bus: angles in 2**-40 rad, LMPs in 2**-20 micro-units per MWh."""

    angle: IntArray
    price: IntArray
    gate_flow_w: IntArray = field(default_factory=lambda: np.zeros(0, dtype=np.int64))
    """The flow of each flowgate, if the market survives outages."""
