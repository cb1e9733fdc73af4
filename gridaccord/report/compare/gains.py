"""The gains and savings of variants as tables of texts, and whether two variants have gains at all."""

from __future__ import annotations

from collections.abc import Sequence
from math import ceil, floor, isclose, log10

from gridaccord.figures.gains import GROUPS, Gains, RegionTotals

_ROUNDING_SHARE = 1e-6
_WITH_CENTS = 100


def has_surpluses(regions: RegionTotals) -> bool:
    return bool(regions) and all(totals.get(key) is not None for totals in regions.values() for key in GROUPS.values())


def regions_with_other_loads(base: RegionTotals, variant: RegionTotals) -> list[str]:
    return [
        region
        for region, totals in base.items()
        if not isclose(totals["wanted_mwh"] or 0.0, variant[region]["wanted_mwh"] or 0.0, rel_tol=_ROUNDING_SHARE)
    ]


def gain_rows(by_region: Gains, error: float = 0.0) -> list[list[str]]:
    """Return a table of texts: the headings, a row for each region, and the sums. `error` limits the digits."""
    digits = min(digits_within(error), 0)
    amounts = [(region, [*of_groups.values()]) for region, of_groups in by_region.items()]
    amounts.append(("all regions", [sum(of_groups[group] for of_groups in by_region.values()) for group in GROUPS]))
    return [
        ["region", *(group.replace("_", " ") for group in GROUPS), "together"],
        *([name, *(_signed(round(gain, digits)) for gain in (*row, sum(row)))] for name, row in amounts),
    ]


def _signed(amount: float) -> str:
    return f"{amount:+,.0f}" if amount else "0"


def digits_within(error: float) -> int:
    """Return the decimal place of an error's second digit, as `round` counts it. No amount has more than cents."""
    return min(1 - floor(log10(error)), 2) if error > 0 else 2


def rounded(amount: float, error: float) -> tuple[str, str]:
    """Return an amount and its error. The error is rounded up to two digits, and the amount ends at the same place."""
    digits = min(digits_within(error), 2 if max(abs(amount), error) < _WITH_CENTS else 0)
    decimals = max(digits, 0)
    return f"{round(amount, digits):z,.{decimals}f}", f"{ceil(error * 10**digits) / 10**digits:,.{decimals}f}"


def with_error(amount: float, error: float | None, currency: str) -> str:
    """Return an amount of money and its error."""
    shown, shown_error = rounded(amount, error or 0.0)
    return f"{shown} {currency}, with an unknown error" if error is None else f"{shown} ± {shown_error} {currency}"


def aligned(rows: Sequence[Sequence[str]], text_columns: int) -> list[str]:
    """Return a line for each row. The first columns are texts, and the others numbers."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [
        "  ".join(
            f"{cell:{'<' if place < text_columns else '>'}{widths[place]}}" for place, cell in enumerate(row)
        ).rstrip()
        for row in rows
    ]
