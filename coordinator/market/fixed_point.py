"""Exact arithmetic on 64-bit integer arrays whose products need more than 64 bits.

A `WideArray` holds value = high * 2**40 + low with 0 <= low < 2**40. This form is unique, and sums do not depend on the
order of addition. No operation overflows silently: `multiply` checks the range of its factors first.

All agreed numbers have these scales: power in W, angles in 2**-40 rad, factors (sensitivities) in 2**-40, prices in
2**-20 micro-units per MWh. Offers are priced in whole micro-units per MWh, so a bit shift converts their prices
exactly. Rounding is half up unless a docstring says otherwise.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from coordinator.market.errors import FixedPointRangeError
from topology.arrays import FloatArray, IntArray, sums_by
from topology.units import RATIO_BITS

ANGLE_BITS = 40
FACTOR_BITS = 40
PRICE_BITS = 20
FINE_BITS = 10
"""A name that ends in `_fine` holds its value multiplied by 2**10."""

PRICE_LIMIT = 1 << 61
"""Prices must stay below this limit, in 2**-20 micro-units per MWh. Computations with them then cannot overflow."""
PRICE_BEYOND_RANGE = (
    f"a price exceeds {PRICE_LIMIT // (1_000_000 << PRICE_BITS)} per MWh, the most that fixed point can hold; "
    "if several lines in series violate their limits, lower the line violation price of the market rules"
)

_LIMB_BITS = 40
_LIMB_MASK = (1 << _LIMB_BITS) - 1
_FACTOR_LIMIT = 1 << 61
_SUM_LIMIT = 1 << 62
_INT64_END = 1 << 63
_PRODUCT_LIMIT = 1 << 101


@dataclass(frozen=True, slots=True)
class WideArray:
    """Exact integers high * 2**40 + low, elementwise; see the module docstring."""

    high: IntArray
    low: IntArray

    def __add__(self, other: WideArray) -> WideArray:
        _check_sum(self, other)
        return _normalized(self.high + other.high, self.low + other.low)

    def __neg__(self) -> WideArray:
        return _normalized(-self.high, -self.low)

    def __sub__(self, other: WideArray) -> WideArray:
        _check_sum(self, other)
        return _normalized(self.high - other.high, self.low - other.low)

    def rounded(self) -> IntArray:
        """Return value / 2**40, rounded to the nearest integer. Halves are rounded up."""
        return self.high + (self.low >> (_LIMB_BITS - 1))

    def floor(self, bits: int) -> IntArray:
        """Return value / 2**40 with so many binary places, rounded down."""
        return (self.high << bits) + (self.low >> (_LIMB_BITS - bits))

    def absolute(self) -> WideArray:
        """Return the magnitude of each element."""
        negative = self.high < 0
        flipped = -self
        return WideArray(np.where(negative, flipped.high, self.high), np.where(negative, flipped.low, self.low))

    def total(self) -> int:
        """Return the exact sum as a Python integer."""
        return (exact_sum(self.high) << _LIMB_BITS) + exact_sum(self.low)

    def at(self, position: int) -> int:
        """Return one element as a Python integer."""
        return (int(self.high[position]) << _LIMB_BITS) + int(self.low[position])

    def scattered(self, index: IntArray, size: int) -> WideArray:
        """Add up the elements that have the same index. The result has the shape (size,).

        Raises FixedPointRangeError if a sum could overflow.
        """
        most = int(np.bincount(index, minlength=1).max())
        if most * magnitude(self.high) >= _FACTOR_LIMIT:
            raise FixedPointRangeError(
                f"a sum of {most} products exceeds 2**101; a price or a susceptance is too large"
            )
        return _normalized(sums_by(index, self.high, size), sums_by(index, self.low, size))


def _check_sum(left: WideArray, right: WideArray) -> None:
    if magnitude(left.high) + magnitude(right.high) > _SUM_LIMIT:
        raise FixedPointRangeError("a sum exceeds 2**102; an angle, a price or a susceptance is out of range")


def _normalized(high: IntArray, low: IntArray) -> WideArray:
    return WideArray(high + (low >> _LIMB_BITS), low & _LIMB_MASK)


def multiply(left: IntArray, right: IntArray) -> WideArray:
    """Return exact elementwise products. Raises FixedPointRangeError if the magnitudes multiply to 2**101 or more."""
    largest_left, largest_right = magnitude(left), magnitude(right)
    if max(largest_left, largest_right) >= _FACTOR_LIMIT or largest_left * largest_right >= _PRODUCT_LIMIT:
        raise FixedPointRangeError(
            f"a product of {largest_left} and {largest_right} exceeds 2**101; an angle, a price or a susceptance "
            "is out of the range of the integer certificate"
        )
    if largest_left * largest_right < _INT64_END:
        product = left * right
        return WideArray(product >> _LIMB_BITS, product & _LIMB_MASK)
    # Floats miss a product by less than 2**51. So the rest fits 64 bits, and the products that wrap around give it
    # exactly. The result does not depend on how a machine rounds.
    near = (left * (right * 2.0**-_LIMB_BITS)).astype(np.int64)
    return _normalized(near, left * right - (near << _LIMB_BITS))


def scaled(values: IntArray, ratio: IntArray) -> IntArray:
    """Return values * ratio / 2**RATIO_BITS, rounded half up."""
    if not np.count_nonzero(ratio & ((1 << RATIO_BITS) - 1)):
        return values * (ratio >> RATIO_BITS)
    if magnitude(values) * magnitude(ratio) < _FACTOR_LIMIT:
        return (values * ratio + (1 << (RATIO_BITS - 1))) >> RATIO_BITS
    product = multiply(values, ratio)
    return (product.high << (_LIMB_BITS - RATIO_BITS)) + ((product.low + (1 << (RATIO_BITS - 1))) >> RATIO_BITS)


def widened(values: IntArray, bits: int) -> WideArray:
    """Return values * 2**bits, exactly."""
    return multiply(values, np.full_like(values, 1 << bits))


def dot(left: IntArray, right: IntArray) -> int:
    """Return the exact inner product as a Python integer."""
    return multiply(left, right).total()


def row_dots(factors: IntArray, values: IntArray) -> IntArray:
    """Return the inner product of each row of `factors` (in 2**-40) with `values`, in the unit of `values`.

    Only the result is rounded, half up. Raises FixedPointRangeError if the products of a row could sum to 2**102 or
    more.
    """
    product = multiply(factors, values[None, :])
    if magnitude(product.high) * max(1, len(values)) > _SUM_LIMIT and _largest_row_sum(product.high) > _SUM_LIMIT:
        raise FixedPointRangeError("a flow or a price exceeds 2**102; a factor or a quantity is out of range")
    return _normalized(product.high.sum(axis=1), product.low.sum(axis=1)).rounded()


def _largest_row_sum(values: IntArray) -> int:
    """Return a close upper bound on the sum of the magnitudes in any row."""
    return int(((np.abs(values) >> 32) + 1).sum(axis=1).max()) << 32


def rounded_price_allowance(price: IntArray) -> int:
    """Return how much rounding can change the sum of price * flow, if both are rounded and flows are below 1 TW."""
    return exact_sum((np.abs(price) + 1) >> 1) + (int(np.count_nonzero(price)) << 40)


def exact_sum(values: IntArray) -> int:
    """Return the exact sum of up to 2**31 64-bit integers as a Python integer."""
    return (int((values >> 32).sum()) << 32) + int((values & 0xFFFFFFFF).sum())


def to_fixed(values: FloatArray, bits: int) -> IntArray:
    """Convert a solver's floats to integers of scale 2**-bits, rounding half to even.

    Raises FixedPointRangeError if a result needs more than 62 bits.
    """
    with np.errstate(over="ignore"):
        scaled = np.rint(np.ldexp(values, bits))
    if not np.all(np.abs(scaled) < float(1 << 62)):
        raise FixedPointRangeError(f"a value does not fit 62 bits at scale 2**-{bits}, or is not a number")
    return np.asarray(scaled, dtype=np.int64)


def to_fixed_price(micro_per_mwh: FloatArray) -> IntArray:
    """Convert prices to 2**-20 micro-units per MWh.

    Raises FixedPointRangeError for prices of `PRICE_LIMIT` or more. The limit leaves room for price differences.
    """
    try:
        fixed = to_fixed(micro_per_mwh, PRICE_BITS)
    except FixedPointRangeError:
        raise FixedPointRangeError(PRICE_BEYOND_RANGE) from None
    if magnitude(fixed) >= PRICE_LIMIT:
        raise FixedPointRangeError(PRICE_BEYOND_RANGE)
    return fixed


def from_fixed(values: IntArray, bits: int) -> FloatArray:
    """Convert integers of scale 2**-bits to floats."""
    return np.ldexp(values.astype(np.float64), -bits)


def divide_half_even(numerator: int, denominator: int) -> int:
    """Return numerator / denominator, rounded half to even. The denominator must be positive."""
    quotient, remainder = divmod(numerator, denominator)
    twice = 2 * remainder
    return quotient + (twice > denominator or (twice == denominator and quotient % 2 == 1))


def magnitude(values: IntArray) -> int:
    """Return the largest absolute value, or 0."""
    # On a short array, `max` and `min` take five times as long.
    return int(max(values.item(values.argmax()), -values.item(values.argmin()))) if values.size else 0
