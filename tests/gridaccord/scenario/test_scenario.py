"""Scenarios: defaults are written out, and errors name unknown keys and faults without a target."""

from __future__ import annotations

from pathlib import Path

import pytest

from gridaccord.scenario.faults import Fault, FaultKind, faults_at
from gridaccord.scenario.reading import read_scenario
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.support import two_buses

EXAMPLES = Path(__file__).parents[3] / "examples" / "rts_gmlc"
LEAST = "name: day\ncase: grid\n"


def written(folder: Path, text: str) -> Path:
    path = folder / "scenario.yaml"
    path.write_text(text, encoding="utf-8")
    return path


def test_the_case_is_relative_to_the_scenario(tmp_path: Path) -> None:
    assert read_scenario(written(tmp_path, LEAST)).case == (tmp_path / "grid").resolve()


def test_the_file_of_regions_is_relative_to_the_scenario(tmp_path: Path) -> None:
    assert read_scenario(written(tmp_path, LEAST + "regions: cut.csv\n")).regions == str(tmp_path.resolve() / "cut.csv")
    assert read_scenario(written(tmp_path, LEAST + "regions: '3'\n")).regions == "3"


def test_dates_and_numbers_need_no_quotes(tmp_path: Path) -> None:
    """Regression: `regions: 3` was refused because it is not text. So were a date as a case and a number as a bus."""
    battery, fault = "{name: b, bus: 309, power_mw: 1, energy_mwh: 1}", "{kind: silent, interval: 1, region: 2}"
    text = f"name: 2035\ncase: 2020-01-27\nregions: 3\nbatteries: [{battery}]\nfaults: [{fault}]\n"
    given = read_scenario(written(tmp_path, text))
    assert (given.name, given.case.name, given.regions) == ("2035", "2020-01-27", "3")
    assert (given.batteries[0].bus, given.faults[0].region) == ("309", "2")
    assert read_scenario(written(tmp_path, given.resolved)) == given
    assert read_scenario(written(tmp_path, "name: next\ncase: 2035\n")).case == (tmp_path / "2035").resolve()


def test_the_resolved_scenario_reads_as_the_same_one(tmp_path: Path) -> None:
    given = read_scenario(written(tmp_path, LEAST + "faults: [{kind: silent, interval: 3, region: '2'}]\n"))
    again = read_scenario(written(tmp_path, given.resolved))
    assert again == given
    assert again.config_hash == given.config_hash
    assert "imbalance_spread_per_mwh" in given.resolved


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("meterz: 3\n", "meterz: there is no such key; did you mean devices.meters"),
        ("devices: {meters: 0}\n", "devices.meters"),
        ("devices: {meter: 5}\n", "devices.meter"),
        ("clock: lunar\n", "clock: 'lunar' is not allowed; use simulated, wall"),
        ("interval_s: 0\n", "interval_s"),
        ("market: {step_s: 100000}\n", "market.step_s"),
        ("organizations: []\n", "organizations"),
        (
            "batteries: [{name: b, bus: '1', power_mw: 0, energy_mwh: 1}]\n",
            r"batteries\[0\].power_mw: 0 is not allowed; give more than 0",
        ),
        (
            "vehicles: [{name: v, bus: '1', power_mw: 1, energy_mwh: 1, used_mwh: 1, arrive: 9}]\n",
            r"vehicles\[0\].arrive: there is no such key; did you mean arrives",
        ),
        (
            "batteries: [{name: b, bus: '1', power_mw: 1, energy_mwh: 1, solar_mw: [1, -1]}]\n",
            r"batteries\[0\].solar_mw\[1\]: -1 is not allowed; give at least 0",
        ),
        (
            "faults: [{kind: earthquake, interval: 1}]\n",
            r"faults\[0\].kind: 'earthquake' is not allowed; ",
        ),
        (
            "faults: [{kind: silent, interval: 1, validators: alpha}]\n",
            "silent needs `region` as its only target, but has `validators`",
        ),
        ("cluster: {hosts: {alpha: 10.0.0.1}, spread: true}\n", "with `hosts`, leave out `spread`"),
        ("faults: [{kind: delay, interval: 0, organizations: [alpha]}]\n", "needs `organizations` and `delay_ms`"),
        ("faults: [{kind: silent, interval: 0, region: '1', seconds: 3}]\n", "only partition and delay take"),
        ("cluster: {hosts: {alpha: 10.0.0.1}, port: 7101}\n", "cluster.hosts: give an address for each of alpha"),
        ("faults: [{kind: islanded, interval: 0, region: '1'}]\n", "an interval ahead"),
        ("faults: [{kind: kill_validators, interval: 1}]\n", "kill_validators needs `validators`"),
        ("faults: [{kind: line_outage, interval: 1, region: '1'}]\n", "line_outage needs `region` and `line`"),
        ("faults: [{kind: slow_meters, interval: 0, share: 0.1}]\n", "slow_meters needs `share` and `factor`"),
        ("faults: [{kind: slow_meters, interval: 0, share: 0.1, factor: 2}]\n", r"faults\[0\].factor"),
        ("faults: [{kind: line_outage, interval: 0, region: '1', line: '24'}]\n", "an interval ahead"),
        ("market: {fallback: hope}\n", "market.fallback"),
        ("market: {collateral: 10000000000000000000}\n", "market.collateral: 10000000000000000000 is not allowed"),
        ("market: {imbalance_spread_per_mwh: .inf}\n", "market.imbalance_spread_per_mwh: inf is not a finite number"),
    ],
)
def test_an_error_names_the_wrong_key(tmp_path: Path, text: str, named: str) -> None:
    with pytest.raises(ConfigurationError, match=named) as refused:
        read_scenario(written(tmp_path, LEAST + text))
    assert "scenario.yaml" in str(refused.value)


@pytest.mark.parametrize("name", ["day.yaml", "storage.yaml"])
def test_the_examples_can_be_read(name: str) -> None:
    scenario = read_scenario(EXAMPLES / name)
    assert scenario.case.is_dir()
    assert scenario.devices.meters >= 3000


def test_faults_begin_with_their_interval() -> None:
    kill = Fault(kind=FaultKind.KILL_VALIDATORS, interval=2, validators="alpha")
    silent = Fault(kind=FaultKind.SILENT, interval=3, region="1")
    assert faults_at((kill, silent), 2) == [kill]
    assert faults_at((kill, silent), 1) == []


def test_the_hash_depends_on_the_study_and_not_on_its_place(tmp_path: Path) -> None:
    def read(folder: str, text: str = "", demand_mw: float = 50.0) -> Scenario:
        two_buses(tmp_path / folder / "grid", units=(), demand_mw=demand_mw)
        (tmp_path / folder / "cut.csv").write_text("bus,region\na,x\nb,y\n", encoding="utf-8")
        return read_scenario(written(tmp_path / folder, LEAST + "regions: cut.csv\n" + text))

    original = read("one").config_hash
    assert read("other", "cluster: {address: '192.0.2.1:6379'}\n").config_hash == original
    assert read("seed", "seed: 1\n").config_hash != original
    assert read("case", demand_mw=60.0).config_hash != original
    cut = read("cut")
    Path(cut.regions).write_text("bus,region\na,x\nb,x\n", encoding="utf-8")
    assert cut.config_hash != original
