"""Proves for most intervals that all demand can be served, so that they need no clearing.

The proof is a dispatch that serves the demand and the usual charging of stores, with idle links and no discharging.
`Flows.is_feasible` checks it against the limits of units, the balance of each island, and each line and interface.
No dispatch is better, so a clearing would give the same result. If the search finds none, this only costs time.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from itertools import pairwise

import numpy as np

from coordinator.market.limits import FlowSums
from gridaccord.studies.adequacy.networks import KEPT_NETWORKS, Networks, NetworkState
from gridaccord.studies.adequacy.year import LINE_SWITCH, Year
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork, PowerTransferFactors
from topology.series import Key
from topology.units import W_PER_MW

_ROUNDING_W = 0.01
_REDISPATCH_ROUNDS = 12
_OVERSHOOT = 1.5
"""A redispatch relieves a line by this multiple of its overload, so that relieving another one does not undo it."""
_TINY = 1e-9
_CELLS_AT_A_TIME = 50_000
_SHAPING_FLOWS = (LINE_SWITCH, "reactance", "shift")


class Flows:
    """The limits of one network: lines, then interfaces. Powers have a row for each interval, and a column a bus."""

    def __init__(self, network: DcNetwork, series: Mapping[Key, FloatArray]) -> None:
        """The ratings among the `series` tighten those of the network."""
        factors = PowerTransferFactors(network).rows(np.arange(network.branch_count))
        idle_w = network.shift_flow_w + factors @ network.shift_injection_w
        interfaces = FlowSums.of(network.sums, network.branch_ids)
        weights = interfaces.matrix(network.branch_count)
        low_w, high_w = interfaces.bounds_w()
        self._factors = np.vstack([factors, weights @ factors])
        self._idle_w = np.append(idle_w, weights @ idle_w)
        self._low_w = np.append(network.flow_min_w, low_w).astype(np.float64)
        self._high_w = np.append(network.flow_max_w, high_w).astype(np.float64)
        self._island = network.components
        self._members = np.equal.outer(self._island, np.unique(self._island)).astype(np.float64)
        self._island_of_limit = self._island[np.abs(self._factors).argmax(axis=1)]
        self._ratings_mw = [
            (position, series[quantity, line])
            for position, line in enumerate(network.branch_ids)
            for quantity in ("rating", "reverse_rating")
            if (quantity, line) in series
        ]

    def is_feasible(
        self, numbers: IntArray, supply_w: FloatArray, demand_w: FloatArray, output_w: FloatArray
    ) -> BoolArray:
        """Return for each of these intervals whether the output serves the demand within all limits."""
        injection_w = output_w - demand_w
        is_available = ((output_w >= 0) & (output_w <= supply_w)).all(axis=1)
        is_balanced = (np.abs(injection_w @ self._members) <= _ROUNDING_W).all(axis=1)
        is_carried = (np.abs(self._overload_w(numbers, injection_w)) <= _ROUNDING_W).all(axis=1)
        return np.asarray(is_available & is_balanced & is_carried)

    def guessed_output_w(self, numbers: IntArray, supply_w: FloatArray, demand_w: FloatArray) -> FloatArray:
        """Load the units of each island equally, and then relieve the worst overload of each interval a few times."""
        loading = (demand_w @ self._members) / np.maximum(supply_w @ self._members, 1)
        output_w: FloatArray = supply_w * np.minimum(loading, 1)[:, self._island]
        rows = np.flatnonzero((loading <= 1).all(axis=1))
        for _ in range(_REDISPATCH_ROUNDS if len(self._factors) else 0):
            overload_w = self._overload_w(numbers[rows], output_w[rows] - demand_w[rows])
            worst = np.abs(overload_w).argmax(axis=1)
            worst_w = overload_w[np.arange(len(rows)), worst]
            is_overloaded = np.abs(worst_w) > _ROUNDING_W
            rows = rows[is_overloaded]
            if not rows.size:
                break
            output_w[rows] = self._relieved(
                supply_w[rows], output_w[rows], worst[is_overloaded], worst_w[is_overloaded]
            )
        return output_w

    def _overload_w(self, numbers: IntArray, injection_w: FloatArray) -> FloatArray:
        """Return how far each flow is above its upper limit, or below its lower one as a negative number."""
        flow_w = injection_w @ self._factors.T + self._idle_w
        overload_w: FloatArray = flow_w - flow_w.clip(self._low_w, self._high_w)
        for line, rating_mw in self._ratings_mw:
            excess_w = np.abs(flow_w[:, line]) - np.floor(rating_mw[numbers] * W_PER_MW)
            is_worse = excess_w > np.abs(overload_w[:, line])
            overload_w[is_worse, line] = np.copysign(excess_w, flow_w[:, line])[is_worse]
        return overload_w

    def _relieved(
        self, supply_w: FloatArray, output_w: FloatArray, limit: IntArray, overload_w: FloatArray
    ) -> FloatArray:
        """Move output within an island, from the buses that load a limit more than the mean to those that do less."""
        is_inside = self._island == self._island_of_limit[limit, None]
        effect = self._factors[limit] * np.sign(overload_w)[:, None]
        effect = (effect - _row_sums(effect * _shares(supply_w * is_inside))) * is_inside
        room_w = supply_w - output_w
        direction = _shares(room_w * np.maximum(-effect, 0)) - _shares(output_w * np.maximum(effect, 0))
        needed_w = _OVERSHOOT * np.abs(overload_w)[:, None] / np.maximum(-_row_sums(direction * effect), _TINY)
        raised_w = np.minimum(needed_w * np.maximum(direction, 0), room_w)
        lowered_w = np.minimum(needed_w * np.maximum(-direction, 0), output_w)
        moved_w = np.minimum(_row_sums(raised_w), _row_sums(lowered_w))
        return np.asarray((output_w + moved_w * (_shares(raised_w) - _shares(lowered_w))).clip(0, supply_w))


def _row_sums(table: FloatArray) -> FloatArray:
    return np.asarray(table.sum(axis=1, keepdims=True))


def _shares(table: FloatArray) -> FloatArray:
    return table / np.maximum(_row_sums(table), _TINY)


class Screen:
    """Screens the samples of a weather year."""

    def __init__(self, year: Year, networks: Networks) -> None:
        series = year.network_series
        self._flows = lru_cache(KEPT_NETWORKS)(lambda state: Flows(networks.in_state(state), series))
        self._demand_w = year.demand_w.copy()
        np.add.at(self._demand_w, year.stores.bus, year.stores.usual_charge_w.T)
        # Other series need no network of their own, because links stand idle and `Flows` follows the ratings.
        self._series = [
            values if quantity in _SHAPING_FLOWS else np.broadcast_to(values.max(), values.shape)
            for (quantity, _), values in series.items()
        ]

    def is_served(self, supply_w: FloatArray, outages: Mapping[Key, BoolArray]) -> BoolArray:
        """Return True for each interval in which demand and the usual charging can provably be served."""
        buses, count = self._demand_w.shape
        is_served = np.zeros(count, dtype=np.bool_)
        for state, intervals in self._intervals_by_state(outages).items():
            flows = self._flows(state)
            for numbers in np.array_split(intervals, 1 + len(intervals) * buses // _CELLS_AT_A_TIME):
                problem = numbers, supply_w.T[numbers, :buses], self._demand_w.T[numbers]
                is_served[numbers] = flows.is_feasible(*problem, flows.guessed_output_w(*problem))
        return is_served

    def _intervals_by_state(self, outages: Mapping[Key, BoolArray]) -> dict[NetworkState, IntArray]:
        count = self._demand_w.shape[1]
        changes = np.zeros(count, dtype=np.bool_)
        for column in (*self._series, *outages.values()):
            changes[1:] |= column[1:] != column[:-1]
        spans: dict[NetworkState, list[IntArray]] = {}
        for first, end in pairwise([0, *np.flatnonzero(changes).tolist(), count]):
            spans.setdefault(NetworkState.at(first, self._series, outages), []).append(np.arange(first, end))
        return {state: np.concatenate(parts) for state, parts in spans.items()}
