"""Joins the last results of all groups to the outcome that a hub without groups would know."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.public import TIE
from coordinator.market.coupling.wire import integers
from coordinator.market.tree.hub import GroupHub
from coordinator.market.tree.proof import by_link_w
from topology.arrays import IntArray
from topology.regions import Interconnection


def whole_outcome(whole: Interconnection, hubs: Sequence[GroupHub], link_end_price: IntArray) -> PublicOutcome:
    """Return the outcome of the whole grid, with 0 where no hub knows it. A flowgate keeps its group's `row`."""
    angle, price = np.zeros((2, len(whole.boundary_ids)), dtype=np.int64)
    shadow, violation_w = np.zeros((2, len(whole.tie_ids)), dtype=np.int64)
    link_w = np.zeros(len(whole.link_ids), dtype=np.int64)
    gates, gate_prices = [], []
    for hub in hubs:
        network, shared = hub.network, hub.shared
        buses = np.append(network.buses, network.far_buses)
        angle[buses], price[buses] = shared.angle, shared.price
        link_w = np.where(link_w, link_w, by_link_w(network, shared.link_w))
        shadow[network.ties], violation_w[network.ties] = shared.tie_shadow_price, shared.tie_violation_w
        for gate, gate_price in hub.own_gates():
            if gate.owner == TIE:
                gates.append(replace(gate, line=int(network.ties[gate.line])))
            else:
                slope = np.zeros(0 if gate.is_line else len(whole.tie_ids), dtype=np.int64)
                slope[network.ties[: len(gate.tie_slope)]] = gate.tie_slope
                gates.append(replace(gate, owner=int(network.members[gate.owner].regions[0]), tie_slope=slope))
            gate_prices.append(gate_price)
    top = hubs[-1].shared
    outcome = PublicOutcome(angle, price, shadow, violation_w, link_w, link_end_price, (*gates,), integers(gate_prices))
    return replace(outcome, sum_price=top.sum_price, sum_violation_w=top.sum_violation_w)
