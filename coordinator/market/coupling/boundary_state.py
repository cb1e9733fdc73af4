"""Angles and prices at all boundary buses. One hub node computes them in floating point and announces them as integers.

The boundary impedance is a matrix inverse in floating point, so the results of two machines differ in their last bits.
Every other node repeats the computation. If its result differs only by rounding, the node uses the announced integers.
"""

from __future__ import annotations

from dataclasses import dataclass, field

import numpy as np

from coordinator.market.coupling.announcement import Announcement
from coordinator.market.coupling.public import ActiveFlowgate, PublicNetwork
from coordinator.market.coupling.wire import HUB, expect
from coordinator.market.fixed_point import ANGLE_BITS, PRICE_BITS, PRICE_LIMIT, from_fixed, to_fixed, to_fixed_price
from topology.arrays import FloatArray, IntArray

ROUNDING_UNITS = 4
"""The allowed difference between an announced integer and the locally computed one, since both are rounded."""
ROUNDING_SHARE = 2.0**-34
"""An additional tolerance, as a share of `angle_magnitude` or `price_magnitude` (see `ComputedBoundary`).

One floating-point operation has a relative error of up to 2**-53. The share is much larger, because an ill-conditioned
impedance matrix amplifies such errors. The tolerance is still tiny: 6 W in 100 GW. In any case, the announced integers
must also pass the checks of the certificates."""
_LARGEST_MICRO = (PRICE_LIMIT >> PRICE_BITS) - 1


@dataclass(frozen=True, slots=True)
class BoundaryState:
    """Per boundary bus: the angle in 2**-40 rad, and the LMP minus the energy price of its component.

    Prices are in 2**-20 micro-units per MWh. If the market survives outages, `gate_flow_w` has the flow of each
    flowgate.
    """

    angle: IntArray
    price_difference: IntArray
    gate_flow_w: IntArray = field(default_factory=lambda: np.zeros(0, dtype=np.int64))


@dataclass(frozen=True, slots=True)
class ComputedBoundary:
    """The boundary state that this node computed.

    Each angle and each price is a sum of many terms. Large terms cause large rounding errors, even if they cancel out.
    The tolerance therefore depends on the sum of the terms' absolute values. `angle_magnitude` is the largest such sum
    among the angles, and `price_magnitude` is the largest among the prices.
    """

    state: BoundaryState
    angle_magnitude: float
    price_magnitude: float

    def check(self, announced: BoundaryState) -> None:
        """Raise ProtocolError if an announced angle or price differs from the computed one by more than rounding."""
        _check_near(announced.angle, self.state.angle, self.angle_magnitude, "angle")
        _check_near(announced.price_difference, self.state.price_difference, self.price_magnitude, "price difference")
        own_w, stated_w = self.state.gate_flow_w.tolist(), announced.gate_flow_w.tolist()
        is_near = len(own_w) == len(stated_w) and all(abs(a - b) <= 1 for a, b in zip(own_w, stated_w, strict=True))
        expect(is_near, HUB, "the flows of the flowgates do not follow from the result")


def computed_boundary(
    public: PublicNetwork, gates: list[ActiveFlowgate], announced: Announcement, injection_w: FloatArray
) -> ComputedBoundary:
    """Compute the boundary state from the round's result and the boundary injections of all regions."""
    injection = injection_w + public.shift_injection_w
    rows = np.array([gate.row for gate in gates]).reshape(len(gates), len(injection))
    shadow, impedance = from_fixed(announced.shadow_price, PRICE_BITS), public.impedance.matrix
    angles = public.impedance.solve(slice(None), injection)
    # With too few published offers, the penalties of many limits add up. Such prices only call for more offers.
    difference = (shadow @ rows).clip(-_LARGEST_MICRO, _LARGEST_MICRO)
    return ComputedBoundary(
        state=BoundaryState(to_fixed(angles, ANGLE_BITS), to_fixed_price(difference)),
        angle_magnitude=_largest(np.abs(impedance) @ np.abs(injection)) * 2.0**ANGLE_BITS,
        price_magnitude=_largest(np.abs(shadow) @ np.abs(rows)) * 2.0**PRICE_BITS,
    )


def _largest(values: FloatArray) -> float:
    return float(values.max(initial=0.0))


def _check_near(announced: IntArray, own: IntArray, magnitude: float, what: str) -> None:
    expect(len(announced) == len(own), HUB, f"{len(announced)} {what}s for {len(own)} boundary buses")
    allowed = ROUNDING_UNITS + round(magnitude * ROUNDING_SHARE)
    for place, (value, computed) in enumerate(zip(announced.tolist(), own.tolist(), strict=True)):
        near = abs(value - computed) <= allowed
        expect(near, HUB, f"the {what} of boundary bus {place} is {value}, but this node computes {computed}")
