"""The values that a tariff's formulas read, and the text that shows a customer how a result came about.

A formula is evaluated once for each meter and calendar month, in the order of its tariff. `pricing` divides the result
among the component's lines. Earlier months count by their valid invoices, so a correction reaches the later ones.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from coordinator.extensions.retail.records import Item, Line
from coordinator.extensions.retail.tariffs import Formula, Unit
from coordinator.ledger.formats.codec import Int64, Record, Uint32
from gridaccord_base.grouping import grouped

MEASURED = {
    **dict.fromkeys(("withdrawn_wh", "injected_wh", "used_wh", "all_withdrawn_wh", "all_injected_wh"), Unit.WH),
    **dict.fromkeys(("peak_w", "three_peaks_w"), Unit.W),
    **dict.fromkeys(("days", "month", "year", "is_last"), Unit.COUNT),
    "months": Unit.PPM,
}
CHARGED = "charged"
REMEMBERED_MONTHS = 12
_DECIMALS = {Unit.WH: 3, Unit.W: 3, Unit.MICRO: 6, Unit.PPM: 6, Unit.COUNT: 0}
_NAME_OR_SIGN = re.compile(r"[A-Za-z_]\w*|[,*]")
_SIGNS = {",": ";", "*": "\N{MULTIPLICATION SIGN}"}
"""Many languages write a decimal comma, so a semicolon separates arguments."""


@dataclass(frozen=True, slots=True)
class Facts(Record):
    """The `MEASURED` values that each component of a tariff reads, for one meter. `month` is a place in the period."""

    meter: str
    tariff: str
    month: Uint32
    by_component: tuple[tuple[Int64, ...], ...]


def measured_names(formula: Formula | None) -> list[str]:
    return [name for name, _ in formula.reads if name in MEASURED] if formula else []


def reads_earlier_months(formula: Formula | None) -> bool:
    return formula is not None and any(name.startswith(("last_", "max_", "mean_")) for name, _ in formula.reads)


def month_number(month: str) -> int:
    """Return the number of months from the year 0 to a month such as 2030-01."""
    return 12 * int(month[:4]) + int(month[5:]) - 1


def names_of(known_as: str, unit: Unit) -> dict[str, Unit]:
    """Return the names by which formulas read a component. `Results.values` has the same order."""
    of_result = (known_as, f"last_{known_as}", f"max_{known_as}", f"mean_{known_as}")
    return dict.fromkeys(of_result, unit) | {f"{known_as}_amount": Unit.MICRO}


def result_of(lines: Sequence[Line]) -> int:
    """Return the energy, the power or else the amount of one component's lines in a month."""
    if lines and lines[0].item is Item.PEAK:
        return max(line.quantity for line in lines)
    return sum(line.quantity if line.item.is_energy else line.amount for line in lines)


class Results:
    """The named lines of a customer, in the order of time. A name outlasts a change of the meter's tariff."""

    def __init__(self) -> None:
        self._named = defaultdict[tuple[str, str, Unit], dict[tuple[int, str], list[Line]]](dict)

    def add(self, lines: Sequence[Line]) -> None:
        for line in lines:
            if line.known_as:
                months = self._named[line.meter, line.known_as, Unit.of(line.item)]
                months.setdefault((line.month_number, line.terms), []).append(line)

    def values(self, formula: Formula, facts: Facts, month: int) -> Iterator[tuple[tuple[str, Unit], int]]:
        """Yield the names of the lines that a formula reads, with units and values, in this `month_number`."""
        for (meter, known_as, unit), months in self._named.items():
            names = names_of(known_as, unit).items()
            if meter != facts.meter or names.isdisjoint(formula.reads):
                continue
            present = month, facts.tariff
            results = {key: result_of(lines) for key, lines in months.items() if month - key[0] <= REMEMBERED_MONTHS}
            earlier = [result for key, result in results.items() if key != present] or [0]
            # A month counts once, also if the meter has had two tariffs in it.
            whole = grouped((number, line) for (number, _), lines in months.items() for line in lines)
            year = [result_of(lines) for number, lines in whole.items() if month - number < REMEMBERED_MONTHS] or [0]
            amount = sum(line.amount for line in months.get(present, ()))
            values = results.get(present, 0), earlier[-1], max(year), sum(year) // len(year), amount
            yield from zip(names, values, strict=True)


def working(formula: Formula, values: Mapping[str, int], currency: str) -> str:
    """Return the typed formula with the values in the place of their names, such as `min(412.5 kWh; 300 kWh)`."""
    texts = dict(_SIGNS)
    for name, unit in formula.reads:
        whole, fraction = divmod(abs(values[name]), 10 ** _DECIMALS[unit])
        decimals = str(fraction).zfill(_DECIMALS[unit]).rstrip("0").ljust(2 if unit is Unit.MICRO else 0, "0")
        symbol = {Unit.WH: " kWh", Unit.W: " kW", Unit.MICRO: f" {currency}"}.get(unit, "")
        text = f"{whole}.{decimals}".rstrip(".") + symbol
        texts[name] = f"(-{text})" if values[name] < 0 else text
    return _NAME_OR_SIGN.sub(lambda match: texts.get(match[0], match[0]), formula.typed)


def in_proportion(total: int, weights: Sequence[int]) -> Iterator[int]:
    """Yield whole parts that add up to a total. Without any weight, the parts are equal."""
    weights = weights if sum(weights) else [1] * len(weights)
    left = sum(weights)
    for weight in weights:
        part = (total * weight + left // 2) // left if left else 0
        total -= part
        left -= weight
        yield part
