"""Organizations that make their own keys: nobody else has them, and nobody else can use their requests."""

from __future__ import annotations

import datetime
import shutil
from pathlib import Path

import pytest

from coordinator.ledger.storage.keys import load_key
from coordinator.node.setup.certificates import authority_in
from coordinator.node.setup.consortium import AssetSettings, Consortium, ConsortiumChain, create_consortium
from coordinator.node.setup.errors import CallFailed, PeerRefused
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import read_identity
from coordinator.node.setup.members import MEMBER, Member, Organization, certify_member, create_member
from gridaccord.cli.consortium.members import admit
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import read_settings

NOW = datetime.datetime(2026, 12, 1, tzinfo=datetime.UTC)
CHAIN = ConsortiumChain(name="hub", assets=(AssetSettings(name="EUR", issuer="alpha"),))


def test_init_works_with_public_files_only(tmp_path: Path) -> None:
    own = tmp_path / "own" / "alpha"
    create_member(own, Organization(name="alpha", address="127.0.0.1:7101"))
    (tmp_path / "sent").mkdir()
    shutil.copy(own / MEMBER, tmp_path / "sent" / "alpha.yaml")
    settings = Consortium(
        name="northern",
        organizations=(Organization(name="beta", address="127.0.0.1:7102"),),
        members=(Path("sent/alpha.yaml"),),
        chains=(CHAIN,),
    )
    created = create_consortium(settings, tmp_path / "northern", NOW, tmp_path)
    assert [one.name for one in created.organizations] == ["beta", "alpha"]
    received = tmp_path / "northern" / "alpha"
    assert not list(received.rglob("*.key"))
    shutil.copytree(received, own, dirs_exist_ok=True)
    home = Home(own)
    credentials, own_key = home.credentials(), load_key(home.validator_key).public_key
    assert read_identity(credentials.certificate, credentials.authority).public_key == own_key
    assert [peer.name for peer in home.settings.peers] == ["beta"]
    assert home.genesis("hub").encoded == Home(tmp_path / "northern" / "beta").genesis("hub").encoded


def test_a_request_is_only_for_the_member_that_made_it(tmp_path: Path) -> None:
    others = (Organization(name="alpha", address="127.0.0.1:1"),)
    create_consortium(Consortium(name="one", organizations=others, chains=(CHAIN,)), tmp_path / "one", NOW)
    authority = authority_in(tmp_path / "one")
    epsilon, other = (
        create_member(tmp_path / name, Organization(name=name, address="127.0.0.1:2")) for name in ("epsilon", "zeta")
    )
    assert certify_member(authority, epsilon, NOW, 10).keys() == {"node", "gateway", "auditor"}
    for changes in ({"requests": other.requests}, {"name": "beta"}, {"validator_key": other.validator_key}):
        with pytest.raises(PeerRefused, match="does not match the member's name, role or key"):
            certify_member(authority, epsilon.model_copy(update=changes), NOW, 10)


def test_admit_leaves_no_folder_if_it_fails_so_that_it_can_be_repeated(tmp_path: Path) -> None:
    stopped = (Organization(name="alpha", address="127.0.0.1:1"),)
    create_consortium(Consortium(name="one", organizations=stopped, chains=(CHAIN,)), tmp_path / "one", NOW)
    create_member(tmp_path / "epsilon", Organization(name="epsilon", address="127.0.0.1:2"))
    with pytest.raises(CallFailed, match="no node answers"):
        admit(tmp_path / "one" / "alpha", tmp_path / "epsilon" / MEMBER, output=tmp_path / "files")
    assert not (tmp_path / "files").exists()


def test_a_damaged_member_file_is_refused_by_name(tmp_path: Path) -> None:
    create_member(tmp_path / "epsilon", Organization(name="epsilon", address="127.0.0.1:2"))
    file = tmp_path / "epsilon" / MEMBER
    file.write_text(file.read_text().replace("validator_proof: ", "validator_proof: x"))
    with pytest.raises(ConfigurationError, match=r"member.yaml: validator_proof: .* is not a signature"):
        read_settings(file, Member)


def test_an_organization_cannot_take_the_name_under_which_another_one_votes(tmp_path: Path) -> None:
    create_member(tmp_path / "eve", Organization(name="eve", address="127.0.0.1:2"))
    file = tmp_path / "eve" / MEMBER
    file.write_text(file.read_text().replace("name: eve", "name: alpha-validator"))
    with pytest.raises(ConfigurationError, match="must not end with -validator"):
        read_settings(file, Member)
