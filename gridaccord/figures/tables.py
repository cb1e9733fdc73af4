"""The tables from which all figures follow: the resources of a market, and what they did in consecutive intervals."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import cached_property

import numpy as np

from actors.fleet.roles import Identity, Role
from coordinator.market.offers import MarketRules
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.grid import follows_weather

_TOLERANCE_W = MarketRules().tolerance_w
LEAST_SHADOW_PRICE_PER_MWH = 1e-6
"""A limit binds if its shadow price is at least one micro-unit per MWh."""
LEAST_CONGESTION_PER_MWH = 1e-4
"""A lower shadow price is no congestion. It comes from the tiny costs that choose among equal plans of stores."""


class Resources:
    """The resources of a market. Each array has an entry for each of them, and `region` is a place in `regions`."""

    def __init__(self, identities: Sequence[Identity], region_names: Sequence[str], regions: Sequence[str]) -> None:
        def flags(holds: Callable[[Identity], object]) -> BoolArray:
            return np.array([bool(holds(identity)) for identity in identities], np.bool_)

        self.identities = identities
        self.regions = tuple(regions)
        place_of = {region: place for place, region in enumerate(regions)}
        self.region = np.array([place_of[name] for name in region_names], np.int64)
        self.is_load = flags(lambda identity: identity.role is Role.LOAD)
        self.is_consumer = flags(lambda identity: identity.role.is_consumer)
        self.is_unit = flags(lambda identity: identity.role.is_unit)
        self.is_store = flags(lambda identity: identity.role is Role.STORE)
        self.is_converter = flags(lambda identity: identity.role.is_converter)
        self.is_link_loss = flags(lambda identity: identity.role is Role.LINK_LOSSES)
        self.gives_back = flags(lambda identity: identity.gives_back)
        self.burns_fuel = flags(lambda identity: identity.burns_fuel)
        self.has_withdrawal_cost = flags(lambda identity: identity.has_withdrawal_cost)
        self.keeps_saved = flags(lambda identity: identity.keeps_saved)
        self.can_be_curtailed = ~(self.is_store | self.is_converter)
        self.follows_weather = flags(lambda identity: follows_weather(identity.kind)) & self.is_unit


def _zeros() -> FloatArray:
    return np.zeros((1, 1))


@dataclass(frozen=True, eq=False)
class Tables:
    """Consecutive intervals. A table has a row for each, and a column for each resource unless it says otherwise.

    Money, MWh and tonnes are those of the `hours` that an interval stands for. An injection is positive, and so is
    money that a resource receives. NaN means unknown. A table that is left out is zero.
    """

    resources: Resources
    value_of_lost_load_per_mwh: float
    hours: FloatArray
    """It has one column."""
    power_mw: FloatArray
    lmp: FloatArray = field(default_factory=_zeros)
    """It is NaN for a resource that takes no part in the interval."""
    electric_share: FloatArray = field(default_factory=_zeros)
    """The electricity that a resource injects for each MW of its power."""
    wanted_mw: FloatArray = field(default_factory=_zeros)
    """The power that a resource would withdraw if it accepted any price."""
    shed_mw: FloatArray = field(default_factory=_zeros)
    curtailed_mw: FloatArray = field(default_factory=_zeros)
    redispatch_mw: FloatArray = field(default_factory=_zeros)
    cost: FloatArray = field(default_factory=_zeros)
    """The true cost of production, with the `switching_cost` of starts and stops."""
    switching_cost: FloatArray = field(default_factory=_zeros)
    value: FloatArray = field(default_factory=_zeros)
    """The sum that a resource bids for its withdrawal."""
    forgone_value: FloatArray = field(default_factory=_zeros)
    """The sum that it bids for the withdrawal that it has given up."""
    payment: FloatArray = field(default_factory=_zeros)
    """All that it receives, with the three payments that follow."""
    extra_payment: FloatArray = field(default_factory=_zeros)
    """The payment of the pricing rule beyond price times energy."""
    side_payment: FloatArray = field(default_factory=_zeros)
    loss_refund: FloatArray = field(default_factory=_zeros)
    redispatch_payment: FloatArray = field(default_factory=_zeros)
    co2_t: FloatArray = field(default_factory=_zeros)
    stored_value: FloatArray = field(default_factory=_zeros)
    """The value of the energy that a store has gained."""
    missing_mwh: FloatArray = field(default_factory=_zeros)
    spilled_mwh: FloatArray = field(default_factory=_zeros)
    transfers: FloatArray = field(default_factory=_zeros)
    """By region: what its operator receives from the others."""
    line_loss_mw: FloatArray = field(default_factory=_zeros)
    """By region."""
    highest_shadow_price: FloatArray = field(default_factory=_zeros)
    """One column: the highest among all limits of the grid, per MWh."""
    overload_mw: FloatArray = field(default_factory=_zeros)
    """One column: the sum over all limits."""
    discount_factor: FloatArray | float = 1.0
    """One column: the factor that all money includes, apart from prices."""
    computed: dict[str, FloatArray] = field(default_factory=dict, init=False, repr=False)
    """The figures that have been computed from these tables."""

    def by_region(self, table: FloatArray, only: BoolArray | None = None) -> FloatArray:
        """Return the sum over each region's resources, or over `only` some of them."""
        regions = len(self.resources.regions)
        if not table.any():
            return np.zeros((len(self.hours), regions))
        cells = np.broadcast_to(table, self.power_mw.shape)
        if only is None:
            return summed_by_group(cells, self.resources.region, regions)
        if only.ndim == 1:
            return summed_by_group(cells[:, only], self.resources.region[only], regions)
        return summed_by_group(np.where(only, cells, 0.0), self.resources.region, regions)

    @cached_property
    def withdrawn_mwh(self) -> FloatArray:
        return np.maximum(-self.power_mw, 0) * self.hours

    @cached_property
    def is_priced(self) -> BoolArray:
        """True if a resource trades electricity at a bus."""
        return np.asarray((self.electric_share != 0) & ~self.resources.is_converter)

    @cached_property
    def profit(self) -> FloatArray:
        """The payments and the value of a unit's withdrawal, less the cost."""
        return self.payment + self.value * self.resources.is_unit - self.cost

    @cached_property
    def surplus(self) -> FloatArray:
        """The profit, less the value of the demand that was given up or shed."""
        shed_cost = self.shed_mw * (self.hours * self.discount_factor * self.value_of_lost_load_per_mwh)
        return self.profit - shed_cost - self.forgone_value * self.resources.is_load


def summed_by_group(table: FloatArray, group_of_column: IntArray, groups: int) -> FloatArray:
    """Return a table with a column for each group."""
    cells = np.arange(len(table))[:, None] * groups + group_of_column
    sums = np.bincount(cells.ravel(), table.ravel(), len(table) * groups)
    return np.asarray(sums, np.float64).reshape(len(table), groups)


def link_shadow_prices(
    flow_w: FloatArray | IntArray, limits_w: tuple[IntArray, IntArray], price_difference: FloatArray
) -> FloatArray:
    """Return the saving per MWh if each link were larger. A link that is idle or not full has none."""
    is_full = (flow_w <= limits_w[0] + _TOLERANCE_W) | (flow_w >= limits_w[1] - _TOLERANCE_W)
    return np.where(is_full & (np.abs(flow_w) > _TOLERANCE_W), np.abs(price_difference), 0.0)
