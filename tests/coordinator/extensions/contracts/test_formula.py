"""Formulas give the results of the Common Expression Language, and nothing else can be written as one."""

from __future__ import annotations

from itertools import product

import cel
import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.extensions.contracts.formula import LENGTH_MAX, FormulaError, check_formula, evaluate
from gridaccord.verification import contract_rules

VALUES = {"hour": 8, "energy_wh": -1500, "price": 30_000_000}

_numbers = st.sampled_from(["0", "1", "2", "7", "30", "hour", "(1 / 0)"])
"""No product of twelve of these exceeds 64 bits, where CEL would stop."""


def _combined(inner: st.SearchStrategy[str]) -> st.SearchStrategy[str]:
    pairs = st.tuples(inner, st.sampled_from(["+", "-", "*", "/", "%"]), inner).map(" ".join)
    compared = st.tuples(inner, st.sampled_from(["<", "<=", ">", ">=", "==", "!="]), inner).map(" ".join)
    conditions = compared | st.tuples(compared, st.sampled_from(["&&", "||"]), compared).map(" ".join)
    choices = st.tuples(conditions, inner, inner).map(lambda parts: f"({parts[0]} ? {parts[1]} : {parts[2]})")
    return pairs.map(lambda text: f"({text})") | choices | inner.map(lambda text: f"-({text})") | pairs


def outcome(compute, formula, *version):
    """Return the result, or None after a division by zero. Any other error fails the test."""
    try:
        return compute(formula, VALUES, *version)
    except Exception as error:
        if "by zero" not in str(error):
            raise
        return None


@pytest.mark.slow
@given(st.recursive(_numbers, _combined, max_leaves=12))
def test_results_are_those_of_cel(formula: str) -> None:
    assert outcome(evaluate, formula) == outcome(contract_rules.result, formula) == outcome(cel.evaluate, formula)


@pytest.mark.parametrize("form", ["{} || {} && {}", "{} && {} || {}", "!({} || {}) || {}", "({} ? {} : {})"])
def test_failures_in_conditions_count_as_in_cel(form):
    for sides in product(("hour == 8", "hour == 9", "1 / 0 == 1"), repeat=3):
        formula = form.format(*sides) + " ? 1 : 2"
        expected = outcome(cel.evaluate, formula)
        assert outcome(evaluate, formula) == outcome(contract_rules.result, formula) == expected, formula


@pytest.mark.parametrize("compute", [evaluate, contract_rules.result])
def test_version_1_stops_at_the_first_failure(compute):
    assert [outcome(compute, "1 / 0 > 0 || true ? 7 : 8", version) for version in (1, 2)] == [None, 7]
    assert outcome(compute, "true || 1 / 0 > 0 ? 7 : 8", 1) == 7


@pytest.mark.parametrize(
    ("formula", "result"),
    [
        ("-7 / 2", -3),
        ("-7 % 2", -1),
        ("hour >= 7 && hour < 22 ? price : 0", 30_000_000),
        ("!(hour == 8) || energy_wh > 0 ? 1 : 2", 2),
        ("1 + 2 * 3 - 4 - 5", -2),
        ("energy_wh * price / 1000000", -45_000),
    ],
)
def test_a_result(formula: str, result: int) -> None:
    assert evaluate(formula, VALUES) == result


@pytest.mark.parametrize(
    ("formula", "problem"),
    [
        ("", "ends too early"),
        ("1 +", "ends too early"),
        ("1 2", "'2' is not expected here, after '1'"),
        ("hours * 2", "no value 'hours'"),
        ("__import__('os')", "is not allowed in a formula|no value"),
        ("energy_wh.real", "'.real' is not allowed in a formula"),
        ("1.5 * hour", "is not allowed in a formula"),
        ("[1, 2].map(x, x)", "is not allowed in a formula"),
        ("hour > 3", "found a condition where a number is needed"),
        ("hour ? 1 : 2", "found a number where a condition is needed"),
        ("hour > 3 ? 1 : hour > 2", "one side of `:` is a condition"),
        ("(" * 40 + "1" + ")" * 40, "nested more than 32 levels deep"),
        ("1" + "+1" * LENGTH_MAX, "has 2,001 characters"),
        (str(2**63), "does not fit 64 bits"),
        ("(1", r"'\)' is missing"),
    ],
)
def test_anything_else_is_refused_with_its_place(formula: str, problem: str) -> None:
    with pytest.raises(FormulaError, match=problem):
        check_formula(formula, VALUES)


def test_a_formula_can_fail_only_by_name() -> None:
    with pytest.raises(FormulaError, match="division by zero"):
        evaluate("price / (hour - 8)", VALUES)
    with pytest.raises(FormulaError, match="does not fit 64 bits"):
        evaluate("price * price * price", VALUES)
    assert evaluate("price * price * price / price / price", VALUES) == VALUES["price"]


@pytest.mark.heavy
@given(st.text(max_size=60))
def test_no_text_breaks_the_reader(text: str) -> None:
    try:
        check_formula(text, VALUES)
    except FormulaError as error:
        assert "\n" not in str(error)
