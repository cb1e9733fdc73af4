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
    """Return a table of texts: the headings, a row for each region, and the sums. `error` limits the digits.

    All rows and columns add up as they are shown.
    """
    step = 10.0 ** -min(digits_within(error), 0)
    columns = [[of_groups[group] for of_groups in by_region.values()] for group in GROUPS]
    sums = apportioned([sum(column) for column in columns], step)
    shown = [[*apportioned(column, step, total), total] for column, total in zip(columns, sums, strict=True)]
    return [
        ["region", *(group.replace("_", " ") for group in GROUPS), "together"],
        *(
            [name, *map(_signed, (*row, sum(row)))]
            for name, *row in zip([*by_region, "all regions"], *shown, strict=True)
        ),
    ]


def apportioned(parts: Sequence[float], step: float, total: float | None = None) -> list[float]:
    """Round the parts to multiples of `step`, so that they add up to `total`, or else to their rounded sum.

    The parts with the largest remainders are rounded up, and all others down.
    """
    counts = [floor(part / step) for part in parts]
    missing = round((sum(parts) if total is None else total) / step) - sum(counts)
    by_remainder = sorted(range(len(parts)), key=lambda place: counts[place] - parts[place] / step)
    for place in by_remainder[: max(missing, 0)]:
        counts[place] += 1
    return [count * step for count in counts]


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
