"""Bad terms in a file are refused with one line, which names the term and says what to do."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.settings.contract_file import ContractFile, ContractTerms
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import read_settings

TERMS = {
    "name": "tariff",
    "payer": "alpha",
    "payee": "beta",
    "resources": "[load-mill]",
    "begins": "2030-01-01T00:00:00+00:00",
    "ends": "2031-01-01T00:00:00+00:00",
    "formula": "withdrawn_wh",
}


@pytest.mark.parametrize(
    ("key", "value", "remedy"),
    [
        ("ends", "2030-01-01T00:00:00+00:00", "must end after it begins"),
        ("ends", "never", "ends"),
        ("payer_collateral", "-1", "payer_collateral"),
        ("formula", "1" + "+1" * 50_000, "use at most 1,000"),
        ("formula", "(" * 400 + "1" + ")" * 400, "simplify it"),
        ("formula", "withdrawn_wh / 1.5", "use numbers"),
        ("payee", "alpha", "name another participant"),
        ("payer", "neutral", "can only pay transmission rights"),
        ("zone", "Europe/Atlantis", "Europe/Atlantis"),
    ],
)
def test_a_bad_term_is_named(tmp_path: Path, key: str, value: str, remedy: str) -> None:
    file = tmp_path / "terms.yaml"
    lines = [f"{name}: {text}" for name, text in {**TERMS, key: value}.items()]
    file.write_text("contracts:\n  - " + "\n    ".join(lines), encoding="utf-8")
    with pytest.raises(ConfigurationError) as refused:
        [one.terms() for one in read_settings(file, ContractFile).contracts]
    message = str(refused.value)
    assert remedy in message
    assert "\n" not in message
    assert len(message) < 400


def test_a_formula_of_ten_megabytes_and_unknown_places_are_named() -> None:
    given = {**TERMS, "resources": ("load-mill",), "formula": "1+" * 5_000_000 + "1", "bus": "mil", "payer_region": "x"}
    terms = ContractTerms.model_validate(given)
    with pytest.raises(ConfigurationError, match=r"formula: .* 10,000,001 characters; use at most 1,000$"):
        terms.terms()
    with pytest.raises(ConfigurationError, match=r"bus: .* no resource at bus mil.*mill"):
        terms.check_places(["mill"], ["coast"])
    with pytest.raises(ConfigurationError, match="payer_region: there is no region x"):
        terms.check_places(["mil"], ["coast"])


def _with_times(**keys: str) -> ContractTerms:
    return ContractTerms.model_validate(TERMS | {"resources": ["load-mill"]} | keys)


def test_local_times_are_those_of_the_stated_zone() -> None:
    local = _with_times(begins="2030-01-01", ends="2030-07-01 06:00", zone="Europe/Rome")
    assert local == _with_times(begins="2029-12-31T23:00Z", ends="2030-07-01T04:00Z", zone="Europe/Rome")


@pytest.mark.parametrize(
    ("keys", "remedy"),
    [
        ({"begins": "2030-01-01"}, "timezone"),
        ({"begins": "2030-10-27 02:30", "zone": "Europe/Rome"}, "timezone"),
        ({"ends": "2030-12-31", "zone": "Europe/Rome"}, "write 2031-01-01"),
    ],
)
def test_a_local_time_with_two_meanings_is_refused(keys: dict[str, str], remedy: str) -> None:
    with pytest.raises(ValueError, match=remedy):
        _with_times(**keys)
