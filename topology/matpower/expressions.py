"""Evaluates the MATLAB arithmetic that case files use: numbers, matrices, indices and a few functions.

Every value is a matrix. An expression can read variables, but nothing else, and it has no side effects.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from gridaccord_base.errors import GridAccordError
from topology.arrays import IntArray

Matrix = NDArray[Any]
"""Two-dimensional, with floats or truth values."""

MOST_CELLS = 10_000_000
_TOKEN = re.compile(
    r"([ \t]*)((?:\d+(?:\.(?![*/^])\d*)?|\.\d+)(?:[eEdD][-+]?\d+)?"
    r"|[A-Za-z]\w*(?:\.[A-Za-z]\w*)*|\.[*/^]|[<>=~]=|\S|\n)",
    re.ASCII,
)
_CONSTANTS = {"pi": math.pi, "Inf": math.inf, "inf": math.inf, "NaN": math.nan, "nan": math.nan, "eps": 2.0**-52}
_CONSTANTS |= {"true": True, "false": False}
_FUNCTIONS: Mapping[str, Callable[[Matrix], Matrix]] = {
    **{name: getattr(np, name) for name in ("abs", "sqrt", "exp", "log", "sin", "cos", "tan", "isinf", "isnan")},
    **{f"a{name}": getattr(np, f"arc{name}") for name in ("sin", "cos", "tan")},
    "find": lambda values: (np.flatnonzero(values.T) + 1.0).reshape((1, -1) if len(values) == 1 else (-1, 1)),
}
_OPERATORS: Sequence[Mapping[str, Callable[[Matrix, Matrix], Matrix]]] = (
    {"|": np.logical_or},
    {"&": np.logical_and},
    {"==": np.equal, "~=": np.not_equal, "<": np.less, "<=": np.less_equal, ">": np.greater, ">=": np.greater_equal},
    {},
    {"+": np.add, "-": np.subtract},
    {"*": np.multiply, ".*": np.multiply, "/": np.divide, "./": np.divide},
    {"^": np.power, ".^": np.power},
)
"""The operators from the weakest to the strongest. The colon of a range has the empty place."""
_RANGE, _SUM, _POWER = 3, 4, 6


class ExpressionError(GridAccordError, ValueError):
    """An expression that cannot be evaluated. The message says why."""


def evaluate(text: str, variables: Mapping[str, Matrix]) -> Matrix:
    """Return the value of an expression. Raise ExpressionError."""
    parser = _Parser(text, variables)
    value = parser.expression()
    parser.expect("")
    return value


def indices(text: str, table: Matrix, variables: Mapping[str, Matrix]) -> tuple[IntArray, IntArray]:
    """Return the rows and columns of a table that a text such as `(:, [3 4])` selects, counted from 0."""
    parser = _Parser(text, variables)
    selected = parser.indices(table)
    parser.expect("")
    return selected


def _check_size(cells: float) -> None:
    if not cells <= MOST_CELLS:
        raise ExpressionError(f"the result has more than {MOST_CELLS:,} cells")


def _joined(parts: Sequence[Matrix], axis: int) -> Matrix:
    filled = [part for part in parts if part.size]
    if len({part.shape[1 - axis] for part in filled}) > 1:
        raise ExpressionError("the parts of a matrix differ in size")
    return np.concatenate(filled, axis) if filled else np.zeros((0, 0))


def _apply(level: int, operator: str, left: Matrix, right: Matrix) -> Matrix:
    scalars = {"*": 1 in (left.size, right.size), "/": right.size == 1, "^": left.size == right.size == 1}
    if not scalars.get(operator, True):
        raise ExpressionError(f"'{operator}' on matrices is not supported, unlike '.{operator}'")
    try:
        shape = np.broadcast_shapes(left.shape, right.shape)
    except ValueError:
        raise ExpressionError(f"the two sides of '{operator}' differ in size") from None
    _check_size(math.prod(shape))
    with np.errstate(all="ignore"):
        return _OPERATORS[level][operator](left.astype(np.float64), right.astype(np.float64))


def _range(parts: Sequence[Matrix]) -> Matrix:
    if len(parts) > 3 or any(part.size != 1 or not np.isfinite(part).all() for part in parts):
        raise ExpressionError("a range needs two or three numbers")
    first, last, step = float(parts[0].item()), parts[-1].item(), parts[1].item() if len(parts) == 3 else 1
    steps = max((last - first) / step, -1) if step else -1
    _check_size(steps)
    return first + step * np.arange(math.floor(steps + 1e-10) + 1).reshape(1, -1)


class _Parser:
    """A recursive descent parser that computes values as it reads. With `in_row`, a space can end an expression."""

    def __init__(self, text: str, variables: Mapping[str, Matrix]) -> None:
        self._tokens: list[tuple[str, str]] = [*_TOKEN.findall(text.strip()), ("", ""), ("", "")]
        self._at = 0
        self._variables = variables
        self._ends: list[int] = []

    @property
    def _next(self) -> str:
        return self._tokens[self._at][1]

    def _is_after_space(self, ahead: int = 0) -> bool:
        return bool(self._tokens[self._at + ahead][0])

    def _take(self, *wanted: str) -> str:
        token = self._next if self._next in wanted else ""
        self._at += bool(token)
        return token

    def _unexpected(self) -> ExpressionError:
        return ExpressionError(f"{self._next[:40]!r} is not expected" if self._next else "it is incomplete")

    def expect(self, token: str) -> None:
        if self._next != token:
            raise self._unexpected()
        self._take(token)

    def expression(self, level: int = 0, in_row: bool = False) -> Matrix:
        if level >= _POWER and (sign := self._take("+", "-", "~")):
            value = self.expression(level, in_row).astype(np.float64)
            return np.asarray(value == 0 if sign == "~" else -value if sign == "-" else value)
        if level > _POWER:
            return self._operand(in_row)
        value = self.expression(level + 1, in_row)
        if level == _RANGE:
            parts = [value]
            while self._take(":"):
                parts.append(self.expression(level + 1, in_row))
            return _range(parts) if len(parts) > 1 else value
        while self._next in _OPERATORS[level]:
            # In a row, `1 -2` is two cells, whereas `1 - 2` and `1-2` are one.
            if in_row and level == _SUM and self._is_after_space() and not self._is_after_space(1):
                break
            value = _apply(level, self._take(self._next), value, self.expression(level + 1, in_row))
        return value

    def _operand(self, in_row: bool) -> Matrix:
        if self._next == "(":
            value = self._in_parentheses()
        elif self._take("["):
            value = self._matrix()
        elif re.match(r"\.?[0-9]", self._next):
            value = np.array([[float(self._take(self._next).lower().replace("d", "e"))]])
        elif self._next[:1].isalpha():
            value = self._named(self._take(self._next), in_row)
        else:
            raise self._unexpected()
        return value.T if self._take("'") else value

    def _in_parentheses(self) -> Matrix:
        self.expect("(")
        value = self.expression()
        self.expect(")")
        return value

    def _named(self, name: str, in_row: bool) -> Matrix:
        has_arguments = self._next == "(" and not (in_row and self._is_after_space())
        if name in self._variables:
            value = self._variables[name]
            return value[np.ix_(*self.indices(value))] if has_arguments else value
        if name in _FUNCTIONS:
            with np.errstate(all="ignore"):
                return _FUNCTIONS[name](self._in_parentheses().astype(np.float64))
        if name == "end" and self._ends:
            return np.array([[float(self._ends[-1])]])
        if name not in _CONSTANTS:
            raise ExpressionError(f"{name[:40]!r} is not {'a supported function' if has_arguments else 'a number'}")
        return np.array([[_CONSTANTS[name]]])

    def _matrix(self) -> Matrix:
        rows: list[list[Matrix]] = [[]]
        cells = 0
        while not self._take("]"):
            if self._take(";", "\n"):
                rows.append([])
                continue
            rows[-1].append(self.expression(in_row=True))
            cells += rows[-1][-1].size
            _check_size(cells)
            if not (self._take(",") or self._is_after_space() or self._next in (";", "\n", "]")):
                raise self._unexpected()
        return _joined([_joined(row, 1) for row in rows], 0)

    def indices(self, table: Matrix) -> tuple[IntArray, IntArray]:
        self.expect("(")
        rows = self._index(table.shape[0])
        self.expect(",")
        columns = self._index(table.shape[1])
        self.expect(")")
        _check_size(len(rows) * len(columns))
        return rows, columns

    def _index(self, size: int) -> IntArray:
        if self._take(":"):
            return np.arange(size)
        self._ends.append(size)
        values = self.expression().T.ravel()
        self._ends.pop()
        numbers = np.flatnonzero(values) + 1 if values.dtype == np.bool_ else values
        if not ((numbers >= 1) & (numbers <= size) & (numbers == np.floor(numbers))).all():
            raise ExpressionError(f"an index is not a whole number from 1 to {size}")
        return numbers.astype(np.int64) - 1
