"""A price without its unit is found by its place in the formula, whatever its name."""

import pytest

from coordinator.economy.price_units import prices_below_a_cent
from coordinator.economy.templates import TEMPLATES
from coordinator.interval.statements.sites import Site
from coordinator.settings.contract_file import ContractTerms


@pytest.mark.parametrize(
    ("formula", "values", "found"),
    [
        ("billed + withdrawn_wh * (hour >= dawn ? ht : nt) / 1000000", {"dawn": 7, "ht": 120, "nt": 80}, ["ht", "nt"]),
        ("size * duration_s / 3600 * (k - price) / 1000000", {"size": 500, "k": 45}, ["k"]),
        ("size * duration_s / 3600 * fee / 1000000", {"size": 1_000_000, "fee": 45}, ["fee"]),
        ("power_w * duration_s * rate / 3600000000", {"power_w": 1_000_000, "rate": 45}, ["rate"]),
        ("price > cap ? 5000000 : 0", {"cap": 200}, ["cap"]),
        ("price / 1000000 > cap ? 5000000 : 0", {"cap": 200}, []),
        ("withdrawn_wh * 110 / 1000000", {}, ["110"]),
        ("withdrawn_wh * rate * (100 + vat) / 100 / 1000000", {"rate": 90, "vat": 19}, ["rate"]),
        ("withdrawn_wh * rate * (100 + vat) / 100 / 1000000", {"rate": 90_000_000, "vat": 19}, []),
        ("withdrawn_wh * part / 100 * 90000000 / 1000000", {"part": 25}, []),
        ("withdrawn_wh * part / 1000000 * rate / 1000000", {"part": 5000, "rate": 90_000_000}, []),
        ("(withdrawn_wh - free) * rate / 1000000 + flat", {"free": 100, "rate": 90_000_000, "flat": 2500}, []),
        ("billed + withdrawn_wh * rate", {"rate": 90}, []),
        ("billed * part / 1000000", {"part": 5000}, []),
        ("price < 0 ? 0 : -injected_wh * rate / 1000000", {"rate": 0}, []),
    ],
)
def test_prices_are_told_from_quantities(formula, values, found):
    assert list(prices_below_a_cent(formula, values)) == found


@pytest.mark.parametrize("name", TEMPLATES)
def test_a_template_is_calm_until_its_prices_lose_their_unit(name):
    template = TEMPLATES[name]
    assert prices_below_a_cent(template.formula, template.values) == {}
    prices = {key: value // 10**6 for key, value in template.values.items() if value >= 15_000_000}
    assert prices_below_a_cent(template.formula, {**template.values, **prices}) == prices


def test_the_warning_gives_the_number_that_was_meant():
    """A MWh would cost 0.00009 instead of 90, and earn 0.00004 instead of 40."""
    period = {"begins": "2030-01-01T00:00:00Z", "ends": "2031-01-01T00:00:00Z"}
    formula = "(withdrawn_wh * rate - injected_wh * 40) / 1000000"
    terms = {"name": "c", "payer": "a", "payee": "b", "resources": ["m"], "formula": formula, "values": {"rate": 90}}
    assert ContractTerms.model_validate(terms | period).warnings(lambda _: Site()) == [
        "contract c: formula: 40 counts in millionths, so it is below a cent; write 40000000",
        "contract c: values.rate: 90 counts in millionths, so it is below a cent; write 90000000,"
        " or `90 EUR/MWh` with `currency: EUR`",
    ]
