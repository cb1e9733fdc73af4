"""What `gridaccord contract list` and `show` say: all that binds a party, whatever the other one wrote."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest
import yaml
from typer.testing import CliRunner

from coordinator.extensions.contracts.chain import id_of
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import Contracts, Terms
from coordinator.interval.chain.region.sites import sites_section
from coordinator.ledger.formats.envelope import Holder, KeyClaim, prove_possession
from coordinator.ledger.machine.agreements import Agreement
from coordinator.ledger.machine.state import PROPOSE
from coordinator.settings.contract_file import ContractFile
from gridaccord.cli.accounts import contract
from gridaccord_base.errors import ConfigurationError
from protos.gridaccord.v1.ledger_pb2 import NewDevice
from tests.coordinator.extensions.contracts.economy_support import HOUR_S, Region, hour
from tests.coordinator.extensions.contracts.test_contracts import TARIFF
from tests.coordinator.ledger.support import MILLION, TIME_MS
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised
from topology.dc_builder import build_dc_network
from topology.grid import Bus, Grid


def output_of(region: Region, monkeypatch: pytest.MonkeyPatch, *arguments: str) -> str:
    monkeypatch.setattr(
        contract, "Home", lambda path: SimpleNamespace(path=path, settings=SimpleNamespace(organization="bob"))
    )
    monkeypatch.setattr(contract, "own_region", lambda home, chain: "A")
    monkeypatch.setattr(contract, "view_of", lambda home, chain: region.chain.state.view)
    result = CliRunner().invoke(contract.commands, arguments)
    assert result.exit_code == 0, result.exception
    return result.output


def test_no_term_can_be_hidden(monkeypatch: pytest.MonkeyPatch) -> None:
    region = Region()
    region.give("carol", 5 * MILLION)
    hidden = replace(
        TARIFF,
        name="[/red] \x1b[2Ktariff",
        formula="billed\r + 1",
        payee_collateral=5 * MILLION,
        notice_s=3650 * 86_400,
    )
    assert region.agree(hidden, parties=("bob", "carol")) == ["", ""]
    shown = output_of(region, monkeypatch, "show", "home", id_of(hidden).hex())
    assert "\x1b" not in shown
    assert "\r" not in shown
    for part in ("billed? + 1", "carol deposits 5.00", "notice: 3650 days", "covers 100 %"):
        assert part in shown
    assert "[/red] ?[2Ktariff" in output_of(region, monkeypatch, "list", "home")


def test_the_list_says_whether_a_contract_applies(monkeypatch: pytest.MonkeyPatch) -> None:
    region = Region()
    later = replace(TARIFF, name="later", from_s=2 * HOUR_S, until_s=3 * HOUR_S)
    assert region.agree(replace(TARIFF, until_s=2 * HOUR_S), later, parties=("bob", "carol")) == ["", ""]
    states = []
    for number in (1, 2):
        region.clear(hour(number))
        rows = json.loads(output_of(region, monkeypatch, "list", "home", "--json"))
        states.append({row["name"]: row["state"] for row in rows})
    assert states == [{"tariff of bob": "ended", "later": "in force"}, {"tariff of bob": "ended", "later": "ended"}]


def test_a_contract_keeps_the_id_of_its_proposal(monkeypatch: pytest.MonkeyPatch) -> None:
    region, number = Region(), id_of(TARIFF).hex()

    def propose(*terms: Terms) -> str:
        agreement = Agreement(("bob", "carol"), TIME_MS + 10**6, "contracts", Contracts(terms).encode())
        assert region.chain.block((PROPOSE, agreement.encode()), signer="bob") == [""]
        return agreement.id.hex()

    monkeypatch.setattr(contract, "_submit", lambda *given: region.chain.block(given[-2:], signer="carol"))
    own = propose(TARIFF)
    assert [row["id"] for row in json.loads(output_of(region, monkeypatch, "list", "home", "--json"))] == [number]
    assert "tariff of bob" in output_of(region, monkeypatch, "show", "home", number)
    propose(TARIFF, replace(TARIFF, name="more", covers_ppm=0))
    assert "different proposals" in gridaccord("contract", "accept", "home", number).err
    output_of(region, monkeypatch, "accept", "home", own)
    assert json.loads(output_of(region, monkeypatch, "show", "home", number, "--json"))["state"] == "in force"


def proposed(region: Region, monkeypatch: pytest.MonkeyPatch, *arguments: str) -> str:
    monkeypatch.setattr(contract, "_propose", lambda *given: None)
    monkeypatch.setattr(contract, "check_bus", lambda *given: None)
    monkeypatch.setattr(contract, "_all_regions", lambda home: ["A", "B"])
    return output_of(region, monkeypatch, *arguments)


@pytest.mark.parametrize(("resource", "owner", "count"), [("unit", "bob", 1), ("unit", "", 0), ("load", "alice", 0)])
def test_a_sale_names_the_contracts_that_keep_the_meter(
    monkeypatch: pytest.MonkeyPatch, resource: str, owner: str, count: int
) -> None:
    region = Region()
    assert not any(region.agree(replace(TARIFF, resources=("load", "unit"))))
    shown = proposed(region, monkeypatch, "connect", "home", resource, "--bus", "1", "--owner", owner)
    assert shown.count("warning") == shown.count("tariff of bob will still count the energy of unit") == count
    assert not count or raised("contract-outlasts-sale", shown)


@pytest.mark.parametrize(("meter_owner", "count"), [("bob", 1), ("carol", 0)])
def test_a_sale_warns_unless_the_meter_is_the_operators(monkeypatch, meter_owner, count):
    region, device = Region(), "load.withdrawn"
    chain = region.chain
    claim = KeyClaim(Holder.DEVICE, device, meter_owner, meter_owner)
    possession = prove_possession(chain.signer(device), chain.chain_id, claim)
    content = NewDevice(device=device, public_key=chain.key(device), possession=possession).SerializeToString()
    assert chain.block(("register_device", content), signer=meter_owner) == [""]
    shown = proposed(region, monkeypatch, "connect", "home", "load", "--bus", "1", "--owner", "alice")
    assert shown.count("warning") == shown.count("of bob no longer count for load") == count
    assert not count or raised("sale-without-meter", shown)


@pytest.mark.parametrize(
    ("carrier", "template", "count"), [("gas", "forward", 1), ("gas", "tariff", 0), ("electricity", "forward", 0)]
)
def test_a_gas_meter_at_the_mean_price_of_electricity_is_refused(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, carrier: str, template: str, count: int
) -> None:
    grid = Grid("A", 100.0, (Bus("1", carrier=carrier), Bus("2", carrier=carrier)), ())
    terms = tmp_path / "terms.yaml"
    terms.write_text(
        CliRunner().invoke(contract.commands, ["new", template, "--pays"]).output.replace("load-101", "load")
    )
    proposed(Region(sites=sites_section(build_dc_network(grid))), monkeypatch, "list", "home")
    ran = gridaccord("contract", "propose", "home", terms)
    assert ran.code == ran.err.count("mean_price is that of electricity, but load trades gas") == count
    assert "warning" not in ran.err


@pytest.mark.parametrize(("payee", "chains", "count"), [("alice", "AB", 0), ("dora", "AB", 1), ("alice", "A", 1)])
def test_a_proposal_warns_of_a_party_that_its_home_region_may_not_know(monkeypatch, tmp_path, payee, chains, count):
    terms = yaml.safe_load(CliRunner().invoke(contract.commands, ["new", "network_fee", "--pays"]).output)
    terms["contracts"][0] |= {"resources": ["load"], "payee": payee, "payee_region": "B"}
    (tmp_path / "terms.yaml").write_text(yaml.safe_dump(terms))
    settings = SimpleNamespace(chains=[SimpleNamespace(name=name) for name in chains], follows=())
    is_registered = contract._is_registered
    monkeypatch.setattr(
        contract, "_is_registered", lambda home, *place: is_registered(SimpleNamespace(settings=settings), *place)
    )
    shown = proposed(Region(), monkeypatch, "propose", "home", str(tmp_path / "terms.yaml"))
    assert shown.count("warning") == shown.count(f"{payee} is not known as a participant of B") == count
    assert not count or raised("contract-party-unknown", shown)


@pytest.mark.parametrize("template", TEMPLATES)
@pytest.mark.parametrize("options", [[], ["--pays"]])
def test_each_template_is_a_contract(template: str, options) -> None:
    written = CliRunner().invoke(contract.commands, ["new", template, *options]).output
    (one,) = ContractFile.model_validate(yaml.safe_load(written)).contracts
    assert one.values == (TEMPLATES[template].quantities if options else TEMPLATES[template].values)
    assert one.terms().baseline_days == TEMPLATES[template].baseline_days


@pytest.mark.slow
@pytest.mark.parametrize("template", ["forward", "transmission_right"])
def test_a_trial_plots_each_payment(small_run: Path, tmp_path: Path, template: str) -> None:
    terms, plot = tmp_path / "terms.yaml", tmp_path / "plot.svg"
    terms.write_text(CliRunner().invoke(contract.commands, ["new", template, "--pays"]).output)
    arguments = ["try", str(terms), "--run", str(small_run), "--plot", str(plot), "--json"]
    (tried,) = json.loads(CliRunner().invoke(contract.commands, arguments, catch_exceptions=False).output)
    bars = [one.text for one in ElementTree.parse(plot).findall(".//{*}rect/{*}title")]
    decimals = 2 if template == "forward" else 6  # The right pays less than 1 EUR.
    assert bars == [f"{time}: {amount:,.{decimals}f}" for time, amount in tried["payments"].items()]


@pytest.mark.slow
def test_an_unchecked_formula_stops_a_strict_trial_and_a_strict_proposal(monkeypatch, tmp_path):
    terms = yaml.safe_load(CliRunner().invoke(contract.commands, ["new", "tariff"]).output)
    terms["contracts"][0] |= {"resources": ["load"], "formula": "withdrawn_wh * 40 / 1000000", "values": {}}
    file = tmp_path / "terms.yaml"
    file.write_text(yaml.safe_dump(terms))
    region = Region()
    strict = ("propose", "home", str(file), "--strict")
    shown = proposed(region, monkeypatch, *strict, "--accept", "contract-units-unchecked:tariff")
    assert raised("contract-units-unchecked", shown)
    monkeypatch.setattr(contract, "_propose", lambda *given: pytest.fail("the contract was proposed"))
    assert "strict: contract tariff" in gridaccord("contract", *strict).err

    region.clear(hour(1))
    monkeypatch.setattr(contract, "region_files", lambda run: [SimpleNamespace(view=lambda: region.chain.state.view)])
    trial = ("contract", "try", file, "--run", "run")
    assert gridaccord(*trial).out.startswith("CAUTION: payments may be wrong")
    (tried,) = json.loads(gridaccord(*trial, "--json").out)
    assert raised("contract-units-unchecked", tried["diagnostics"]).subjects == ("tariff",)
    refused = gridaccord(*trial, "--strict")
    assert (refused.code, refused.out) == (1, "")


TYPED = {"name": "fee", "payer": "bob", "payee": "carol", "resources": ["load"], "zone": "Asia/Tokyo"}
TYPED |= {"begins": "2030-01-01T00:00Z", "ends": "2030-01-02T00:00Z", "covers_percent": 0, "currency": "EUR"}
TYPED |= {"pays": "withdrawn_wh * fee", "values": {"fee": "1.5 ct/kWh"}}


@pytest.mark.parametrize(
    ("dropped", "lines"),
    [
        ({}, {"pays: withdrawn_wh * fee", "fee 1.5 ct/kWh", "zone: Asia/Tokyo"}),
        ({"pays": "", "quantities": (), "zone": ""}, {"fee*withdrawn_wh/1000000", "fee 15000000", "local time: UTC+9"}),
    ],
)
def test_the_other_party_sees_the_typed_terms_if_the_contract_has_them(monkeypatch, tmp_path, dropped, lines):
    """Contracts from before protocol version 6 have only the compiled formula."""
    region = Region()
    (tmp_path / "terms.yaml").write_text(yaml.safe_dump({"contracts": [TYPED]}))
    monkeypatch.setattr(contract, "_all_regions", lambda home: ["A"])
    monkeypatch.setattr(contract, "_propose", lambda *given: region.agree(replace(*given[-1].contracts, **dropped)))
    output_of(region, monkeypatch, "propose", "home", str(tmp_path / "terms.yaml"))
    (number,) = region.contracts.all()
    assert lines <= {*map(str.strip, output_of(region, monkeypatch, "show", "home", number.hex()).splitlines())}


@pytest.mark.parametrize(
    "change",
    [
        {"formula": "fee*withdrawn_wh"},
        {"values": (("fee", 16 * MILLION),)},
        {"quantities": (("fee", "1 ct/kWh"), ("fee", "1.5 ct/kWh"))},
        {"pays": "nothing at all"},
        {"zone": "Europe"},
        {"offsets": ()},
        {"currency": ""},
    ],
)
def test_typed_terms_that_the_chain_would_not_run_are_neither_shown_nor_accepted(monkeypatch, change):
    region = Region()
    honest = ContractFile(contracts=[TYPED]).contracts[0].terms()
    package = Contracts((honest, replace(honest, **change)))
    agreement = Agreement(("bob", "carol"), TIME_MS + 10**6, "contracts", package.encode())
    assert region.chain.block((PROPOSE, agreement.encode()), signer="bob") == [""]
    monkeypatch.setattr(contract, "_read", lambda *given: region.chain.state.view)
    monkeypatch.setattr(contract, "_submit", lambda *given: pytest.fail("the proposal was accepted"))
    shown = gridaccord("contract", "show", "home", id_of(honest).hex()).out
    assert shown.count("pays:") == shown.count("CAUTION") == shown.count(package.contracts[1].formula) == 1
    assert "ask for a new proposal" in gridaccord("contract", "accept", "home", id_of(honest).hex()).err


@pytest.mark.parametrize(
    ("keys", "advice"),
    [
        ({"resources": ["unit", "lod"], "pays": "group_withdrawn_wh * fee"}, "no resource lod; did you mean load"),
        ({"currency": "CHF"}, "the region pays in EUR"),
    ],
)
def test_a_trial_refuses_terms_that_the_region_would_refuse(monkeypatch, tmp_path, keys, advice):
    region = Region()
    region.clear(hour(1))
    (tmp_path / "terms.yaml").write_text(yaml.safe_dump({"contracts": [TYPED | keys]}))
    monkeypatch.setattr(contract, "region_files", lambda run: [SimpleNamespace(view=lambda: region.chain.state.view)])
    assert advice in gridaccord("contract", "try", tmp_path / "terms.yaml", "--run", "run").err


def test_each_doubt_about_terms_has_its_code():
    terms = yaml.safe_load(CliRunner().invoke(contract.commands, ["new", "tariff", "--pays"]).output)
    terms["contracts"][0] |= {"covers_percent": 0}
    (tariff,) = ContractFile.model_validate(terms).contracts
    diagnostics = tariff.warnings("carol")
    assert "carol" in raised("contract-without-owner", diagnostics).remedy
    assert raised("overlapping-contracts", tariff.overlap_warnings([tariff.model_copy(update={"name": "other"})]))


def test_a_member_without_a_seat_learns_who_can_propose():
    home = SimpleNamespace(
        settings=SimpleNamespace(chains=[SimpleNamespace(name="valley")]),
        genesis=lambda name: SimpleNamespace(has_module=lambda module: True),
    )
    with pytest.raises(ConfigurationError, match="use valley, or ask a member with a seat in coast"):
        contract.own_region(home, "coast")
