"""Adds load sites to a network and its feeders. A region can do this without its case, and in integers."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from topology.ac.circuit import COUPLER_SHARE
from topology.ac.feeders import NO_LIMIT_PU
from topology.arrays import IntArray
from topology.contingencies import Security
from topology.dc import DcNetwork
from topology.feeder_model import FEEDER_LIMIT, PU_BITS, Feeder
from topology.grid import load_site
from topology.susceptances import STRONG_W_PER_RAD
from topology.units import UNLIMITED_W


def network_with_sites(network: DcNetwork, buses: Sequence[str]) -> DcNetwork:
    """Return the network with a load site at each of these buses. The sites follow all other buses and branches."""
    sites = tuple(map(load_site, buses))
    count = len(sites)
    position = {bus: place for place, bus in enumerate(network.bus_ids)}
    places = [position[bus] for bus in buses]
    scales = network.angle_scales
    security = network.security
    if security is not None:
        security = Security(
            np.pad(security.can_fail, (0, count)),
            _extended(security.flow_min_w, count, -UNLIMITED_W),
            _extended(security.flow_max_w, count, UNLIMITED_W),
        )
    return replace(
        network,
        bus_ids=network.bus_ids + sites,
        carriers=network.carriers + tuple(network.carriers[place] for place in places),
        angle_scales=scales and scales + tuple(scales[place] for place in places),
        branch_ids=network.branch_ids + sites,
        branch_labels=network.branch_labels + tuple(f"load site of bus {bus}" for bus in buses),
        from_bus=np.append(network.from_bus, network.bus_count + np.arange(count)),
        to_bus=np.append(network.to_bus, places),
        susceptance_w_per_rad=_extended(network.susceptance_w_per_rad, count, int(STRONG_W_PER_RAD)),
        shift_flow_w=_extended(network.shift_flow_w, count),
        flow_min_w=_extended(network.flow_min_w, count, -UNLIMITED_W),
        flow_max_w=_extended(network.flow_max_w, count, UNLIMITED_W),
        security=security,
        resistance=None if network.resistance is None else _extended(network.resistance, count),
        feeders=tuple(_feeder_with_sites(feeder, {*buses}) for feeder in network.feeders),
    )


def _feeder_with_sites(feeder: Feeder, buses: set[str]) -> Feeder:
    """A site has the model of its bus's loads. The bus keeps its limits, its own reactive power and its controls."""
    places = [place for place, bus in enumerate(feeder.bus_ids) if place and bus in buses]
    if not places:
        return feeder
    sites = tuple(load_site(feeder.bus_ids[place]) for place in places)
    count = len(sites)
    load_model = feeder.load_model
    if load_model is not None:
        # The schedule of a load includes the shunt of its bus, which therefore moves to the site.
        load_model = np.hstack([load_model, load_model[:, places]])
        load_model[4:, places] = 0
    guessed_pu = feeder.guessed_minimum_pu
    return replace(
        feeder,
        bus_ids=feeder.bus_ids + sites,
        branch_ids=feeder.branch_ids + sites,
        ends=np.hstack([feeder.ends, [len(feeder.bus_ids) + np.arange(count), places]]),
        series_va=_extended(feeder.series_va, count, 0, -_coupler_va(feeder)),
        end_fine=_extended(feeder.end_fine, count),
        turns=_extended(feeder.turns, count, 1 << PU_BITS, 0),
        rating_va=_extended(feeder.rating_va, count, UNLIMITED_W),
        shunt_fine=_extended(feeder.shunt_fine, count),
        limit_pu=_extended(feeder.limit_pu, count, int(NO_LIMIT_PU) << PU_BITS, 0),
        fixed_var=_extended(feeder.fixed_var, count),
        var_per_w=np.append(feeder.var_per_w, feeder.var_per_w[places]),
        load_model=load_model,
        guessed_minimum_pu=None if guessed_pu is None else _extended(guessed_pu, count),
    )


def _coupler_va(feeder: Feeder) -> int:
    """Return the susceptance of a branch without impedance, as in `Circuit`. The feeder may have one already."""
    factor = round(1 / COUPLER_SHARE)
    *weaker_va, strongest_va = np.unique(np.abs(feeder.series_va).max(axis=0)).tolist()
    is_coupler = bool(weaker_va) and 2 * strongest_va > factor * weaker_va[-1] and not feeder.series_va[0].all()
    return int(strongest_va if is_coupler else min(strongest_va * factor, FEEDER_LIMIT - 1))


def _extended(values: IntArray, count: int, *of_rows: int) -> IntArray:
    """Return an array with `count` further columns. These have a value for each row, or else zeros."""
    added = np.zeros((*values.shape[:-1], count), dtype=np.int64)
    added.T[:] = of_rows or 0
    return np.concatenate([values, added], axis=-1)
