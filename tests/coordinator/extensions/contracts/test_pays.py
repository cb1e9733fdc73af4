"""Contracts with `pays` give the amounts that were worked out by hand, or are refused with advice."""

from dataclasses import replace
from datetime import datetime

import pytest
from pydantic import ValidationError

from coordinator.extensions.contracts.prices import Prices
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import payment
from coordinator.interval.statements.sites import Share, Site
from coordinator.interval.statements.topics import Interval
from coordinator.settings.contract_file import ContractTerms, runs_as_typed
from gridaccord_base.errors import ConfigurationError
from tests.coordinator.extensions.contracts.economy_support import Region, history_of, hour, objections
from tests.coordinator.extensions.contracts.test_templates import position
from tests.coordinator.ledger.support import MILLION

MONDAY_NOON = "2024-01-15T12:00+01:00"
INJECTED_MWH = {"mill": [-9, -9, -9, -9, -3], "wind": [12, 12, 12, 12, 6], "heat": [-4.8] * 5, "pump": [1.2] * 5}
"""Five intervals of six hours. Electricity costs 50 a MWh, and heat 12.50."""
SITES = {"mill": Site(), "wind": Site(), "heat": Site("heat"), "pump": Site(converts=(Share("heat", 4 << 24),))}
COVERING = {"covers_percent": 100}
ON_TOP = {"covers_percent": 0}
LOCAL = {"zone": "Europe/Vienna"}
WIND = {"resources": ["wind"], "payer": "other", "payee": "owner"} | COVERING
HEAT = {"resources": ["heat"]} | ON_TOP
PUMP = {"resources": ["pump"]} | ON_TOP
EVENT = {"begins": "2024-01-16T12:00+01:00", "ends": "2024-01-16T18:00+01:00", "baseline_days": 1} | LOCAL
BY_TIME = "billed + withdrawn_wh * (weekday <= 5 && hour >= 8 && hour < 20 ? peak : off_peak)"
RATES = {"peak": "0.28 EUR/kWh", "off_peak": "18 ct/kWh", "standing": "0.45 EUR/day"}
DIFFERENCE = "price < 0 ? 0 : size * duration_s * (strike - price)"
SAVED = "max(baseline_wh - withdrawn_wh, 0) * premium"
PURCHASE = "injected_wh * (strike - price)"
STRIKE = {"strike": "62.50 EUR/MWh"}
RATE = {"rate": "95 EUR/MWh"}
TIMED = "{} ? withdrawn_wh * rate : 0"
TAXED = "billed + withdrawn_wh * rate * (1 + vat)"


def written(pays, values, keys):
    usual = {"name": "c", "payer": "owner", "payee": "other", "resources": ["mill"]}
    period = {"begins": MONDAY_NOON, "ends": "2024-04-01T00:00+02:00"}
    contract = ContractTerms.model_validate({**usual, **period, "pays": pays, "values": values, **keys})
    contract.check_resources(SITES.get, "owner")
    return contract


def paid_eur(terms):
    total_micro = 0
    for number in range(5):
        interval = Interval(int(datetime.fromisoformat(MONDAY_NOON).timestamp()) + number * 21_600, 21_600)
        rows = {name: position(round(INJECTED_MWH[name][number] * MILLION), 50 * MILLION) for name in terms.resources}
        if terms.from_s <= interval.start_s:
            total_micro += payment(terms, interval, rows, Prices(50 * MILLION), {"heat": 12_500_000}, 9 * MILLION)
    return total_micro / MILLION


@pytest.mark.parametrize(
    ("pays", "values", "keys", "amount_eur"),
    [
        (f"{BY_TIME} + standing * duration_s", RATES, COVERING | LOCAL, 21 * 280 + 18 * 180 - 39 * 50 + 0.5625),
        (DIFFERENCE, {"size": "20 MW", "strike": "70 EUR/MWh"}, {}, 20 * 30 * 20),
        (SAVED, {"premium": "150 EUR/MWh"}, EVENT | {"noticed": "2024-01-16T08:00+01:00"}, (9 - 3) * 150),
        ("withdrawn_wh * rate", RATE, HEAT, 24 * 95),
        ("fee * duration_s / day_s", {"fee": "100 EUR"}, LOCAL, 125),
        ("fee * size * duration_s", {"fee": "37.20 EUR/kW/year", "size": "2 MW"}, LOCAL, 6200 / 31 * 1.25),
        (PURCHASE, STRIKE, WIND, 54 * 12.5),
        (PURCHASE, STRIKE, WIND | {"covers_percent": 60}, 405),
        ("injected_wh * strike - billed", STRIKE, WIND, 54 * 12.5),
        ("injected_wh * (min(max(price, strike), rate) - price)", STRIKE | RATE, WIND, 54 * 12.5),
        ("min(injected_wh, group_withdrawn_wh) * (rate - price)", RATE, WIND | {"resources": ["wind", "mill"]}, 1755),
        ("billed + withdrawn_wh * (price + rate) * (1 + vat)", RATE | {"vat": "20 %"}, COVERING, 39 * (174 - 50)),
        ("drawn_wh * 4 * (rate - bus_price)", RATE, PUMP | {"bus": "heat"}, 24 * 82.5),
        ("withdrawn_wh * (hour < 6 ? NT : HT)", {"HT": "30 ct/kWh", "NT": "0.2 EUR/kWh"}, ON_TOP | LOCAL, 10_800),
        (TIMED.format("weekday == 2 and (hour >= 22 or 6 > hour)"), RATE, ON_TOP | LOCAL, 9 * 95),
        (TIMED.format("hour + minute / 60 >= 6.5"), RATE, ON_TOP | LOCAL, 21 * 95),
        (TIMED.format("hour >= 0 && hour < 24"), RATE, ON_TOP | LOCAL, 39 * 95),
        ("fee * size * duration_s", {"fee": "3.10 EUR/kW-month", "size": "2 MW"}, LOCAL, 250),
        ("billed + withdrawn_wh * 2.2 * price", {}, COVERING, 39 * (110 - 50)),
        ("injected_wh * 2 * price - billed", {}, WIND, 54 * 50),
        (TAXED, RATE | {"vat": 0.2}, COVERING, 39 * (114 - 50)),
        (TAXED, RATE | {"vat": "100 %"}, COVERING, 39 * (190 - 50)),
        ("injected_wh * (strike - 0.5 * price)", STRIKE, WIND | {"covers_percent": 50}, 27 * 37.5),
    ],
)
def test_a_contract_pays_what_its_author_typed(pays, values, keys, amount_eur):
    contract = written(pays, values, keys)
    assert paid_eur(contract.terms()) == amount_eur
    assert contract.warnings("owner") == []
    assert runs_as_typed(contract.terms())


@pytest.mark.parametrize(
    ("pays", "values", "keys", "advice"),
    [
        (f"{BY_TIME} / 1000000 + standing * duration_s", RATES, {}, "factor 1000000 has no unit; remove it"),
        (f"{BY_TIME} + standing * duration_s / day_s", RATES, {}, "has EUR/h, but .* has EUR; .* remove `/ day_s`"),
        (f"{BY_TIME} + standing * duration_s", RATES, COVERING, "add the zone"),
        (BY_TIME, {"peak": "0.28 EUR", "off_peak": "0.18 EUR"}, {}, r"has EUR\*MWh, .* unit of peak, off_peak,"),
        (DIFFERENCE, STRIKE | {"size": 20}, {}, "has EUR/MW, but must be EUR; check the unit of size,"),
        ("size * strike", STRIKE | {"size": "2 MW"}, {}, "has EUR/h, but must be EUR; multiply .* by duration_s"),
        (SAVED, {"premium": "150 EUR/MWh"}, EVENT, "noticed: .* give that time"),
        ("withdrawn_wh / 1000000 * rate", RATE, HEAT, "remove it"),
        ("withdrawn_wh * 95 EUR/MWh", {}, {}, "belongs under `values`"),
        ("withdrawn * rate", RATE, {}, "did you mean withdrawn_wh"),
        ("fee * duration_s / day_s", {"fee": 100}, LOCAL, "has no unit, but must be money; check the unit of fee"),
        (PURCHASE, {"strike": 62}, WIND, "`strike` has no unit, but `price` has money/MWh; check the unit of strike"),
        (PURCHASE, {"strike": "6 ct/kWh"}, WIND, "needs the key `currency`"),
        (PURCHASE, STRIKE, WIND | {"currency": "CHF"}, "is not in CHF"),
        (PURCHASE, STRIKE | {"vat": "20 %"}, WIND, "values.vat: `pays` does not use it"),
        (PURCHASE, STRIKE, WIND | {"payer_collateral": 50_000}, "write `50000 EUR`"),
        (PURCHASE, STRIKE, WIND | {"resources": ["wind", "mill"]}, "only the first would count"),
        (PURCHASE, STRIKE, WIND | {"bus": "town"}, "write bus_price"),
        (PURCHASE, STRIKE, WIND | {"formula": "1"}, "not both"),
        ("injected_wh * (price - from_bus_price)", {}, ON_TOP, "name that bus"),
        ("injected_wh * strike", STRIKE, {}, "covers_percent: .* write 100"),
        ("injected_wh * strike", STRIKE, WIND, r"paid twice; .*\(strike - price\)"),
        ("price < 0 ? 0 : injected_wh * strike", STRIKE, WIND, "paid twice"),
        ("injected_wh * max(price, strike)", STRIKE, WIND, "paid twice"),
        ("withdrawn_wh * (price + rate)", RATE, COVERING, "paid twice"),
        ("billed + withdrawn_wh * (rate - price)", RATE, COVERING, "subtract the market's price once"),
        (PURCHASE, STRIKE, WIND | {"payer": "owner", "payee": "other"}, "let the buyer be the payer"),
        ("withdrawn_wh * (rate - mean_price)", RATE, HEAT, "heat trades heat; use price"),
        ("injected_wh * rate", RATE, PUMP, "use drawn_wh"),
        ("drawn_wh * bus_price", {}, PUMP, "name the `bus`"),
        ("drawn_wh * rate", RATE, ON_TOP, "use withdrawn_wh"),
        ("group_withdrawn_wh * rate", RATE, ON_TOP | {"resources": ["mill", "heat"]}, "several carriers"),
        ("day_s", {"day_s": "1 EUR"}, {}, "this name is taken"),
        ("Price", {"Price": "1 EUR"}, {}, "this name is taken"),
        ("fee / 12 * duration_s", {"fee": "120 EUR/year"}, LOCAL, "factor 12 has no unit; remove it"),
        ("withdrawn_wh * (price / 10 + rate)", RATE, ON_TOP, "factor 10 has no unit"),
        ("withdrawn_wh * 0.001 * rate", RATE, ON_TOP, "factor 0.001 has no unit"),
        (TAXED, RATE | {"vat": 19}, COVERING, "19 means 1900 %; .* `19 %`"),
        (f"{PURCHASE} * share", STRIKE | {"share": "40 %"}, WIND | {"covers_percent": 40}, "already .* remove share"),
        ("billed + group_withdrawn_wh * rate", RATE, COVERING | {"resources": ["mill", "wind"]}, "refunds only mill"),
        ("withdrawn_wh * rate - billed", RATE, COVERING, r"paid twice; .*`billed \+ withdrawn_wh"),
        (TIMED.format("weekday == 6 || weekday == 0"), RATE, ON_TOP | LOCAL, r"count from 1 \(Monday\) to 7"),
        (TIMED.format("month >= 10 && hour > 7 && month <= 3"), RATE, ON_TOP | LOCAL, "for no month; join"),
        (TIMED.format("opens <= hour && hour < 6"), RATE | {"opens": 22}, ON_TOP | LOCAL, "for no hour; join"),
        (TIMED.format("hour >= 7 || hour < 22"), RATE, ON_TOP | LOCAL, "for every hour; .* with &&"),
        (TIMED.format("hour >= 6.5"), RATE, ON_TOP | LOCAL, "hour is a whole number"),
        (TIMED.format("hour >= opens"), RATE | {"opens": "6:30"}, {}, "is a time of day"),
        (TIMED.format("8 <= hour < 20"), RATE, {}, "compare two numbers at a time"),
        ("billed / 0", {}, {}, "divides by zero"),
        ("abs(" * 30 + "billed" + ")" * 30, {}, {}, "over 1,000 characters; nest fewer"),
        ("-" * 900 + "billed", {}, {}, "levels of operations"),
    ],
    ids=lambda given: given[:30] if isinstance(given, str) else "",
)
def test_a_doubtful_contract_is_refused_with_advice(pays, values, keys, advice):
    with pytest.raises((ValidationError, ConfigurationError), match=advice):
        written(pays, values, keys)


@pytest.mark.parametrize("template", TEMPLATES.values(), ids=TEMPLATES)
def test_a_draft_that_is_filled_with_the_integers_of_formula_is_refused(template):
    for name in template.values.keys() - {"day_begins", "day_ends"}:
        with pytest.raises(ValidationError, match=f"values.{name}: 500000 has no unit; write it like"):
            written(template.pays, {**template.quantities, name: 500_000}, {})


@pytest.mark.parametrize(("month", "hours"), [("02", 29 * 24), ("03", 31 * 24 - 1)])
def test_a_monthly_fee_adds_up_with_a_leap_day_and_a_change_of_clocks(month, hours):
    terms = written("fee * duration_s", {"fee": "9000 EUR/month"}, LOCAL).terms()
    first_s = int(datetime.fromisoformat(f"2024-{month}-01T00:00+01:00").timestamp())
    amounts = (payment(terms, Interval(first_s + 3600 * number, 3600), {}, Prices(0), {}) for number in range(hours))
    assert 0 <= 9000 * MILLION - sum(amounts) < hours


@pytest.mark.parametrize("options", [{}, {"exclude_defaults": True}, {"exclude_unset": True}])
def test_a_saved_copy_has_the_same_terms(options):
    keys = ON_TOP | {"zone": "UTC", "payer_collateral": "50000.05 EUR"}
    contract = written("hour > 7 ? withdrawn_wh * rate : 0", RATE, keys)
    assert ContractTerms.model_validate_json(contract.model_dump_json(**options)).terms() == contract.terms()
    assert contract.terms().payer_collateral == 50_000_050_000


def test_the_compiled_text_stays_the_same_for_parties_with_other_releases():
    values = {"size": "20 MW", "fee": "1 EUR/day"} | STRIKE
    pays = "min(size * duration_s, injected_wh) * (strike - price) + fee * duration_s"
    terms = written(pays, values, WIND).terms()
    assert terms.values == (("size", 20_000_000), ("strike", 62_500_000))
    assert terms.formula == (
        "((duration_s*size<injected_wh*3600?duration_s*size:injected_wh*3600)*(strike-price)*3"
        "+duration_s*125000000000)/10800000000"
    )


def test_a_chain_stores_and_pays_typed_terms():
    period = {"begins": "1970-01-01T01:00Z", "ends": "1970-01-02T00:00Z"}
    terms = written("billed + withdrawn_wh * rate", RATE, COVERING | period).terms()
    terms = replace(terms, payer="bob", payee="carol", resources=("load",))
    region = Region()
    region.give("bob", 800 * MILLION)
    assert region.agree(terms) == ["", "", ""]
    region.clear(hour(1))
    region.bill(hour(1), 8 * MILLION, 8 * MILLION)
    assert list(region.contracts.paid(hour(1)).values()) == [8 * (95 - 40) * MILLION]
    assert objections(history_of(region.chain)) == []
