"""The inputs of a program: the offers of all other resources in each period, and the limits of the stores."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple, Protocol

import numpy as np

from coordinator.market.offers import StepTable
from coordinator.scheduling.model import MILLION, Kinks, Store
from topology.arrays import FloatArray, IntArray
from topology.dc import DcNetwork


class PlacedStore(Protocol):
    """The facts about a store that are the same in all periods."""

    @property
    def bus(self) -> str: ...

    @property
    def kinks(self) -> Kinks: ...


class Period(NamedTuple):
    """A span of time with constant offers. It lasts for `hours`, and its costs count for `weight_h`."""

    network: DcNetwork
    steps: StepTable
    hours: float
    weight_h: float


class Spreads(NamedTuple):
    """How much more than the LMP a pricing rule charges or pays per MWh, by period and store."""

    buying: FloatArray
    selling: FloatArray


class StoreLimits(NamedTuple):
    """Arrays with a row for each period and a column for each store. Levels are those at the end of the period."""

    charge_w: FloatArray
    discharge_w: FloatArray
    solar_w: FloatArray
    used_wh: FloatArray
    least_wh: FloatArray
    most_wh: FloatArray
    charge_efficiency: FloatArray
    discharge_efficiency: FloatArray
    kept: FloatArray
    charge_per_mwh: FloatArray
    discharge_per_mwh: FloatArray
    spill_per_mwh: FloatArray
    holding_per_mwh_h: FloatArray
    fixed_per_h: FloatArray
    burns_fuel: FloatArray
    """1 for a store that injects while it fills, and 0 for any other."""
    is_sealed: FloatArray
    """1 for a store that must discharge the energy for which it will have no room."""

    @staticmethod
    def of_table(table: FloatArray) -> StoreLimits:
        """Return the limits from a table by period, store and field, which has shares and prices in millionths."""
        table[..., StoreLimits._fields.index("charge_efficiency") : StoreLimits._fields.index("burns_fuel")] /= MILLION
        return StoreLimits(*np.moveaxis(table, 2, 0))

    @staticmethod
    def of_records(stores: Sequence[Store], count: int, hours: float) -> StoreLimits:
        """Return the limits of the stores in a plan of `count` intervals."""

        def row(store: Store, number: int) -> tuple[float, ...]:
            now = store.at(number)
            powers_w = store.charge_w[number], store.discharge_w[number], now.solar_w
            energies_wh = -store.inflow_w[number] * hours, now.min_wh, now.max_wh
            shares = now.charge_ppm, now.discharge_ppm, now.kept_ppm
            return *powers_w, *energies_wh, *shares, *now.prices, 0, store.burns_fuel, store.is_sealed

        table = np.array([row(store, number) for number in range(count) for store in stores], dtype=np.float64)
        return StoreLimits.of_table(table.reshape(count, len(stores), len(StoreLimits._fields)))

    @staticmethod
    def joined(parts: Sequence[StoreLimits]) -> StoreLimits:
        return StoreLimits(*map(np.vstack, zip(*parts, strict=True)))

    def merged(self, rows: IntArray) -> StoreLimits:
        """Return one period that stands for these. It ends with the last of them."""
        means = StoreLimits(*(values[rows].mean(axis=0, keepdims=True) for values in self))
        return means._replace(
            used_wh=means.used_wh * len(rows),
            least_wh=self.least_wh[rows[-1:]],
            most_wh=self.most_wh[rows[-1:]],
            kept=means.kept ** len(rows),
        )
