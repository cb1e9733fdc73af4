"""Turns a dispatch into the power at the buses and inverters of each feeder."""

from __future__ import annotations

from collections import Counter
from functools import cached_property

import numpy as np

from coordinator.market.fixed_point import scaled
from coordinator.market.limits import Operation
from coordinator.market.offers import MICRO, MarketRules
from topology.ac.feeder_rows import ROUNDING_W
from topology.ac.feeder_state import BusPower
from topology.ac.set_points import FeederSteps
from topology.arrays import IntArray
from topology.feeder_model import Feeder
from topology.units import RATIO_BITS


class FeederDispatch:
    """The dispatch of a network. Methods take `buses`, the position of each of a feeder's buses besides its head."""

    def __init__(self, operation: Operation) -> None:
        self._operation = operation
        steps, accepted_w, injection_w = operation
        loads = steps.loads_or_shed
        self._load_share = np.rint(loads.width_w / np.maximum(steps.width_w, 1) * (1 << RATIO_BITS)).astype(np.int64)
        demand_w = loads.withdrawal_w.copy()
        np.subtract.at(demand_w, steps.bus, scaled(accepted_w, self._load_share))
        self.injection_w = injection_w
        self.has_anchors = bool(steps.anchors.size)
        self._powers: dict[tuple[Feeder, bytes], BusPower] = {}
        buses = len(injection_w)
        self._by_bus = np.vstack([injection_w, demand_w[:buses], self._next_load_share()[:, :buses]])

    def _next_load_share(self) -> IntArray:
        """Return the share of loads in the steps that would move next at each site: down in row 0, and up in row 1."""
        steps, accepted_w, _ = self._operation
        nearest = np.full((2, len(steps.withdrawal_w)), -1, dtype=np.int64)
        for share, room_w, sign in zip(nearest, (accepted_w, steps.width_w - accepted_w), (-1, 1), strict=True):
            free = np.flatnonzero(room_w > 1)
            free = free[np.argsort(sign * steps.price_micro_per_mwh[free], kind="stable")]
            # A site keeps the last share that it gets, so the nearest step comes last.
            share[steps.bus[free[::-1]]] = self._load_share[free[::-1]]
        return np.asarray(np.where(nearest < 0, nearest[::-1], nearest).clip(0))

    @cached_property
    def _offer_w(self) -> dict[str, int] | None:
        steps, accepted_w, _ = self._operation
        owners = steps.loads_or_shed.owners
        return None if owners is None else owners.power_w(steps.width_w, accepted_w)

    def power(self, feeder: Feeder, buses: IntArray) -> BusPower:
        """Return the power in a feeder, with each range at its default."""
        if (key := (feeder, buses.tobytes())) not in self._powers:
            self._powers[key] = self._power(feeder, buses)
        return self._powers[key]

    def _power(self, feeder: Feeder, buses: IntArray) -> BusPower:
        rows = np.zeros((len(self._by_bus), 1 + len(buses)), dtype=np.int64)
        rows[:, 1:] = self._by_bus[:, buses]
        injection_w, demand_w = rows[:2]
        load_share = rows[2:]
        inverter_w = self._inverter_w(feeder, injection_w + demand_w) if feeder.inverters else ()
        pairs = zip(feeder.inverters, inverter_w, strict=True)
        default_var = tuple(inverter.range_var(power_w)[1] for inverter, power_w in pairs)
        return BusPower(injection_w, demand_w, load_share, inverter_w, default_var)

    def _inverter_w(self, feeder: Feeder, generation_w: IntArray) -> tuple[int | None, ...]:
        if (offer_w := self._offer_w) is not None:
            return tuple(offer_w.get(inverter.resource, offer_w.get(inverter.id)) for inverter in feeder.inverters)
        # A coarse forecast has merged its offers, so the inverters of a bus share its generation.
        count = Counter(inverter.bus for inverter in feeder.inverters)
        return tuple(int(generation_w[inverter.bus]) // count[inverter.bus] for inverter in feeder.inverters)

    def has_shed(self, buses: IntArray, rules: MarketRules) -> bool:
        steps, accepted_w, _ = self._operation
        sheds = steps.price_micro_per_mwh >= rules.value_of_lost_load_micro_per_mwh
        return bool(np.isin(steps.bus[sheds & (accepted_w > ROUNDING_W)], buses).any())

    def steps(self, buses: IntArray) -> FeederSteps:
        """Return the steps in a feeder, by bus and price."""
        steps, accepted_w, _ = self._operation
        position = np.zeros(len(steps.withdrawal_w), dtype=np.int64)
        position[buses] = np.arange(1, len(buses) + 1)
        bus = position[steps.bus]
        inside = np.flatnonzero((bus > 0) & (steps.width_w > 0))
        inside = inside[np.lexsort((steps.price_micro_per_mwh[inside], bus[inside]))]
        columns = (
            bus,
            steps.price_micro_per_mwh / MICRO,
            steps.width_w,
            accepted_w.clip(0, steps.width_w),
            self._load_share,
        )
        return FeederSteps._make(column[inside] for column in columns)
