"""`gridaccord party`: the folder of a household, and how commands reach a region whose ledger they do not have."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path
from typing import Annotated

import typer
from google.protobuf.json_format import MessageToJson, Parse, ParseError

from coordinator.interval.chain.region import NAME as REGION_MODULE
from coordinator.interval.chain.region.books import PARAMETERS_PREFIX
from coordinator.ledger.formats.envelope import ANY_CHAIN, Holder, KeyClaim, prove_possession
from coordinator.ledger.machine.registry import pseudonym
from coordinator.ledger.storage.keys import create_key, load_key
from coordinator.node.network.client import Client
from coordinator.node.parties.excerpts import Excerpt
from coordinator.node.parties.folder import CARD, KEY, Card, CardNode
from coordinator.node.parties.remote import RemoteRegion
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home, is_address
from coordinator.node.setup.members import write_settings
from gridaccord.cli.consortium.feeders import parent_card
from gridaccord.cli.consortium.serve import ChainName, HomePath
from gridaccord.terminal import echo
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import read_settings
from gridaccord_base.text import utc_text
from protos.gridaccord.v1 import ledger_pb2 as pb
from protos.gridaccord.v1 import service_pb2 as service_pb


def party() -> None:
    """Let a household read its bills and accept its contracts with its key alone, without a node."""


commands = typer.Typer(callback=party, no_args_is_help=True, add_completion=False)
OwnFolder = Annotated[Path, typer.Argument(metavar="HOME", help="The folder of a node, or of a party.")]
_REGISTRATION = "registration.json"
_PROBE_S = 2.0


@commands.command()
def card(
    home: HomePath,
    output: Annotated[Path, typer.Option("-o", "--output", metavar="FILE", help="Write the card here.")],
    chain: ChainName = "",
    address: Annotated[str, typer.Option(help="HOST:PORT that parties call. Default: `parties` in node.yaml.")] = "",
    bus: Annotated[str, typer.Option(help="Write the card for a community that wants to bid at this bus.")] = "",
) -> None:
    """Write the public card that tells the parties of a region how to reach your node."""
    opened = Home(home)
    # Approvers also need a card for a chain without a market.
    is_named = not bus and any(seat.name == chain for seat in opened.settings.chains)
    genesis = opened.genesis(chain if is_named else own_region(opened, chain))
    address = address or opened.settings.parties
    if not opened.settings.parties:
        raise ConfigurationError(f"{home / 'node.yaml'}: add `parties: HOST:PORT`, and restart the node")
    if not is_address(address) or address.startswith(("0.0.0.0:", "[::]:")):
        raise ConfigurationError(f"parties cannot call {address}; give the node's public HOST:PORT with --address")
    if asyncio.run(_lacks_port(opened)):
        echo(
            f"the running node does not answer at {opened.settings.parties} yet; restart it to open that port", err=True
        )
    if bus:
        write_settings(output, parent_card(opened, genesis.name, bus, address))
        echo(f"{output}: a community at bus {bus} of {genesis.name} lists this file under `parent_cards`")
        return
    node = CardNode(address=address, public_key=load_key(opened.validator_key).public_key.hex())
    authority = opened.credentials().authority.decode()
    write_settings(
        output, Card(chain=genesis.name, chain_id=genesis.chain_id.hex(), nodes=(node,), authority=authority)
    )
    echo(f"{output}: parties of {genesis.name} call {address}")


async def _lacks_port(home: Home) -> bool:
    """Return whether the node runs without its port for parties, because node.yaml has changed since its start."""

    async def answers(address: str) -> bool:
        try:
            async with Client(address, home.credentials("auditor")) as client:
                await client.call("GetStatus", service_pb.StatusRequest(), _PROBE_S)
        except CallFailed as error:
            return not error.is_transient  # The port for parties refuses this method.
        return True

    return await answers(home.settings.listen) and not await answers(home.settings.parties)


@commands.command()
def new(
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="A new folder, or yours to give it a new card.")],
    card: Annotated[
        Path | None, typer.Argument(metavar="CARD", help="The file from `party card`. Before a founding, leave it out.")
    ] = None,
    name: Annotated[str, typer.Option(help="Your name on the chain. Default: a pseudonym.")] = "",
    key: Annotated[Path | None, typer.Option(metavar="FILE", help="Use this key instead of a new one.")] = None,
) -> None:
    """Create the folder of a party. The commands `bills`, `contract` and `prove` take it in place of a node's.

    A party's folder takes a newer card of the same chain, for example after a node has moved. Its key stays.
    """
    region = None if card is None else read_settings(card, Card)
    signer = None if key is None else load_key(key)
    if folder.exists():
        _replace_card(folder, region, is_other_party=key is not None or name not in ("", _name_in(folder)))
        return
    (folder / KEY).parent.mkdir(parents=True, mode=0o700)
    if key is not None:
        shutil.copy(key, folder / KEY)
    signer = signer or create_key(folder / KEY)
    if region is not None:
        write_settings(folder / CARD, region)
    name = name or pseudonym(signer.public_key)
    possession = prove_possession(signer, ANY_CHAIN, KeyClaim(Holder.PARTICIPANT, name))
    registration = pb.NewParticipant(participant=name, public_key=signer.public_key, possession=possession)
    (folder / _REGISTRATION).write_text(MessageToJson(registration, preserving_proto_field_name=True), "utf-8")
    echo(name)
    recipient = f"a validator of {region.chain}" if region else "the member that names you under `approvers`"
    echo(f"to register this key, send {folder / _REGISTRATION} to {recipient}", err=True)


def _name_in(folder: Path) -> str:
    """Return the name with which a party's folder was made, or an empty string."""
    try:
        return Parse((folder / _REGISTRATION).read_bytes(), pb.NewParticipant()).participant
    except OSError, ValueError, ParseError:
        return ""


def _replace_card(folder: Path, card: Card | None, *, is_other_party: bool) -> None:
    """Raise ConfigurationError unless the folder is this party's, and the card is new, and of no other chain."""
    old = read_settings(folder / CARD, Card) if (folder / CARD).exists() else None
    if is_other_party or card is None or old == card or (old is None and not _name_in(folder)):
        raise ConfigurationError(f"{folder}: exists already; keys are never overwritten, choose another folder")
    if old is not None and old.chain_id != card.chain_id:
        remedy = f"for the chain of this card, choose another folder, with --key {folder / KEY}"
        raise ConfigurationError(f"{folder}: belongs to chain {old.chain} ({old.chain_id[:16]}); {remedy}")
    write_settings(folder / CARD, card)
    echo(f"{folder}: keeps its key, and now calls {', '.join(node.address for node in card.nodes)}")


def own_region(home: Home, chain: str) -> str:
    """Return the name of a region's chain on the node. The default is the node's first region."""
    regions = [one.name for one in home.settings.chains if home.genesis(one.name).has_module(REGION_MODULE)]
    if not regions:
        raise ConfigurationError(f"{home.path}: contracts are kept on regional chains, but this node validates none")
    if chain and chain not in regions:
        remedy = f"use {' or '.join(regions)}, or ask a member with a seat in {chain} to run this command"
        raise ConfigurationError(f"--chain {chain}: the node validates no such region; {remedy}")
    return chain or regions[0]


def read_excerpt(region: RemoteRegion, last: int = 0, *, needs_market: bool = True) -> Excerpt:
    """Read a party's entries, and say on standard error how recent they are."""
    excerpt = asyncio.run(region.read(last))
    if needs_market and not excerpt.view.get(PARAMETERS_PREFIX):
        raise ConfigurationError(
            f"chain {excerpt.whole.chain.name} has no market; a party can only use `contract` there"
        )
    when = utc_text(excerpt.header.time_ms // 1000)
    echo(f"each entry is proven for {excerpt.whole.chain.name} at height {excerpt.header.height}, {when}", err=True)
    return excerpt
