"""Scales the angles of a quadratic program with losses, so that an interior point finds them across bus couplers.

The angles at the ends of a coupler differ only in their last digits. The solver's guide would then be poor, and equally
cheap steps would jump in each pass. So among coupled buses, only the first keeps its angle as a column. Each other one
gets its difference from that angle, scaled like a flow.
"""

from __future__ import annotations

import numpy as np
import scipy.sparse as sp

from topology.arrays import BoolArray, component_labels
from topology.dc import DcNetwork


def are_couplers(network: DcNetwork) -> BoolArray:
    """Return True for each branch that is stronger than all branches with losses. Without losses, none is."""
    strength = np.abs(network.susceptance_w_per_rad)
    if network.resistance is None or not network.resistance.any():
        return np.zeros(len(strength), np.bool_)
    return np.asarray(strength > strength[network.resistance != 0].max())


def angle_basis(network: DcNetwork, unit_w_per_rad: float) -> sp.csc_matrix:
    """Return the matrix that gives the angles from the new columns.

    A difference acts like the angle across a line with the susceptance `unit_w_per_rad`. A reference bus is the first
    of its island, so it keeps its angle.
    """
    is_coupler = are_couplers(network)
    buses = network.bus_count
    group = component_labels(network.from_bus[is_coupler], network.to_bus[is_coupler], buses)
    first = np.unique(group, return_index=True)[1][group]
    others = np.flatnonzero(first != np.arange(buses))
    scale = np.ones(buses)
    scale[others] = unit_w_per_rad / np.abs(network.laplacian.diagonal()[others]).clip(unit_w_per_rad)
    of_first = sp.csc_matrix((np.ones(len(others)), (others, first[others])), (buses, buses))
    return sp.csc_matrix(sp.diags(scale) + of_first)
