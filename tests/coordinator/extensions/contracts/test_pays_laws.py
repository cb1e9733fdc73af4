"""Compiled formulas equal a calculation in fractions, whatever the units of their values and the order of factors."""

from collections import Counter
from decimal import Decimal
from fractions import Fraction
from hashlib import sha256
from random import Random

import pytest

from coordinator.extensions.contracts.formula import FormulaError, evaluate
from coordinator.extensions.contracts.pays import compile_pays
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import FACTS

UNITS = {
    "money": {"EUR": "1", "ct": "100"},
    "energy": {"MWh": "1", "Wh": "1e6", "kWh": "1e3", "GWh": "1e-3"},
    "power": {"MW": "1", "W": "1e6", "kW": "1e3", "GW": "1e-3", "MWh/day": "24"},
    "price": {"EUR/MWh": "1", "ct/kWh": "0.1", "EUR/kWh": "1e-3", "EUR/MW/day": "24"},
    "time": {"h": "1", "min": "60", "s": "3600"},
    "plain": {"": "1", "%": "100"},
}
"""The reference counts in the first unit of each kind. The first unit has this many of the others."""
FACT_OF_KIND = {"money": "billed", "energy": "scheduled_wh", "price": "price", "time": "duration_s", "plain": "hour"}
CHAIN_UNITS = {"billed": 10**6, "scheduled_wh": 10**6, "price": 10**6, "duration_s": 3600, "hour": 1}
PRODUCTS = {
    "money": ("energy", "*", "price"),
    "energy": ("power", "*", "time"),
    "power": ("energy", "/", "time"),
    "price": ("money", "/", "energy"),
    "time": ("energy", "/", "power"),
    "plain": ("price", "/", "price"),
}
FORMS = [
    ("({0} + {1})", "({1} + {0})", "({0} + {1})"),
    ("({0} - {1})", "(-{1} + {0})", "({0} - {1})"),
    ("min({0}, {1})", "min({1}, {0})", "min({0}, {1})"),
    ("max({0}, {1})", "max({1}, {0})", "max({0}, {1})"),
    ("({0} % {1})", "({0} % -{1})", "({0} - {1} * int({0} / {1}))"),
    ("(abs({0}) * 1.5)", "(3 / 2 * abs(-{0}))", "(abs({0}) * 3 / 2)"),
    ("({2} <= 0 ? {0} : {1})", "(!(0 >= {2}) ? {1} : {0})", "({0} if {2} <= 0 else {1})"),
]
"""Each operation as typed, in another order, and in Python."""


def drawn(random, kind, depth):
    if depth == 0 or random.random() < 0.1:
        return (random.choice([f"a_{kind}", FACT_OF_KIND.get(kind, f"a_{kind}")]),) * 3
    kinds = (kind, kind, "energy")
    forms = random.choice(FORMS)
    if random.random() < 0.6:
        left, sign, right = random.choice([PRODUCTS[kind], PRODUCTS[kind], (kind, "*", "plain")])
        kinds = (left, right)
        forms = (f"({{0}} {sign} {{1}})", f"(1 {sign} {{1}} * {{0}})", f"({{0}} {sign} {{1}})")
    parts = zip(*(drawn(random, part, depth - 1) for part in kinds), strict=True)
    return tuple(form.format(*operands) for form, operands in zip(forms, parts, strict=True))


def in_any_units(random, amounts, pays):
    for kind, amount in amounts.items():
        unit, count = random.choice([*UNITS[kind].items()])
        if f"a_{kind}" in pays:
            yield f"a_{kind}", f"{amount * Decimal(count):f} {unit}"


def outcome(seed):
    random = Random(seed)
    *texts, reference = drawn(random, "money", 3)
    amounts = {kind: Decimal(random.randint(-999, 9999) or 1).scaleb(random.randint(-8, 1)) for kind in UNITS}
    facts = {name: random.randint(-3, 9) * random.randint(1, 10 ** random.randint(0, 10)) for name in CHAIN_UNITS}
    facts |= {"duration_s": random.choice([7, 900, 3600]), "hour": random.randrange(24)}
    exact = {name: Fraction(facts[name], count) for name, count in CHAIN_UNITS.items()}
    exact |= {f"a_{kind}": Fraction(amount) for kind, amount in amounts.items()}
    try:
        expected = int(eval(reference, exact) * 10**6)
        failure = "64 bits" if abs(expected) >= 2**63 else ""
    except ZeroDivisionError:
        failure = "division by zero"
    for pays in texts:
        try:
            compiled = compile_pays(pays, tuple(in_any_units(random, amounts, pays)), "EUR")
        except FormulaError as error:
            if "over 1,000 characters" not in str(error):
                raise
            return "too long"
        if failure:
            with pytest.raises(FormulaError, match=failure):
                evaluate(compiled.formula, facts | dict(compiled.values))
        else:
            assert evaluate(compiled.formula, facts | dict(compiled.values)) == expected, (seed, pays)
    return failure or "equal"


@pytest.mark.heavy
def test_seeded_formulas_are_exact_from_watts_to_gigawatts():
    outcomes = Counter(map(outcome, range(600)))
    assert outcomes["equal"] > 450
    assert outcomes["division by zero"] > 10


def test_every_operation_keeps_its_compiled_text():
    """Parties with different releases compare these texts, so the hash must never change."""
    sides = ("(fee * duration_s * share * share * share)", "(billed * hour / minute)", "price / mean_price")
    formulas = [form.format(*sides) for forms in FORMS for form in forms[:2]]
    formulas.append(f"true && (hour > 1 || (day == 1 ? false : day != 2)) ? {sides[0]} : drawn_wh * price / (1 / day)")
    quantities = (("fee", "9 EUR/month"), ("share", "19 %"))
    texts = "\n".join(compile_pays(pays, quantities, "EUR").formula for pays in formulas)
    assert sha256(texts.encode()).hexdigest()[:16] == "8ca946a2135d54a2"


@pytest.mark.parametrize("name", TEMPLATES)
def test_both_forms_of_a_template_differ_only_by_rounding(name):
    template = TEMPLATES[name]
    compiled = compile_pays(template.pays, tuple(template.quantities.items()), "EUR")
    assert dict(compiled.values) == template.values
    random = Random(name)
    for _ in range(50):
        facts = {fact: random.randrange(300_000) for fact in FACTS}
        facts |= {fact: random.randint(-50, 300) * 10**6 for fact in FACTS if fact.endswith("price")}
        facts |= {fact: random.randrange(5 * 10**6) for fact in FACTS if fact.endswith("remaining_s")}
        facts |= {"duration_s": 900, "day_s": 86_400, "day_elapsed_s": 2700, "hour": random.randrange(24)}
        facts |= template.values
        # The integer form of a community cuts its shares to whole Wh, each worth at most 230 micro-units here.
        rounding_micro = 231 if name.startswith("community") else 3
        assert abs(evaluate(compiled.formula, facts) - evaluate(template.formula, facts)) <= rounding_micro
