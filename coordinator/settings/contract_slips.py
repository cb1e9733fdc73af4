"""Finds slips in the plain numbers of `pays`, such as hours and shares, which no check of units can show.

The reader of contract files calls it. Each check raises ValueError with a remedy.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from fractions import Fraction

from coordinator.extensions.contracts.formula import COMPARED, Term
from coordinator.extensions.contracts.pays import DRAWN, WITHOUT_PERIOD, Compiled, Quantities, counts_periods
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import PPM, Terms
from coordinator.settings.codes import CONTRACT_FACTOR, CONTRACT_VALUE_UNCLEAR
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.quantities import PLAIN, read_quantity

_CALENDAR = {"minute": range(60), "hour": range(24), "weekday": range(1, 8), "day": range(1, 32), "month": range(1, 13)}
_SCALED = ("injected_wh", "withdrawn_wh", "scheduled_wh", "available_wh", DRAWN, "billed")
"""A formula sees only the covered share of these facts."""
_LEAST_DOUBTED_FACTOR = 2
"""A smaller number, such as 1.05 for losses, is rarely meant as a percentage."""

_Numbers = Mapping[str, Fraction]


def check_draft(pays: str, quantities: Quantities) -> None:
    """Refuse a whole number where a template has a unit. Such a number comes from a draft with `formula`."""
    template = next((template for template in TEMPLATES.values() if template.pays == pays), None)
    if template is None:
        return
    for name, text in quantities:
        sample = template.quantities.get(name, "")
        if " " in sample and re.fullmatch(r"-?[1-9][0-9_]*", text):
            remedy = f"write it like `{sample}`, which a draft with `formula` gave as {template.values[name]}"
            raise ValueError(f"values.{name}: {text:.30} has no unit; {remedy}")


def check_numbers(terms: Terms, whole: Term) -> None:
    """Refuse impossible times, a percentage without its sign, and a share that would count twice."""
    numbers = {part.token: Fraction(part.token) for part in _parts(whole) if part.token[0].isdigit()}
    for name, text in terms.quantities:
        quantity = read_quantity(text, terms.currency)
        if quantity.dimension == PLAIN:
            numbers[name] = quantity.amount
    for part in _parts(whole):
        if part.token in ("*", "/"):
            _check_percentages(part, terms, numbers)
            _check_share(part, terms, numbers)
        elif part.token in (*COMPARED, "&&", "||"):
            _check_times(part, numbers)


def unclear_values(terms: Terms, compiled: Compiled) -> Iterator[Diagnostic]:
    """Yield a doubt for each value that passes the check of units, but is seldom meant as it is written."""
    for name, text in terms.quantities:
        value = read_quantity(text, terms.currency)
        if counts_periods(value.dimension, compiled.facts if value.dimension.energy else compiled.paid_facts):
            problem = f"values.{name}: each interval gets only its own small part of {text}"
            yield CONTRACT_VALUE_UNCLEAR(problem, [terms.name], f"write {name} {WITHOUT_PERIOD}")
        elif value.dimension == PLAIN and abs(value.amount) >= 1 and "%" not in text and _scales(name, compiled.term):
            remedy = f"write `{text} %`, or `{float(100 * value.amount):.15g} %` if you mean this factor"
            if abs(value.amount) < _LEAST_DOUBTED_FACTOR:
                meaning = f"values.{name}: {text} counts as a factor, which is {float(100 * value.amount):.15g} %"
                yield CONTRACT_FACTOR(meaning, [terms.name])
            else:
                yield CONTRACT_VALUE_UNCLEAR(f"values.{name}: {text} is a factor without a unit", [terms.name], remedy)


def _scales(name: str, term: Term) -> bool:
    """Return whether a value counts outside conditions, and not as a date, as it does in `year - first_year`."""
    operands = term.operands[1:] if term.token == "?" else term.operands
    is_date = term.token != "*" and any(Term(fact) in operands for fact in ("year", *_CALENDAR))
    return term.token == name or (not is_date and any(_scales(name, operand) for operand in operands))


def _parts(term: Term) -> Iterator[Term]:
    for operand in term.operands:
        yield from _parts(operand)
    yield term


def _joined(term: Term, operator: str) -> list[Term]:
    """Return the operands of a row of equal operators, such as the factors of a product."""
    if term.token != operator:
        return [term]
    return [part for operand in term.operands for part in _joined(operand, operator)]


def _check_percentages(product: Term, terms: Terms, numbers: _Numbers) -> None:
    """Refuse a factor such as `(1 + vat)` with `vat: 19`."""
    for operator, operands in product.operands:
        if operator in ("+", "-") and operands[0] == Term("1"):
            for name, text in terms.quantities:
                if Term(name) in operands and numbers.get(name, 0) >= 1 and "%" not in text:
                    meaning = f"{text} means {float(100 * numbers[name]):g} %"
                    raise ValueError(f"values.{name}: {meaning}; write the percentage with its sign, as in `{text} %`")


def _check_share(product: Term, terms: Terms, numbers: _Numbers) -> None:
    factors = [factor.token for factor in _joined(product, "*")]
    if 0 < terms.covers_ppm < PPM and any(fact in factors for fact in _SCALED):
        for factor in factors:
            if numbers.get(factor) == Fraction(terms.covers_ppm, PPM):
                raise ValueError(f"pays: covers_percent already takes this share of the energy; remove {factor}")


def _check_times(condition: Term, numbers: _Numbers) -> None:
    is_either = condition.token == "||"
    comparisons = _joined(condition, "||" if is_either else "&&")
    for fact, possible in _CALENDAR.items():
        matches = [times for part in comparisons if (times := _matching(part, fact, numbers)) is not None]
        if not matches:
            continue
        if is_either and set[int]().union(*matches) == set(possible):
            raise ValueError(f"pays: the condition holds for every {fact}; join the limits of a period with &&")
        if not is_either and not set(possible).intersection(*matches):
            remedy = f"count from {possible[0]}{' (Monday)' if fact == 'weekday' else ''} to {possible[-1]}"
            if matches[1:]:
                remedy = "join the parts of a period with ||, as in `(hour >= 22 || hour < 6)`"
            raise ValueError(f"pays: the condition holds for no {fact}; {remedy}")


def _matching(comparison: Term, fact: str, numbers: _Numbers) -> set[int] | None:
    """Return the values of a fact that pass its comparison with a number, or None for any other term."""
    operator, operands = comparison
    limit = next((numbers[operand.token] for operand in operands if operand.token in numbers), None)
    if operator not in COMPARED or Term(fact) not in operands or limit is None:
        return None
    if limit.denominator != 1:
        remedy = "for 6:30, write `hour + minute / 60 >= 6.5`"
        raise ValueError(f"pays: {fact} is a whole number, unlike {float(limit):g}; {remedy}")
    is_fact_first = operands[0] == Term(fact)
    compare = COMPARED[operator]
    return {time for time in _CALENDAR[fact] if (compare(time, limit) if is_fact_first else compare(limit, time))}
