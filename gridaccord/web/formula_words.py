"""A tariff's formula in words, for the customer's page. Each invoice shows the same formula with its values."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from coordinator.extensions.contracts.formula import FormulaError, Term
from coordinator.extensions.retail.counting import CHARGED, names_of
from coordinator.extensions.retail.tariffs import Component, Formula, Unit
from gridaccord.retail.invoices.formulas import term_of

_FACTS = {
    "withdrawn_wh": "your electricity from the grid",
    "injected_wh": "your surplus to the grid",
    "used_wh": "the electricity that you use",
    "all_withdrawn_wh": "your electricity from the grid at all times",
    "all_injected_wh": "your surplus to the grid at all times",
    "peak_w": "your highest power",
    "three_peaks_w": "the mean of your highest hours on three days",
    "days": "the supplied days",
    "months": "the supplied part of the month",
    "month": "the month's number",
    "year": "the year",
    "is_last": "the mark of your last month in this tariff",
    CHARGED: "the sum of the amounts above",
}
_OF_LINE = (
    "“{}”",
    "the previous “{}”",
    "the highest “{}” of twelve months",
    "the mean “{}” of twelve months",
    "the amount of “{}”",
)
_BEFORE = {"min": "the lower of", "max": "the higher of", "abs": "the size of", "-": "minus", "!": "not"}
_BETWEEN = (
    {"||": "or"},
    {"&&": "and"},
    {"<": "is below", "<=": "is at most", ">": "is above", ">=": "is at least", "==": "is", "!=": "is not"},
    {"+": "plus", "-": "less"},
    {"*": "times", "/": "divided by", "%": "modulo"},
)
"""The operators, from the weakest to the strongest."""


def formula_in_words(formula: Formula, components: Iterable[Component]) -> str:
    words = dict(_FACTS)
    for component in (component for component in components if component.known_as):
        names = names_of(component.known_as, Unit.of(component.item))
        words |= {name: text.format(component.name) for name, text in zip(names, _OF_LINE, strict=True)}
    try:
        return _phrase(term_of(formula.typed, dict(formula.reads)), words)
    except FormulaError:
        return formula.compiled  # Another program may have sent any text with it.


def _phrase(term: Term, words: Mapping[str, str], least_strength: int = -1) -> str:
    """Return a term in words. It gets brackets if it binds more weakly than its place demands."""
    token, operands = term
    if not operands:
        return words.get(token, token)
    strength = -1
    if token == "?":
        condition, yes, no = operands
        text = f"{_phrase(yes, words, 0)} if {_phrase(condition, words, 0)}, otherwise {_phrase(no, words)}"
    elif token.isalpha() or len(operands) == 1:
        text = f"{_BEFORE[token]} {' and '.join(_phrase(operand, words, len(_BETWEEN)) for operand in operands)}"
    else:
        strength = next(place for place, operators in enumerate(_BETWEEN) if token in operators)
        left, right = operands
        text = f"{_phrase(left, words, strength)} {_BETWEEN[strength][token]} {_phrase(right, words, strength + 1)}"
    return f"({text})" if strength < least_strength else text
