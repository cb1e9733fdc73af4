"""Reads the folder `submitted/`, in which releases up to 0.10.0 kept each `--key`, so that the chains can take it over.

A file's name is `<chain>-<key>`, or the hash of that text if the key has a slash. The file holds the order's
fingerprint, and then its signed transaction.
"""

from __future__ import annotations

import hashlib
import os
import re
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.formats.transaction import OrderKey, decode_transaction
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.order_keys import UsedKey
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from gridaccord_base.errors import ConfigurationError
from protos.gridaccord.v1 import service_pb2 as pb

if TYPE_CHECKING:
    from coordinator.node.network.client import Client

_VALID_BLOCKS = 1_000
_FINGERPRINT_BYTES = 32


def hash_of(chain: str, key: str) -> bytes:
    """Return the hash of a `--key`. It follows from the name of an old file, which does not always show the key."""
    return hashlib.sha256(os.fsencode(f"{chain}-{key}")).digest()


async def old_keys(
    client: Client, home: Home, genesis: Genesis, signer: str, known: pb.ParticipantReply, own: OrderKey, wait_s: float
) -> list[tuple[Path, UsedKey]]:
    """Return the signer's files whose keys are used on a chain. Delete those whose transactions can have no effect.

    A transaction that can still become final has no key that would stop a second one. Its file stays, unless it is
    that of the command's `own` key: this transaction is sent again, and gets `wait_s` seconds. Raises CallFailed.
    `known` must be older than this call, or a transaction could become final unnoticed.
    """
    found = []
    for path in sorted((home.path / "submitted").glob("*")):
        if re.fullmatch("[0-9a-f]{64}", path.name):
            name = bytes.fromhex(path.name)
        elif path.name.startswith(f"{genesis.name}-"):
            name = hash_of(genesis.name, path.name.removeprefix(f"{genesis.name}-"))
        else:
            continue
        is_own = name == own.name
        try:
            data = path.read_bytes()
            signed = decode_transaction(data[_FINGERPRINT_BYTES:])
        except FileNotFoundError:
            continue  # Another command has just moved it.
        except (OSError, DecodeError) as error:
            if is_own:
                raise ConfigurationError(f"{path}: {error}; restore this file from a backup") from None
            continue

        key = OrderKey(name, data[:_FINGERPRINT_BYTES])
        body = signed.transaction
        if is_own and key != own:
            raise ConfigurationError(
                f"{path}: this --key was already used for a different transaction; choose a new one"
            )
        if body.signer != signer:
            continue
        digest = signed.digest(genesis.chain_id)
        outcome = await client.outcome(genesis.chain_id, digest)
        is_number_used = body.sequence < known.next_sequence
        if outcome is None and not is_number_used and known.height < body.valid_until_height:
            if not is_own:
                continue
            request = pb.SubmitRequest(chain_id=genesis.chain_id, transaction=signed.encoded, wait=True)
            try:
                outcome = await client.call("Submit", request, wait_s)
            except CallFailed as error:
                problem = (
                    f"the first transaction of this --key may still become final until height {body.valid_until_height}"
                )
                raise CallFailed(f"{error}; {problem}. Repeat the command with the same --key") from None

        # A name can fit several chains, but a signature fits only one.
        if not (outcome or is_own or signed.envelope.is_signed_by(known.public_key, genesis.chain_id, Ed25519Scheme())):
            continue
        if outcome is not None and not outcome.code:
            found.append((path, UsedKey(key, digest, outcome.height)))
        elif outcome is None and is_number_used and body.valid_until_height - _VALID_BLOCKS + 1 < known.first_height:
            found.append((path, UsedKey(key, digest, 0)))
        else:
            forget(path)
    return found


def forget(path: Path) -> None:
    """Delete a file, and its folder with the last one."""
    path.unlink(missing_ok=True)
    with suppress(OSError):
        path.parent.rmdir()
