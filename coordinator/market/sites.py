"""Converts between sites and buses. An offer is at a site: a bus, or a converter between buses.

The quantities in a converter's offer refer to the power that it draws at its input bus. Each output bus receives
this power times a ratio. The price at a converter is therefore the value of its outputs minus the price of its input.
For example, take a heat pump with a ratio of 3. If heat costs 20 and electricity 50, the price at the heat pump is
3 * 20 - 50 = 10. With power and price defined this way, a converter clears like any other unit.

Sites are numbered consecutively: first the buses of the network, then its converters. In a network without converters,
the sites are just the buses, and the conversion functions return their arguments.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.fixed_point import scaled
from topology.arrays import FloatArray, IntArray, sums_by
from topology.dc import DcNetwork
from topology.grid import ELECTRICITY
from topology.units import RATIO_BITS


def injection_at_buses(network: DcNetwork, site_w: IntArray) -> IntArray:
    """Convert injections per site to injections per bus. Converter inputs and outputs are rounded to whole W."""
    conversions = network.conversions
    if not conversions.ids:
        return site_w
    at_bus, drawn_w = site_w[: network.bus_count].copy(), site_w[network.bus_count :]
    np.add.at(at_bus, conversions.bus, scaled(drawn_w[conversions.converter], conversions.ratio))
    return at_bus


def price_at_sites(network: DcNetwork, price: IntArray) -> IntArray:
    """Return the price at each site, given the price at each bus."""
    conversions = network.conversions
    if not conversions.ids:
        return price
    value = sums_by(conversions.converter, scaled(price[conversions.bus], conversions.ratio), len(conversions.ids))
    return np.concatenate([price, value])


def values_at_sites(network: DcNetwork, per_bus: FloatArray) -> FloatArray:
    """Convert prices or factors per bus to values per site. The last axis of `per_bus` has an entry for each bus."""
    if not network.conversions.ids:
        return per_bus
    return np.concatenate([per_bus, per_bus @ network.conversions.matrix(network.bus_count)], axis=-1)


def electric_shares(network: DcNetwork) -> dict[str, float]:
    """Return the electric power that each site injects when a resource there runs at 1 W.

    This is 1 at buses with electricity and 0 at others. For a heat pump it is -1. For a gas turbine it is the turbine's
    efficiency.
    """
    electric = np.array([float(carrier == ELECTRICITY) for carrier in network.carriers])
    return dict(zip(network.site_ids, values_at_sites(network, electric).tolist(), strict=True))


def site_matrix(network: DcNetwork, site: IntArray) -> sp.csr_matrix:
    """Return the matrix that turns the accepted power of offer steps into bus injections.

    The matrix has a row for each bus and a column for each offer step. `site` holds the site of each offer step.
    """
    bus, step, ratio = site_entries(network, site)
    return sp.csr_matrix((ratio, (bus, step)), (network.bus_count, len(site)))


def site_entries(network: DcNetwork, site: IntArray) -> tuple[IntArray, IntArray, FloatArray]:
    """Return the row, the column and the value of each entry of the `site_matrix`."""
    buses = network.bus_count
    if not network.conversions.ids:
        return site, np.arange(len(site)), np.ones(len(site))
    at_bus = np.flatnonzero(site < buses)
    converted = np.flatnonzero(site >= buses)
    entries = sp.csc_matrix(network.conversions.matrix(buses))[:, site[converted] - buses].tocoo()
    ratio = np.append(np.ones(len(at_bus)), entries.data)
    return np.append(site[at_bus], entries.row), np.append(at_bus, converted[entries.col]), ratio


class ConvertedSteps(NamedTuple):
    """The effect of converters' offer steps on the AC components of the grid.

    Each offer step has one entry for the converter's input, and one for each output. Accepting 1 W of `step[i]` injects
    `ratio[i] / 2**24` W into `component[i]`. The ratio is negative for the input.
    """

    step: IntArray
    component: IntArray
    ratio: IntArray


NO_CONVERTED_STEPS = ConvertedSteps(*np.zeros((3, 0), dtype=np.int64))


def component_at_sites(component: IntArray, components: int, network: DcNetwork) -> IntArray:
    """Return the component of each site, given the component of each bus.

    A converter belongs to no component, and gets the placeholder value `components`.
    """
    return np.concatenate([component, np.full(len(network.conversions.ids), components, dtype=np.int64)])


def converted_steps(network: DcNetwork, site: IntArray, component: IntArray) -> ConvertedSteps:
    """Return the components and ratios of the offer steps at converters.

    `site` holds the site of each offer step. `component` holds the AC component of each bus.
    """
    conversions = network.conversions
    if not conversions.ids:
        return NO_CONVERTED_STEPS
    step, end = np.nonzero((site - network.bus_count)[:, None] == conversions.converter)
    return ConvertedSteps(step.astype(np.int64), component[conversions.bus[end]], conversions.ratio[end])


def joined_conversions(parts: Sequence[ConvertedSteps]) -> ConvertedSteps:
    """Return all entries of these parts, in their order."""
    return ConvertedSteps(*(np.concatenate(columns) for columns in zip(NO_CONVERTED_STEPS, *parts, strict=True)))


def rounding_w(components: int, converted: ConvertedSteps) -> IntArray:
    """Return the imbalance in W that each component may have because of rounding at converters.

    A converter draws whole watts. With a ratio of 3, for example, its output can only change by 3 W at a time.
    Components without converters balance exactly.
    """
    return sums_by(converted.component, (np.abs(converted.ratio) >> RATIO_BITS) + 1, components)
