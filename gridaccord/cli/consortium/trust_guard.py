"""Refuses a change of a folder's trust that shuts out validators which a chain needs.

A node checks the changes that pass through a chain (`quorum_guard`). But `tls` and `member admit` also write files,
which a node obeys at once. These commands therefore ask here before they write, unless they are forced.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from cryptography import x509

from coordinator.consensus.validators import quorum
from coordinator.escrow.chain.books import REGION
from coordinator.escrow.chain.registration import is_hub
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.ledger.machine.registry import CURRENT, NEXT, PENDING, committee
from coordinator.node.network.client import Client, run
from coordinator.node.network.sockets import sockets
from coordinator.node.setup.authorities import TRUSTED, trusted_in
from coordinator.node.setup.errors import CallFailed, PeerRefused
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import (
    Credentials,
    check_current,
    has_issued,
    is_endorsed,
    issuer_id,
    pem_blocks,
    read_identity,
)
from coordinator.node.setup.members import Member
from coordinator.runtime import runtime
from gridaccord.audit.run_ledgers import LEDGER
from gridaccord.cli.consortium.serve import view_of
from gridaccord_base.errors import ConfigurationError
from protos.gridaccord.v1 import service_pb2 as pb

_STATUS_S = 5.0


def check_admission(home: Home, member: Member) -> None:
    """Raise ConfigurationError if a member's file replaces a key or an authority that a chain needs."""
    keys = _keys_of(home, member.name)
    known = trusted_in(home.path).get(member.name)
    keeps_authority = known is None or not member.authority or issuer_id(known) == issuer_id(member.own_authority())
    if not keeps_authority or keys != set(member.peer.consensus_keys):
        _check_chains(home, member.name, keys, f"let {member.name} run `gridaccord member rotate HOME --validator`")


def check_distrust(home: Home, organization: str) -> None:
    """Raise ConfigurationError if a chain needs the node of an organization with an own authority."""
    if organization in trusted_in(home.path):
        _check_chains(home, organization, _keys_of(home, organization), "first end its seat, or let its region leave")


def check_revocation(folder: Path, certificates: bytes) -> None:
    """Raise ConfigurationError if a chain needs a node that still uses one of these PEM certificates.

    The authority in `folder` sees only the node of this folder, and those whose folders are inside it.
    """
    revoked = [*_certificates_in(certificates)]
    for file in (*folder.glob("tls/node.pem"), *folder.glob("*/tls/node.pem")):
        companies = [*filter(is_endorsed, revoked)]
        is_revoked = any(
            one in revoked or any(has_issued(company, one) for company in companies)
            for one in _certificates_in(file.read_bytes())
        )
        if is_revoked and (file.parents[1] / "node.yaml").exists():
            home = Home(file.parents[1])
            name = home.settings.organization
            _check_chains(home, name, _keys_of(home, name), "first renew its certificate, and revoke only the old one")


def check_installation(home: Home, certificates: bytes, now: datetime.datetime) -> None:
    """Raise ConfigurationError if peers would refuse a node with these PEM certificates.

    A revocation list always passes: its authority has decided, and a delay would only help a thief.
    """
    remedy = "ask for a new file, or add --force"
    for block in pem_blocks(certificates):
        for certificate in _certificates_in(block):
            if now > (end := certificate.not_valid_after_utc):
                raise ConfigurationError(f"a certificate in the file expired on {end:%Y-%m-%d}; {remedy}")
        try:
            trusted = (home.path / TRUSTED).read_bytes()
            identity = read_identity(block, trusted)
            revoked = home.revoked(trusted)
        except OSError, PeerRefused, ValueError:
            continue  # The installation judges lists, authorities and foreign certificates.
        try:
            check_current(identity, revoked, now)
        except PeerRefused as refusal:
            raise ConfigurationError(f"{refusal}; {remedy}") from None


def check_handshake(credentials: Credentials) -> None:
    """Raise ConfigurationError if TLS refuses a certificate. It checks more than `read_identity`, so it must decide."""
    try:
        run(sockets().try_handshake(credentials))
    except PeerRefused as refusal:
        raise ConfigurationError(
            f"TLS refuses a certificate in the file ({refusal}), so the present ones stay; ask for certificates that"
            " are valid now, name their authority by its key alone, and have no RSA-PSS salt longer than the hash;"
            " a constrained authority must permit the DNS name `gridaccord`"
        ) from None


def _certificates_in(data: bytes) -> Iterator[x509.Certificate]:
    for block in pem_blocks(data):
        with suppress(ValueError):
            yield x509.load_pem_x509_certificate(block)


def _keys_of(home: Home, organization: str) -> set[bytes]:
    """Return the consensus keys by which a folder's node knows the nodes of an organization."""
    keys = {key for peer in home.settings.peers if peer.organization == organization for key in peer.consensus_keys}
    if organization == home.settings.organization:
        # The certificate still names the key if the key's own file is lost.
        certificate = (home.path / "tls" / "node.pem").read_bytes()
        keys.update(read_identity(certificate, (home.path / TRUSTED).read_bytes()).keys)
    return keys


def _check_chains(home: Home, organization: str, shut_out: set[bytes], remedy: str) -> None:
    """Raise ConfigurationError if a chain has no quorum without these keys of an organization."""
    affected = [(chain, seats) for chain, seats in _committees(home) if seats & shut_out] if shut_out else []
    links: list[pb.PeerStatus] = run(_links(home)) if affected else []
    unreached = {link.public_key for link in links if not link.connected}
    absent = {key: peer.name for peer in home.settings.peers if peer.is_among(unreached) for key in peer.consensus_keys}
    for chain, seats in affected:
        needed = quorum(len(seats))
        remaining = seats - shut_out
        if any(own.name == chain for own in home.settings.chains):
            # A key that was replaced earlier keeps its seat for two epochs, but this node no longer talks to it.
            peers = {key for peer in home.settings.peers for key in peer.consensus_keys}
            remaining &= peers | _shown_keys(home, chain, links) | _keys_of(home, home.settings.organization)
        # If the node is away anyway, the change takes no vote, and the chain goes on as soon as the others run.
        if len(remaining) >= needed and shut_out - absent.keys():
            away = sorted(absent[key] for key in remaining & absent.keys())
            remaining -= absent.keys()
            first_step = f"first bring back {', '.join(away)}"
        elif len(seats - shut_out) >= needed:
            first_step = "first wait until earlier changes of keys are in force"
        else:
            first_step = remedy
        if len(remaining) < needed:
            raise ConfigurationError(
                f"this change would stop chain {chain}, or cut it off: without the present node of {organization},"
                f" {len(remaining)} of its {len(seats)} validators remain, and a quorum needs {needed};"
                f" {first_step}, or add --force if keys are lost or stolen"
            )


def _shown_keys(home: Home, chain: str, links: Sequence[pb.PeerStatus]) -> set[bytes]:
    """Return the newest keys of a chain's connected validators. `node.yaml` gets a rotated key a moment later.

    A replaced node also keeps its link for a moment. It does not count, because `node.yaml` lacks the key of its seat.
    """
    seated = committee(view_of(home, chain), CURRENT).public_keys
    names = {peer.name for peer in home.settings.peers if peer.is_among(seated)}
    return {link.public_key for link in links if link.connected and link.name in names}


def _committees(home: Home) -> Iterator[tuple[str, set[bytes]]]:
    """Yield the present and coming validators of the chains that have run here, and those of the hub's regions."""
    listed = (chain.name for chain in (*home.settings.chains, *home.settings.follows))
    chains = [name for name in listed if (home.chain_folder(name) / LEDGER).exists()]
    for chain in chains:
        view = view_of(home, chain)
        for slot in (CURRENT, NEXT, PENDING):
            yield chain, set(committee(view, slot).public_keys)
        if is_hub(home.genesis(chain)):
            yield from ((name, seats) for name, seats in _regions(HubIntervals.of(view)) if name not in chains)


def _regions(hub: HubIntervals) -> Iterator[tuple[str, set[bytes]]]:
    """Yield the validators of each region that takes part, as far as the hub knows them."""
    terms = hub.terms(int(runtime().time_s()))
    for key, _ in hub.escrow.records.items(REGION):
        region = hub.escrow.region(key.removeprefix(REGION).decode())
        if region and region.active and not region.frozen and not (terms and region.name in terms.departed):
            chains = hub.escrow.chains
            yield region.name, set(chains.validators(region.chain_id, chains.epoch(region.chain_id)).public_keys)


async def _links(home: Home) -> list[pb.PeerStatus]:
    """Return the status of each peer, as a folder's node sees it. A stopped node knows of none."""
    try:
        async with Client(home.settings.listen, home.credentials("auditor")) as client:
            status: pb.StatusReply = await client.call("GetStatus", pb.StatusRequest(), _STATUS_S)
    except CallFailed, ConfigurationError:
        return []
    return [*status.peers]
