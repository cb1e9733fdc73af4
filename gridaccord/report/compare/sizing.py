"""The chosen sizes as tables of texts, for the terminal and for the pages of a plan and of its benefit."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from math import floor, log10
from typing import Any, NamedTuple

from gridaccord.report.compare.gains import aligned, apportioned
from gridaccord.screen import Section, labelled, table_section, whole
from gridaccord.studies.sizing.projects import Project
from gridaccord.studies.sizing.result import Sizing
from gridaccord_base.grouping import grouped
from topology.expansion import share_of_hours

NO_FIGURE = "\N{EN DASH}"
_MONEY_DIGITS = 6
"""No search is more exact than this."""
_SOLVER_SHARE = 1e-9
"""The solver's own rounding may have raised a lower bound by this share."""


class RoundedCosts(NamedTuple):
    """The costs of a plan in multiples of `step`. All parts add up to their total, and the bound is rounded down.

    `periods` has the yearly cost of operation and of new capacity, and the present value, of each period.
    """

    step: float
    total: float
    operation: float
    investment: float
    lower_bound: float
    candidates: Mapping[str, float]
    periods: Sequence[tuple[float, float, float]]

    @staticmethod
    def of(sizing: Sizing) -> RoundedCosts:
        costs = sizing.candidates["cost"]
        # New capacity keeps its digits beside a far larger cost of operation.
        step = _step(min(filter(None, (abs(sizing.total_cost), costs.abs().sum())), default=0.0))
        operation, investment = apportioned([sizing.operating_cost, sizing.investment_cost], step)
        total = operation + investment
        lower_bound = floor((sizing.lower_bound - _SOLVER_SHARE * abs(sizing.lower_bound)) / step) * step
        candidates = dict(zip(costs.index, apportioned(costs.tolist(), step, investment), strict=True))
        rows = sizing.periods.to_dict("records")
        yearly = [(row["operating_cost"], row["investment_cost"]) for row in rows]
        values = apportioned([row["weight"] * sum(own) for row, own in zip(rows, yearly, strict=True)], step, total)
        periods = []
        for parts, value in zip(yearly, values, strict=True):
            of_operation, of_capacity = apportioned(parts, min(step, _step(max(map(abs, parts)))))
            periods.append((of_operation, of_capacity, value))
        return RoundedCosts(step, total, operation, investment, lower_bound, candidates, periods)

    def rounded(self, amount: float) -> float:
        return round(amount / self.step) * self.step


def _step(amount: float) -> float:
    return 10.0 ** max(floor(log10(max(amount, 1.0))) + 1 - _MONEY_DIGITS, 0)


def size_sections(sizing: Sizing) -> Iterator[Section]:
    """Yield the costs, and then the table of the candidates."""
    currency = sizing.currency
    costs = RoundedCosts.of(sizing)
    figures = {
        "total cost": f"{money_text(costs.total)} {currency}{' ' if sizing.periods.empty else ', '}{span_text(sizing)}",
        "of new capacity": f"{money_text(costs.investment)} {currency}",
        "gap": f"{gap_text(sizing.gap)}; no sizes cost less than {money_text(costs.lower_bound)} {currency}",
    }
    yield whole(labelled(figures))
    rows = [row[:5] for row in size_rows(sizing)] if sizing.periods.empty else pathway_rows(sizing)
    yield table_section(aligned(rows, text_columns=1))
    if not sizing.alternatives.empty:
        yield table_section(aligned(alternative_rows(sizing), text_columns=1))


def size_figures(sizing: Sizing) -> dict[str, Any]:
    """Return the data of `sizes.js`."""
    costs = RoundedCosts.of(sizing)
    return {
        "size_rows": size_rows(sizing),
        "costs": {key: getattr(costs, key) for key in ("total", "operation", "investment", "lower_bound")},
        "unbuilt_rows": _unbuilt_rows(sizing),
        "gap": gap_text(sizing.gap),
    }


def span_text(sizing: Sizing) -> str:
    """Return the time for which the costs count."""
    if sizing.periods.empty:
        return f"in {sizing.hours:,g} h" + f", as the mean of {len(sizing.years)} weather years" * (
            len(sizing.years) > 1
        )
    last_year = sizing.periods.index[-1] + sizing.periods["years"].iloc[-1] - 1
    span = f"as the present value of {sizing.periods.index[0]} to {last_year}"
    return span if _is_year(sizing) else f"{span}, with only {sizing.hours:,g} h of each year"


def period_unit(sizing: Sizing) -> str:
    """Return the unit of a period's costs. They count only for the studied hours of a year."""
    return f"{sizing.currency} a year" if _is_year(sizing) else f"{sizing.currency} in {sizing.hours:,g} h"


def _is_year(sizing: Sizing) -> bool:
    return share_of_hours(sizing.hours) == 1


def pathway_rows(sizing: Sizing) -> list[list[str]]:
    """Return a column for each period. The rows have its costs, and then the size of each candidate."""
    headings, *capacities = capacity_rows(sizing)
    periods = RoundedCosts.of(sizing).periods
    costs = (
        [f"{label} ({period_unit(sizing)})", *(money_text(period[column]) for period in periods)]
        for column, label in enumerate(("operation", "new capacity"))
    )
    return [headings, *costs, *capacities]


def capacity_rows(sizing: Sizing) -> list[list[str]]:
    """Return the headings, and the size of each candidate in each period. Without periods, there are no rows."""
    if sizing.periods.empty:
        return []
    rows = [["period", *map(str, sizing.periods.index)]]
    sizes = sizing.pathway["size"].to_dict()
    for candidate in dearest_first(sizing):
        own = (sizes.get((year, candidate["id"]), 0.0) for year in sizing.periods.index)
        rows.append([candidate_name(candidate), *(f"{size_text(size)} {candidate['unit']}" for size in own)])
    return rows


def alternative_rows(sizing: Sizing) -> list[list[str]]:
    """Return the headings, and a row with the least and the most of each name."""
    rows = [["alternatives", "least", "costs more", "most", "costs more"]]
    for name, own in grouped((row["of"], row) for row in sizing.summary()["alternatives"]).items():
        units = {*sizing.candidates["unit"][[fnmatchcase(one, name) or one == name for one in sizing.candidates.index]]}
        rows.append([name])
        for row in own:
            more = (row["total_cost"] - sizing.total_cost) / (abs(sizing.total_cost) or 1.0)
            rows[-1] += (f"{size_text(row['size'])} {' and '.join(sorted(units))}", f"{100 * more:z.2f} %")
    return [row for row in rows if len(row) == len(rows[0])]


def dearest_first(sizing: Sizing) -> list[dict[str, Any]]:
    return sorted(sizing.summary()["candidates"], key=lambda candidate: -abs(candidate["cost"]))


def candidate_name(candidate: Mapping[str, Any]) -> str:
    return f"{'store' if candidate['kind'] == 'energy' else candidate['kind']} {candidate['id']}"


def size_rows(sizing: Sizing) -> list[list[str]]:
    """Return the headings, and a row for each candidate. Those with the highest cost come first."""
    currency = sizing.currency
    rows = [
        [
            "candidate",
            "existing",
            "size",
            f"cost ({currency})",
            f"income ({currency})",
            "cost per unit",
            "income per unit",
        ]
    ]
    costs = RoundedCosts.of(sizing)
    unbuilt = _unbuilt_lines(sizing)
    for candidate in dearest_first(sizing):
        unit = candidate["unit"]
        has_income = candidate["id"] not in unbuilt
        rows.append(
            [
                candidate_name(candidate),
                *(f"{size_text(candidate[key])} {unit}" for key in ("existing", "size")),
                money_text(costs.candidates[candidate["id"]]),
                money_text(costs.rounded(candidate["income"])) if has_income else NO_FIGURE,
                f"{size_text(candidate['cost_per_unit'])} /{unit}",
                f"{size_text(candidate['income_per_unit'])} /{unit}" if has_income else NO_FIGURE,
            ]
        )
    return rows


def _unbuilt_lines(sizing: Sizing) -> dict[str, Project]:
    """The price difference across such a line or link is no income: building it would change the prices."""
    kinds = sizing.candidates["kind"]
    return {one.id: one for one in sizing.projects if not one.is_chosen and kinds[one.id] in ("line", "link")}


def _unbuilt_rows(sizing: Sizing) -> list[list[str]]:
    """Return the headings, and the yearly cost of the smallest step of each unbuilt line or link."""
    rows = [["candidate", "ends", "smallest step", f"would have to save ({sizing.currency} a year)"]]
    for name, project in _unbuilt_lines(sizing).items():
        step = f"{size_text(project.module)} MW" if project.module else "each MW"
        cost = size_text(project.yearly_cost_per_unit * (project.module or 1.0))
        rows.append([f"{sizing.candidates['kind'][name]} {name}", place_text(project), step, cost])
    return rows


def place_text(project: Project) -> str:
    return " \N{EN DASH} ".join(project.buses)


def gap_text(gap: float) -> str:
    return f"{round(100 * gap, 5):.2g} %" if gap >= 1e-6 else "below 0.0001 %"


def money_text(amount: float) -> str:
    return f"{amount:z,.0f}"


def size_text(value: float) -> str:
    """Three digits are enough, because a gap leaves more doubt than that."""
    return f"{value:z,.0f}" if abs(value) >= 100 else f"{round(value, 3):z.3g}"
