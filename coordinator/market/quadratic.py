"""The true curve of a quadratic cost, and where to cut it into steps.

Steps are narrowest at a focus, the power at which the unit is expected to run. They double in width with the distance
from it. Power is in MW, and money is in currency units.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, replace

DOUBLINGS = 30
MOST_EXTRA_STEPS = 2 * DOUBLINGS + 4
"""The most steps that a focus, the two knees and 0 MW add to the equal steps."""
_FINEST_PER_MWH = 2e-5
"""The rise in price across the narrowest step. Congestion can multiply this error at other buses."""
_NARROWEST_MW = 16e-6
_WITHOUT_TANGENT = 0.1


@dataclass(frozen=True, slots=True)
class QuadraticCost:
    """The cost per hour `constant + linear * P + quadratic * P**2`, for P from `low_mw` to `high_mw`.

    Between the two `knees_mw`, the cost instead follows straight lines from each knee to no cost at 0 MW.
    """

    constant: float
    linear: float
    quadratic: float
    low_mw: float
    high_mw: float
    knees_mw: tuple[float, float] = (0.0, 0.0)

    def relaxed(self, min_mw: float, max_mw: float) -> QuadraticCost:
        """Return the lower convex envelope of the cost between these limits, and of no cost at 0 MW."""
        tangent_mw = math.sqrt(max(self.constant, 0.0) / self.quadratic)
        if self.constant < 0 and min_mw * max_mw == 0:
            # This envelope would fall vertically at 0 MW, so spread the fall over a part of the range.
            tangent_mw = _WITHOUT_TANGENT * (max_mw - min_mw)
        left, right = (min(max(power, min_mw), max_mw) for power in (-tangent_mw, tangent_mw))
        return replace(self, knees_mw=(min(left, 0.0), max(right, 0.0)))

    def within(self, floor_per_mwh: float, cap_per_mwh: float) -> QuadraticCost:
        """Return the part of the curve whose marginal cost is between these prices, or all of it if there is none."""
        low = max(self.low_mw, min(self._power_mw(floor_per_mwh), 0.0))
        high = min(self.high_mw, self._power_mw(cap_per_mwh))
        is_narrower = low < high and (low, high) != (self.low_mw, self.high_mw)
        return replace(self, low_mw=low, high_mw=high) if is_narrower else self

    def _power_mw(self, price_per_mwh: float) -> float:
        return (price_per_mwh - self.linear) / (2 * self.quadratic)

    def _clipped(self, power_mw: float) -> float:
        return min(max(power_mw, self.low_mw), self.high_mw)

    def _knee_mw(self, power_mw: float) -> float:
        """Return the knee of the straight line on which a power lies, or 0 if the cost is curved there."""
        left, right = self.knees_mw
        return right if 0 <= power_mw < right else left if left < power_mw <= 0 else 0.0

    def cost_per_h(self, power_mw: float) -> float:
        if self._knee_mw(power_mw):
            return power_mw * self.price_per_mwh(power_mw)
        return self.constant + power_mw * (self.linear + self.quadratic * power_mw)

    def price_per_mwh(self, power_mw: float) -> float:
        """Return the marginal cost. In the middle of a step, this is also the step's average."""
        if knee_mw := self._knee_mw(power_mw):
            return self.cost_per_h(knee_mw) / knee_mw
        return self.linear + 2 * self.quadratic * power_mw

    def best_profit_per_h(self, price_per_mwh: float) -> float:
        """Return the highest profit that the unit can make at a price."""
        powers = map(self._clipped, (self._power_mw(price_per_mwh), 0.0, *self.knees_mw))
        return max(price_per_mwh * power - self.cost_per_h(power) for power in powers)

    def curved_mw(self, left_mw: float, right_mw: float) -> float:
        """Return the width of a step, or 0 if the step is exact because the cost is straight there."""
        return 0.0 if self._knee_mw((left_mw + right_mw) / 2) else right_mw - left_mw

    @property
    def finest_mw(self) -> float:
        """The width of the steps at the focus."""
        return max(_FINEST_PER_MWH / (2 * self.quadratic), _NARROWEST_MW)

    def cuts_mw(self, focus_mw: float | None, equal_steps: int, growth: int = 2) -> list[float]:
        """Return the ends of `equal_steps` steps over the whole range, and of narrower ones around the focus."""
        range_mw = self.high_mw - self.low_mw
        cuts = [self.low_mw + range_mw * number / equal_steps for number in range(1, equal_steps)]
        if focus_mw is not None:
            centre_mw = self._knee_mw(focus_mw) or focus_mw
            distances = (self.finest_mw * growth**power for power in range(DOUBLINGS))
            near = [distance for distance in distances if distance < range_mw / equal_steps]
            cuts += [centre_mw, *(centre_mw + sign * distance for distance in near for sign in (-1, 1))]
        corners = (self.low_mw, self.high_mw, 0.0, *self.knees_mw)
        inside = (cut for cut in cuts if self.low_mw < cut < self.high_mw and not self._knee_mw(cut))
        return sorted({*map(self._clipped, corners), *inside})
