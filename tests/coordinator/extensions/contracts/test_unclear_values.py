"""Values that pass the check of units get a doubt, whose advice gives the amount that was worked out by hand."""

from datetime import datetime

import pytest
from pydantic import ValidationError

from coordinator.extensions.contracts.prices import Prices
from coordinator.extensions.contracts.terms import payment
from coordinator.interval.statements.topics import Interval
from tests.coordinator.extensions.contracts.test_pays import COVERING, LOCAL, ON_TOP, WIND, written
from tests.coordinator.extensions.contracts.test_templates import position
from tests.coordinator.ledger.support import MILLION
from tests.support.diagnostics import raised

YEARS = LOCAL | {"begins": "2030-12-31T22:00+01:00", "ends": "2035-01-01", "currency": "EUR"}
ESCALATED = "injected_wh * (strike * (1 + x * (year - first)) - price)"
STRIKE = {"strike": "60 EUR/MWh", "first": 2030}


def paid_eur(contract):
    """Pay four hours, with a new year halfway."""
    assert contract.warnings() == []
    (resource,) = contract.resources
    start_s = int(datetime.fromisoformat(YEARS["begins"]).timestamp())
    total_micro = 0
    for hour, (price, wind_mwh) in enumerate([(20, 8), (60, 5), (140, 2), (20, 6)]):
        row = position((wind_mwh if resource == "wind" else -1) * MILLION, price * MILLION)
        interval = Interval(start_s + 3600 * hour, 3600)
        month_wh = (0, hour % 2 * MILLION)
        total_micro += payment(contract.terms(), interval, {resource: row}, Prices(price * MILLION), {}, 0, month_wh)
    return total_micro / MILLION


@pytest.mark.parametrize(
    ("pays", "values", "keys", "amount_eur"),
    [
        ("billed + withdrawn_wh * rate + withdrawn_wh * rate * x", {"rate": "28 ct/kWh", "x": 19}, COVERING, 1092.8),
        ("injected_wh * (max(price - price * x, floor) - price)", {"floor": "35 EUR/MWh", "x": 7.5}, WIND, 166.5),
        (ESCALATED, STRIKE | {"x": 2}, WIND, 409.6),
    ],
)
def test_a_bare_factor_is_a_doubt(pays, values, keys, amount_eur):
    advised = raised("contract-value-unclear", written(pays, values, keys | YEARS).warnings()).remedy.split("`")[1]
    assert paid_eur(written(pays, values | {"x": advised}, keys | YEARS)) == amount_eur


@pytest.mark.parametrize(
    ("pays", "values", "keys", "amount_eur"),
    [
        (ESCALATED, STRIKE | {"x": "2 %/year"}, WIND, 409.6),
        (
            "withdrawn_wh * (month_withdrawn_wh < x ? a : b)",
            {"x": "2000 kWh/month", "a": "10 ct/kWh", "b": "20 ct/kWh"},
            ON_TOP,
            400,
        ),
    ],
)
def test_a_period_that_the_facts_count_is_to_be_left_out(pays, values, keys, amount_eur):
    with pytest.raises(ValidationError, match="write x without its period"):
        written(pays, values, keys | YEARS)
    divided = written(pays.replace(" x ", " x * duration_s "), values, keys | YEARS)
    assert "write x without its period" in raised("contract-value-unclear", divided.warnings())
    assert paid_eur(written(pays, values | {"x": values["x"].partition("/")[0]}, keys | YEARS)) == amount_eur


def test_interest_still_needs_the_duration():
    values = {"loan": "74400 EUR", "interest": "12 %/year"}
    with pytest.raises(ValidationError, match="by duration_s"):
        written("loan * interest", values, YEARS)
    assert paid_eur(written("loan * interest * duration_s", values, YEARS)) == 4


def test_a_factor_near_one_is_named_but_no_doubt():
    contract = written("withdrawn_wh * rate * x", {"rate": "10 EUR/MWh", "x": 1.05}, ON_TOP | YEARS)
    assert "which is 105 %" in raised("contract-factor", contract.warnings())
    assert not any(warning.kind.casts_doubt for warning in contract.warnings())
