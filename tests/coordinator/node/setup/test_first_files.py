"""A member gets all files of its new seats, and of other regions only the public facts."""

from __future__ import annotations

import datetime
from pathlib import Path

import pytest

from coordinator.node.cross_chain.registering import regions_of
from coordinator.node.setup.consortium import Consortium, create_consortium
from coordinator.node.setup.founding.first_files import merge_first_files, write_first_files
from coordinator.node.setup.founding.outlines import OUTLINES
from coordinator.node.setup.home import Home
from coordinator.node.setup.members import MEMBER, Member, Organization, create_member
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import read_settings

LATER_FILES = (
    "hub/terms/0a0a/interconnection.json",
    "hub/terms/0a0a/equivalents/0.bin",
    "north/terms/0a0a/grid.json",
)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Return a consortium in which alpha has north, beta has south, and both have the hub."""
    region = {"role": "region", "limits": {"EUR": 5}, "assets": [{"name": "EUR", "issuer": "alpha"}]}
    terms = {
        "name": "test",
        "organizations": [{"name": "alpha", "address": "127.0.0.1:1"}, {"name": "beta", "address": "127.0.0.1:2"}],
        "chains": [
            {"name": "hub", "role": "hub"},
            {"name": "north", "validators": ["alpha"], **region},
            {"name": "south", "validators": ["beta"], **region},
        ],
    }
    create_consortium(Consortium.model_validate(terms), tmp_path / "all", datetime.datetime.now(datetime.UTC))
    return tmp_path / "all"


def registrations(home: Path) -> list[bytes]:
    return [one.content for one in regions_of(Home(home), Home(home).genesis("hub").chain_id)]


def test_a_new_validator_of_the_hub_can_register_regions_without_their_genesis(folder: Path) -> None:
    member = create_member(folder / "gamma", Organization(name="gamma", address="127.0.0.1:3"))
    sent = [folder / f"from-{name}" for name in ("alpha", "beta")]
    for name, output in zip(("alpha", "beta"), sent, strict=True):
        write_first_files(Home(folder / name), member, ["hub"], output)
    merge_first_files(folder / "gamma", sent)
    assert [path.name for path in (folder / "gamma/chains").iterdir()] == ["hub"]
    assert registrations(folder / "gamma") == registrations(folder / "alpha")
    outlines = sent[1] / "chains/hub" / OUTLINES
    outlines.write_text(outlines.read_text().replace('"EUR": 5', '"EUR": 6'))
    with pytest.raises(ConfigurationError, match="describes region north differently"):
        merge_first_files(folder / "gamma", sent)


def test_a_member_gets_the_files_of_later_terms_before_its_node_sees_the_new_chain(folder: Path) -> None:
    alpha, beta = folder / "alpha", folder / "beta"
    for name in LATER_FILES:
        (alpha / "chains" / name).parent.mkdir(parents=True, exist_ok=True)
        (alpha / "chains" / name).write_text(name)
    write_first_files(Home(alpha), read_settings(beta / MEMBER, Member), ["north"], folder / "sent")
    seen: list[list[str]] = []

    def prepare(coming: Home) -> None:
        seen.extend([chain.name for chain in home.settings.chains] for home in (Home(beta), coming))
        assert all((beta / "chains" / name).read_text() == name for name in LATER_FILES)

    merge_first_files(beta, [folder / "sent"], prepare)
    assert seen == [["hub", "south"], ["hub", "south", "north"]]
    assert registrations(beta) == registrations(alpha), "each region is listed once, and in the same order"
    (folder / "sent/chains" / LATER_FILES[-1]).write_text("another grid")
    with pytest.raises(ConfigurationError, match=r"grid\.json: differs from"):
        merge_first_files(beta, [folder / "sent"])
