"""Compiles a component's `counts` or `pays` with the contracts' compiler. Numbers carry their units in the text."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from fractions import Fraction
from functools import lru_cache

from coordinator.extensions.contracts.formula import LENGTH_MAX, FormulaError, Part, Term, check_formula, is_name
from coordinator.extensions.contracts.pays import CHAIN_UNITS, Compiler, Number, PaysParser, leaves
from coordinator.extensions.contracts.ratios import Factor, Ratio, TooLongError
from coordinator.extensions.retail.counting import CHARGED, MEASURED, names_of
from coordinator.extensions.retail.tariffs import KNOWN_AS_BYTES, Component, Formula, Unit
from gridaccord_base.quantities import ENERGY, MONEY, PLAIN, POWER, Dimension, read_quantity

_STATED = re.compile(r"(?<![\w.])\d+(?:\.\d+)? ?(?:%|(?!(?i:and|or)\b)(?:[^\W\d_]|[€£$¢])+(?:/[^\W\d_]+\b)*)")
_FACTS = MEASURED | {CHARGED: Unit.MICRO}
_TAKEN = re.compile(r"min|max|abs|and|or|ct|(last|max|mean)_.*|.*_amount")
_DIMENSIONS = {Unit.WH: ENERGY, Unit.W: POWER, Unit.MICRO: MONEY, Unit.PPM: PLAIN, Unit.COUNT: PLAIN}
_WITH_UNITS = "write each number with its unit, as in `300 kWh * months`, `2.5 kW`, `25 ct/kWh` or `80 %`"


def checked_known_as(name: str) -> str:
    if not is_name(name) or len(name) > KNOWN_AS_BYTES or name in _FACTS or _TAKEN.fullmatch(name):
        raise ValueError(f"{name!r:.40} is taken or is no name; use up to {KNOWN_AS_BYTES} small letters, such as bank")
    return name


def currencies_of(typed: str) -> set[str]:
    return {read_quantity(stated).currency for stated in _STATED.findall(typed)} - {""}


def term_of(typed: str, names: Iterable[str]) -> Term:
    """Return the tree of a typed formula. Raises FormulaError."""
    return _Parser(typed, frozenset(names)).whole().term


def formula_at(typed: str, place: int, components: Sequence[Component]) -> Formula:
    """Return the formula of one of a tariff's components. Raises ValueError."""
    units = dict(_FACTS)
    for component in components:
        units |= names_of(component.known_as, Unit.of(component.item)) if component.known_as else {}
    reader = components[place]
    formula = _compiled(typed, Unit.of(reader.item), tuple(units.items()))
    for later in components[place:]:
        if later.known_as and later.from_s < reader.until_s and reader.from_s < later.until_s:
            last = f"last_{later.known_as}"
            for name, _ in formula.reads:
                if name != last and name in names_of(later.known_as, Unit.of(later.item)):
                    raise FormulaError(f"{name} is not known yet; read it below {later.name!r}, or read {last}")
    return formula


@lru_cache(maxsize=1024)
def _compiled(typed: str, wanted: Unit, units: tuple[tuple[str, Unit], ...]) -> Formula:
    if len(typed.encode(errors="replace")) > LENGTH_MAX:
        raise FormulaError(f"it has over {LENGTH_MAX:,} characters; give a part its own component with `as`")
    if comma := re.search(r"\b\d+,\d+", typed):
        raise FormulaError(f"{comma[0]:.20} is ambiguous; write a number like 1250.5, and a space after a comma")
    term = term_of(typed, dict(units))
    reads = tuple(sorted((name, unit) for name, unit in units if name in leaves(term)))
    try:
        formula = Formula(typed, _Compiler(typed, reads).result(term, wanted), reads)
    except TooLongError:
        raise FormulaError("it nests too many of min and max; give a part its own component with `as`") from None
    check_formula(formula.compiled, dict(reads))
    return formula


class _Parser(PaysParser):
    TOKEN = re.compile(rf"\s*{_STATED.pattern}|(?a:{PaysParser.TOKEN.pattern})")

    def _value(self) -> Part:
        if self._next[:1].isdigit():
            return Part(lambda _: 0, Term(self._take(self._next)))
        return super()._value()


def _size(unit: Unit) -> Fraction:
    return Fraction(1) if unit is Unit.COUNT else CHAIN_UNITS[_DIMENSIONS[unit]][-1]


class _Compiler(Compiler):
    BARE_FACTOR = _WITH_UNITS

    def __init__(self, typed: str, reads: Iterable[tuple[str, Unit]]) -> None:
        super().__init__("")
        self.named = {name: Number(Ratio(_size(unit), (Factor(name),)), _DIMENSIONS[unit]) for name, unit in reads}
        for stated in _STATED.findall(typed):
            quantity = read_quantity(stated)
            if quantity.dimension.months or re.search("/d(ays?)?$", stated):
                raise FormulaError(f"{stated} has a period; remove it, and multiply by `months` or `days`")
            self.named[stated] = Number(Ratio(quantity.amount), quantity.dimension)

    def result(self, term: Term, wanted: Unit) -> str:
        ratio, dimension = self._number(term)
        if dimension is not None and dimension != _DIMENSIONS[wanted]:
            problem = f"the result has {dimension.unit()}, but must be {_DIMENSIONS[wanted].unit()}"
            raise FormulaError(f"{problem}; {_WITH_UNITS}. `counts` gives a quantity, and `pays` an amount")
        return ratio.times(Ratio(1 / _size(wanted))).truncated()

    def _remedy(self, term: Term, dimension: Dimension, wanted: Dimension) -> str:
        return _WITH_UNITS
