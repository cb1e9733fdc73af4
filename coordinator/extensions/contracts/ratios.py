"""Exact arithmetic on the text of integer formulas, for the compiler in `pays`.

A `Ratio` keeps its numerator and its denominator apart, so the final division is the only one that rounds. A divisor
that can be zero is never cancelled. The formula therefore fails exactly where a calculation in fractions fails.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, replace
from fractions import Fraction
from math import gcd, lcm
from typing import NamedTuple

from coordinator.extensions.contracts.formula import LENGTH_MAX, FormulaError

_LITERAL_LIMIT = 10**18
"""A number in a formula must fit 64 bits, but products need not."""


class TooLongError(FormulaError):
    """A compiled formula exceeds the chain's limit."""


class Factor(NamedTuple):
    """A name, or a formula in parentheses."""

    text: str
    is_positive: bool = False


@dataclass(frozen=True, slots=True)
class Ratio:
    """The number `scale * product(above) / product(below)`."""

    scale: Fraction
    above: tuple[Factor, ...] = ()
    below: tuple[Factor, ...] = ()

    def __post_init__(self) -> None:
        # Each level of a formula can multiply the text, so the compiler must stop early.
        digits = (self.scale.numerator * self.scale.denominator).bit_length() // 4
        check_length(digits + sum(len(factor.text) for factor in (*self.above, *self.below)))

    @property
    def doubtful_divisors(self) -> tuple[Factor, ...]:
        """The divisors that can be zero or negative."""
        return tuple(factor for factor in self.below if not factor.is_positive)

    def negated(self) -> Ratio:
        return replace(self, scale=-self.scale)

    def times(self, other: Ratio) -> Ratio:
        return Ratio(self.scale * other.scale, self.above + other.above, self.below + other.below)

    def inverse(self) -> Ratio:
        if not self.scale:
            raise FormulaError("it divides by zero; correct the divisor")
        return Ratio(1 / self.scale, self.below + self.doubtful_divisors, self.above + self.doubtful_divisors)

    def plus(self, other: Ratio) -> Ratio:
        left, right, unit = _in_common_unit(self, other)
        return _whole(f"({left}{'' if right.startswith('-') else '+'}{right})").times(unit)

    def remainder(self, other: Ratio) -> Ratio:
        left, right, unit = _in_common_unit(self, other)
        return _whole(f"({left}%({right}))").times(unit)

    def compared(self, operator: str, other: Ratio) -> str:
        """Return the condition that compares two ratios."""
        left, right, unit = _in_common_unit(self, other)
        if not unit.doubtful_divisors:
            return f"{left}{operator}{right}"
        # n / d has the sign of n * d. The exact division by d fails if d is zero.
        divisor = _product(1, unit.doubtful_divisors)
        return f"({left}-{right})*{divisor}*{divisor}/({divisor}){operator}0"

    def truncated(self) -> str:
        """Return the formula of the ratio, rounded towards zero."""
        numerator = _product(self.scale.numerator, self.above)
        denominator = _product(self.scale.denominator, self.below)
        if denominator == "1":
            return numerator
        return f"{numerator}/({denominator})" if self.below else f"{numerator}/{denominator}"


def chosen(condition: str, yes: Ratio, no: Ratio) -> Ratio:
    """Return `condition ? yes : no`. A zero divisor on the side that is not chosen does no harm."""
    sides = [replace(side, below=tuple(factor for factor in side.below if factor.is_positive)) for side in (yes, no)]
    left, right, unit = _in_common_unit(*sides)
    result = _whole(f"({condition}?{left}:{right})").times(unit)
    if yes.doubtful_divisors or no.doubtful_divisors:
        divisor = f"({condition}?{_product(1, yes.doubtful_divisors)}:{_product(1, no.doubtful_divisors)})"
        return result.times(_whole(divisor).inverse())
    return result


def check_length(characters: int) -> None:
    if characters > LENGTH_MAX:
        remedy = "nest fewer of min, max and divisions, or split it into two contracts"
        raise TooLongError(f"the chain's formula would have over {LENGTH_MAX:,} characters; {remedy}")


def _whole(text: str) -> Ratio:
    return Ratio(Fraction(1), (Factor(text),))


def _in_common_unit(left: Ratio, right: Ratio) -> tuple[str, str, Ratio]:
    """Return two ratios as whole multiples of one unit, and that unit."""
    numerator = gcd(left.scale.numerator, right.scale.numerator) or 1
    scale = Fraction(numerator, lcm(left.scale.denominator, right.scale.denominator))
    below = Counter(left.below) | Counter(right.below)

    def multiple(side: Ratio) -> str:
        lacking = below - Counter(side.below) if side.scale else Counter[Factor]()
        return _product(int(side.scale / scale), (*side.above, *lacking.elements()))

    return multiple(left), multiple(right), Ratio(scale, (), tuple(below.elements()))


def _product(number: int, factors: Iterable[Factor]) -> str:
    texts = sorted(factor.text for factor in factors)
    if abs(number) != 1 or not texts:
        texts.append(_literal(abs(number)))
    return ("-" if number < 0 else "") + "*".join(texts)


def _literal(number: int) -> str:
    high, low = divmod(number, _LITERAL_LIMIT)
    return f"({_literal(high)}*{_LITERAL_LIMIT}+{low})" if high else str(low)
