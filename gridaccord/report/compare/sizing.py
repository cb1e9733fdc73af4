"""The chosen sizes as tables of texts, for the terminal and for the page of a benefit."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Any

from gridaccord.report.compare.gains import aligned
from gridaccord.screen import Section, labelled, table_section, whole
from gridaccord.studies.sizing.result import Sizing
from gridaccord_base.grouping import grouped


def size_sections(sizing: Sizing) -> Iterator[Section]:
    """Yield the costs, and then the table of the candidates."""
    currency = sizing.currency
    mean = f", as the mean of {len(sizing.years)} weather years" if len(sizing.years) > 1 else ""
    span = f" in {sizing.hours:,g} h{mean}"
    if not sizing.periods.empty:
        last_year = sizing.periods.index[-1] + sizing.periods["years"].iloc[-1] - 1
        span = f", as the present value of {sizing.periods.index[0]} to {last_year}"
    figures = {
        "total cost": f"{_money(sizing.total_cost)} {currency}{span}",
        "of new capacity": f"{_money(sizing.investment_cost)} {currency}",
        "gap": f"{gap_text(sizing.gap)}; no sizes cost less than {_money(sizing.lower_bound)} {currency}",
    }
    yield whole(labelled(figures))
    rows = [row[:5] for row in size_rows(sizing)] if sizing.periods.empty else pathway_rows(sizing)
    yield table_section(aligned(rows, text_columns=1))
    if not sizing.alternatives.empty:
        yield table_section(aligned(alternative_rows(sizing), text_columns=1))


def pathway_rows(sizing: Sizing) -> list[list[str]]:
    """Return a column for each period. The rows have its yearly costs, and then the size of each candidate."""
    periods = sizing.periods
    rows = [["period", *map(str, periods.index)]]
    for label, column in (("operation", "operating_cost"), ("new capacity", "investment_cost")):
        rows.append([f"{label} ({sizing.currency} a year)", *map(_money, periods[column])])
    sizes = sizing.pathway["size"].to_dict()
    for candidate in _dearest_first(sizing):
        own = (sizes.get((year, candidate["id"]), 0.0) for year in periods.index)
        rows.append([_name(candidate), *(f"{_size(size)} {candidate['unit']}" for size in own)])
    return rows


def alternative_rows(sizing: Sizing) -> list[list[str]]:
    """Return the headings, and a row with the least and the most of each name."""
    rows = [["alternatives", "least", "costs more", "most", "costs more"]]
    for name, own in grouped((row["of"], row) for row in sizing.summary()["alternatives"]).items():
        units = {*sizing.candidates["unit"][[fnmatchcase(one, name) or one == name for one in sizing.candidates.index]]}
        rows.append([name])
        for row in own:
            more = (row["total_cost"] - sizing.total_cost) / (abs(sizing.total_cost) or 1.0)
            rows[-1] += (f"{_size(row['size'])} {' and '.join(sorted(units))}", f"{100 * more:z.2f} %")
    return [row for row in rows if len(row) == len(rows[0])]


def _dearest_first(sizing: Sizing) -> list[dict[str, Any]]:
    return sorted(sizing.summary()["candidates"], key=lambda candidate: -abs(candidate["cost"]))


def _name(candidate: Mapping[str, Any]) -> str:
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
    for candidate in _dearest_first(sizing):
        unit = candidate["unit"]
        rows.append(
            [
                _name(candidate),
                *(f"{_size(candidate[key])} {unit}" for key in ("existing", "size")),
                *(_money(candidate[key]) for key in ("cost", "income")),
                *(f"{_size(candidate[key])} /{unit}" for key in ("cost_per_unit", "income_per_unit")),
            ]
        )
    return rows


def gap_text(gap: float) -> str:
    return f"{round(100 * gap, 5):.2g} %" if gap >= 1e-6 else "below 0.0001 %"


def _money(amount: float) -> str:
    """No search is more exact than six digits."""
    return f"{float(f'{amount:.6g}'):z,.0f}"


def _size(value: float) -> str:
    """Three digits are enough, because a gap leaves more doubt than that."""
    return f"{value:z,.0f}" if abs(value) >= 100 else f"{round(value, 3):z.3g}"
