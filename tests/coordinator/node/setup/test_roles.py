"""`init` writes correct files for a hub and its regions, and refuses invalid consortium files."""

from __future__ import annotations

import datetime
from pathlib import Path
from typing import Any

import pytest
import yaml

from coordinator.consensus.signing import Ed25519Scheme, Ed25519Signer
from coordinator.escrow.chain.finalized import hub_books, region_books
from coordinator.escrow.chain.registration import registration_of
from coordinator.ledger.errors import GenesisError
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.genesis import Genesis, decode_genesis, encode_genesis, machine_of, start
from coordinator.ledger.machine.registry import CURRENT, committee, participant_of
from coordinator.ledger.storage.keys import load_key
from coordinator.node.cross_chain.registering import regions_of
from coordinator.node.setup.consortium import Consortium, create_consortium
from coordinator.node.setup.home import Home
from coordinator.node.setup.modules import MODULES
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import read_settings

NAMES = ("alpha", "beta", "gamma", "delta")
NOW = datetime.datetime.now(datetime.UTC)
ASSETS = [{"name": "EUR", "issuer": "alpha"}]
HUB = {"name": "middle", "role": "hub", "epoch_length": 70}
NORTH = {"name": "north", "role": "region", "assets": ASSETS, "limits": {"EUR": 500}, "openers": ["beta"]}
SOUTH = {"name": "south", "role": "region", "assets": ASSETS, "validators": ["alpha", "beta"]}


def made(folder: Path, *chains: dict[str, Any]) -> Path:
    content = {
        "name": "test",
        "organizations": [{"name": name, "address": f"127.0.0.1:{place}"} for place, name in enumerate(NAMES, 7001)],
        "chains": list(chains),
    }
    path = folder / "consortium.yaml"
    path.write_text(yaml.safe_dump(content), encoding="utf-8")
    create_consortium(read_settings(path, Consortium), folder / "made", NOW)
    return folder / "made"


def started(genesis: Genesis) -> Any:
    return start(genesis, machine_of(genesis, MODULES, Ed25519Scheme()))


def test_a_region_follows_the_hub_whatever_the_order_of_chains_in_the_file(tmp_path: Path) -> None:
    folder = made(tmp_path, NORTH, SOUTH, HUB)
    home = Home(folder / "gamma")
    hub, north = home.genesis("middle"), home.genesis("north")
    books = region_books(started(north))
    assert (books.region, books.hub_chain_id) == ("north", hub.chain_id)
    assert books.chains.validators(hub.chain_id, 0).public_keys == hub.validators.public_keys
    parameters = hub_books(started(hub)).parameters
    assert 1 < parameters.window_min_blocks < parameters.netting_window_blocks < parameters.window_max_blocks


def test_every_hub_validator_can_register_all_regions(tmp_path: Path) -> None:
    folder = made(tmp_path, HUB, NORTH, SOUTH)
    for name in NAMES:
        home = Home(folder / name)
        hub = home.genesis("middle")
        wanted = [registration_of(Home(folder / "alpha").genesis(one), hub.chain_id) for one in ("north", "south")]
        assert sorted(regions_of(home, hub.chain_id), key=lambda one: one.region) == wanted
        assert home.chain_folder("south").exists() == (name in ("alpha", "beta"))
        assert registration_of(hub, hub.chain_id) is None
        assert registration_of(home.genesis("north"), bytes(32)) is None
        validates = [chain.name for chain in home.settings.chains]
        assert validates == (["middle", "north", "south"] if name in ("alpha", "beta") else ["middle", "north"])


def test_an_organization_that_validates_only_a_region_follows_the_hub(
    tmp_path: Path,
) -> None:
    hub = {**HUB, "validators": ["alpha", "beta", "delta"]}
    folder = made(tmp_path, hub, {**NORTH, "validators": ["beta", "gamma"]}, SOUTH, {"name": "aside"})
    gamma, beta, delta = (Home(folder / name) for name in ("gamma", "beta", "delta"))
    assert [chain.name for chain in gamma.settings.chains] == ["north", "aside"]
    assert [chain.name for chain in gamma.settings.follows] == ["middle"]
    assert not beta.settings.follows + delta.settings.follows
    assert sorted(path.name for path in (gamma.path / "chains").iterdir()) == ["aside", "middle", "north"]
    view = started(gamma.genesis("middle")).view
    follower = participant_of(view, "gamma-validator")
    assert follower is not None, "it must be able to submit proofs of its region to the hub"
    assert follower.public_key == load_key(gamma.validator_key).public_key
    assert committee(view, CURRENT).names == ("alpha-validator", "beta-validator", "delta-validator")
    assert participant_of(started(beta.genesis("north")).view, "delta-validator") is None


def test_a_chain_cannot_be_both_validated_and_followed(tmp_path: Path) -> None:
    folder = made(tmp_path, {**HUB, "validators": ["alpha"]}, {**NORTH, "validators": ["gamma"]}) / "gamma"
    settings = yaml.safe_load((folder / "node.yaml").read_text(encoding="utf-8"))
    settings["chains"] += settings["follows"]
    (folder / "node.yaml").write_text(yaml.safe_dump(settings), encoding="utf-8")
    with pytest.raises(ConfigurationError, match="chain middle is listed under both chains and follows"):
        Home(folder)


def test_the_neutral_account_is_usable_but_has_no_owner(tmp_path: Path) -> None:
    genesis = Home(made(tmp_path, HUB, NORTH) / "alpha").genesis("north")
    view = started(genesis).view
    assert accounts.available(view, "neutral", "EUR") == 500
    accounts.lock(view, b"netting", "EUR", "neutral", 500)
    owner = participant_of(view, "neutral")
    assert owner is not None
    assert not Ed25519Scheme().verify(owner.public_key, b"pay", bytes(64))
    key = {"name": "neutral", "public_key": Ed25519Signer(bytes(range(32))).public_key.hex()}
    taken = encode_genesis({**genesis.content, "participants": [*genesis.content["participants"], key]})  # type: ignore[misc]
    with pytest.raises(GenesisError, match="neutral is in use"):
        started(decode_genesis(taken))


@pytest.mark.parametrize(
    ("chains", "reason"),
    [
        ((NORTH,), "north is a region and there is no hub"),
        ((HUB, {**HUB, "name": "second"}), "middle and second are both the hub"),
        ((HUB, {"name": "north", "limits": {"EUR": 1}}), "only regions have limits and openers"),
        (({**HUB, "openers": ["beta"]},), "only regions have limits and openers"),
        (
            (HUB, {**NORTH, "escrow": {"window_min": 1, "window_max": 2, "netting_window": 1}}),
            "only the hub has",
        ),
        ((HUB, {**NORTH, "openers": ["nobody"]}), "opener nobody is not listed under organizations"),
        ((HUB, {**NORTH, "limits": {"GBP": 1}}), "chain north.*GBP"),
        ((HUB, {**NORTH, "modules": {"escrow_region": {}}}), "already adds the escrow module"),
        ((HUB, {**NORTH, "name": "hub"}), "chain hub"),
        (({**HUB, "role": "centre"},), r"chains\[0\].role: 'centre' is not allowed; use hub, region"),
        (({**HUB, "windows": 3},), "windows"),
    ],
)
def test_invalid_roles_are_refused_with_a_reason(tmp_path: Path, chains: Any, reason: str) -> None:
    with pytest.raises(ConfigurationError, match=reason):
        made(tmp_path, *chains)
    assert not (tmp_path / "made").exists()
