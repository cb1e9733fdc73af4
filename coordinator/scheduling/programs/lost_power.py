"""The outages that take power from an island, as arrays with which a program tries many shares quickly.

The formulas are those of `coordinator.market.pickup`. Power is in MW.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from dataclasses import dataclass, replace
from itertools import compress

import numpy as np

from coordinator.market.direct.program import limits_w
from coordinator.market.outages import OutageFactors
from coordinator.market.pickup import LEAST_SHARE_BITS
from coordinator.scheduling.model import MILLION
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork
from topology.grid import STATED

SPARE_ROOM = 0.02
"""A search knows the losses of lines only roughly. If it left no room to spare, a few kW would set a scarcity price."""


@dataclass(eq=False)
class LostTotals(ABC):
    """The losses of an interval. A **loss** is an outage in one of the islands from which it takes power.

    Each unit that may respond has its `stated_shares`, and its power is the flow on its `line`. Each loss is the sum of
    the flows on its `failing` lines, with the weights `lost`. `remains` is by loss and responder: True if the outage
    leaves that unit in the island. `low_mw` and `high_mw` are the emergency ratings of the limited lines.
    """

    stated_shares: FloatArray
    line: IntArray
    failing: IntArray
    lost: FloatArray
    remains: BoolArray
    low_mw: FloatArray
    high_mw: FloatArray

    def lost_mw(self, flow_mw: FloatArray) -> FloatArray:
        """Return the size of each loss. It is negative if the island loses a withdrawal."""
        return np.asarray((self.lost * flow_mw[self.failing]).sum(axis=1))

    def levels(self, lost_mw: FloatArray, shares: FloatArray) -> FloatArray:
        """Return the MW that each unit of a share picks up after each loss, or NaN if nobody picks up."""
        remaining = self.remains @ shares
        has_shares = remaining > shares.sum() / (1 << LEAST_SHARE_BITS)
        return np.asarray(np.divide(lost_mw, remaining, out=np.full(len(lost_mw), np.nan), where=has_shares))

    def weights_of_loss(self, loss: int) -> list[tuple[int, float]]:
        """Return the lines whose flows add up to a loss, each with its weight."""
        return [*compress(zip(self.failing[loss].tolist(), self.lost[loss].tolist(), strict=True), self.lost[loss])]

    def overload_mw(self, flow_mw: FloatArray, levels: FloatArray, shares: FloatArray) -> FloatArray:
        """Return by how much each line exceeds its emergency rating, by loss and line."""
        after_mw = self._after_mw(flow_mw, levels, shares)
        return np.asarray(np.fmax(np.maximum(after_mw - self.high_mw, self.low_mw - after_mw), 0))

    @abstractmethod
    def _after_mw(self, flow_mw: FloatArray, levels: FloatArray, shares: FloatArray) -> FloatArray:
        """Return the flows after the pick-up, by loss and line. They are NaN where no limit holds."""

    @abstractmethod
    def weights_of_line(self, loss: int, line: int) -> tuple[list[tuple[int, float]], FloatArray]:
        """Return the flow on a line after a loss: as weights of some flows, and for each MW that a responder adds."""


class LostPower(LostTotals):
    """The losses of a known grid. `network` has all other outages.

    `terminals` are those of the units that may respond, each with its `bus`.
    """

    def __init__(self, network: DcNetwork) -> None:
        factors = OutageFactors.of(network)
        firsts = {
            joint.name: first
            for number, joint in enumerate(factors.joints)
            if joint.infeed and (first := factors.replacement(number)).lost.any()
        }
        others = tuple(joint for joint in network.joint_outages if joint.name not in firsts)
        self.network = replace(network, joint_outages=others)
        self.terminals = [terminal for terminal in network.terminals if terminal.share != 0]
        self.is_awarded = any(terminal.share is None for terminal in self.terminals)
        self.stated_shares = np.array([terminal.share or 0 for terminal in self.terminals], dtype=np.float64)
        line_of = {branch: line for line, branch in enumerate(network.branch_ids)}
        lines = (line_of[terminal.id] for terminal in network.terminals if terminal.kind != STATED)
        self.bus_of_terminal = {line: network.from_bus.item(line) for line in lines}
        """The bus of each terminal, by its line. The flow on that line is the injection at that bus."""
        self.line = np.array([line_of[terminal.id] for terminal in self.terminals], dtype=np.int64)
        self.bus = network.from_bus[self.line]
        self.island_of_responder = network.components[self.bus]
        self.low_mw = limits_w(factors.security.flow_min_w) / MILLION
        self.high_mw = limits_w(factors.security.flow_max_w) / MILLION
        losses = [
            (name, island) for name, first in firsts.items() for island in np.unique(first.island[first.lost != 0])
        ]
        self.island = np.array([island for _, island in losses], dtype=np.int64)
        opening = {one.name for one in factors.joints if one.infeed and one.infeed.is_opened.any()}
        self.opens_lines = np.array([name in opening for name, _ in losses], dtype=np.bool_)
        """True for each loss whose outage also moves the flow of a line."""
        width = max((len(first.failing) for first in firsts.values()), default=1)
        self.failing = np.zeros((len(losses), width), dtype=np.int64)
        self.lost = np.zeros((len(losses), width))
        self._factors = np.zeros((len(losses), network.branch_count, width))
        self._centre_flow = np.zeros((len(losses), network.branch_count))
        for loss, (name, island) in enumerate(losses):
            first = firsts[name]
            own = slice(len(first.failing))
            self.failing[loss, own] = first.failing
            self.lost[loss, own] = first.lost_in(int(island))
            self._factors[loss, :, own] = first.factors
            self._factors[loss, network.components[network.from_bus] != island] = np.nan
            self._centre_flow[loss] = first.centre_flow
        injections = np.zeros((network.bus_count, len(self.bus)))
        injections[self.bus, np.arange(len(self.bus))] = 1
        self._sent_flow = network.transfer.flows(injections)
        on_failing = self._sent_flow[self.failing] - np.take_along_axis(self._centre_flow, self.failing, 1)[:, :, None]
        is_cut_off = np.einsum("km,kmj->kj", self.lost, on_failing) > 0.5
        self.remains = (self.island[:, None] == self.island_of_responder) & ~is_cut_off
        if network.resistance is not None:
            self.lost *= 1 + SPARE_ROOM

    def _after_mw(self, flow_mw: FloatArray, levels: FloatArray, shares: FloatArray) -> FloatArray:
        in_island = (self.island[:, None] == self.island_of_responder) @ shares
        sent_mw = flow_mw + levels[:, None] * (self._sent_flow @ shares - in_island[:, None] * self._centre_flow)
        moved_mw = np.einsum("klm,km->kl", self._factors, np.take_along_axis(sent_mw, self.failing, 1))
        return np.asarray(sent_mw + moved_mw)

    def weights_of_line(self, loss: int, line: int) -> tuple[list[tuple[int, float]], FloatArray]:
        failing = self.failing[loss]
        factors = self._factors[loss, line]
        of_flows = [(line, 1.0), *compress(zip(failing.tolist(), factors.tolist(), strict=True), factors)]
        lines = np.append(line, failing)
        to_centre = self._sent_flow[lines] - self._centre_flow[loss, lines, None]
        return of_flows, np.append(1, factors) @ to_centre * self.remains[loss]
