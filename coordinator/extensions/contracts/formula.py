"""Formulas of contracts: a subset of the Common Expression Language (CEL) with whole numbers only.

    withdrawn_wh * (hour >= 7 && hour < 22 ? day_price : night_price) / 1000000

A formula has numbers, names, `+ - * / %`, comparisons, `&& || !`, and `a ? b : c`. Division drops the remainder, as in
CEL: -7 / 2 is -3. There are no loops, no calls and no fractions. So a formula gives the same result on every machine,
and a short formula cannot run for long. As in CEL, either side can decide `&&` and `||`, even if the
other side divides by zero.

Two things that CEL refuses are allowed: intermediate results beyond 64 bits, and `a ? b ? c : d : e` without
parentheses.

The text is checked once and becomes nested functions, because a chain evaluates thousands of formulas per interval.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import lru_cache
from operator import add, eq, ge, gt, itemgetter, le, lt, mul, ne, neg, not_, sub
from typing import NamedTuple, NoReturn

from coordinator.ledger.formats.codec import INT64_MAX, INT64_MIN
from coordinator.ledger.machine.versions import NEWEST_VERSION, VERSION_1
from gridaccord_base.errors import GridAccordError

LENGTH_MAX = 1_000
_DEPTH_MAX = 32
_OPERATIONS_MAX = 100
"""Maximum nesting depth of operations. For example, `1 + 2 + 3` becomes `((1 + 2) + 3)`, which has depth 2."""
_NAME = re.compile(r"[a-z][a-z0-9_]{0,31}", re.ASCII)
COMPARED = {"<": lt, "<=": le, ">": gt, ">=": ge, "==": eq, "!=": ne}
_RESERVED = (
    "as", "break", "const", "continue", "else", "false", "for", "function", "if", "import", "in", "let", "loop",
    "namespace", "null", "package", "return", "true", "var", "void", "while",
)  # fmt: skip
"""Words that CEL reserves. The list must not depend on the version of Python."""
_Compute = Callable[[Mapping[str, int]], int]


class FormulaError(GridAccordError, ValueError):
    """A formula cannot be read or evaluated."""


def is_name(text: str) -> bool:
    """Return whether a formula can use this name for a value."""
    return bool(_NAME.fullmatch(text)) and text not in _RESERVED


def evaluate(formula: str, values: Mapping[str, int], version: int = NEWEST_VERSION) -> int:
    """Return the result of a formula under a protocol version. Raises FormulaError."""
    try:
        result = _compiled(formula, frozenset(values), version)(values)
    except ZeroDivisionError:
        raise FormulaError("division by zero; make the formula check that the divisor is not 0") from None
    if not INT64_MIN <= result <= INT64_MAX:
        raise FormulaError("the result does not fit 64 bits")
    return int(result)


def check_formula(formula: str, names: Collection[str]) -> None:
    """Raise FormulaError unless the text is a formula that uses only these names, and whose result is a number."""
    _compiled(formula, frozenset(names), NEWEST_VERSION)


@lru_cache(maxsize=4096)
def _compiled(formula: str, names: frozenset[str], version: int) -> _Compute:
    if len(formula) > LENGTH_MAX:
        raise FormulaError(f"the formula has {len(formula):,} characters; use at most {LENGTH_MAX:,}")
    parser = _ParserOfV1 if version == VERSION_1 else Parser
    return parser(formula, names).whole().compute


def _divide(left: int, right: int) -> int:
    quotient = abs(left) // abs(right)
    return quotient if (left < 0) == (right < 0) else -quotient


def _remainder(left: int, right: int) -> int:
    return left - right * _divide(left, right)


_OPERATIONS: Mapping[str, Callable[[int, int], int]] = {
    **COMPARED,
    "+": add,
    "-": sub,
    "*": mul,
    "/": _divide,
    "%": _remainder,
}


class Term(NamedTuple):
    """A name, a number, or an operator with its operands. The operator of a choice is `?`."""

    token: str
    operands: tuple[Term, ...] = ()


@dataclass(frozen=True, slots=True)
class Part:
    """A part of a formula: a condition or a number, with `depth` levels of operations."""

    compute: _Compute
    term: Term
    is_condition: bool = False
    depth: int = 0


def _constant(value: int) -> Part:
    return Part(lambda _: value, Term(str(value)), isinstance(value, bool))


def _operation(token: str, compute: _Compute, *operands: Part, is_condition: bool) -> Part:
    term = Term(token, tuple(operand.term for operand in operands))
    return Part(compute, term, is_condition, 1 + max(operand.depth for operand in operands))


def _unary(sign: str, part: Part) -> Part:
    operation: Callable[[int], int] = neg if sign == "-" else not_
    inner = part.compute
    return _operation(sign, lambda values: operation(inner(values)), part, is_condition=part.is_condition)


def _binary(operator: str, left: Part, right: Part) -> Part:
    operation, first, second = _OPERATIONS[operator], left.compute, right.compute

    def compute(values: Mapping[str, int]) -> int:
        return operation(first(values), second(values))

    return _operation(operator, compute, left, right, is_condition=operator in COMPARED)


def _chosen(condition: Part, yes: Part, no: Part) -> Part:
    def compute(values: Mapping[str, int]) -> int:
        return (yes if condition.compute(values) else no).compute(values)

    return _operation("?", compute, condition, yes, no, is_condition=yes.is_condition)


class Parser:
    """Translates a formula to a function of its values."""

    TOKEN = re.compile(r"\s*(?:(\d+)|([A-Za-z_]\w*)|(\|\||&&|[<>=!]=|[-+*/%<>!?:()]))", re.ASCII)

    def __init__(self, formula: str, names: frozenset[str]) -> None:
        self._names = names
        self._tokens = self._read(formula)
        self._place = 0
        self._depth = 0

    def whole(self) -> Part:
        """Return the whole formula. Raises FormulaError."""
        whole = self._number(self._choice())
        if self._next:
            self._fail(f"{self._next!r} is not expected here")
        if whole.depth > _OPERATIONS_MAX:
            self._fail(f"more than {_OPERATIONS_MAX} levels of operations; simplify the formula")
        return whole

    def _read(self, formula: str) -> list[str]:
        tokens, place = [], 0
        text = formula.rstrip()
        while place < len(text):
            found = self.TOKEN.match(text, place)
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

    def _number(self, part: Part) -> Part:
        if part.is_condition:
            self._fail("found a condition where a number is needed; write `condition ? 1 : 0`")
        return part

    def _condition(self, part: Part) -> Part:
        if not part.is_condition:
            self._fail("found a number where a condition is needed; compare it, as in `number > 0`")
        return part

    def _choice(self) -> Part:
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
            part = _chosen(condition, yes, no)
        self._depth -= 1
        return part

    def _either(self) -> Part:
        part = self._both()
        while self._take("||"):
            part = self._logical("||", self._condition(part), self._condition(self._both()))
        return part

    def _both(self) -> Part:
        part = self._comparison()
        while self._take("&&"):
            part = self._logical("&&", self._condition(part), self._condition(self._comparison()))
        return part

    def _logical(self, operator: str, left: Part, right: Part) -> Part:
        decisive = operator == "||"

        def compute(values: Mapping[str, int]) -> int:
            try:
                first = left.compute(values)
            except ZeroDivisionError:
                if right.compute(values) == decisive:
                    return decisive
                raise
            return decisive if first == decisive else right.compute(values)

        return _operation(operator, compute, left, right, is_condition=True)

    def _comparison(self) -> Part:
        part = self._sum()
        operator = self._take(*COMPARED)
        if not operator:
            return part
        return _binary(operator, self._number(part), self._number(self._sum()))

    def _sum(self) -> Part:
        part = self._product()
        while operator := self._take("+", "-"):
            part = _binary(operator, self._number(part), self._number(self._product()))
        return part

    def _product(self) -> Part:
        part = self._signed()
        while operator := self._take("*", "/", "%"):
            part = _binary(operator, self._number(part), self._number(self._signed()))
        return part

    def _signed(self) -> Part:
        signs = []
        while sign := self._take("-", "!"):
            signs.append(sign)
        part = self._value()
        for sign in reversed(signs):
            part = _unary(sign, self._number(part) if sign == "-" else self._condition(part))
        return part

    def _value(self) -> Part:
        if self._take("("):
            part = self._choice()
            self._expect(")")
            return part
        if truth := self._take("true", "false"):
            return _constant(truth == "true")
        token = self._next
        self._place += 1
        if token.isdigit():
            if int(token) > INT64_MAX:
                self._fail(f"{token} does not fit 64 bits")
            return _constant(int(token))
        if token not in self._names:
            self._place -= 1
            self._fail(f"there is no value {token!r}" if token else "the formula ends too early")
        return Part(itemgetter(token), Term(token))


class _ParserOfV1(Parser):
    """Under protocol version 1, a division by zero on the left of `&&` or `||` always fails the formula."""

    def _logical(self, operator: str, left: Part, right: Part) -> Part:
        decisive = operator == "||"

        def compute(values: Mapping[str, int]) -> int:
            return decisive if left.compute(values) == decisive else right.compute(values)

        return _operation(operator, compute, left, right, is_condition=True)
