"""The page of a search for sizes: its map, its periods, the benefit of each project, and who gains."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from math import ceil
from pathlib import Path

from coordinator.ledger.storage.files import replace_file
from gridaccord.inputs.variants.pathways import PlanPeriod, SizeRule
from gridaccord.report.compare.gains import digits_within, gain_rows
from gridaccord.report.compare.sizing import (
    NO_FIGURE,
    RoundedCosts,
    alternative_rows,
    candidate_name,
    capacity_rows,
    dearest_first,
    money_text,
    period_unit,
    place_text,
    size_figures,
    size_text,
    span_text,
)
from gridaccord.report.diagnostics import page_diagnostics
from gridaccord.report.figures import Json
from gridaccord.report.network import drawing
from gridaccord.report.page import filled
from gridaccord.scenario.scenario import Scenario
from gridaccord.studies.benefit.assets import action_of
from gridaccord.studies.benefit.result import Benefit
from gridaccord.studies.sizing.choosing import period_scenario
from gridaccord.studies.sizing.projects import MOST_VALUED
from gridaccord.studies.sizing.result import Sizing
from gridaccord_base.grouping import grouped
from gridaccord_base.release import VERSION

PAGE = "plan.html"
_ACTIONS = {"add": "is added", "change": "is changed", "remove": "is retired"}
_REASONS = {
    "not_asked": "The search was interrupted, and `--resume` completes it",
    "count": f"Only the {MOST_VALUED} dearest projects are taken out",
    "time": "The time that `sizing_time_s` allows was over",
    "fixed_line": "The search cannot take out a new line whose reactance is in the grid of every plan",
    "no_dispatch": "The solver found no dispatch without the project",
}


def write_plan(sizing: Sizing, folder: Path, benefit: Benefit | None = None) -> None:
    """Write the page. It shows who gains if the `benefit` of these sizes was simulated."""
    costs = RoundedCosts.of(sizing)
    document = {
        "study": sizing.name,
        "release": VERSION,
        "currency": sizing.currency,
        "intervals": [],
        "mix": {},
        "span": span_text(sizing),
        "period_unit": period_unit(sizing),
        "sizing": sizing.summary(),
        **size_figures(sizing),
        "network": _network(sizing),
        "stages": [*_stages(sizing)],
        "project_rows": _project_rows(sizing, costs),
        "left_out": _left_out(sizing),
        "penalties": [*_penalties(sizing, costs)],
        "period_rows": _period_rows(sizing, costs),
        "capacity_rows": capacity_rows(sizing),
        "alternative_rows": [] if sizing.alternatives.empty else alternative_rows(sizing),
        "within": sizing.stated.alternatives.within if sizing.stated and sizing.stated.alternatives else None,
        "notes": [*_notes(sizing)],
        **_gains(sizing, benefit),
        **page_diagnostics((benefit or sizing).diagnostics),
    }
    replace_file(folder / PAGE, filled("gridaccord.report.compare", "plan.html", document).encode())


def _network(sizing: Sizing) -> Json:
    buses = sizing.grid_map.buses
    coordinates = {
        bus.id: (bus.latitude_deg, bus.longitude_deg)
        for bus in buses
        if bus.latitude_deg is not None and bus.longitude_deg is not None
    }
    branches = [{"from_bus": start, "to_bus": end, "id": None} for start, end in sizing.grid_map.corridors]
    for project in sizing.projects:
        branches += ({"from_bus": project.buses[0], "to_bus": end, "id": project.id} for end in project.buses[1:])
    return drawing([bus.id for bus in buses], branches, coordinates)


def _stages(sizing: Sizing) -> Iterator[Json]:
    """Yield each period with the size that each candidate has beyond its existing one. The dearest come first."""
    tables = {
        str(year): sizing.pathway[sizing.pathway.index.isin([year], 0)].droplevel(0) for year in sizing.periods.index
    }
    projects = {project.id: project for project in sizing.projects}
    candidates = dearest_first(sizing)
    for name, table in (tables or {"": sizing.candidates}).items():
        added = (table["size"] - table["existing"]).round(6).to_dict()
        rows = [
            {key: candidate[key] for key in ("id", "kind", "unit")}
            | {"name": candidate_name(candidate), "buses": projects[candidate["id"]].buses}
            | {"added": added[candidate["id"]], "text": _added_text(added[candidate["id"]], candidate["unit"])}
            for candidate in candidates
            if candidate["id"] in added
        ]
        yield {"name": name, "projects": rows}


def _added_text(added: float, unit: str) -> str:
    return f"{'+' * (added > 0)}{size_text(added)} {unit}"


def _project_rows(sizing: Sizing, costs: RoundedCosts) -> list[list[str]]:
    """Return the headings, and a row for each chosen project. Its size is its largest change in any period."""
    money = (f"{name} ({sizing.currency})" for name in ("benefit", "error", "cost", "net benefit"))
    rows = [["project", *money, "change", "place", "avoided shortage (MWh)"]]
    projects = {project.id: project for project in sizing.projects}
    sizes = sizing.candidates if sizing.pathway.empty else sizing.pathway.droplevel(0)
    changes = grouped((sizes["size"] - sizes["existing"]).items())
    for candidate in dearest_first(sizing):
        project = projects[candidate["id"]]
        if not project.is_chosen:
            continue
        cost = costs.candidates[project.id]
        change = _added_text(max(changes[project.id], key=abs), candidate["unit"])
        figures = [NO_FIGURE, NO_FIGURE, money_text(cost), NO_FIGURE]
        shed = NO_FIGURE
        if project.benefit is not None:
            benefit = costs.rounded(project.benefit)
            error = _error(project.benefit_error or 0.0, costs.step)
            shed = size_text(round(project.avoided_shed_mwh or 0.0, 2))
            figures = [money_text(benefit), f"± {money_text(error)}", money_text(cost), money_text(benefit - cost)]
        rows.append([candidate_name(candidate), *figures, change, place_text(project), shed])
    return rows


def _error(gap: float, step: float) -> float:
    """Return the gap in money and the error of rounding together, rounded up to two digits."""
    error = gap + step / 2
    unit = max(step, 10.0 ** -digits_within(error))
    return ceil(error / unit) * unit


def _left_out(sizing: Sizing) -> list[list[str]]:
    by_reason = grouped((project.left_out, project.id) for project in sizing.projects if project.left_out)
    return [[_REASONS[reason], ", ".join(names)] for reason, names in by_reason.items()]


def _penalties(sizing: Sizing, costs: RoundedCosts) -> Iterator[str]:
    for project in sizing.projects:
        if (penalty := costs.rounded(project.avoided_penalty or 0.0)) > 0:
            amount = f"{money_text(penalty)} {sizing.currency}"
            yield f"Without {project.id}, the market breaks a limit. The penalty for that is {amount} of its benefit."


def _period_rows(sizing: Sizing, costs: RoundedCosts) -> list[list[str]]:
    if sizing.periods.empty:
        return []
    rows = [["period", "operation", "new capacity", "together", "weight", "present value"]]
    for period, (operation, investment, value) in zip(sizing.summary()["periods"], costs.periods, strict=True):
        years = f"{period['period']} to {period['period'] + period['years'] - 1}"
        yearly = map(money_text, (operation, investment, operation + investment))
        rows.append([years, *yearly, f"{period['weight']:.6g}", money_text(value)])
    return [*rows, ["all periods", "", "", "", "", money_text(costs.total)]]


def _gains(sizing: Sizing, benefit: Benefit | None) -> Mapping[str, object]:
    if benefit:
        by_region = benefit.summary()["regions"]
        return {"regions": [*by_region], "gains": by_region, "gain_rows": gain_rows(by_region, benefit.benefit_error)}
    remedy = "To add them to this page, repeat the study with `--benefit --resume`."
    if sizing.scenarios:
        remedy = f"For one period, study `{period_scenario('YEAR')}` with `--benefit`."
    return {"regions": [], "no_gains": f"The gains need a simulated market without and with the projects. {remedy}"}


def _notes(sizing: Sizing) -> Iterator[str]:
    if not (stated := sizing.stated):
        return
    if stated.periods:
        yield f"Each year is discounted to {stated.periods[0].year} at {100 * stated.discount_rate:g} %."
        if not stated.foresight:
            yield "Each period builds what is best for itself. The lower bound takes earlier choices as given."
    yield from _drivers(stated)
    if len(years := sizing.years) > max(len(sizing.periods), 1):
        yield f"The weather years are {', '.join(years.index)}."
    yield from (_rule_text(rule, sizing.currency) for rule in stated.rules)
    yield "The errors hold for these inputs. They do not cover other weather, demand, costs or fuel prices."


def _drivers(stated: Scenario) -> Iterator[str]:
    """Yield what the scenario states about demand, CO2 and the candidates' years. A plan depends most on these."""
    currency = stated.market.asset
    if facts := [*_market_facts(stated, currency)]:
        yield f"{'At first' if stated.periods else 'In this plan'}, {'; '.join(facts)}."
    for period in stated.periods:
        facts = [*_market_facts(period, currency)]
        costs = period.yearly_costs_per_mw.items()
        facts += (f"each new MW of {name} costs {cost:,.12g} {currency} a year" for name, cost in costs)
        facts += (f"{change.kind} {change.id} {_ACTIONS[action_of(change)]}" for change in period.changes)
        if facts:
            yield f"From {period.year} on, {'; '.join(facts)}."
    for entry in stated.candidates:
        facts = [f"can grow from {entry.first_year} on"] if entry.first_year else []
        facts += [f"keeps new capacity for {entry.lifetime_years:g} years"] if entry.lifetime_years else []
        if facts:
            yield f"The candidate {entry.id} {' and '.join(facts)}."


def _market_facts(keys: Scenario | PlanPeriod, currency: str) -> Iterator[str]:
    if keys.demand_factor is not None and (keys.demand_factor != 1 or isinstance(keys, PlanPeriod)):
        yield f"demand is {keys.demand_factor:g} times that of the case"
    if keys.co2_limit_t is not None:
        yield f"CO2 is limited to {keys.co2_limit_t:,.12g} t"
    if keys.co2_price is not None and (keys.co2_price or isinstance(keys, PlanPeriod)):
        yield f"CO2 costs {keys.co2_price:,.12g} {currency}/t"


def _rule_text(rule: SizeRule, currency: str) -> str:
    name = f"Rule {rule.name}" if rule.name else "Rule"
    if rule.one_of:
        return f"{name}: at most one of {', '.join(rule.one_of)} may grow."
    limits = (("at least", rule.at_least), ("at most", rule.at_most))
    limit = " and ".join(f"{word} {value:,.12g}" for word, value in limits if value is not None)
    when = f" in {', '.join(map(str, rule.years))}" * bool(rule.years)
    if rule.sizes:
        terms = " + ".join(f"{factor:g} * {pattern}" for pattern, factor in rule.sizes.items())
        return f"{name}: the sum of sizes {terms} is {limit}{when}."
    return f"{name}: the yearly cost of {', '.join(rule.cost_of or ())} is {limit} {currency}{when}."
