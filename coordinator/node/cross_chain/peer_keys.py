"""Follows the peers that rotate their consensus keys.

A peer's certificate proves a new key first. Once a chain has registered that key, the node notes it in `node.yaml`.
From then on, a thief of the former key cannot connect in the peer's place. A promoted mirror cannot wait for a chain,
so it tells the node of its new key itself.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from coordinator.ledger.machine.registry import registered_key
from coordinator.ledger.machine.view import View
from coordinator.node.network.transport import Chain, KeysOf, Link
from coordinator.node.setup.errors import PeerRefused
from coordinator.node.setup.home import Home, PeerSettings, is_address
from coordinator.node.setup.identity import Identity
from coordinator.node.setup.members import validator_of, write_settings


def note_rotations(home: Home, links: Mapping[bytes, Link], views: Sequence[View]) -> None:
    """Write the peers' new keys to `node.yaml`. `views` are the node's chains. Raises OSError."""
    rotated = {link.peer: peer for link in links.values() if (peer := _after_rotation(link, views))}
    if rotated:
        settings = home.refreshed().settings
        peers = tuple(rotated.get(peer, peer) for peer in settings.peers)
        write_settings(home.path / "node.yaml", settings.model_copy(update={"peers": peers}))


def _after_rotation(link: Link, views: Sequence[View]) -> PeerSettings | None:
    """Return a peer's settings with a later key that its certificate proves and a chain has registered, or None."""
    keys = link.keys
    for place in range(len(link.peer.former_keys) + 1, len(keys)):
        if any(registered_key(view, validator_of(link.peer.organization)) == keys[place] for view in views):
            return _with_keys(link.peer, keys[: place + 1])
    return None


def _with_keys(peer: PeerSettings, keys: Sequence[bytes]) -> PeerSettings:
    return peer.model_copy(update={"public_key": keys[-1].hex(), "former_keys": tuple(key.hex() for key in keys[:-1])})


def note_successor(home: Home, caller: Identity, address: str) -> Sequence[PeerSettings]:
    """Write the new key and address of a peer's promoted mirror to `node.yaml`, and return all peers.

    The caller has shown a certificate of the peer's authority, in which the peer's present key signs the new one. With
    these two, it could also register the new key on a chain. Of two rivals, only the first is noted, because the second
    lacks the first one's key. Raises PeerRefused and OSError.
    """
    settings = home.refreshed().settings
    known = next((peer for peer in settings.peers if peer.consensus_keys[0] == caller.keys[0]), None)
    if known is None or known.organization != caller.organization or known.consensus_keys[-1] not in caller.keys:
        raise PeerRefused(f"{caller.name} is no peer of this node, or lacks the key that this node knows")
    successor = _with_keys(known, caller.keys).model_copy(update={"address": address})
    if successor == known:
        return settings.peers
    if successor.public_key == known.public_key or not is_address(address):
        raise PeerRefused(f"{caller.name} needs a new key and a HOST:PORT to take over; to move, use `member admit`")
    peers = tuple(successor if peer == known else peer for peer in settings.peers)
    write_settings(home.path / "node.yaml", settings.model_copy(update={"peers": peers}))
    return peers


class UnderRecentKeys(Chain):
    """Passes on a peer's signature messages under each key that it may still use.

    The right key depends on the statement's chain and epoch. `SignatureExchange` ignores the other copies. Any former
    key may be in use, because a mirror that takes over cannot wait until an earlier rotation is in force.
    """

    def __init__(self, mailbox: Chain, keys_of: KeysOf) -> None:
        self._mailbox = mailbox
        self._keys_of = keys_of

    async def receive(self, peer: bytes, data: bytes) -> None:
        for key in self._keys_of(peer):
            await self._mailbox.receive(key, data)
