"""`gridaccord keys`, `admit`, `dismiss` and `signal`: the commands for members, and for changes that need a quorum.

An organization signals a change by submitting a transaction that requests the change. The chain makes the
change when a quorum has signalled it.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from pydantic import ValidationError

from actors.contents import encode_change
from actors.serve import Address, ChainName, HomePath, carry_out, chain_of, view_of, with_client
from coordinator.ledger.machine import registry
from coordinator.ledger.machine.state import SIGNAL, Change
from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.home import Home, read_settings
from coordinator.node.setup.members import (
    MEMBER,
    Member,
    Organization,
    add_peer,
    create_member,
    validator_of,
    write_first_files,
)
from coordinator.node.setup.setting_errors import explain
from protos.gridaccord.v1 import ledger_pb2 as pb

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from coordinator.node.network.client import Client

MemberFile = Annotated[Path, typer.Argument(metavar="MEMBER", help="The member.yaml that `gridaccord keys` wrote.")]
Chains = Annotated[
    list[str] | None, typer.Option("--chain", help="A chain. Default: all chains on which this node votes.")
]


def keys(
    home: Annotated[Path, typer.Argument(metavar="HOME", help="A new folder, named after the organization.")],
    address: Annotated[str, typer.Option(metavar="HOST:PORT", help="The address at which other nodes reach the node.")],
    listen: Annotated[str, typer.Option(metavar="HOST:PORT", help="Address to listen on. Default: --address.")] = "",
    metrics: Annotated[str, typer.Option(metavar="HOST:PORT", help="Prometheus reads the node's metrics here.")] = "",
) -> None:
    """Create the keys of an organization, and the file member.yaml with the public keys.

    Send that file to the other organizations. It contains no secrets.
    """
    given = {"name": home.resolve().name, "address": address, "listen": listen, "metrics": metrics}
    try:
        organization = Organization.model_validate(given)
    except ValidationError as error:
        remedy = "; rename the folder" if error.errors()[0]["loc"] == ("name",) else ""
        raise ConfigurationError(f"{home}: {explain(error, Organization, given)}{remedy}") from None
    create_member(home, organization)
    typer.echo(f"{home / MEMBER}: send this file to the other organizations")


def admit(
    home: HomePath,
    member: MemberFile,
    chain: Chains = None,
    output: Annotated[
        Path | None,
        typer.Option("-o", "--output", metavar="DIR", help="A new folder for the files that the member's node needs."),
    ] = None,
    address: Address = "",
) -> None:
    """Admit a new organization, or accept an existing member's new keys.

    This command connects your node to the organization's node, registers the organization's keys, and signals that the
    organization should get a seat. A quorum of the members must run this command. The organization then gets its seat
    after the next full epoch.
    """
    new, opened = read_settings(member, Member), Home(home)
    chains = _own_chains(opened, chain)
    if output is not None and output.exists():
        raise ConfigurationError(f"{output}: exists already; remove it, or choose another folder")
    if add_peer(opened, new):
        typer.echo(f"{opened.settings.name} now connects to {new.name} at {new.address}")

    async def work(client: Client, opened: Home) -> None:
        for name in chains:
            await _register(client, opened, name, new)
            seated, voter = _next_seats(opened, name), validator_of(new.name)
            await _signal_seats(client, opened, name, seated if voter in seated else (*seated, voter), new)

    with_client(home, address, "gateway", work)
    # The folder is written last, so that the operator can repeat a command that has failed.
    if output is not None:
        write_first_files(opened, new, chains, output)
        typer.echo(f"{output}: send this folder to {new.name}")


def dismiss(
    home: HomePath,
    organization: Annotated[str, typer.Argument(help="The organization that loses its seat.")],
    chain: Chains = None,
    address: Address = "",
) -> None:
    """Signal that an organization should lose its seat.

    A quorum of the members must run this command. The organization then loses its seat after the next full epoch.
    """
    here, voter = Home(home), validator_of(organization)
    chains = _own_chains(here, chain)
    if not any(registry.participant_of(view_of(here, name), voter) for name in chains):
        raise ConfigurationError(f"{organization}: no such organization on {', '.join(chains)}; check the name")

    async def work(client: Client, opened: Home) -> None:
        for name in chains:
            remaining = tuple(one for one in _next_seats(opened, name) if one != voter)
            await _signal_seats(client, opened, name, remaining)

    with_client(home, address, "gateway", work)


def signal(
    home: HomePath,
    kind: Annotated[str, typer.Argument(metavar="KIND", help="Kind of the change: limit, mint, resource, ...")],
    content: Annotated[
        str, typer.Argument(metavar="JSON", help='Content, such as {"name": "late_limit_s", "value": 86400}')
    ],
    chain: ChainName = "",
    address: Address = "",
) -> None:
    """Signal that your organization wants a change. The chain makes it when a quorum has signalled the same change."""
    encoded = encode_change(kind, content)

    async def work(client: Client, opened: Home) -> None:
        await carry_out(client, opened, chain_of(opened, chain), SIGNAL, encoded)

    with_client(home, address, "gateway", work)


def _own_chains(home: Home, wanted: list[str] | None) -> list[str]:
    own = [chain.name for chain in home.settings.chains]
    unknown = [name for name in wanted or () if name not in own]
    if unknown:
        raise ConfigurationError(f"{home.path}: this node has no vote on chain {unknown[0]}; use {', '.join(own)}")
    return wanted or own


def _next_seats(home: Home, chain: str) -> tuple[str, ...]:
    """Return the names of the validators that a quorum chose most recently."""
    return registry.committee(view_of(home, chain), registry.PENDING).names


async def _register(client: Client, home: Home, chain: str, new: Member) -> None:
    """Register a member's keys. If it already has other keys, signal a change: only a quorum can replace them."""
    view, replaced = view_of(home, chain), []
    for name, (public_key, proof) in new.keys.items():
        message = pb.NewParticipant(participant=name, public_key=public_key, possession=proof)
        known = registry.participant_of(view, name)
        if known is None:
            # Another member may register the same key at the same time.
            await carry_out(client, home, chain, "register_participant", message.SerializeToString(), "name_taken")
        elif known.public_key != public_key:
            replaced.append(message)
    if replaced:
        typer.echo(f"{chain}: this replaces the current keys of {new.name}")
        await _signal_change(client, home, chain, "participants", pb.Participants(participants=replaced))


async def _signal_seats(
    client: Client, home: Home, chain: str, names: tuple[str, ...], new: Member | None = None
) -> None:
    """Signal a new set of validators for a chain, unless a quorum has already chosen this set.

    Then print whether a quorum agrees to these validators, and to the keys of a new member.
    """
    if _next_seats(home, chain) != names:
        await _signal_change(client, home, chain, "validators", pb.Validators(validators=names))
    view = view_of(home, chain)
    known = [registry.participant_of(view, name) for name in (new.keys if new else ())]
    has_keys = new is None or [one and one.public_key for one in known] == [key for key, _ in new.keys.values()]
    if has_keys and registry.committee(view, registry.PENDING).names == names:
        typer.echo(f"{chain}: a quorum agrees; after the next epoch, {len(names)} organizations vote")
    else:
        quorum = registry.committee(view, registry.CURRENT).quorum
        typer.echo(f"{chain}: signalled; it takes effect if {quorum} organizations signal the same")


async def _signal_change(client: Client, home: Home, chain: str, kind: str, message: Message) -> None:
    await carry_out(client, home, chain, SIGNAL, Change(kind, message.SerializeToString()).encode())
