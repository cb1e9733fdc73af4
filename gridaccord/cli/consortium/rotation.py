"""Replaces an organization's participant key or validator key on all chains, for `gridaccord member rotate`.

Each step first looks whether it is done, so a repeated command continues an interrupted rotation.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import typer

from coordinator.consensus.signing import Signer
from coordinator.escrow.chain.registration import is_hub
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.ledger.formats.envelope import ANY_CHAIN, Holder, KeyClaim, prove_possession
from coordinator.ledger.formats.transaction import Transaction, sign_transaction
from coordinator.ledger.machine import registry
from coordinator.ledger.storage.keys import create_key, extend_ring, load_key, load_ring, token_of
from coordinator.ledger.storage.tokens import Token
from coordinator.node.cross_chain.paying import hub_of
from coordinator.node.network.client import Client
from coordinator.node.setup.certificates import CERTIFICATE_DAYS, can_certify_itself, renew_own
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import read_identity
from coordinator.node.setup.members import (
    MEMBER,
    NEXT_KEY,
    Member,
    certification_steps,
    finish_rotation,
    rewrite_member,
    validator_of,
)
from coordinator.node.setup.trading import check_trading
from coordinator.node.transactions.signing_again import until_numbered
from coordinator.runtime import runtime
from gridaccord.cli.consortium.sending import FINAL_WITHIN_S, VALID_BLOCKS
from gridaccord.cli.consortium.serve import (
    has_approvers,
    view_of,
)
from gridaccord.terminal import echo
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import read_settings
from protos.gridaccord.v1 import ledger_pb2 as pb
from protos.gridaccord.v1 import service_pb2 as service_pb

_NEEDS_CERTIFICATE = 3
_PATIENCE_S = 60.0
"""A node opens its chains anew, and its peers connect again, within this time."""
_AGAIN_S = 1.0
_Validators = dict[str, tuple[bytes, str]]
"""The id of each chain and the address of one of its validators, by the chain's name."""


async def rotate_participant_key(client: Client, home: Home, token: Token | None = None) -> None:
    """Replace the key that signs the organization's transactions. Raises CallFailed and ConfigurationError."""
    validators = await _find_validators(client, home)
    coming = home.path / NEXT_KEY
    # A chain that missed an earlier rotation still expects a retired key.
    former = [*map(load_key, (coming.with_name("participant.key"), *coming.parent.glob("retired-*.key")))]
    new = load_key(coming) if coming.exists() else create_key(coming, token or token_of(former[0]))
    _check_place(new, token)
    # Approvers may take days. Their chains go first, so that the others keep the key that the node still uses.
    for chain in sorted(validators, key=lambda name: not has_approvers(home, name)):
        await _register(home, validators, chain, home.settings.organization, former, new)
    finish_rotation(home)
    if can_certify_itself(home.path):
        echo(f"the certificates still name the old key: run `gridaccord tls renew {home.path}`")
    else:
        echo(f"the certificates still name the old key: {certification_steps(home)}")


async def rotate_validator_key(client: Client, home: Home, token: Token | None = None) -> None:
    """Replace the key with which the node votes. Raises CallFailed and ConfigurationError.

    The chains get the new key last, when the running node has it and shows it to its peers.
    """
    # The peers on a chain that is not lifted may run a release that refuses a certificate with two keys.
    for entry in (*home.settings.chains, *home.settings.follows):
        check_trading(view_of(home, entry.name), entry.name)
    # The node may be reopening its chains just now, because it has found its new certificate.
    if _has_certificate(home) and await _patiently(partial(_is_in_force, client, home)):
        extend_ring(home.validator_key, token or token_of(load_key(home.validator_key)))
    *former, new = load_ring(home.validator_key).signers
    _check_place(new, token)
    if read_settings(home.path / MEMBER, Member).validator_key != new.public_key.hex():
        rewrite_member(home, home.path / "keys" / "participant.key")
    if not _has_certificate(home):
        if not can_certify_itself(home.path):
            echo(f"the new key needs a certificate before you repeat this command: {certification_steps(home)}")
            raise typer.Exit(_NEEDS_CERTIFICATE)
        renew_own(home.path, runtime().utc_now(), CERTIFICATE_DAYS)
    await _patiently(partial(_check_node_has, client, new.public_key))
    validators = await _patiently(partial(_find_validators, client, home))
    name = validator_of(home.settings.organization)
    for chain in validators:
        # The node signs statements under the same name, and one of them may take the sequence number.
        await _patiently(partial(_register, home, validators, chain, name, former, new))
    echo("the node votes with the new key after the next full epoch; make a backup now, because older ones lack it")


def _check_place(new: Signer, token: Token | None) -> None:
    if token not in (None, token_of(new)):
        raise ConfigurationError("--pkcs11: an earlier rotation is under way; finish it without this option first")


def _has_certificate(home: Home) -> bool:
    """Return whether the node's certificate names its newest key."""
    credentials = home.credentials()
    identity = read_identity(credentials.certificate, credentials.authority)
    return identity.public_key == load_key(home.validator_key).public_key


async def _is_in_force(client: Client, home: Home) -> bool:
    """Return whether no chain needs a former key of the node any more."""
    ring = load_ring(home.validator_key)
    keys_in_use: set[bytes] = set()
    for chain_id, address in (await _find_validators(client, home)).values():
        async with Client(address, home.credentials("gateway")) as validator:
            if known := await _participant(validator, chain_id, validator_of(home.settings.organization)):
                keys_in_use.add(_signer_with(home, ring.signers, known.public_key).public_key)
    for chain in (*home.settings.chains, *home.settings.follows):
        view = view_of(home, chain.name)
        for slot in (registry.CURRENT, registry.NEXT, registry.PENDING):
            keys_in_use.update(registry.committee(view, slot).public_keys)
    return keys_in_use.isdisjoint(ring.public_keys[:-1])


async def _check_node_has(client: Client, public_key: bytes) -> None:
    status = await client.call("GetStatus", service_pb.StatusRequest())
    if status.public_key != public_key:
        raise CallFailed(f"{client.address}: this node lacks the new key; restart your node, and repeat the command")


async def _patiently[T](step: Callable[[], Awaitable[T]]) -> T:
    """Repeat a step that fails, for a while. Raises its last CallFailed."""
    deadline_s = runtime().monotonic_s() + _PATIENCE_S
    shown = ""
    while True:
        try:
            return await step()
        except CallFailed as error:
            if runtime().monotonic_s() >= deadline_s:
                raise
            if error.is_transient and str(error) != shown:
                shown = str(error)
                echo(f"waiting: {shown}", err=True)
        await asyncio.sleep(_AGAIN_S)


async def _find_validators(client: Client, home: Home) -> _Validators:
    chains = await known_chains(client) - _departed_regions(home)
    return {chain: await _find_validator(client, home, chain) for chain in sorted(chains)}


def _departed_regions(home: Home) -> set[str]:
    """Return the other members' regions that have left the market. Their nodes may be gone for good."""
    own = {chain.name for chain in (*home.settings.chains, *home.settings.follows)}
    departed: set[str] = set()
    for hub in (chain for chain in own if is_hub(home.genesis(chain))):
        if terms := HubIntervals.of(view_of(home, hub)).terms(int(runtime().time_s())):
            departed.update(terms.departed)
    return departed - own


async def known_chains(client: Client) -> set[str]:
    """Return the names of a node's chains, and of all regions that the hub has registered."""
    status = await client.call("GetStatus", service_pb.StatusRequest())
    return {name for chain in status.chains for name in (chain.name, *chain.regions)}


async def _find_validator(client: Client, home: Home, chain: str) -> tuple[bytes, str]:
    """Return a chain's id and the address of a healthy validator. Raises CallFailed.

    The list of validators comes from this node's own ledgers, so no other member can pose as a validator.
    """
    if any(own.name == chain for own in home.settings.chains):
        return home.genesis(chain).chain_id, client.address
    chain_id, seated = _seats_of(home, chain)
    for peer in (peer for peer in home.settings.peers if peer.is_among(seated)):
        try:
            async with Client(peer.address, home.credentials("gateway")) as other:
                status = await other.call("GetStatus", service_pb.StatusRequest())
        except CallFailed as error:
            echo(f"skipped {error}", err=True)
            continue
        if any(one.chain_id == chain_id and one.healthy for one in status.chains):
            return chain_id, peer.address
    raise CallFailed(f"no healthy validator of {chain} answers; repeat the command when all chains run")


def _seats_of(home: Home, chain: str) -> tuple[bytes, tuple[bytes, ...]]:
    """Return a chain's id and its validators' keys. If this node does not follow the chain, use the hub's records."""
    if any(one.name == chain for one in home.settings.follows):
        return home.genesis(chain).chain_id, registry.committee(view_of(home, chain), registry.CURRENT).public_keys
    hub = HubIntervals.of(view_of(home, hub_of(home, chain).name)).escrow
    region = hub.region(chain)
    if region is None:
        raise CallFailed(f"this node's ledger of the hub has no region {chain}; wait until the node has caught up")
    return region.chain_id, hub.chains.validators(region.chain_id, hub.chains.epoch(region.chain_id)).public_keys


def _signer_with(home: Home, signers: Sequence[Signer], public_key: bytes) -> Signer:
    for signer in signers:
        if signer.public_key == public_key:
            return signer
    folder = home.path / "keys"
    raise ConfigurationError(f"{folder}: lacks the registered key {public_key.hex()[:16]}; restore it from a backup")


async def _participant(client: Client, chain_id: bytes, name: str) -> service_pb.ParticipantReply | None:
    request = service_pb.ParticipantRequest(chain_id=chain_id, participant=name)
    try:
        known: service_pb.ParticipantReply = await client.call("GetParticipant", request)
    except CallFailed as error:
        if error.is_missing:
            return None
        raise
    return known


async def _register(
    home: Home, validators: _Validators, chain: str, name: str, former: Sequence[Signer], new: Signer
) -> None:
    """Register a participant's new key on a chain, unless the chain has it already. Print the result."""
    chain_id, address = validators[chain]
    proof = prove_possession(new, ANY_CHAIN, KeyClaim(Holder.PARTICIPANT, name))
    content = pb.NewKey(public_key=new.public_key, possession=proof).SerializeToString()

    async def attempt(client: Client) -> service_pb.ParticipantReply | None:
        known = await _participant(client, chain_id, name)
        if known is not None and known.public_key != new.public_key:
            body = Transaction(name, known.next_sequence, known.height + VALID_BLOCKS, "rotate_key", content)
            signed = sign_transaction(_signer_with(home, former, known.public_key), chain_id, body)
            request = service_pb.SubmitRequest(chain_id=chain_id, transaction=signed.encoded, wait=True)
            reply = await client.call("Submit", request, FINAL_WITHIN_S)
            if reply.code:
                raise CallFailed(f"the new key was refused: {reply.code}: {reply.detail}")
        return known

    try:
        async with Client(address, home.credentials("gateway")) as client:
            known = await until_numbered(lambda: attempt(client))
    except CallFailed as error:
        raise CallFailed(f"chain {chain}: {error}; repeat the command to finish the rotation") from None
    echo(f"{chain}: {name} {'is not registered, and needs no key there' if known is None else 'has the new key'}")
