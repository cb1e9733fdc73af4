"""The result of one interval of the loop."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from coordinator.interval.statements.connection_limits import ConnectionLimit
from gridaccord.simulation.book import Book
from gridaccord.simulation.clearing import Dispatch
from gridaccord.simulation.commitment import Sold
from gridaccord.simulation.zones import ZonalResult
from topology.arrays import FloatArray


@dataclass(frozen=True, slots=True)
class ClearedOutcome:
    """The result of an interval. Money is that of the whole interval.

    `lmp` and `prices` are by bus, and `flow_mw` by real branch and link.
    The other arrays have an entry for each resource.
    `value` is the true worth of its withdrawal, as far as it bids.
    `book` has the offers that were cleared, and `honest` the true costs.
    `co2_t` has the emission of each resource, and `zonal` the market before redispatch, under a zonal rule.
    With two stages, `sold` is the day-ahead market. The two arrays after it are by store, like `stored_mwh`. The others
    are rows of `gridaccord.figures.tables`.
    """

    lmp: FloatArray
    prices: FloatArray
    flow_mw: FloatArray
    power_mw: FloatArray
    redispatch_mw: FloatArray
    payment: FloatArray
    cost: FloatArray
    value: FloatArray
    price_paid: FloatArray
    shed_mwh: float
    stored_mwh: FloatArray
    book: Book
    honest: Book
    cleared: Dispatch
    connection_limits: Sequence[ConnectionLimit]
    co2_t: FloatArray
    total_co2_t_per_h: float
    zonal: ZonalResult | None
    sold: Sold | None
    spilled_mwh: FloatArray
    energy_value_per_mwh: FloatArray
    curtailed_w: FloatArray
    shed_w: FloatArray
    forgone_value: FloatArray
    switching_cost: FloatArray
    extra_payment: FloatArray
    side_payment: FloatArray
    loss_refund: FloatArray
    pooled: FloatArray | float = 0.0
    """Each region receives this sum from the others for reserve and losses."""
    pooled_uplift: FloatArray | float = 0.0

    @property
    def profit(self) -> FloatArray:
        return self.payment + self.value - self.cost
