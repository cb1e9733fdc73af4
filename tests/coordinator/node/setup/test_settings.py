"""Errors in settings files name the key, the value and the allowed values, and do not show pydantic's own text."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.node.setup.consortium import Consortium
from coordinator.node.setup.members import Organization
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import Strict, read_settings

LEAST = "name: northern\norganizations: [{name: alpha, address: 'here:7101'}]\n"
GRID = "chains: [{name: hub}]\nintervals: {grid: 2020-01-27, opens: 2020-01-27T00:00:00Z"


def settings(folder: Path, text: str) -> Consortium:
    path = folder / "consortium.yaml"
    path.write_text(LEAST + text, encoding="utf-8")
    return read_settings(path, Consortium)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "chains: is missing; add it"),
        ("chains: hub", "chains: 'hub' is not a list"),
        ("chains: []", "chains: has 0 entries; give at least 1"),
        ("chains: [{name: a/hub}]", "chains[0].name: 'a/hub' cannot name the folder of a chain"),
        ("chains: [{name: hub, readers: [a b]}]", "chains[0].readers[0]: 'a b' is not a name of at most 41 letters"),
        ("chains: [{name: hub, rolle: hub}]", "chains[0].rolle: there is no such key; did you mean role?"),
        ("chains: [{name: hub, role: hut}]", "chains[0].role: 'hut' is not allowed; did you mean hub?"),
        ("chains: [{name: hub, epoch_length: 0}]", "chains[0].epoch_length: 0 is not allowed; give at least 1"),
        ("chains: [{name: hub, delay_ms: 5}]", "chains[0].delay_ms: there is no such key; did you mean chains.pace."),
        ("chains: [{name: hub}]\ncertificate_days:", "certificate_days: is empty; give a whole number"),
        (GRID + ", duration_s: soon}", "intervals.duration_s: 'soon' is not a whole number"),
        (GRID.removesuffix("T00:00:00Z") + "}", "intervals.opens: '2020-01-27' is not a time with its offset from UTC"),
        (GRID + ", price_seed: lot}", "intervals.price_seed: 'lot' is not a text of 64 hexadecimal digits"),
        (GRID + ", duration_s: 90000}", "intervals.duration_s: 90000 is not allowed; give at most 86400"),
        (
            "chains: [{name: hub, pace: {heartbeat_ms: 3600001}}]",
            "chains[0].pace.heartbeat_ms: 3600001 is not allowed; give at most 3600000",
        ),
        (GRID + ", stepper: [alpha]}", "intervals.stepper: ['alpha'] is not text"),
        ("a: &a [" + "x, " * 1100 + "]\nb: &b [" + "*a, " * 1000 + "]", "has over 1,000,000 values; use fewer aliases"),
        ("chains: &chains [*chains]", "has over 1,000,000 values; use fewer aliases"),
        ("name: " + "9" * 5000, "has a number that cannot be read"),
        ("chains: [", "line 3: is not YAML; check indentation, brackets and quotes"),
    ],
)
def test_an_error_names_the_key_the_value_and_the_allowed_values(tmp_path: Path, text: str, expected: str) -> None:
    with pytest.raises(ConfigurationError) as refused:
        settings(tmp_path, text)
    assert str(refused.value).startswith(f"{tmp_path / 'consortium.yaml'}: {expected}")


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        ("organizations: []\nname: Köln".encode("cp1252"), "line 2: is not UTF-8 text"),
        ("organizations: []\nname: x".encode("utf-16")[:-1], "line 2: is not UTF-16-LE text"),
        ("name: x".encode("utf-16-le"), "character 2 is the control character U+0000"),
    ],
)
def test_bytes_that_are_no_text_are_refused_with_their_place(tmp_path: Path, data: bytes, problem: str) -> None:
    path = tmp_path / "consortium.yaml"
    path.write_bytes(data)
    with pytest.raises(ConfigurationError) as refused:
        read_settings(path, Consortium)
    assert str(refused.value) == f"{path}: {problem}; save the file as YAML in UTF-8"


def test_dates_and_numbers_can_be_names(tmp_path: Path) -> None:
    resources = "[{name: lake, bus: 309}, {name: pump, bus: 0101}]"
    given = settings(tmp_path, GRID + f", regions: 3, resources: {resources}, stepper: {{1: alpha}}}}").intervals
    assert given is not None
    assert (given.grid, given.regions, given.stepper) == (Path("2020-01-27"), "3", {"1": "alpha"})
    assert [resource.bus for resource in given.resources] == ["309", "0101"]


@pytest.mark.parametrize("address", ["nonsense", ":7101", "host:port", "host:70000"])
def test_an_address_needs_a_host_and_a_port(address: str) -> None:
    with pytest.raises(ValueError, match="is not a host with a port"):
        Organization(name="alpha", address=address)


def test_a_long_list_is_refused_before_it_is_composed(tmp_path, monkeypatch):
    monkeypatch.setattr("gridaccord_base.settings._VALUES_MAX", 100)
    monkeypatch.delattr("yaml.compose")
    (tmp_path / "long.yaml").write_text(f"chains: {[1] * 98}")
    with pytest.raises(ConfigurationError, match="has over 100 values; check that it is the right file"):
        read_settings(tmp_path / "long.yaml", Strict)
