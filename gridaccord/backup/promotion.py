"""Promotes a mirror to its organization's node. `coordinator.node.services.own_mirror` says why that is safe.

Each step of a promotion looks whether it is done, so a repeated command continues an interrupted promotion.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from itertools import starmap
from pathlib import Path

from coordinator.ledger.errors import GuardCorrupt
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.storage.keys import extend_ring, load_key, load_ring, move_into_ring, token_of
from coordinator.ledger.storage.sign_guard import SignGuard
from coordinator.ledger.storage.store import Store
from coordinator.node.network.access import Trust
from coordinator.node.network.client import Client, client_of, statuses_of
from coordinator.node.services.mirror import held_guards
from coordinator.node.services.own_mirror import same_member
from coordinator.node.services.successor import promotion_lock, successor_trust
from coordinator.node.setup.certificates import CERTIFICATE_DAYS, can_certify_itself, renew_own, store_credentials
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.home import NODE, Home, PeerSettings
from coordinator.node.setup.identity import read_identity, server_name
from coordinator.node.setup.members import MEMBER, Member, certification_steps, rewrite_member, write_settings
from coordinator.node.setup.mirror_files import NOTE, SUCCESSOR, SUCCESSOR_KEY, read_note, write_note
from coordinator.node.setup.succession import sign_notice
from coordinator.runtime import runtime
from gridaccord.backup.codes import OLD_MACHINE_ACCEPTED
from gridaccord.backup.folder import GUARD, JOURNAL, LEDGER, SETTINGS, BackupError
from gridaccord.backup.losses import describe_loss
from gridaccord.backup.restoring import demand_rejoin
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.settings import read_settings
from gridaccord_base.text import some_of
from protos.gridaccord.v1 import service_pb2 as pb

_ANSWER_S = 5.0
_STAND_ASIDE_S = 60.0
_LOOK_S = 0.2
_NEWCOMERS_MAX = 100
"""A faulty member could name any number."""


@contextmanager
def mirror_set_aside(path: Path) -> Iterator[bool]:
    """Keep a running mirror away from its files, and yield whether one runs. Afterwards, it opens the folder anew.

    Raises GridAccordError or OSError.
    """
    home = Home(path)
    first_key = load_ring(home.validator_key).first_key
    deadline_s = runtime().monotonic_s() + _STAND_ASIDE_S

    def has_open_files() -> bool:
        try:
            with held_guards(home, first_key):
                return False
        except GuardCorrupt as error:
            if "another process" not in str(error):
                raise
            return True

    def pause() -> None:
        if runtime().monotonic_s() > deadline_s:
            raise BackupError(
                f"{path}: another `recover` runs there, or the mirror keeps its files open; stop it first"
            )
        time.sleep(_LOOK_S)

    is_running = has_open_files()
    with ExitStack() as lock:
        while True:
            with suppress(BlockingIOError):  # The mirror takes the lock for an instant when it looks.
                lock.enter_context(promotion_lock(path))
                break
            pause()
        while has_open_files():
            pause()
        yield is_running


class Promotion:
    """The promotion of a stopped mirror. The caller holds its guards. Methods raise GridAccordError or OSError."""

    def __init__(self, home: Home, without: Collection[str]) -> None:
        """The promotion does not wait for the members that are named in `without`."""
        self._home = home
        self._note = read_note(home.path)
        names = sorted(peer.name for peer in home.settings.peers)
        for name in sorted({*without} - {*names}):
            raise BackupError(f"--without {name}: no other member has this name; choose from: {', '.join(names)}")
        self._without = without
        self._unfenced = [peer for peer in home.settings.peers if peer.name not in without]
        self._untold: set[str] = set()
        self.newcomers: set[str] = set()
        """The members that the others know, but that have joined since the mirror's last copy."""
        self.losses: dict[str, tuple[str, ...]] = {}
        """For each chain that no other validator has, the consequences of going on from the mirror's ledger."""
        for chain in home.settings.chains:
            with Store.open(home.chain_folder(chain.name) / LEDGER, read_only=True) as store:
                if len(committee(store.state.view, CURRENT).members) == 1:
                    self.losses[chain.name] = describe_loss(home, store, ())

    def check_node_is_off(self) -> None:
        """Raise BackupError if the node still answers. A promotion would drop its newest blocks for nothing."""
        address = self._home.settings.mirror_of
        node = same_member(self._home, load_ring(self._home.validator_key).first_key, address)
        if asyncio.run(statuses_of([node], Trust(self._home))):
            raise BackupError(f"{self._home.path}: the node at {address} still runs; stop it before the promotion")

    def lost_files(self) -> Iterator[str]:
        """Say what else the mirror lacks."""
        if self._note.outdated:
            yield f"not mirrored: the node's {some_of(self._note.outdated)}; copy them from a newer backup"

    def still_accepted(self) -> Diagnostic:
        """Say who may still take the old machine for the node. Only the members' nodes learn of the new key."""
        settings = self._home.settings
        told = {peer.consensus_keys[0] for peer in settings.peers}
        parents = {node.name for chain in settings.chains for node in chain.parent_nodes if not node.is_among(told)}
        names = sorted({*self._without, *self._untold, *parents})
        who = [*names, *(["parties"] if settings.parties else []), "gateways that have not reached this machine"]
        problem = f"the old machine at {settings.mirror_of} is still accepted by {', '.join(who)}"
        return OLD_MACHINE_ACCEPTED(problem, [settings.mirror_of, *names], OLD_MACHINE_ACCEPTED.remedy)

    def advance(self) -> str:
        """Shut the old machine out. Return what the promotion waits for, or an empty text when the mirror may go on."""
        if not self._certify_new_key():
            return f"waiting for a certificate with the new key: {certification_steps(self._home)}"
        if refusals := asyncio.run(self._fence()):
            remedy = "their nodes must run; to go on without a member, give --without NAME"
            return f"waiting until all members refuse the old machine ({'; '.join(refusals)}); {remedy}"
        return ""

    def _certify_new_key(self) -> bool:
        """Take a validator key that the old machine lacks. Return whether the node's certificate names it."""
        home = self._home
        newest = load_key(home.validator_key)
        if not self._note.former_key:
            self._note = replace(self._note, former_key=newest.public_key.hex())
            write_note(home.path, self._note)
        if (home.path / SUCCESSOR_KEY).exists():
            move_into_ring(home.validator_key, home.path / SUCCESSOR_KEY)
        elif newest.public_key.hex() == self._note.former_key:
            extend_ring(home.validator_key, token_of(newest))
        keys = load_ring(home.validator_key).public_keys
        new_key = keys[-1]
        if prepared := successor_trust(home, keys):
            store_credentials(home.path, NODE, prepared.credentials)
        for path in home.path.glob(f"tls/{SUCCESSOR}.*"):
            path.unlink()
        if read_settings(home.path / MEMBER, Member).validator_key != new_key.hex():
            rewrite_member(home, home.path / "keys" / "participant.key")
        if self._certified_key() != new_key and can_certify_itself(home.path):
            renew_own(home.path, runtime().utc_now(), CERTIFICATE_DAYS)
        return self._certified_key() == new_key

    def _certified_key(self) -> bytes:
        credentials = self._home.credentials()
        return read_identity(credentials.certificate, credentials.authority).public_key

    async def _fence(self) -> Sequence[str]:
        """Tell the members of the new key and address. Return a line about each one that has not confirmed them."""
        trust = Trust(self._home)
        address = read_settings(self._home.path / MEMBER, Member).address
        request = pb.TakeOverRequest(
            address=address, notice=sign_notice(load_ring(self._home.validator_key).signers[-2])
        )
        refusals = {}
        named: set[tuple[PeerSettings, bytes]] = set()

        async def tell(peer: PeerSettings) -> None:
            try:
                async with client_of(peer, trust) as client:
                    named.update(self._newcomers_in(await client.call("TakeOver", request, _ANSWER_S)))
            except (ServiceError, ValueError) as error:
                refusals[peer] = f"{peer.name} at {str(error).partition(';')[0]}"

        async def tell_newcomer(peer: PeerSettings, authorities: bytes) -> None:
            """One member's word neither changes this folder's trust, nor holds up the promotion."""
            self.newcomers.add(peer.name)
            credentials = replace(trust.credentials, authority=authorities)
            try:
                name = server_name(bytes.fromhex(peer.public_key))
                async with Client(peer.address, credentials, name, peer.organization) as client:
                    await client.call("TakeOver", request, _ANSWER_S)
            except ServiceError, ValueError:
                self._untold.add(peer.name)

        await asyncio.gather(*map(tell, self._unfenced))
        await asyncio.gather(*starmap(tell_newcomer, named))
        self._unfenced = [peer for peer in self._unfenced if peer in refusals]
        return [refusals[peer] for peer in self._unfenced]

    def _newcomers_in(self, reply: pb.TakeOverReply) -> list[tuple[PeerSettings, bytes]]:
        """Return the peers of a member that this folder lacks, each with that member's trusted authorities."""
        settings = self._home.settings
        known = {settings.organization, *(peer.organization for peer in settings.peers)}
        peers = map(PeerSettings.model_validate_json, reply.peers)
        return [(peer, reply.authorities) for peer in peers if peer.organization not in known][:_NEWCOMERS_MAX]

    def finish(self) -> Home:
        """Make the folder a node's. Like a restored node, it has forgotten its votes, and must rejoin or recover."""
        home = self._home
        key = load_ring(home.validator_key).first_key
        for chain in home.settings.chains:
            folder = home.chain_folder(chain.name)
            chain_id = home.genesis(chain.name).chain_id
            demand_rejoin(folder / JOURNAL, chain_id, key)
            if not (folder / GUARD).exists():  # The node has gained this seat since the mirror was made.
                SignGuard.create(folder / GUARD, chain_id, key).close()
        write_settings(home.path / SETTINGS, home.settings.model_copy(update={"mirror_of": ""}))
        (home.path / NOTE).unlink()
        return Home(home.path)
