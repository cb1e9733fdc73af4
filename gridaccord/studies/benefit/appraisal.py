"""Discounts the benefit and the costs of a project over its life."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from typing import Annotated

from pydantic import Field

from gridaccord.studies.adequacy.inputs import LONGEST_YEAR_H, SHORTEST_YEAR_H
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import Strict, validated

HOURS_PER_YEAR = 8760


class Costs(Strict):
    """The investment is paid at once. Each year's benefit and cost count at its end, and nothing is left afterwards."""

    investment: Annotated[float, Field(gt=0, allow_inf_nan=False)]
    life_years: Annotated[int, Field(ge=1, le=200)] = 25
    discount_rate: Annotated[float, Field(ge=0, lt=1)] = 0.04
    yearly_cost: Annotated[float, Field(ge=0, allow_inf_nan=False)] = 0.0

    def present_years(self, first_years: Sequence[int] = (0,)) -> list[float]:
        """Return the present value of 1 a year in each period. The life begins with the first of these ascending years.

        A period lasts until the next period begins, and the last period until the life ends.
        """
        present = [0.0] * len(first_years)
        for age in range(self.life_years):
            present[bisect_right(first_years, first_years[0] + age) - 1] += (1 + self.discount_rate) ** -(age + 1)
        return present

    def appraisal(self, yearly_benefit: float, yearly_error: float) -> dict[str, float]:
        """Return these costs, the net present value, and the ratio of benefit to cost, with the errors of both."""
        [annuity_years] = self.present_years()
        present_cost = self.investment + annuity_years * self.yearly_cost
        return self.model_dump() | {
            "yearly_benefit": yearly_benefit,
            "net_present_value": annuity_years * yearly_benefit - present_cost,
            "net_present_value_error": annuity_years * yearly_error,
            "benefit_cost_ratio": annuity_years * yearly_benefit / present_cost,
            "benefit_cost_ratio_error": annuity_years * yearly_error / present_cost,
        }


def costs_of(
    investment: float | None, life_years: int | None, discount_rate: float | None, yearly_cost: float | None
) -> Costs | None:
    """Return the costs, or None if no argument has a value. Raises ConfigurationError."""
    keys = dict(zip(Costs.model_fields, (investment, life_years, discount_rate, yearly_cost), strict=True))
    given = {key: value for key, value in keys.items() if value is not None}
    if not given:
        return None
    if "investment" not in given:
        raise ConfigurationError(f"{next(iter(given))} needs an investment; give the cost of building the project")
    if isinstance(discount_rate, float | int) and discount_rate >= 1:
        raise ConfigurationError("discount_rate: this is a share and no percentage; give 0.04 for 4 %")
    return validated(Costs, given)


def periods_per_year(hours: float) -> float:
    """Return how often a studied period counts in a year. 52 weeks and a leap year count once."""
    return 1.0 if SHORTEST_YEAR_H <= round(hours) <= LONGEST_YEAR_H else HOURS_PER_YEAR / hours
