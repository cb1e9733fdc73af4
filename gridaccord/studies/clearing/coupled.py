"""The result of coupling an interval, in MW, money per MWh and the ids of the case.

Money is in currency units. At a positive LMP, consumers pay. The module `reading` creates these objects.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import astuple, dataclass, field, replace
from math import nan
from statistics import fmean

from actors.fleet.area_price import PricedDemand, weighted_lmp
from gridaccord.figures.tables import LEAST_CONGESTION_PER_MWH
from gridaccord.scenario.cases import MarketInterval
from topology.grid import ELECTRICITY, Measure


def area_label(region: str, carrier: str) -> str:
    """Return the name of a region's market for a carrier. The market for electricity has the name of the region."""
    return region if carrier == ELECTRICITY else f"{region} {carrier}"


@dataclass(frozen=True, slots=True)
class NamedPower:
    """A power in MW, with the name of its bus, branch or unit."""

    name: str
    mw: float


@dataclass(frozen=True, slots=True)
class BusPrice:
    """The price at a bus per MWh, and its parts.

    `energy` is the price at the reference (first) bus of the component, or its mean weighted by load. `loss` pays for
    the marginal losses on the way from there, `voltage` for the limits of voltages, and `congestion` is the rest.
    """

    bus: str
    region: str
    carrier: str
    lmp: float
    energy: float
    congestion: float
    loss: float = 0.0
    voltage: float = 0.0


@dataclass(frozen=True, slots=True)
class BranchFlow:
    """The flow on a branch, positive if it leaves `from_bus`.

    A branch has a limit for each direction. `limit_mw` is the limit that binds. If neither binds, `limit_mw` is the
    limit in the direction of the flow. None means unlimited. `shadow_price` is the saving per hour if the limit were
    1 MW higher.
    """

    id: str
    from_bus: str
    to_bus: str
    tie: bool
    flow_mw: float
    limit_mw: float | None
    shadow_price: float

    @property
    def name(self) -> str:
        """The branch's name in tables."""
        return f"{'tie-line' if self.tie else 'branch'} {self.id} ({self.from_bus}-{self.to_bus})"


@dataclass(frozen=True, slots=True)
class OutageFlow:
    """A limit that binds after an outage: the flow that `branch` would then carry, and its emergency rating.

    `factor` is the share of the failing branch's flow that moves to `branch`. `shadow_price` is as in `BranchFlow`.
    """

    branch: str
    outage: str
    factor: float
    flow_mw: float
    limit_mw: float
    shadow_price: float

    @property
    def name(self) -> str:
        """The limit's name in tables."""
        return f"branch {self.branch} after the outage of {self.outage}"


@dataclass(frozen=True, slots=True)
class LimitFlow:
    """A limit of a further kind that binds, such as an interface. `shadow_price` is as in `BranchFlow`."""

    kind: str
    name: str
    flow_mw: float
    limit_mw: float
    shadow_price: float


@dataclass(frozen=True, slots=True)
class BranchOverload:
    """A branch that the dispatch overloads: after an `outage`, or with None in the intact grid."""

    branch: str
    from_bus: str
    to_bus: str
    outage: str | None
    flow_mw: float
    limit_mw: float
    excess_mw: float


@dataclass(frozen=True, slots=True)
class Penalties:
    """The parts of an objective that nobody pays: for shed demand, curtailed fixed power, and broken limits."""

    shed: float = 0.0
    curtailed: float = 0.0
    violated: float = 0.0

    @property
    def total(self) -> float:
        return self.shed + self.curtailed + self.violated

    def plus(self, per_h: Penalties, hours: float) -> Penalties:
        return Penalties(*(own + other * hours for own, other in zip(astuple(self), astuple(per_h), strict=True)))


@dataclass(frozen=True, slots=True)
class LinkFlow:
    """The flow on a controllable link, positive if it leaves `from_bus`.

    A converter is shown as a link too. Its flow is the power that it delivers to `to_bus`.
    """

    id: str
    from_bus: str
    to_bus: str
    flow_mw: float
    kind: str = "link"

    @property
    def name(self) -> str:
        """The link's name in tables."""
        return f"{self.kind} {self.id} ({self.from_bus}-{self.to_bus})"


@dataclass(frozen=True, slots=True)
class UnitDispatch:
    """The dispatch of a unit. `offered_mw` is the highest power that it offered. A converter's power is what it draws.

    `curtailed_mw` is the power that the figure `curtailed_mwh` counts.
    """

    unit: str
    bus: str
    mw: float
    offered_mw: float
    curtailed_mw: float


@dataclass(frozen=True, slots=True)
class RegionResult:
    """The result of a region in an interval, for one carrier. The net position is positive for exports.

    `lmp_weighted` is the demand-weighted average LMP. It is None for a region without units and demand. Power that a
    converter delivers is supply, and power that it draws is demand. `bytes_sent` is the size of the region's messages
    in the rounds; these messages cover all carriers.
    """

    name: str
    carrier: str
    buses: int
    bytes_sent: int
    lmp_min: float
    lmp_weighted: float | None
    lmp_max: float
    supply_mw: float
    demand_mw: float
    net_position_mw: float
    lmp_mean: float = nan
    """The plain mean of the LMPs of the buses."""
    loss_mw: float = 0.0
    """The losses of its lines, its halves of tie-lines, and the links that feed it. They are no demand or export."""
    priced_mw: float = 0.0
    """The weight of its price: the demand without converters, and without stores that charge to inject later."""

    @property
    def label(self) -> str:
        """The name of this region and carrier in tables, such as `north heat`."""
        return area_label(self.name, self.carrier)


@dataclass(frozen=True)
class IntervalResult:
    """One coupled interval. `objective`, `gap` and `production_cost` are in money per hour.

    `production_cost` is the cost of the energy that units inject. Unlike the objective, it has no penalties. `seconds`
    is how long the rounds would take if all regions computed in parallel. `flows` has every branch in service.
    """

    interval: MarketInterval
    objective: float
    production_cost: float
    gap: float
    rounds: int
    bytes_by_sender: Mapping[str, int]
    seconds: float
    gate_closure_seconds: float
    disclosed_share: float
    flowgates: int
    regions: tuple[RegionResult, ...]
    prices: tuple[BusPrice, ...]
    flows: tuple[BranchFlow, ...]
    links: tuple[LinkFlow, ...]
    dispatch: tuple[UnitDispatch, ...]
    shed: tuple[NamedPower, ...]
    curtailed: tuple[NamedPower, ...]
    violations: tuple[NamedPower, ...]
    measures: Mapping[str, Measure]
    """The unit in which each carrier is displayed, such as m3. The other fields always use MW and MWh."""
    outages: tuple[OutageFlow, ...] = ()
    loss_surplus: float = 0.0
    """What prices collect per hour for marginal losses, beyond the cost of the losses."""
    limits: tuple[LimitFlow, ...] = ()
    co2_t_per_h: float = 0.0
    extra_buses: frozenset[str] = frozenset()
    """The buses inside links with losses."""
    overloads: tuple[BranchOverload, ...] = ()
    """The largest comes first."""
    penalties: Penalties = field(default_factory=Penalties)
    own_lmp: Mapping[str, float] = field(default_factory=dict)
    """The LMP of each unit and end of a link whose outage is secured. It includes the effect of that outage."""
    unpriced_outages: tuple[OutageFlow, ...] = ()
    """The limits after an outage that are full without a shadow price. An equal limit may have that price."""
    is_local_optimum: bool = False
    """True if negative prices allow several optima with losses. The `gap` then refers to the nearest of them."""

    @property
    def loss_mw(self) -> float:
        """The losses that the market produces."""
        return sum(region.loss_mw for region in self.regions)

    @property
    def carriers(self) -> tuple[str, ...]:
        """All carriers, in the order of the buses."""
        return tuple(dict.fromkeys(region.carrier for region in self.regions))

    def of_carrier(self, carrier: str) -> IntervalResult:
        """Return the result with the regions and prices of one carrier only."""
        return replace(
            self,
            regions=tuple(region for region in self.regions if region.carrier == carrier),
            prices=tuple(price for price in self.prices if price.carrier == carrier),
        )

    @property
    def bytes_sent(self) -> int:
        """The size of all messages in the rounds."""
        return sum(self.bytes_by_sender.values())

    @property
    def gap_relative(self) -> float | None:
        """The certified gap relative to the objective, or None if the objective is zero."""
        return self.gap / abs(self.objective) if self.objective else None

    @property
    def lmp_min(self) -> float:
        """The lowest LMP."""
        return min(price.lmp for price in self.prices)

    @property
    def lmp_max(self) -> float:
        """The highest LMP."""
        return max(price.lmp for price in self.prices)

    def real_range(self, region: RegionResult | None = None) -> tuple[float, float]:
        """Return the lowest and the highest LMP without `extra_buses`, in one region and carrier or in all."""
        real = (price for price in self.prices if price.bus not in self.extra_buses)
        lmps = [one.lmp for one in real if not region or (one.region, one.carrier) == (region.name, region.carrier)]
        return min(lmps), max(lmps)

    @property
    def lmp_mean(self) -> float:
        """The plain mean of the LMPs of all buses."""
        return fmean(price.lmp for price in self.prices)

    @property
    def lmp_weighted(self) -> float | None:
        """The demand-weighted average LMP of all regions."""
        return weighted_lmp(PricedDemand(region.lmp_weighted, region.priced_mw) for region in self.regions)

    @property
    def congested(self) -> tuple[BranchFlow, ...]:
        """The branches whose limit binds."""
        return tuple(branch for branch in self.flows if branch.shadow_price >= LEAST_CONGESTION_PER_MWH)

    @property
    def congested_ties(self) -> tuple[BranchFlow, ...]:
        """The tie-lines whose limit binds."""
        return tuple(branch for branch in self.congested if branch.tie)


@dataclass(frozen=True)
class CentralReference:
    """The central optimum of the same interval: one optimization with the data of all regions."""

    objective: float
    seconds: float
