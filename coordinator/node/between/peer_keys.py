"""Follows the peers that rotate their consensus keys.

A peer's certificate proves a new key first. Once a chain has registered that key, the node notes it in `node.yaml`.
From then on, a thief of the former key cannot connect in the peer's place.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from coordinator.ledger.machine.registry import registered_key
from coordinator.ledger.machine.view import View
from coordinator.node.network.transport import Chain, KeysOf, Link
from coordinator.node.setup.home import Home, PeerSettings
from coordinator.node.setup.members import validator_of, write_settings

_KEYS_IN_USE = 2
"""A rotation begins only when the previous one is in force."""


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
            former_keys = tuple(key.hex() for key in keys[:place])
            return link.peer.model_copy(update={"public_key": keys[place].hex(), "former_keys": former_keys})
    return None


class UnderRecentKeys(Chain):
    """Passes on a peer's signature messages under each key that it may still use.

    The right key depends on the statement's chain and epoch. `SignatureExchange` ignores the other copy.
    """

    def __init__(self, mailbox: Chain, keys_of: KeysOf) -> None:
        self._mailbox = mailbox
        self._keys_of = keys_of

    async def receive(self, peer: bytes, data: bytes) -> None:
        for key in self._keys_of(peer)[-_KEYS_IN_USE:]:
            await self._mailbox.receive(key, data)
