"""Formulas of contracts: a subset of the Common Expression Language (CEL) with whole numbers only.

    withdrawn_wh * (hour >= 7 && hour < 22 ? day_price : night_price) / 1000000

A formula has numbers, names, `+ - * / %`, comparisons, `&& || !`, and `a ? b : c`. Division drops the remainder, as in
CEL: -7 / 2 is -3. There are no loops, no calls and no fractions. So a formula gives the same result on every machine,
and a short formula cannot run for long. CEL fails if an intermediate result exceeds 64 bits; here only the final
result must fit.

The text is checked once and becomes a Python function, because a chain evaluates thousands of formulas per interval.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import lru_cache
from itertools import accumulate
from types import CodeType
from typing import NoReturn

from coordinator.ledger.formats.codec import INT64_MAX, INT64_MIN
from gridaccord_base.errors import GridAccordError

LENGTH_MAX = 1_000
_DEPTH_MAX = 32
_OPERATIONS_MAX = 100
"""Maximum nesting depth of operations. For example, `1 + 2 + 3` becomes `((1 + 2) + 3)`, which has depth 2.

The limit is needed because Python cannot compile more than 200 nested parentheses.
"""
_TOKEN = re.compile(r"\s*(?:(\d+)|([A-Za-z_]\w*)|(\|\||&&|[<>=!]=|[-+*/%<>!?:()]))", re.ASCII)
_NAME = re.compile(r"[a-z][a-z0-9_]{0,31}", re.ASCII)
_COMPARED = ("<", "<=", ">", ">=", "==", "!=")
_RESERVED = (
    "as", "break", "const", "continue", "else", "false", "for", "function", "if", "import", "in", "let", "loop",
    "namespace", "null", "package", "return", "true", "var", "void", "while",
)  # fmt: skip
"""Words that CEL reserves. The list must not depend on the version of Python."""


class FormulaError(GridAccordError, ValueError):
    """A formula cannot be read or evaluated."""


def is_name(text: str) -> bool:
    """Return whether a formula can use this name for a value."""
    return bool(_NAME.fullmatch(text)) and text not in _RESERVED


def evaluate(formula: str, values: Mapping[str, int]) -> int:
    """Return the result of a formula. Raises FormulaError."""
    try:
        result = eval(_compiled(formula, frozenset(values)), _FUNCTIONS, {"values": values})
    except ZeroDivisionError:
        raise FormulaError("division by zero; make the formula check that the divisor is not 0") from None
    if not INT64_MIN <= result <= INT64_MAX:
        raise FormulaError("the result does not fit 64 bits")
    return int(result)


def check_formula(formula: str, names: Collection[str]) -> None:
    """Raise FormulaError unless the text is a formula that uses only these names, and whose result is a number."""
    _compiled(formula, frozenset(names))


@lru_cache(maxsize=4096)
def _compiled(formula: str, names: frozenset[str]) -> CodeType:
    if len(formula) > LENGTH_MAX:
        raise FormulaError(f"the formula has {len(formula):,} characters; use at most {LENGTH_MAX:,}")
    return compile(_Parser(formula, names).python(), "formula", "eval")


def _divide(left: int, right: int) -> int:
    quotient = abs(left) // abs(right)
    return quotient if (left < 0) == (right < 0) else -quotient


def _remainder(left: int, right: int) -> int:
    return left - right * _divide(left, right)


_FUNCTIONS = {"__builtins__": {}, "_divide": _divide, "_remainder": _remainder}
_CALLS = {"/": "_divide", "%": "_remainder"}


@dataclass(frozen=True, slots=True)
class _Part:
    """A part of a formula as a Python expression. It is a condition or a number."""

    python: str
    is_condition: bool = False


class _Parser:
    """Translates a formula to a Python expression.

    The expression contains only numbers, known names, operators and calls of `_divide` and `_remainder`.
    """

    def __init__(self, formula: str, names: frozenset[str]) -> None:
        self._names = names
        self._tokens = self._read(formula)
        self._place = 0
        self._depth = 0

    def python(self) -> str:
        """Return the Python expression. Raises FormulaError."""
        whole = self._number(self._choice())
        if self._next:
            self._fail(f"{self._next!r} is not expected here")
        if max(accumulate((character == "(") - (character == ")") for character in whole)) > _OPERATIONS_MAX:
            self._fail(f"more than {_OPERATIONS_MAX} levels of operations; simplify the formula")
        return whole

    def _read(self, formula: str) -> list[str]:
        tokens, place = [], 0
        text = formula.rstrip()
        while place < len(text):
            found = _TOKEN.match(text, place)
            if found is None:
                raise FormulaError(
                    f"{text[place:].strip()[:20]!r} is not allowed in a formula; use numbers, names and + - * / %"
                )
            tokens.append(found[0].strip())
            place = found.end()
        return tokens

    @property
    def _next(self) -> str:
        return self._tokens[self._place] if self._place < len(self._tokens) else ""

    def _take(self, *wanted: str) -> str:
        """Consume and return the next token if it is in `wanted`. Otherwise return an empty string."""
        token = self._next
        if token not in wanted:
            return ""
        self._place += 1
        return token

    def _expect(self, token: str) -> None:
        if not self._take(token):
            self._fail(f"{token!r} is missing")

    def _fail(self, problem: str) -> NoReturn:
        before = " ".join(self._tokens[max(0, self._place - 4) : self._place])
        raise FormulaError(f"{problem}, after {before!r}" if before else problem)

    def _number(self, part: _Part) -> str:
        if part.is_condition:
            self._fail("found a condition where a number is needed; write `condition ? 1 : 0`")
        return part.python

    def _condition(self, part: _Part) -> str:
        if not part.is_condition:
            self._fail("found a number where a condition is needed; compare it, as in `number > 0`")
        return part.python

    def _choice(self) -> _Part:
        self._depth += 1
        if self._depth > _DEPTH_MAX:
            self._fail(f"the formula is nested more than {_DEPTH_MAX} levels deep; simplify it")
        part = self._either()
        if self._take("?"):
            condition, yes = self._condition(part), self._choice()
            self._expect(":")
            no = self._choice()
            if yes.is_condition != no.is_condition:
                self._fail("one side of `:` is a condition and the other a number")
            part = _Part(f"({yes.python} if {condition} else {no.python})", yes.is_condition)
        self._depth -= 1
        return part

    def _either(self) -> _Part:
        part = self._both()
        while self._take("||"):
            part = _Part(f"({self._condition(part)} or {self._condition(self._both())})", is_condition=True)
        return part

    def _both(self) -> _Part:
        part = self._comparison()
        while self._take("&&"):
            part = _Part(f"({self._condition(part)} and {self._condition(self._comparison())})", is_condition=True)
        return part

    def _comparison(self) -> _Part:
        part = self._sum()
        operator = self._take(*_COMPARED)
        if not operator:
            return part
        return _Part(f"({self._number(part)} {operator} {self._number(self._sum())})", is_condition=True)

    def _sum(self) -> _Part:
        part = self._product()
        while operator := self._take("+", "-"):
            part = _Part(f"({self._number(part)} {operator} {self._number(self._product())})")
        return part

    def _product(self) -> _Part:
        part = self._signed()
        while operator := self._take("*", "/", "%"):
            left, right = self._number(part), self._number(self._signed())
            part = _Part(f"({left} * {right})" if operator == "*" else f"{_CALLS[operator]}({left}, {right})")
        return part

    def _signed(self) -> _Part:
        signs = []
        while sign := self._take("-", "!"):
            signs.append(sign)
        part = self._value()
        for sign in reversed(signs):
            part = (
                _Part(f"(-{self._number(part)})")
                if sign == "-"
                else _Part(f"(not {self._condition(part)})", is_condition=True)
            )
        return part

    def _value(self) -> _Part:
        if self._take("("):
            part = self._choice()
            self._expect(")")
            return part
        if self._take("true", "false"):
            return _Part("True" if self._tokens[self._place - 1] == "true" else "False", is_condition=True)
        token = self._next
        self._place += 1
        if token.isdigit():
            if int(token) > INT64_MAX:
                self._fail(f"{token} does not fit 64 bits")
            return _Part(str(int(token)))
        if token not in self._names:
            self._place -= 1
            self._fail(f"there is no value {token!r}" if token else "the formula ends too early")
        return _Part(f"values[{token!r}]")
