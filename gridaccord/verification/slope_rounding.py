"""How far the marginal losses that schedules state can miss the market's own.

A schedule states the slope at each line end as a flow in whole watts (`Losses.in_slopes`). So the line's price is off
by up to `0.5 W * resistance * price of the losses` for each end. Only low-voltage cables make that notable.
"""

from __future__ import annotations

from functools import cached_property

import numpy as np

from actors.fleet.production import per_mwh
from coordinator.market.losses import Losses
from coordinator.market.sites import injection_at_buses
from topology.arrays import FloatArray, IntArray
from topology.dc import RESISTANCE_BITS, DcNetwork, PowerTransferFactors
from topology.units import W_PER_MW

_ROUNDING_W = 0.5


class SlopeRounding:
    """The rounding in the coupled grid, whose prices are derived from the agreed ones at the `boundary` buses."""

    def __init__(self, network: DcNetwork, losses: Losses, boundary: IntArray) -> None:
        self._network = network
        self._losses = losses
        # The last boundary bus of each AC component gives that component its price level.
        self._level_bus = network.references.copy()
        self._level_bus[network.components[boundary]] = boundary

    def price_per_mwh(self, site: int) -> float:
        """Return the sum of the lines' errors, each times its flow if 1 MW goes from a site to the bus of the level."""
        network = self._network
        site_w = np.zeros(len(network.site_ids), dtype=np.int64)
        site_w[site] = W_PER_MW
        injection_mw = injection_at_buses(network, site_w) / W_PER_MW
        injection_mw[self._level_bus] -= np.bincount(network.components, injection_mw)
        return float(self._line_error_per_mwh @ np.abs(self._transfer.flows(injection_mw)))

    @cached_property
    def _transfer(self) -> PowerTransferFactors:
        return PowerTransferFactors(self._network)

    @cached_property
    def _line_error_per_mwh(self) -> FloatArray:
        losses = self._losses
        zone_per_mwh = np.array([*map(per_mwh, losses.shadow_price.tolist())])
        per_w = np.ldexp(losses.ends.resistance * zone_per_mwh[losses.zone_of_end], -RESISTANCE_BITS)
        line_per_w = np.bincount(losses.ends.line, np.abs(per_w), self._network.branch_count)
        return np.asarray(_ROUNDING_W * line_per_w, dtype=np.float64)
