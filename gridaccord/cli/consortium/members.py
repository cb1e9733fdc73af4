"""`gridaccord member` and `gridaccord signal`: the commands for members, keys and changes.

An organization signals a change by submitting a transaction that requests the change. The chain makes the
change when a quorum has signalled it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Annotated

import typer
from google.protobuf.message import Message
from pydantic import ValidationError

from coordinator.consensus.validators import quorum
from coordinator.interval.chain.region import RESOURCE, RegionIntervals
from coordinator.interval.chain.region.feeder_books import feeder_mail, feeder_of
from coordinator.interval.chain.region.feeder_terms import DEPARTURE, FEEDER
from coordinator.interval.chain.region_records import NamedResource
from coordinator.interval.statements.letters import Departure
from coordinator.ledger.machine import registry
from coordinator.ledger.machine.handlers import VERSION
from coordinator.ledger.machine.state import SIGNAL, Change
from coordinator.ledger.machine.versions import in_force
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.keys import load_key
from coordinator.ledger.storage.tokens import PROBED_BYTES, Token, TokenSigner
from coordinator.market.offers import MICRO
from coordinator.node.network.client import Client
from coordinator.node.network.mirror_calls import await_mirror
from coordinator.node.setup.dismissed import forget_dismissal, note_dismissal
from coordinator.node.setup.feeder_cards import FeederRequest, is_request
from coordinator.node.setup.founding.codes import TOO_FEW_VALIDATORS
from coordinator.node.setup.founding.first_files import merge_first_files, write_first_files
from coordinator.node.setup.home import Home
from coordinator.node.setup.members import (
    MEMBER,
    Member,
    Organization,
    add_peer,
    create_member,
    validator_of,
)
from gridaccord.audit.run_ledgers import LEDGER, open_view
from gridaccord.backup.snapshots import add_snapshots, install_snapshots
from gridaccord.cli.audit_progress import audit_progress
from gridaccord.cli.consortium import codes
from gridaccord.cli.consortium.contents import encode_change
from gridaccord.cli.consortium.feeders import check_request, mail_with
from gridaccord.cli.consortium.rotation import known_chains, rotate_participant_key, rotate_validator_key
from gridaccord.cli.consortium.serve import (
    Address,
    ChainName,
    Force,
    HomePath,
    carry_out,
    chain_of,
    check_bus,
    implied_asset,
    register_keys,
    view_of,
    with_client,
)
from gridaccord.cli.consortium.trust_guard import check_admission
from gridaccord.terminal import Quiet, echo, show_diagnostics
from gridaccord_base.errors import ConfigurationError, refused_at
from gridaccord_base.setting_errors import explain
from gridaccord_base.settings import read_settings
from gridaccord_base.text import printable
from protos.gridaccord.v1 import ledger_pb2 as pb
from topology.grid import feeder_resource

_MOVED = "moved"
MemberFile = Annotated[
    Path, typer.Argument(metavar="MEMBER", help="The file that `member keys` wrote, or a community's feeder.yaml.")
]
Chains = Annotated[
    list[str] | None, typer.Option("--chain", help="A chain. Default: all chains on which this node votes.")
]
TokenUri = Annotated[str | None, typer.Option("--pkcs11", metavar="URI", help="Create the new keys in this token.")]


def member() -> None:
    """Create an organization's keys, admit or dismiss it, and replace its keys."""


commands = typer.Typer(callback=member, no_args_is_help=True, add_completion=False)


@commands.command()
def keys(
    home: Annotated[Path, typer.Argument(metavar="HOME", help="A new folder, named after the organization.")],
    address: Annotated[str, typer.Option(metavar="HOST:PORT", help="The address at which other nodes reach the node.")],
    listen: Annotated[str, typer.Option(metavar="HOST:PORT", help="Address to listen on. Default: --address.")] = "",
    metrics: Annotated[str, typer.Option(metavar="HOST:PORT", help="Prometheus reads the node's metrics here.")] = "",
    pkcs11: TokenUri = None,
    parties: Annotated[str, typer.Option(metavar="HOST:PORT", help="Approvers and households call here.")] = "",
) -> None:
    """Create the keys of an organization, and the file member.yaml with the public keys.

    Send that file to the other organizations. It contains no secrets.
    """
    given = {"name": home.resolve().name, "address": address, "listen": listen, "metrics": metrics, "parties": parties}
    try:
        organization = Organization.model_validate(given)
    except ValidationError as error:
        remedy = "; rename the folder" if error.errors()[0]["loc"] == ("name",) else ""
        raise ConfigurationError(f"{home}: {explain(error, Organization, given)}{remedy}") from None
    create_member(home, organization, token=_token(pkcs11))
    _probe_token(home)
    echo(f"{home / MEMBER}: send this file to the other organizations")


@commands.command()
def admit(
    home: HomePath,
    member: MemberFile,
    chain: Chains = None,
    output: Annotated[
        Path | None,
        typer.Option("-o", "--output", metavar="DIR", help="A new folder for the files that the member's node needs."),
    ] = None,
    address: Address = "",
    snapshot: Annotated[
        bool, typer.Option("--snapshot", help="Add snapshots to DIR, so that the node need not begin at genesis.")
    ] = False,
    force: Force = False,
) -> None:
    """Admit a new organization, or accept an existing member's new keys.

    This command connects your node to the organization's node, registers the organization's keys, and signals that the
    organization should get a seat. A quorum of the members must run this command. The organization then gets its seat
    after the next full epoch.

    If the members do not all validate the same chains, use --chain to list the chains that the organization will
    validate. Every member must give the same list. Without --chain, a member that has a seat or has moved gains none.

    With the feeder.yaml of a community, the command signals that it may bid in your region, without a seat.
    """
    if is_request(member):
        if chain or output or snapshot:
            raise ConfigurationError(f"{member}: a feeder gets no seat and no files; leave out --chain, -o, --snapshot")
        _admit_feeder(home, member, address)
        return
    new, opened = read_settings(member, Member), Home(home)
    own = _own_chains(opened, None)
    if output is not None and output.exists():
        raise ConfigurationError(f"{output}: exists already; remove it, or choose another folder")
    if snapshot and output is None:
        raise ConfigurationError("--snapshot: the snapshots need a folder; add -o DIR")
    if not force:
        check_admission(opened, new)
    chains = chain or _default_seats(opened, new)
    if not chain and (others := [name for name in own if name not in chains]):
        echo(f"{new.name} is a member already, and gets no seat on {', '.join(others)} without --chain")

    async def work(client: Client, opened: Home) -> None:
        known = await known_chains(client)
        if unknown := sorted({*chains} - known):
            raise ConfigurationError(f"--chain: there is no chain {unknown[0]}; use {', '.join(sorted(known))}")
        if _has_moved(opened, new):  # The peer gets its new address now, so a repeated command needs this note.
            (opened.path / _MOVED).mkdir(exist_ok=True)
            (opened.path / _MOVED / new.name).write_text(f"{new.address}\n", encoding="utf-8")
        forget_dismissal(opened.path, new.name)
        if add_peer(opened, new):
            echo(f"{opened.settings.name} now connects to {new.name} at {new.address}")
        # Even without a seat on a chain, the member needs registered keys there to hold money and to relay to the hub.
        for name in own:
            await _register(client, opened, name, new, force=force)
        for name in chains:
            if name not in own:
                echo(f"{name}: not signalled, because this node votes only on {', '.join(own)}")
                continue
            seated, voter = _next_seats(opened, name), validator_of(new.name)
            wanted = seated if voter in seated else (*seated, voter)
            await _signal_seats(client, opened, name, wanted, new, force=force)
            if voter not in seated and quorum(len(wanted)) == len(wanted):
                problem = f"{name}: once {new.name} has its seat, the chain makes no block without its node"
                show_diagnostics([TOO_FEW_VALIDATORS(problem, [name])])

    with_client(home, address, "gateway", work)
    # The folder is written last, so that the operator can repeat a command that has failed.
    if output is not None:
        write_first_files(opened, new, chains, output)
        for line in add_snapshots(opened, output) if snapshot else ():
            echo(line)
        echo(f"{output}: send this folder to {new.name}")


def _admit_feeder(home: Path, file: Path, address: str) -> None:
    request = read_settings(file, FeederRequest, refuse_repeats=True)
    with refused_at(file, ConfigurationError):
        check_request(Home(home), request)
    wanted = request.change
    chain = request.parent

    def is_agreed(view: View) -> bool:
        books = RegionIntervals.of(view)
        known = feeder_of(books, wanted.name)
        return known is not None and known.terms == wanted and not feeder_mail(books, wanted.name).sent.leaves

    collateral = f"a collateral of {wanted.collateral / MICRO:,.2f} {request.terms.asset}"
    outcome = f"feeder {wanted.name} may bid at bus {wanted.head}, with {collateral}"
    _signal_until(home, address, chain, Change(FEEDER, wanted.encode()), is_agreed, outcome)
    echo(f"the operator's gateway must read the tie-line's meter as the resource {feeder_resource(wanted.name)}")


def _signal_until(
    home: Path, address: str, chain: str, change: Change, is_agreed: Callable[[View], bool], outcome: str
) -> None:
    """Signal a change unless a quorum has made it already, and print how far it is."""
    opened = Home(home)
    if not is_agreed(view_of(opened, chain)):
        with_client(home, address, "gateway", partial(carry_out, chain=chain, kind=SIGNAL, content=change.encode()))
    view = view_of(opened, chain)
    asyncio.run(await_mirror(home, chain))
    echo(printable(f"{chain}: {outcome}") if is_agreed(view) else _waiting_for_quorum(view, chain))


@commands.command()
def join(
    home: HomePath,
    folders: Annotated[list[Path], typer.Argument(metavar="DIR...", help="The folders from `member admit -o`.")],
    quiet: Quiet = False,
) -> None:
    """Set up your node's folder with the files that other members created for you with `member admit`.

    If the folders have snapshots, this command checks them, and the node begins with them instead of genesis.
    A running node takes up its new chains by itself.
    """

    def install(coming: Home) -> None:
        for line in install_snapshots(coming, folders, audit_progress(quiet=quiet)):
            echo(line)

    settings = merge_first_files(home, folders, install)
    for verb, chains in (("validates", settings.chains), ("follows", settings.follows)):
        if chains:
            echo(f"{settings.name} {verb} {', '.join(chain.name for chain in chains)}")


@commands.command()
def rotate(
    home: HomePath,
    address: Address = "",
    validator: Annotated[
        bool, typer.Option("--validator", help="Replace the key with which your node votes instead.")
    ] = False,
    pkcs11: TokenUri = None,
) -> None:
    """Replace the key that signs your organization's transactions, on your node's chains and in all regions.

    If the command fails or is interrupted, repeat it. It continues with the same new key.

    With --validator, your node and your gateways keep running. Exit code 3 means that the new key needs a certificate.
    """
    rotate_key = rotate_validator_key if validator else rotate_participant_key
    with_client(home, address, "gateway", partial(rotate_key, token=_token(pkcs11)))
    if pkcs11 and not validator:
        _probe_token(home)


def _probe_token(home: Path) -> None:
    """Warn if the organization's key is in a token that cannot sign long transactions."""
    signer = load_key(home / "keys" / "participant.key")
    if isinstance(signer, TokenSigner) and (size_bytes := signer.longest_message_bytes()) < PROBED_BYTES:
        problem = f"the token {signer.token.label} signs messages of {size_bytes:,} bytes, but not twice as long ones"
        code = codes.TOKEN_MESSAGE_LIMIT
        show_diagnostics([code(f"{problem}, so long offers and plans will fail", [signer.token.label], code.remedy)])


def _token(uri: str | None) -> Token | None:
    return None if uri is None else Token.parse(uri, "--pkcs11")


@commands.command()
def dismiss(
    home: HomePath,
    organization: Annotated[
        str, typer.Argument(help="The organization that loses its seat, a feeder, or your parent.")
    ],
    chain: Chains = None,
    address: Address = "",
    force: Force = False,
) -> None:
    """Signal that an organization should lose its seat.

    A quorum of the members must run this command. The organization then loses its seat after the next full epoch.
    One epoch later, each node refuses it, unless it keeps an account or another seat on that node's chains.

    With the name of a feeder, or of your own feeder's parent, the bidding ends. Bills and payments go on.
    """
    here, voter = Home(home), validator_of(organization)
    chains = _own_chains(here, chain)
    for name in chains:
        view = view_of(here, name)
        if mail_with(view, organization) is not None and registry.participant_of(view, voter) is None:
            _give_notice(home, address, name, organization)
            return
    if not any(registry.participant_of(view_of(here, name), voter) for name in chains):
        raise ConfigurationError(f"{organization}: no such organization on {', '.join(chains)}; check the name")

    async def work(client: Client, opened: Home) -> None:
        for name in chains:
            remaining = tuple(one for one in _next_seats(opened, name) if one != voter)
            await _signal_seats(client, opened, name, remaining, force=force)
        # The node notes a dismissal by itself, but not that of a member whose seat ended long ago.
        note_dismissal(opened.path, organization)

    with_client(home, address, "gateway", work)


def _give_notice(home: Path, address: str, chain: str, other: str) -> None:
    def is_agreed(view: View) -> bool:
        mail = mail_with(view, other)
        return mail is not None and mail.sent.leaves

    outcome = f"the bidding with {other} ends; the tie-line's meter is billed as long as energy flows"
    _signal_until(home, address, chain, Change(DEPARTURE, Departure(other).encode()), is_agreed, outcome)


def signal(
    home: HomePath,
    kind: Annotated[str, typer.Argument(metavar="KIND", help="Kind of the change: limit, mint, resource, ...")],
    content: Annotated[
        str,
        typer.Argument(metavar="JSON", help='A YAML file, or content such as {"name": "late_limit_s", "value": 86400}'),
    ],
    chain: ChainName = "",
    address: Address = "",
    force: Force = False,
) -> None:
    """Signal that your organization wants a change. The chain makes it when a quorum has signalled the same change.

    Without --chain, a new `version` is signalled on all chains on which the node votes.
    """
    encoded = encode_change(kind, content, implied_asset(home, chain, kind))
    if kind == RESOURCE:
        here, named = Home(home), NamedResource.decode(Change.decode(encoded).content)
        check_bus(here, chain_of(here, chain), named.resource.bus)

    async def work(client: Client, opened: Home) -> None:
        if kind == VERSION:
            await _signal_version(client, opened, _own_chains(opened, [chain] if chain else None), encoded)
            return
        name = chain_of(opened, chain)
        await carry_out(client, opened, name, SIGNAL, encoded, force=force)
        # If another node took the signal, or the folder holds only keys, the folder cannot tell the outcome.
        if not address and (opened.chain_folder(name) / LEDGER).exists():
            echo(_signal_outcome(opened, name, kind), err=True)

    with_client(home, address, "gateway", work)


def _signal_outcome(home: Home, chain: str, kind: str) -> str:
    """Return a sentence that says if the organization's last signal of this kind still needs other organizations."""
    view = view_of(home, chain)
    if not registry.has_open_signal(view, validator_of(home.settings.organization), kind):
        return f"{chain}: a quorum agrees"
    return _waiting_for_quorum(view, chain)


def _waiting_for_quorum(view: View, chain: str) -> str:
    needed = registry.committee(view, registry.CURRENT).quorum
    return f"{chain}: signalled; it takes effect if {needed} organizations signal the same change"


def _own_chains(home: Home, wanted: list[str] | None) -> list[str]:
    own = [chain.name for chain in home.settings.chains]
    unknown = [name for name in wanted or () if name not in own]
    if unknown:
        raise ConfigurationError(f"{home.path}: this node has no vote on chain {unknown[0]}; use {', '.join(own)}")
    return wanted or own


def _default_seats(home: Home, member: Member) -> list[str]:
    """Return the chains that an admitted member validates if the operator names none.

    A newcomer gets all chains of this node. A member that has moved, or has a seat somewhere, keeps only its seats:
    an unwanted seat would open a private region to the member, and could stop that region.
    """
    own = _own_chains(home, None)
    if all(peer.organization != member.name for peer in home.settings.peers):
        return own
    followed = [one.name for one in home.settings.follows if (home.chain_folder(one.name) / LEDGER).exists()]
    seats = [name for name in (*own, *followed) if validator_of(member.name) in _next_seats(home, name)]
    return seats if seats or _has_moved(home, member) else own


def _has_moved(home: Home, member: Member) -> bool:
    """Return whether this node knows or has known the member at another address."""
    addresses = {peer.address for peer in home.settings.peers if peer.is_among(member.peer.consensus_keys)}
    return bool(addresses - {member.address}) or (home.path / _MOVED / member.name).exists()


def _next_seats(home: Home, chain: str) -> tuple[str, ...]:
    """Return the names of the validators that a quorum chose most recently."""
    with open_view(home.chain_folder(chain) / LEDGER) as view:
        return registry.committee(view, registry.PENDING).names


async def _register(client: Client, home: Home, chain: str, new: Member, *, force: bool) -> None:
    """Register a member's keys. If it already has other keys, signal a change: only a quorum can replace them."""
    view, replaced = view_of(home, chain), []
    for name, (public_key, proof) in new.keys.items():
        message = pb.NewParticipant(participant=name, public_key=public_key, possession=proof)
        known = registry.participant_of(view, name)
        if known is not None and known.public_key != public_key:
            replaced.append(message)
    await register_keys(client, home, chain, new.keys)
    if replaced:
        echo(f"{chain}: this replaces the current keys of {new.name}")
        await _signal_change(client, home, chain, "participants", pb.Participants(participants=replaced), force=force)


async def _signal_seats(
    client: Client, home: Home, chain: str, names: tuple[str, ...], new: Member | None = None, *, force: bool
) -> None:
    """Signal a new set of validators for a chain, unless a quorum has already chosen this set.

    Then print whether a quorum agrees to these validators, and to the keys of a new member.
    """
    if _next_seats(home, chain) != names:
        await _signal_change(client, home, chain, "validators", pb.Validators(validators=names), force=force)
    view = view_of(home, chain)
    known = [registry.participant_of(view, name) for name in (new.keys if new else ())]
    has_keys = new is None or [one and one.public_key for one in known] == [key for key, _ in new.keys.values()]
    if has_keys and registry.committee(view, registry.PENDING).names == names:
        echo(f"{chain}: a quorum agrees; after the next epoch, {len(names)} organizations vote")
    else:
        echo(_waiting_for_quorum(view, chain))


async def _signal_version(client: Client, home: Home, chains: list[str], encoded: bytes) -> None:
    """Signal a protocol version on each chain, unless a quorum has already chosen this version there."""
    version = pb.Version.FromString(Change.decode(encoded).content).version

    def is_chosen(chain: str) -> bool:
        return registry.protocol(view_of(home, chain)).pending_version == version

    for chain in chains:
        if not is_chosen(chain):
            await carry_out(client, home, chain, SIGNAL, encoded)
        state = ", which is in force" if in_force(view_of(home, chain), version) else ""
        echo(f"{chain}: {'a quorum agrees on' if is_chosen(chain) else 'signalled'} version {version}{state}")


async def _signal_change(client: Client, home: Home, chain: str, kind: str, message: Message, *, force: bool) -> None:
    await carry_out(client, home, chain, SIGNAL, Change(kind, message.SerializeToString()).encode(), force=force)
