"""The chosen sizes as tables of texts, for the terminal and for the page of a benefit."""

from __future__ import annotations

from collections.abc import Iterator

from gridaccord.report.compare.gains import aligned
from gridaccord.screen import Section, labelled, table_section, whole
from gridaccord.studies.sizing.result import Sizing


def size_sections(sizing: Sizing) -> Iterator[Section]:
    """Yield the costs, and then the table of the candidates."""
    currency = sizing.currency
    mean = f", as the mean of {len(sizing.years)} weather years" if len(sizing.years) > 1 else ""
    figures = {
        "total cost": f"{_money(sizing.total_cost)} {currency} in {sizing.hours:,g} h{mean}",
        "of new capacity": f"{_money(sizing.investment_cost)} {currency}",
        "gap": f"{gap_text(sizing.gap)}; no sizes cost less than {_money(sizing.lower_bound)} {currency}",
    }
    yield whole(labelled(figures))
    yield table_section(aligned([row[:5] for row in size_rows(sizing)], text_columns=1))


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
    for candidate in sorted(sizing.summary()["candidates"], key=lambda candidate: -abs(candidate["cost"])):
        unit = candidate["unit"]
        rows.append(
            [
                f"{'store' if candidate['kind'] == 'energy' else candidate['kind']} {candidate['id']}",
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
