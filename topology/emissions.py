"""The CO2 that units emit, and its price. A withdrawal counts as negative output.

The price becomes a part of the costs of a case, so offers, plans and true costs know nothing of it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import TypeVar

from topology.arrays import FloatArray
from topology.errors import GridError
from topology.grid import Case, CostRow
from topology.series import Key, Series
from topology.varying import CO2, Values

_MARGINAL = "marginal_cost"
_Value = TypeVar("_Value", float, FloatArray)


class Emissions:
    """The emissions of a case. `usual_t_per_mwh` has the rate of each unit that emits, if no series replaces it."""

    def __init__(self, case: Case) -> None:
        self._case, varying = case, case.table.of_element(CO2)
        units = (one for one in case.grid.resources if one.in_service and (one.co2_t_per_mwh or one.id in varying))
        self.usual_t_per_mwh = {unit.id: unit.co2_t_per_mwh or 0.0 for unit in units}
        self._linear = {cost.resource: cost.polynomial[1] for cost in case.costs if len(cost.polynomial) > 1}

    def t_per_mwh(self, values: Values) -> dict[str, float]:
        """Return the rate of each unit that emits, given the values of an interval's series."""
        return {unit: values.get((CO2, unit), usual) for unit, usual in self.usual_t_per_mwh.items()}

    def priced_case(self, price_per_t: float) -> Case:
        """Return the case in which units pay for their emissions. Raises GridError."""
        case, costs = self._case, {cost.resource: cost for cost in self._case.costs}
        if not self.usual_t_per_mwh:
            raise GridError(case.grid.name, "co2_price", "no unit in this case emits CO2", f"give units a `{CO2}`")
        for unit, rate in self.usual_t_per_mwh.items():
            cost, per_mwh = costs.get(unit, CostRow(unit)), price_per_t * rate
            if not cost.points:
                constant, linear = (*cost.polynomial, 0.0, 0.0)[:2]
                costs[unit] = CostRow(unit, (constant, linear + per_mwh, *cost.polynomial[2:]))
            elif (CO2, unit) in case.table.columns:
                problem = f"{CO2} of {unit} varies, but the unit has a piecewise cost"
                raise GridError(case.grid.name, "co2_price", problem, "give it a polynomial cost, or a constant rate")
            else:
                costs[unit] = CostRow(unit, points=tuple((mw, per_h + mw * per_mwh) for mw, per_h in cost.points))
        series = Series(case.table.times, self.priced_values(case.table.columns, price_per_t))
        return replace(case, costs=tuple(costs.values()), series=series)

    def priced_values(self, values: Mapping[Key, _Value], price_per_t: float) -> Mapping[Key, _Value]:
        """Return the series of `priced_case`, given those of the case, or their values in an interval."""
        costs: dict[Key, _Value] = {
            (_MARGINAL, unit): values.get((_MARGINAL, unit), self._linear.get(unit, 0.0))  # type: ignore[misc]
            + price_per_t * values.get((CO2, unit), usual)
            for unit, usual in self.usual_t_per_mwh.items()
            if (_MARGINAL, unit) in values or (CO2, unit) in values
        }
        return {**values, **costs} if costs else values
