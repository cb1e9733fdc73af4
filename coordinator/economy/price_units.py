"""Finds the prices of a formula that lack their unit, for the warnings about a contract.

A formula's result is money. So are all parts of a sum, one factor of a product, and whatever is compared with a price.
Such a constant counts in micro-units per MWh if the formula divides it by a million, or compares it with a price.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from coordinator.economy.formula import Term, parse
from coordinator.economy.terms import DAY_FACTS, FACTS
from coordinator.market.offers import CENT_MICRO

_MONEY_FACTS = frozenset(fact for fact in FACTS if fact == "billed" or fact.endswith("price"))
_PER_MILLION = ("1000000", "3600000000")
_COMPARISONS = ("<", "<=", ">", ">=", "==", "!=")
_NAME_OF_PRICE = re.compile("price|strike|fee|premium|penalty|per_mw")
_NAME_OF_QUANTITY = re.compile(r"(?!.*per_).*_([km]?wh?|s|ppm|percent)")

_Money = dict[str, bool]
"""The names and numbers that make a term money, and whether each is divided by a million."""


def prices_below_a_cent(formula: str, values: Mapping[str, int]) -> dict[str, int]:
    """Return the named values and the plain numbers that act as prices below a cent. Raises FormulaError."""
    whole = parse(formula, (*FACTS, *DAY_FACTS, *values))
    prices = {token for token, is_divided in _money(whole, values).items() if is_divided}
    prices.update(_compared_with_prices(whole, values))
    amounts = {token: _amount(token, values) for token in sorted(prices)}
    return {token: amount for token, amount in amounts.items() if 0 < abs(amount) < CENT_MICRO}


def _amount(token: str, values: Mapping[str, int]) -> int:
    return int(token) if token.isdigit() else values.get(token, 0)


def _money(term: Term, values: Mapping[str, int]) -> _Money:
    """Return what makes a term money. The result is empty for a quantity, such as an energy."""
    token, operands = term
    if not operands:
        is_value = token in values and not _NAME_OF_QUANTITY.fullmatch(token)
        return {token: False} if is_value or token.isdigit() or token in _MONEY_FACTS else {}
    parts = [_money(operand, values) for operand in (operands[1:] if token == "?" else operands)]
    if token == "*":
        return max(parts, key=lambda part: _likeness(part, values))
    if token in ("/", "%"):
        return dict.fromkeys(parts[0], True) if operands[1].token in _PER_MILLION else parts[0]
    is_certain = any(any(part.values()) or _MONEY_FACTS & part.keys() for part in parts)
    if not (is_certain or all(parts)):
        return {}
    return {name: any(part.get(name) for part in parts) for money in parts for name in money}


def _likeness(factor: _Money, values: Mapping[str, int]) -> tuple[int, ...]:
    """Return a rank that is highest for the factor that is most likely the price."""
    largest = max((abs(_amount(token, values)) for token in factor), default=-1)
    return (
        not _MONEY_FACTS.isdisjoint(factor),
        any(map(_NAME_OF_PRICE.search, factor)),
        largest >= CENT_MICRO,
        bool(factor) and factor.keys() <= values.keys(),
        largest,
    )


def _compared_with_prices(term: Term, values: Mapping[str, int]) -> Iterator[str]:
    if term.token in _COMPARISONS and all(side.token != "/" for side in term.operands):
        tokens = {token for side in term.operands for token in _money(side, values)}
        if tokens & (_MONEY_FACTS - {"billed"}):
            yield from tokens
    for operand in term.operands:
        yield from _compared_with_prices(operand, values)
