"""Checks the units of a contract's `pays`, and compiles it to the integer formula that the chain evaluates.

    pays: size * duration_s * (strike - price)
    values: {size: 20 MW, strike: 70 EUR/MWh}

Chains never run this module. The author compiles, and each other party compiles again before it accepts. Later releases
must therefore compile the same terms to the same text.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from fractions import Fraction
from functools import lru_cache, reduce
from typing import NamedTuple

from coordinator.extensions.contracts.formula import COMPARED, LENGTH_MAX, FormulaError, Parser, Part, Term, is_name
from coordinator.extensions.contracts.ratios import Factor, Ratio, check_length, chosen
from coordinator.extensions.contracts.terms import DAY_FACTS, FACTS, RIGHT
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.market.offers import MICRO
from gridaccord_base.quantities import ENERGY, MONEY, PLAIN, POWER, PRICE, TIME, Dimension, QuantityError, read_quantity
from gridaccord_base.text import suggestion

DRAWN = "drawn_wh"
"""The input of a converter. The chain knows this energy as `injected_wh`."""
_FACTS = (*FACTS, *DAY_FACTS, DRAWN)
_FUNCTIONS = ("min", "max", "abs")
_OPERATOR_BY_WORD = {"and": "&&", "or": "||"}
_DIMENSION_BY_SUFFIX = {"wh": ENERGY, "s": TIME, "price": PRICE, "billed": MONEY}
CHAIN_UNITS = {
    MONEY: (Fraction(1, MICRO),),
    PRICE: (Fraction(1, MICRO * 10**6),),
    MONEY.times(POWER, -1): (Fraction(3600, MICRO * 10**6),),
    ENERGY: (Fraction(1),),
    POWER: (Fraction(1, 3600),),
    TIME: (Fraction(1),),
    PLAIN: (Fraction(1), Fraction(1, 10**6)),
}
"""The units of the chain's integers: micro-units, also per MWh and per MW; Wh, W and s; counts or ppm."""
_DAYS_OF_MONTH = "(month==2?(year%4==0&&(year%100!=0||year%400==0)?29:28):30+(month+month/8)%2)"
_MONTH_S = (Factor(_DAYS_OF_MONTH, is_positive=True), Factor("day_s", is_positive=True))
"""Each local day bears an equal part of a monthly amount."""
_CONVERSION = re.compile(r"[1-9]\d+(\.\d+)?|0\.0*10*")
"""A bare factor from 10 up, or 0.1, 0.01 and so on, converts cents, kilowatts or months by hand."""
WITHOUT_PERIOD = "without its period, as in `2 %` for each year or `2000 kWh` for each month, and without duration_s"

Quantities = tuple[tuple[str, str], ...]


class Compiled(NamedTuple):
    """The chain's formula and values. `facts` are all that `pays` names, and `paid_facts` those outside conditions."""

    formula: str
    values: tuple[tuple[str, int], ...]
    facts: frozenset[str]
    paid_facts: frozenset[str]
    term: Term


@lru_cache(maxsize=256)
def compile_pays(pays: str, quantities: Quantities, currency: str, *, is_right: bool = False) -> Compiled:
    """Return the formula that gives the exact amount, cut to micro-units. Raises FormulaError with the faulty key.

    The congestion rent pays only by one fixed formula, which a transmission right gets with `is_right`.
    """
    compiler = Compiler(currency)
    for name, text in quantities:
        try:
            compiler.add_value(name, text)
        except (QuantityError, FormulaError) as error:
            raise FormulaError(f"values.{name[:40]}: {error}") from None
    try:
        if len(pays) > LENGTH_MAX:
            raise FormulaError(f"it has {len(pays):,} characters; use at most {LENGTH_MAX:,}")
        term = PaysParser(pays, frozenset(compiler.named)).whole().term
        formula = compiler.formula(term)
    except FormulaError as error:
        raise FormulaError(f"pays: {error}") from None
    names = frozenset(leaves(term))
    for name, _ in quantities:
        if name not in names:
            raise FormulaError(f"values.{name}: `pays` does not use it; use it or remove it")
    if is_right and formula == "(bus_price-from_bus_price)*duration_s*power_w/3600000000":
        formula = RIGHT
    facts = names.intersection(_FACTS)
    paid_facts = facts.intersection(leaves(term, with_conditions=False))
    return Compiled(formula, tuple(sorted(compiler.values.items())), facts, paid_facts, term)


def counts_periods(stated: Dimension, facts: Collection[str]) -> bool:
    """Return whether facts already count the periods of a value such as `2 %/year` or `2000 kWh/month`."""
    counters = ("month_injected_wh", "month_withdrawn_wh") if stated.energy else ("year", "month")
    return stated.months < 0 and not stated.money and any(fact in facts for fact in counters)


class PaysParser(Parser):
    """Also reads decimal numbers, functions, `and` and `or`. Only the terms of its parts have a meaning."""

    TOKEN = re.compile(rf"\s*(?:\d+\.\d+|,)|{Parser.TOKEN.pattern}", re.ASCII)

    def _read(self, formula: str) -> list[str]:
        return [_OPERATOR_BY_WORD.get(token.lower(), token) for token in super()._read(formula)]

    def _comparison(self) -> Part:
        part = super()._comparison()
        if self._next in COMPARED:
            self._fail("compare two numbers at a time, as in `hour >= 8 && hour < 20`")
        return part

    def _value(self) -> Part:
        token = self._next
        if token[:1].isdigit():
            self._take(token)
            if self._next[:1].isalpha() or self._next == "%":
                self._fail("a number with a unit belongs under `values`; give it a name there")
            return Part(lambda _: 0, Term(token))
        if self._take(*_FUNCTIONS):
            return self._call(token)
        if token.isidentifier() and token not in (*self._names, "true", "false"):
            raise FormulaError(f"there is no fact or value {token[:40]}{suggestion(token, sorted(self._names))}")
        return super()._value()

    def _call(self, function: str) -> Part:
        self._expect("(")
        arguments = [self._number(self._choice())]
        while self._take(","):
            arguments.append(self._number(self._choice()))
        self._expect(")")
        if (len(arguments) == 1) != (function == "abs"):
            self._fail("min and max take several numbers, and abs takes one")
        term = Term(function, tuple(argument.term for argument in arguments))
        return Part(lambda _: 0, term, depth=1 + max(argument.depth for argument in arguments))


class Number(NamedTuple):
    """A ratio of base units. A plain zero has no `dimension`, because it fits any."""

    ratio: Ratio
    dimension: Dimension | None


def _fact(name: str) -> Number:
    dimension = _DIMENSION_BY_SUFFIX.get(name.rpartition("_")[2], PLAIN)
    factor = Factor("injected_wh" if name == DRAWN else name, is_positive=name in ("duration_s", "day_s"))
    return Number(Ratio(CHAIN_UNITS[dimension][0], (factor,)), dimension)


class Compiler:
    BARE_FACTOR = "remove it, because units convert by themselves, or name it under `values` with its unit"

    def __init__(self, currency: str) -> None:
        self._currency = currency
        self.named = {name: _fact(name) for name in _FACTS}
        self.values: dict[str, int] = {}
        self._stated: dict[str, Dimension] = {}

    def add_value(self, name: str, text: str) -> None:
        """Keep a value by its name if it is whole in the chain's units, where pages and OpenADR read it."""
        if name in self.named or name.lower() in (*_FACTS, *_FUNCTIONS, *_OPERATOR_BY_WORD):
            raise FormulaError("this name is taken; choose another")
        if not is_name(name.lower()):
            raise FormulaError("this name is reserved, or is no word of up to 32 letters or digits; choose another")
        if re.fullmatch(r"\d+:\d\d", text):
            raise FormulaError(f"{text:.20} is a time of day; give whole numbers to compare with hour and minute")
        quantity = read_quantity(text, self._currency)
        dimension = quantity.dimension
        self._stated[name] = dimension
        if dimension.money and not self._currency:
            raise FormulaError(f"{text} needs the key `currency`; add it, such as `currency: EUR`")
        if quantity.currency not in ("", self._currency):
            raise FormulaError(f"{text} is not in {self._currency}; use one currency for the whole contract")
        if dimension.months > 0:
            raise FormulaError("months and years differ in length; give this time in days")
        ratio = Ratio(quantity.amount, (), _MONTH_S * -dimension.months)
        for unit in CHAIN_UNITS.get(dimension, ()):
            count = quantity.amount / unit
            if is_name(name) and count.denominator == 1 and abs(count) <= INT64_MAX:
                self.values[name] = int(count)
                ratio = Ratio(unit, (Factor(name, is_positive=count > 0),))
                break
        dimension = dimension._replace(time=dimension.time + dimension.months, months=0)
        self.named[name] = Number(ratio, dimension if quantity.amount or dimension != PLAIN else None)

    def formula(self, term: Term) -> str:
        ratio, dimension = self._number(term)
        if dimension is not None and dimension != MONEY:
            problem = f"the result has {dimension.unit(self._currency)}, but must be {MONEY.unit(self._currency)}"
            raise FormulaError(f"{problem}; {self._remedy(term, dimension, MONEY)}")
        text = ratio.times(Ratio(Fraction(MICRO))).truncated()
        check_length(len(text))
        return text

    def _number(self, term: Term) -> Number:
        token, operands = term
        if token in self.named:
            return self.named[token]
        if not operands:
            return Number(Ratio(Fraction(token)), PLAIN if Fraction(token) else None)
        if token in ("*", "/"):
            return self._product(term)
        ratios, dimension = self._alike(operands[1:] if token == "?" else operands)
        first = ratios[0]
        match token:
            case "?":
                ratio = chosen(self._condition(operands[0]), *ratios)
            case "+":
                ratio = first.plus(ratios[1])
            case "-":
                ratio = first.plus(ratios[1].negated()) if ratios[1:] else first.negated()
            case "%":
                ratio = first.remainder(ratios[1])
            case "abs":
                ratio = chosen(first.compared("<", Ratio(Fraction(0))), first.negated(), first)
            case _:
                operator = "<" if token == "min" else ">"
                ratio = reduce(lambda best, other: chosen(best.compared(operator, other), best, other), ratios)
        return Number(ratio, dimension)

    def _product(self, term: Term) -> Number:
        # The parts of a date have no unit, so `hour * 60 + minute` converts nothing twice.
        is_date = any(token in _FACTS and self.named[token].dimension == PLAIN for token, _ in term.operands)
        for token, _ in term.operands:
            if _CONVERSION.fullmatch(token) and not is_date:
                raise FormulaError(f"the factor {token[:30]} has no unit; {self.BARE_FACTOR}")
        left, right = map(self._number, term.operands)
        is_division = term.token == "/"
        ratio = left.ratio.times(right.ratio.inverse() if is_division else right.ratio)
        if left.dimension is None or right.dimension is None:
            return Number(ratio, None)
        return Number(ratio, left.dimension.times(right.dimension, -1 if is_division else 1))

    def _condition(self, term: Term) -> str:
        token, operands = term
        if not operands:
            return token.lower()
        if token == "!":
            return f"!({self._condition(operands[0])})"
        if token == "?":
            return "({}?{}:{})".format(*map(self._condition, operands))
        if token in ("&&", "||"):
            return f"({token.join(map(self._condition, operands))})"
        (left, right), _ = self._alike(operands)
        return left.compared(token, right)

    def _alike(self, terms: tuple[Term, ...]) -> tuple[list[Ratio], Dimension | None]:
        """Return the ratios of terms that must have one dimension, and that dimension."""
        numbers = [self._number(term) for term in terms]
        by_dimension = {
            number.dimension: term for term, number in zip(terms, numbers, strict=True) if number.dimension is not None
        }
        if len(by_dimension) > 1:
            wrong, wanted, *_ = sorted(by_dimension, key=lambda dimension: dimension == MONEY)
            sides = (f"`{_excerpt(by_dimension[side])}` has {side.unit(self._currency)}" for side in (wrong, wanted))
            suspects = by_dimension[wrong] if wanted == MONEY else Term("+", terms)
            raise FormulaError(f"{', but '.join(sides)}; {self._remedy(suspects, wrong, wanted)}")
        return [number.ratio for number in numbers], next(iter(by_dimension), None)

    def _remedy(self, term: Term, dimension: Dimension, wanted: Dimension) -> str:
        money = self._currency or "EUR"
        names = dict.fromkeys(leaves(term, with_conditions=False))
        if rates := [name for name in names if counts_periods(self._stated.get(name, PLAIN), names)]:
            return f"write {rates[0]} {WITHOUT_PERIOD}"
        if dimension.times(wanted, -1) in (TIME, PLAIN.times(TIME, -1)) and {dimension, wanted} & {MONEY, ENERGY}:
            rule = f"multiply a power, or a rate such as {money}/day, by duration_s"
            return f"{rule}, and remove `/ day_s` from such a rate" if "day_s" in names else rule
        values = [name for name in names if name in self.named and name not in _FACTS]
        bare = [name for name in values if self.named[name].dimension == PLAIN]
        examples = f"such as 20 MW, 0.28 {money}/kWh or 100 {money}"
        if values:
            return f"check the unit of {', '.join(bare or values)}, and write it in full, {examples}"
        return f"name each number under `values` with its unit, {examples}"


def leaves(term: Term, *, with_conditions: bool = True) -> Iterator[str]:
    if not term.operands:
        yield term.token
    for operand in term.operands[1:] if term.token == "?" and not with_conditions else term.operands:
        yield from leaves(operand, with_conditions=with_conditions)


def _excerpt(term: Term) -> str:
    """Return the first and the last name of a term, by which its author can find it."""
    first, *others = leaves(term)
    return f"{first} ... {others[-1]}" if others else first
