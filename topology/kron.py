"""Kron reduction: replaces a region's network by an equivalent at its boundary, and computes the inner angles.

B stands for the boundary buses and I for the interior buses. L is the region's Laplacian in W/rad, q are the
injections, and theta are the angles. With X = L_II^-1 L_IB:

    reduced Laplacian      L_BB - L_BI X                 (boundary x boundary, published)
    boundary injection     u = q_B - X^T q_I             (published; affects other regions exactly as q does)
    interior angles        theta_I = L_II^-1 q_I - X theta_B
    flow of an inner line  = row . theta_B + private . q  (row is published when the line becomes a flowgate)

The vectors `row` and `private` come from the methods `boundary_rows` and `private_rows`.

Source: Doerfler, Bullo, "Kron reduction of graphs with applications to electrical networks", IEEE TCAS-I 60(1), 2013.
The only dense matrices are X (interior x boundary) and those between boundary buses.
"""

from __future__ import annotations

from functools import cached_property

import numpy as np
import scipy.sparse as sp

from topology.arrays import FloatArray, IntArray, component_labels
from topology.errors import GridError
from topology.factorization import factorized
from topology.regions import Interconnection, RegionGrid


class LaplacianReduction:
    """The reduction of a Laplacian to its boundary buses. Injections are in W, angles in rad, rows in W/rad."""

    def __init__(self, laplacian: sp.csr_matrix, boundary: IntArray, name: str) -> None:
        self.boundary, self._bus_count = boundary, laplacian.shape[0]
        interior = np.ones(self._bus_count, dtype=np.bool_)
        interior[self.boundary] = False
        self._interior = np.flatnonzero(interior)
        inner_rows = laplacian[self._interior]
        self._solve = factorized(sp.csc_matrix(inner_rows[:, self._interior]), name)
        to_boundary = inner_rows[:, self.boundary].toarray()
        self._transfer = self._solve(to_boundary)
        outer = laplacian[self.boundary][:, self.boundary].toarray()
        # Strong branches leave large rounding errors on the diagonal, so it is derived from the other entries.
        upper = np.triu(outer - to_boundary.T @ self._transfer, 1)
        self.laplacian: FloatArray = upper + upper.T - np.diag(upper.sum(axis=0) + upper.sum(axis=1))

    def boundary_injection(self, injection: FloatArray) -> FloatArray:
        """Return the injections at the boundary that are equivalent to these bus injections."""
        return np.asarray(injection[self.boundary] - self._transfer.T @ injection[self._interior])

    def bus_factors(self, boundary_rows: FloatArray) -> FloatArray:
        """Return the flow on each flowgate per injection at each bus of the region.

        The argument `boundary_rows` has each flowgate's flow per W injected at each boundary bus; shape (flowgates,
        boundary). Do not pass the output of the method `boundary_rows`, which gives flows per rad.

        The result has the shape (flowgates, buses). For the region's own lines, the caller adds `private_rows`.
        """
        factors = np.empty((len(boundary_rows), self._bus_count))
        factors[:, self.boundary] = boundary_rows
        factors[:, self._interior] = -(boundary_rows @ self._transfer.T)
        return factors

    def angles(self, injection: FloatArray, boundary_angles: FloatArray) -> FloatArray:
        """Return the angles of all buses of the region, given the angles of its boundary buses."""
        angles = np.empty(self._bus_count)
        angles[self.boundary] = boundary_angles
        angles[self._interior] = self._solve(injection[self._interior]) - self._transfer @ boundary_angles
        return angles

    def rows_by_boundary_angle(self, ends: sp.csc_matrix | FloatArray) -> FloatArray:
        """Return how flows change with each boundary angle. `ends` says how they change with the angle of every bus."""
        return np.asarray(_dense(ends[:, self.boundary]) - ends[:, self._interior] @ self._transfer)

    def rows_by_injection(self, ends: sp.csc_matrix | FloatArray) -> FloatArray:
        """Return the same flows per injection at each bus, at fixed boundary angles."""
        rows = np.zeros(ends.shape)
        rows[:, self._interior] = self._solve(_dense(ends[:, self._interior].T)).T
        return rows


class KronReduction(LaplacianReduction):
    """The reduction of one region's network to its boundary."""

    def __init__(self, region: RegionGrid) -> None:
        self._network = region.network
        super().__init__(sp.csr_matrix(region.network.laplacian), region.boundary, region.network.name)

    def boundary_rows(self, branches: IntArray) -> FloatArray:
        """Return how these lines' flows change with each boundary angle, in W/rad; shape (branches, boundary)."""
        return self.rows_by_boundary_angle(self._weighted_ends(branches))

    def private_rows(self, branches: IntArray) -> FloatArray:
        """Return the flow on these lines per injection at each bus of the region, at fixed boundary angles.

        The shape is (branches, buses).
        """
        return self.rows_by_injection(self._weighted_ends(branches))

    def combined_boundary_rows(self, weights: FloatArray) -> FloatArray:
        """Like `boundary_rows`, for weighted sums of all lines' flows. `weights` has the shape (sums, branches)."""
        return self.rows_by_boundary_angle((self._ends_by_bus @ weights.T).T)

    def combined_private_rows(self, weights: FloatArray) -> FloatArray:
        """Like `private_rows`, for weighted sums of all lines' flows."""
        return self.rows_by_injection((self._ends_by_bus @ weights.T).T)

    def interior_response(self, branches: IntArray) -> FloatArray:
        """Return the flow on every line if each of these lines' susceptance is sent between its ends, as a power.

        The boundary angles stay fixed. The shape is (all branches, `branches`).
        """
        return np.asarray(self._interior_ends @ self._solve(self._interior_ends[branches].toarray().T))

    def interior_flows(self, injection: FloatArray) -> FloatArray:
        """Return the flow on every line for each column of bus injections, at fixed boundary angles."""
        return np.asarray(self._interior_ends @ self._solve(injection[self._interior]))

    @cached_property
    def _interior_ends(self) -> sp.csr_matrix:
        return sp.csr_matrix(self._all_ends[:, self._interior])

    @cached_property
    def _ends_by_bus(self) -> sp.csr_matrix:
        return self._all_ends.T

    @cached_property
    def _all_ends(self) -> sp.csc_matrix:
        return self._weighted_ends(np.arange(self._network.branch_count))

    def _weighted_ends(self, branches: IntArray) -> sp.csc_matrix:
        network = self._network
        weights = sp.diags(network.susceptance_w_per_rad[branches].astype(np.float64))
        return sp.csc_matrix(weights @ network.incidence[branches])


class BoundaryImpedance:
    """The impedance Z = (L_ties + blockdiag(L_k))^-1 between all boundary buses, in rad/W.

    L_ties is the Laplacian of the tie-lines, and L_k is the reduced Laplacian of region k. In each component, the first
    boundary bus is the reference, with angle 0. Every region computes the same Z from the published boundary
    Laplacians, once per topology.
    """

    def __init__(self, public: Interconnection, laplacians: list[FloatArray], internal: list[IntArray]) -> None:
        """Compute Z. `internal[k]` maps each boundary bus of region k to a connected part of that region."""
        size = len(public.boundary_ids)
        susceptance = public.tie_susceptance_w_per_rad.astype(np.float64)
        total = np.zeros((size, size))
        np.add.at(total, (public.tie_from, public.tie_from), susceptance)
        np.add.at(total, (public.tie_to, public.tie_to), susceptance)
        np.add.at(total, (public.tie_from, public.tie_to), -susceptance)
        np.add.at(total, (public.tie_to, public.tie_from), -susceptance)
        for region, laplacian in enumerate(laplacians):
            block = public.boundary_of(region)
            total[block, block] += laplacian
        self._laplacian = sp.csr_matrix(total)
        self.component = _boundary_components(public, internal)
        self.matrix: FloatArray = np.zeros((size, size))
        for component in range(self.component_count):
            members = np.flatnonzero(self.component == component)[1:]
            block_index = np.ix_(members, members)
            try:
                self.matrix[block_index] = np.linalg.inv(total[block_index])
            except np.linalg.LinAlgError as error:
                raise GridError(
                    "interconnection",
                    f"component of boundary bus {public.boundary_ids[np.flatnonzero(self.component == component)[0]]}",
                    "the boundary susceptance matrix is singular (negative reactances cancel positive ones)",
                    "correct the reactances of the tie-lines or of the regions between them",
                ) from error

    def solve(self, buses: slice | IntArray, injection: FloatArray) -> FloatArray:
        """Return the angles of all boundary buses for these injections at some of them.

        Near a bus coupler, the product with Z loses many digits. One step of iterative refinement restores them.
        """
        angles = self.matrix[:, buses] @ injection
        missing = -np.asarray(self._laplacian @ angles)
        missing[buses] += injection
        return np.asarray(angles + self.matrix @ missing)

    @property
    def component_count(self) -> int:
        """Number of AC-connected components of the whole interconnection."""
        return int(self.component.max()) + 1


def _dense(matrix: sp.csc_matrix | sp.csr_matrix | FloatArray) -> FloatArray:
    return matrix if isinstance(matrix, np.ndarray) else np.asarray(matrix.toarray())


def _boundary_components(public: Interconnection, internal: list[IntArray]) -> IntArray:
    """Return the component of each boundary bus.

    Two boundary buses share a component if a path of tie-lines or of lines inside regions connects them.
    """
    heads = [public.tie_from]
    tails = [public.tie_to]
    for region, labels in enumerate(internal):
        _, first, inverse = np.unique(labels, return_index=True, return_inverse=True)
        heads.append(public.offsets[region] + np.arange(len(labels)))
        tails.append(public.offsets[region] + first[inverse])
    return component_labels(np.concatenate(heads), np.concatenate(tails), len(public.boundary_ids))
