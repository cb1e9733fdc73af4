"""Times, MW and amounts with a currency give the same terms and transactions as the chains' own units."""

import json

import pytest
from pydantic import ValidationError

from coordinator.node.setup.founding.terms import AccountSettings
from coordinator.node.setup.interval_settings import IntervalSettings
from coordinator.node.setup.roles import ChainSettlement
from coordinator.settings.contract_file import ContractTerms
from gridaccord.cli.consortium.contents import encode_change, encode_content
from gridaccord.scenario.sections import Market
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised

ACCOUNT = {"owner": "alpha", "asset": "CHF"}
MARKET = {"opens": "2030-01-01T00:00Z", "asset": "CHF"}
CONTRACT = {"name": "a", "payer": "a", "payee": "b", "resources": ["load-mill"], "formula": "fee"}
CONTRACT |= {"begins": "2030-01-01T00:00Z", "ends": "2031-01-01T00:00Z"}
NEW_YEAR_S = (60 * 365 + 15) * 86_400
"""1 January 2030, after 60 years with 15 leap days."""


@pytest.mark.parametrize(
    ("kind", "shared", "natural", "agreed"),
    [
        (AccountSettings, ACCOUNT, {"balance": "-0.07 CHF"}, {"balance": -70_000}),
        (AccountSettings, ACCOUNT, {"credit_limit": "1_000CHF"}, {"credit_limit": "1_000_000_000"}),
        (ChainSettlement, {}, {"limits": {"CHF": "5 CHF", "EUR": 7}}, {"limits": {"CHF": 5_000_000, "EUR": 7}}),
        (IntervalSettings, MARKET, {"collateral": "9007199254.740993 CHF"}, {"collateral": 2**53 + 1}),
        (IntervalSettings, MARKET, {"tie_meters": {"collateral": "2 CHF"}}, {"tie_meters": {"collateral": 2_000_000}}),
        (IntervalSettings, MARKET, {"suspension_price_per_mwh": 80.1}, {"suspension_price": 80_100_000}),
        (Market, {}, {"collateral": "3 EUR"}, {"collateral": 3_000_000}),
        (
            ContractTerms,
            CONTRACT | {"currency": "CHF"},
            {"values": {"fee": "4 CHF", "price": "21.5 CHF/MWh", "count": 3}, "payer_collateral": "10 CHF"},
            {"values": {"fee": 4_000_000, "price": 21_500_000, "count": 3}, "payer_collateral": 10_000_000},
        ),
    ],
)
def test_both_forms_give_the_same_settings(kind, shared, natural, agreed):
    first, second = (kind.model_validate(shared | keys) for keys in (natural, agreed))
    assert first.model_dump_json(exclude_unset=True) == second.model_dump_json(exclude_unset=True)


@pytest.mark.parametrize(
    ("kind", "keys", "message"),
    [
        (AccountSettings, ACCOUNT | {"balance": "5 EUR"}, "no amount of CHF"),
        (AccountSettings, ACCOUNT | {"balance": "1,000 CHF"}, "write it like 1250.40 CHF"),
        (AccountSettings, ACCOUNT | {"balance": "0.0000001 CHF"}, "no amount of CHF"),
        (AccountSettings, ACCOUNT | {"balance": "12.50"}, "valid integer"),
        (ChainSettlement, {"limits": {"CHF": "5 EUR"}}, "no amount of CHF"),
        (IntervalSettings, MARKET | {"collateral": "-5 CHF"}, "greater than or equal to 0"),
        (IntervalSettings, MARKET | {"tie_meters": {"collateral": "2 EUR"}}, "no amount of CHF"),
        (IntervalSettings, MARKET | {"suspension_price_per_mwh": 80_000_000}, "from 0 to 9,000"),
        (ContractTerms, CONTRACT | {"values": {"fee": "4 CHF"}}, "needs the key `currency`"),
        (ContractTerms, CONTRACT | {"currency": "CHF", "values": {"fee": "0.2 CHF/kWh"}}, "no amount of CHF"),
    ],
)
def test_a_doubtful_amount_is_refused(kind, keys, message):
    with pytest.raises(ValidationError, match=message):
        kind.model_validate(keys)


def test_a_file_of_offers_equals_its_json(tmp_path):
    file = tmp_path / "offers.yaml"
    file.write_text(
        "start: 2030-01-01T01:00+01:00\nduration_s: 900\noffers:\n"
        "  - {resource: a, fixed_mw: -0.0014, fixed_cost_per_h: 7, steps: [{price_per_mwh: 22.5, power_mw: 350}]}\n"
    )
    offer = {"resource": "a", "fixed_w": -1400, "fixed_cost_micro_per_h": 7_000_000}
    offer["steps"] = [[350_000_000, 22_500_000]]
    agreed = json.dumps({"start_s": NEW_YEAR_S, "duration_s": 900, "offers": [offer]})
    assert encode_content("sealed_offers", str(file)) == encode_content("sealed_offers", agreed)


@pytest.mark.parametrize(
    ("encode", "kind", "shared", "natural", "agreed"),
    [
        (encode_content, "transfer", {"to": "b", "asset": "EUR"}, {"amount": "0.25 EUR"}, {"amount": 250_000}),
        (
            encode_content,
            "tie_outage",
            {"tie": "t", "out": True},
            {"from": "2030-01-01T00:00Z"},
            {"from_s": NEW_YEAR_S},
        ),
        (
            encode_content,
            "transfer_origin",
            {"resource": "a", "to": "b"},
            {"interval": {"start": "2030-01-01T00:00Z", "duration_s": 60}, "energy_mwh": 1.5},
            {"interval": {"start_s": NEW_YEAR_S, "duration_s": 60}, "energy_wh": 1_500_000},
        ),
        (encode_change, "interval_rules", {}, {"imbalance_spread_per_mwh": 5}, {"imbalance_spread": 5_242_880_000_000}),
        (encode_change, "coupling_rules", {}, {"suspension_price_per_mwh": 80}, {"suspension_price": 80_000_000}),
        (encode_change, "region", {"name": "a"}, {"limits": {"EUR": "800 EUR"}}, {"limits": {"EUR": 800_000_000}}),
    ],
)
def test_both_forms_give_the_same_transaction(encode, kind, shared, natural, agreed):
    assert encode(kind, json.dumps(shared | natural)) == encode(kind, json.dumps(shared | agreed))


@pytest.mark.parametrize("amount", ["50 CHF", 50_000_000])
def test_money_without_an_asset_is_in_the_currency_of_the_market(amount):
    penalty = encode_change("sealing_rules", json.dumps({"unopened_penalty": amount}), "CHF")
    assert penalty == encode_change("sealing_rules", '{"unopened_penalty": 50000000}')
    allowance = encode_content("allow_debits", json.dumps({"region": "a", "amount": amount}), "CHF")
    assert allowance == encode_content("allow_debits", '{"region": "a", "amount": 50000000}')


@pytest.mark.parametrize(
    ("kind", "content", "message"),
    [
        ("transfer", {"to": "b", "asset": "EUR", "amount": "5 USD"}, "no amount of EUR"),
        ("interval_target", {"start": "2030-01-01T00:00", "duration_s": 60}, "start: .* with its offset from UTC"),
        ("interval_target", {"start": "2030-01-01T00:00Z", "start_s": 0, "duration_s": 60}, "leave out one"),
        ("interval_offers", {"offers": [{"fixed_mw": "much"}]}, "fixed_mw: 'much' is not a number"),
        ("interval_offers", {"offers": [{"fixed_mw": 1e308}]}, "fixed_mw: .* is not a number"),
        ("interval_offers", {"offers": [{"steps": [{"power_mw": 1, "price": 2}]}]}, "`power_mw` and `price_per_mwh`"),
    ],
)
def test_a_doubtful_content_is_refused(kind, content, message):
    with pytest.raises(ConfigurationError, match=message):
        encode_content(kind, json.dumps(content))


@pytest.mark.parametrize(
    ("command", "amount", "code"),
    [
        ("pay", "0.25", 2),
        ("pay", "5USD", 2),
        ("pay", "0EUR", 1),
        ("pay", "0", 1),
        ("pay", "-5", 1),
        ("bank record --reference r", "12,50", 1),
        ("bank record --reference r", "0.00", 1),
    ],
)
def test_a_doubtful_amount_is_refused_with_the_exit_code_of_earlier_releases(command, amount, code):
    ran = gridaccord(*command.split(), "home", "--from", "a", "--to", "b:c", "--asset", "EUR", f"--amount={amount}")
    assert ran.code == code
    assert "no amount of EUR" in ran.err


@pytest.mark.parametrize("amount", ["5", "5$", "50ct", "5,50EUR"])
def test_a_payment_never_guesses_its_currency(amount):
    ran = gridaccord("pay", "home", "--from", "a", "--to", "b:c", "--amount", amount)
    assert (ran.code, "is no amount with a" in ran.err) == (2, True)


def test_a_strict_payment_needs_the_currency_of_its_amount(tmp_path):
    ran = gridaccord("pay", tmp_path, "--from", "a", "--to", "b:c", "--asset", "EUR", "--amount", "5", "--strict")
    assert (ran.code, "strict: --amount 5" in ran.err) == (1, True)
    assert "write 5EUR" in raised("amount-without-currency", ran.err)
