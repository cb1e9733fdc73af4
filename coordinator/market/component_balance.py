"""The balance rows of the clearing problem, one for each AC-connected component of the network.

A balance row is the constraint that supply equals demand in a component. Each step of an offer injects power into the
component that contains its bus. A controllable link moves power from one component to another. A step at a converter
takes power from one component and injects it into others, at the converter's ratios.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property

import numpy as np
import scipy.sparse as sp

from coordinator.market.clearing import Problem
from coordinator.market.fixed_point import scaled
from coordinator.market.sites import NO_CONVERTED_STEPS, ConvertedSteps, component_at_sites, converted_steps, rounding_w
from topology.arrays import BoolArray, FloatArray, IntArray, sums_by
from topology.units import RATIO_BITS


@dataclass(frozen=True)
class ComponentBalance:
    """The balance rows as a list of matrix entries: `matrix[row[i], column[i]] = ratio[i]`.

    Ratios are fixed-point integers: 2**24 means 1. The matrix has a column for each offer step, then one for each link.
    A link with both ends in the same component does not change any balance, so it has no entry.

    Plain arrays are much faster here than a sparse matrix, because there are few rows and many short calls.
    A converter draws whole watts but can deliver fractions of a watt. Each component may therefore be out of balance by
    up to `rounding_w`.
    """

    components: int
    columns: int
    row: IntArray
    column: IntArray
    ratio: IntArray
    rounding_w: IntArray

    @staticmethod
    def of(
        components: int,
        step: IntArray,
        link_from: IntArray,
        link_to: IntArray,
        converted: ConvertedSteps = NO_CONVERTED_STEPS,
    ) -> ComponentBalance:
        """Create the rows from the component of each offer step, and from the components at both ends of each link.

        `step[i] == components` marks a step at a converter. The entries of such steps come from `converted`.
        """
        steps, joining = len(step), np.flatnonzero(link_from != link_to)
        at_bus = np.flatnonzero(step < components)
        one = np.full(len(at_bus), 1 << RATIO_BITS)
        passed = np.full(len(joining), 1 << RATIO_BITS)
        return ComponentBalance(
            components=components,
            columns=steps + len(link_from),
            row=np.concatenate([step[at_bus], link_from[joining], link_to[joining], converted.component]),
            column=np.concatenate([at_bus, steps + joining, steps + joining, converted.step]),
            ratio=np.concatenate([one, -passed, passed, converted.ratio]),
            rounding_w=rounding_w(components, converted),
        )

    @cached_property
    def coefficient(self) -> FloatArray:
        """The ratio of each entry as a float."""
        return np.ldexp(self.ratio.astype(np.float64), -RATIO_BITS)

    def sums(self, quantity: FloatArray) -> FloatArray:
        """Return the net injection into each component."""
        return self._per_component(self.coefficient * quantity[self.column])

    def exact_sums(self, quantity: IntArray) -> IntArray:
        """Return the same as `sums`, in integers."""
        return sums_by(self.row, scaled(quantity[self.column], self.ratio), self.components)

    def worth(self, price: IntArray) -> IntArray:
        """Return the value per MWh of each offer step and link, given the price in each component."""
        return sums_by(self.column, scaled(price[self.row], self.ratio), self.columns)

    def room(self, quantity: FloatArray, lower: FloatArray, upper: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Return how far the injection into each component could rise, and how far it could fall. Ignore flowgates."""
        size = np.abs(self.coefficient)
        more, less = size * (upper - quantity)[self.column], size * (quantity - lower)[self.column]
        gives = self.ratio > 0
        return self._per_component(np.where(gives, more, less)), self._per_component(np.where(gives, less, more))

    def own_room(self, up: FloatArray, down: FloatArray, counts: BoolArray) -> tuple[FloatArray, FloatArray]:
        """Return the `room` of the steps that count, given how far each can move. Links and converters never count."""
        is_own = counts & ~self.joins
        return self.room(np.zeros(self.columns), np.where(is_own, -down, 0.0), np.where(is_own, up, 0.0))

    @property
    def joins(self) -> BoolArray:
        """True for each column that is a link between components, or an offer step at a converter."""
        joins = np.zeros(self.columns, dtype=np.bool_)
        joins[self.column[self.ratio < 0]] = True
        return joins

    @property
    def linked(self) -> BoolArray:
        """True for each component that can exchange power with another one, through a link or a converter."""
        linked = np.zeros(self.components, dtype=np.bool_)
        linked[self.row[self.joins[self.column]]] = True
        return linked

    @property
    def empty(self) -> BoolArray:
        """True for components without an offer step and without a link to another component."""
        return np.asarray(np.bincount(self.row, minlength=self.components) == 0)

    def _per_component(self, entry: FloatArray) -> FloatArray:
        return np.bincount(self.row, weights=entry, minlength=self.components).astype(np.float64)

    def matrix_with_slacks(self) -> sp.csc_matrix:
        """Return the balance rows as a matrix with slack columns at its end.

        First comes a positive slack for each row, then a negative slack for each row.
        """
        own = np.arange(self.components)
        values = np.concatenate([self.coefficient, np.ones(len(own)), -np.ones(len(own))])
        rows = np.concatenate([self.row, own, own])
        columns = np.concatenate([self.column, self.columns + own, self.columns + self.components + own])
        return sp.csc_matrix((values, (rows, columns)), shape=(self.components, self.columns + 2 * self.components))


def balance_of(problem: Problem) -> ComponentBalance:
    """Return the balance rows of a whole network."""
    network, site = problem.network, problem.steps.bus
    component, components = network.components, int(network.components.max()) + 1
    return ComponentBalance.of(
        components,
        component_at_sites(component, components, network)[site],
        component[network.link_from],
        component[network.link_to],
        converted_steps(network, site, component),
    )


def column_bounds_w(problem: Problem) -> tuple[IntArray, IntArray]:
    """Return the lower and the upper bound of each column of `balance_of`."""
    width_w = problem.steps.width_w
    network = problem.network
    return np.append(np.zeros_like(width_w), network.link_min_w), np.append(width_w, network.link_max_w)
