"""Decides how much an excluded region exports or imports, according to the consortium's fallback rule.

`zero_exchange`: the region exchanges nothing and clears its own market. Its lines and tie-lines stay in the network and
carry the loop flows of the other regions.

`held`: the region keeps importing or exporting as in its last coupled interval. The other regions rely on this
exchange, so the excluded region must include the exchange when clearing its own market. Meters at its tie-lines show
the actual exchange.
"""

from __future__ import annotations

import numpy as np

from coordinator.market.coupling.excluded_region import ExcludedRegion
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.wire import from_fine
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import IntArray


def stand_in(number: int, public: PublicNetwork, asset: str, inject_message: bytes | None) -> ExcludedRegion:
    """Return an object that creates messages on behalf of an excluded region.

    `inject_message` is the region's INJECT message from its last coupled interval, with the injections at its boundary
    buses. None means zero exchange.
    """
    if inject_message is None:
        return ExcludedRegion(number, public, asset)
    injection = pb.BoundaryInjection.FromString(inject_message).intervals[0].injection_fine
    # The grid may have gained or lost islands since then. Their buses come last, and exchange nothing.
    size = int(np.diff(public.interconnection.offsets)[number])
    return ExcludedRegion(number, public, asset, np.array([*injection, *[0] * size][:size], dtype=np.int64))


def fixed_injection_w(number: int, public: PublicNetwork, asset: str, inject_message: bytes) -> IntArray:
    """Return the power in W that an excluded region must deliver at each of its boundary buses."""
    return from_fine(stand_in(number, public, asset, inject_message).fixed_injection_fine).round().astype(np.int64)
