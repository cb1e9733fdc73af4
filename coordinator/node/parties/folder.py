"""The folder of a party that runs no node.

card.yaml             `Card`: public, and the same for all parties of a region
keys/participant.key  Ed25519, the party's only secret
checkpoint.txt        optional: a `TrustedCheckpoint`, against which every answer is checked
"""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

from pydantic import Field

from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from coordinator.ledger.storage.keys import load_key
from coordinator.node.parties.remote import RemoteRegion
from coordinator.node.setup.home import Key
from coordinator.node.setup.identity import Credentials
from gridaccord_base.settings import Strict, read_settings

CARD, KEY, CHECKPOINT = "card.yaml", "keys/participant.key", "checkpoint.txt"


class CardNode(Strict):
    """A node that answers parties."""

    address: str
    public_key: Key


class Card(Strict):
    """All that a party must know about its region. `authority` is the certificate of the consortium, in PEM."""

    format: Annotated[int, Field(ge=1, le=1)] = 1
    chain: str
    chain_id: Key
    nodes: Annotated[tuple[CardNode, ...], Field(min_length=1)]
    authority: Annotated[str, Field(min_length=1)]


def open_party(folder: Path | str) -> RemoteRegion:
    """Return the region of the party with this folder. Raises ConfigurationError, KeyFileError."""
    card = read_settings(Path(folder, CARD), Card)
    nodes = [(node.address, bytes.fromhex(node.public_key)) for node in card.nodes]
    credentials = Credentials(b"", b"", card.authority.encode())
    file = Path(folder, CHECKPOINT)
    checkpoint = TrustedCheckpoint.read(file) if file.exists() else None
    return RemoteRegion(bytes.fromhex(card.chain_id), nodes, credentials, load_key(Path(folder, KEY)), checkpoint)
