"""Finds the flows and losses of a region's positions, so that real time can tell the surplus of losses from rent."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from math import ldexp

import numpy as np
from scipy import sparse
from scipy.sparse.linalg import spsolve

from coordinator.scheduling.model import MILLION
from coordinator.scheduling.pricing.borders import sold_injection_w, sold_loss_w
from coordinator.scheduling.pricing.result import Priced
from coordinator.scheduling.pricing.sharing import SoldLosses
from coordinator.scheduling.rehearsal import Rehearsed
from topology.arrays import FloatArray, component_labels
from topology.dc import RESISTANCE_BITS


def sold_losses(priced: Priced, intervals: Sequence[Rehearsed]) -> SoldLosses:
    """Return the losses of a result with marginal losses. `intervals` are those of the last rehearsal."""
    terms = priced.terms
    surplus = []
    flows_w = defaultdict[str, list[int]](lambda: [0] * len(terms.intervals))
    losses_w = defaultdict[str, list[int]](lambda: [0] * len(terms.intervals))
    for number, (cleared, rehearsed) in enumerate(zip(terms.intervals, intervals, strict=False)):
        assert rehearsed.losses is not None, "all intervals of a day have losses, or none"
        rows = zip(terms.networks[cleared.network].rows, cleared.row_prices, strict=True)
        price_of = {row.name: price for row, price in rows}
        names = rehearsed.own_loss_rows
        # As in real time, a row earns minus its shadow price times its limit.
        limits_w = rehearsed.losses.limit_w.tolist()
        surplus.append(-sum(price_of[names[zone]] * limits_w[zone] for zone in rehearsed.own_zones))
        loss_w = sold_loss_w(priced, number, rehearsed)
        for bus in np.flatnonzero(loss_w):
            losses_w[rehearsed.grid.network.bus_ids[bus]][number] = round(loss_w[bus])
        tie_flows_w = dict(terms.borders[number].tie_flows_w) if terms.borders else {}
        bus_w = sold_injection_w(priced, number, rehearsed) - loss_w
        for line, flow_w in _own_flows_w(rehearsed, bus_w, tie_flows_w).items():
            flows_w[line][number] = flow_w
    return SoldLosses(
        tuple(surplus),
        tuple((line, tuple(flow_w)) for line, flow_w in flows_w.items()),
        tuple((bus, tuple(loss_w)) for bus, loss_w in losses_w.items()),
    )


def loss_price_error_per_mwh(priced: Priced, sold: SoldLosses, intervals: Sequence[Rehearsed]) -> float:
    """Return the largest error in the marginal cost of a line's losses: 2 * price * resistance * change of the flow.

    Feeders do not count, because their losses follow their voltages.
    """
    flows_w = dict(sold.flows_w)
    errors = [0.0]
    for number, (cleared, rehearsed) in enumerate(zip(priced.terms.intervals, intervals, strict=False)):
        losses = rehearsed.losses
        assert losses is not None, "all intervals of a day have losses, or none"
        network = rehearsed.grid.network
        rows = zip(priced.terms.networks[cleared.network].rows, cleared.row_prices, strict=True)
        price_of = {row.name: price / MILLION for row, price in rows}
        names = rehearsed.own_loss_rows
        lines = (*network.branch_ids, *rehearsed.public.interconnection.tie_ids)
        counted = flows_w.keys() - {line for feeder in network.feeders for line in feeder.branch_ids}
        for end in np.flatnonzero(np.isin(losses.zone_of_end, rehearsed.own_zones)).tolist():
            if (line := lines[losses.ends.line[end]]) in counted:
                moved_w = flows_w[line][number] - losses.near_w.item(end)
                resistance = ldexp(losses.ends.resistance.item(end), -RESISTANCE_BITS)
                errors.append(abs(2 * price_of[names[losses.zone_of_end[end]]] * resistance * moved_w))
    return max(errors)


def _own_flows_w(rehearsed: Rehearsed, bus_w: FloatArray, tie_flows_w: Mapping[str, int]) -> dict[str, int]:
    """Return the flows on the tie-lines, and those of a DC power flow within the region."""
    grid = rehearsed.grid
    network = grid.network
    shared = rehearsed.public.interconnection
    export_w = np.zeros(len(shared.boundary_ids))
    for ends, sign in ((shared.tie_from, 1), (shared.tie_to, -1)):
        np.add.at(export_w, ends, [sign * tie_flows_w.get(tie, 0) for tie in shared.tie_ids])
    # Joined regions share the whole grid, so their tie-lines are among its branches.
    is_own = np.isin(np.arange(network.bus_count), grid.buses) | (grid.joined is None)
    is_inner = is_own[network.from_bus] & is_own[network.to_bus]
    fixed_w = np.where(is_inner, network.shift_flow_w, [tie_flows_w.get(line, 0) for line in network.branch_ids])
    by_angles_w = bus_w - network.incidence.T @ fixed_w
    by_angles_w[grid.boundary] -= export_w[shared.boundary_of(grid.index)]
    inner = np.flatnonzero(is_inner)
    if not len(inner):
        return dict(tie_flows_w)
    incidence = sparse.csr_array(network.incidence)[inner]
    w_per_rad = sparse.diags(network.susceptance_w_per_rad[inner].astype(np.float64)) @ incidence
    laplacian = sparse.csc_array(incidence.T @ w_per_rad)
    component = component_labels(network.from_bus[inner], network.to_bus[inner], network.bus_count)
    references = np.unique(component, return_index=True)[1]
    free = np.setdiff1d(np.arange(network.bus_count), references)
    angle_rad = np.zeros(network.bus_count)
    angle_rad[free] = spsolve(laplacian[free][:, free], by_angles_w[free])
    inner_w = zip(inner, w_per_rad @ angle_rad + fixed_w[inner], strict=True)
    return {network.branch_ids[line]: round(flow_w) for line, flow_w in inner_w} | dict(tie_flows_w)
