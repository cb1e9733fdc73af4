"""Contents of transactions about intervals, as users write them on the command line."""

from __future__ import annotations

import json

import pytest

from coordinator.interval.statements.schedules import Offers
from coordinator.interval.statements.topics import Interval
from gridaccord.cli.consortium.contents import encode_content
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.support import gridaccord

HOUR = {"start_s": 3600, "duration_s": 3600}


def test_offers_are_sorted_by_name() -> None:
    offers = [{"resource": name, "fixed_w": -5, "steps": [[10, 20]]} for name in ("b", "a")]
    decoded = Offers.decode(encode_content("interval_offers", json.dumps({**HOUR, "offers": offers})))
    assert decoded.interval == Interval(3600, 3600)
    assert [name for name, _ in decoded.curves] == ["a", "b"]
    assert decoded.curves[0][1].steps[0].price_micro_per_mwh == 20


def test_a_target_is_an_interval() -> None:
    assert Interval.decode(encode_content("interval_target", json.dumps(HOUR))) == Interval(3600, 3600)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("{", "JSONDecodeError"),
        ('{"duration_s": 1}', "start_s"),
        ('{"start_s": 1, "duration_s": 1, "offer": []}', "unknown key 'offer'"),
        ('{"start_s": 1, "duration_s": 1, "offers": [{"resource": "a"}]}', "fixed_w"),
        ("[]", "TypeError"),
    ],
)
def test_an_error_names_the_wrong_part(text: str, message: str) -> None:
    with pytest.raises(ConfigurationError, match=message):
        encode_content("interval_offers", text)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("{", "content of tie_outage"),
        ("[]", "content of tie_outage"),
        ('{"tie": "tie-1", "from_s": 3600}', "out: is missing; add it"),
        ('{"tie": "tie-1", "from_s": 3600, "out": 1}', "out: 1 is not true or false"),
        ('{"tie": "tie-1", "from_s": true, "out": true}', "from_s: True is not a whole number"),
        ('{"tie": "tie-1", "from_s": 3600, "out": true, "until_s": 7200}', "until_s: there is no such key"),
        ('{"tie": "tie-1", "from_s": -1, "out": true}', "from_s is -1, which does not fit"),
    ],
)
def test_an_error_names_the_wrong_part_of_an_outage(text: str, message: str) -> None:
    with pytest.raises(ConfigurationError, match=message):
        encode_content("tie_outage", text)


@pytest.mark.parametrize("text", ["5", "[]", '"all"'])
def test_the_content_of_a_payment_is_an_object(text: str) -> None:
    with pytest.raises(ConfigurationError, match="write an object"):
        encode_content("transfer", text)


@pytest.mark.parametrize("kind", ["transfer", "tie_outage", "interval_offers"])
def test_deeply_nested_brackets_get_one_line(kind, deep_recursion):
    with pytest.raises(ConfigurationError, match="is nested too deeply; check its brackets"):
        encode_content(kind, "[" * 5000 + "]" * 5000)


def test_an_amount_with_decimals_gets_a_hint_about_its_unit() -> None:
    with pytest.raises(ConfigurationError, match="whole micro-units"):
        encode_content("transfer", '{"to": "beta", "asset": "EUR", "amount": 12.5}')


@pytest.mark.parametrize("number", [2**63, -(2**63) - 1, float("inf")])
def test_submit_refuses_an_offer_outside_int64_in_one_line(number: float) -> None:
    for wrong in ({"fixed_w": number}, {"steps": [[number, 1]]}, {"steps": [[1, number]]}):
        offers = [{"resource": "a", "fixed_w": 0, "steps": [], **wrong}]
        ran = gridaccord("submit", "home", "interval_offers", json.dumps({**HOUR, "offers": offers}))
        (line,) = ran.err.splitlines()
        assert ran.code == 1
        assert str(number) in line
