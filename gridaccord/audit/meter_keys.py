"""The keys with which an organization signs the readings of meters that cannot sign themselves."""

from __future__ import annotations

import hmac
from pathlib import Path

from coordinator.consensus.signing import Ed25519Signer, Signer
from coordinator.ledger.formats.envelope import Holder, KeyClaim, prove_possession
from coordinator.ledger.formats.records import Device
from coordinator.ledger.storage.keys import create_key, load_key
from coordinator.ledger.storage.tokens import SCHEME
from coordinator.node.setup.credential_files import GATEWAY_SECRET
from protos.gridaccord.v1 import ledger_pb2 as pb


def state_folder(home: Path, chain: str) -> Path:
    """Return the folder with the gateway's file and the meters' keys."""
    return home / "gateway" / chain


def key_path(state: Path, device: str) -> Path:
    return state / "keys" / f"{device}.key"


def meter_secret(home: Path, chain_id: bytes) -> bytes | None:
    """Return the secret from which an organization derives the keys of its meters. Every backup has its source.

    It gives no further power, because the organization's own key can replace the key of each of its meters.
    """
    source = home / (GATEWAY_SECRET if (home / GATEWAY_SECRET).exists() else "keys/participant.key")
    if not source.exists():
        return None
    secret = source.read_bytes().strip()
    if secret.startswith(SCHEME.encode()):  # A URI is no secret, but a signature that nobody publishes is one.
        secret = load_key(source).sign(b"gridaccord/meter-keys")
    return hmac.digest(secret, b"meter keys" + chain_id, "sha256")


def known_key(state: Path, device: str, secret: bytes | None) -> Signer | None:
    """Return the key in a meter's file, or else the one that follows from the secret."""
    path = key_path(state, device)
    if path.exists() and path.stat().st_size:
        return load_key(path)
    return None if secret is None else Ed25519Signer(_seed(secret, device))


def meter_key(state: Path, device: str, *, is_new: bool = False, secret: bytes | None = None) -> Signer:
    """Return the key of a meter. Create it if there is none. With `is_new`, replace it by a random one."""
    path = key_path(state, device)
    path.parent.mkdir(parents=True, exist_ok=True)
    if is_new or (secret is not None and path.exists() and not path.stat().st_size):
        path.unlink(missing_ok=True)
    if not path.exists() and secret is not None and not is_new:
        # The file outlives a change of the organization's key. It needs no sync: a crash can only leave it empty.
        path.touch(0o600)
        path.write_text(_seed(secret, device).hex() + "\n", encoding="utf-8")
    return load_key(path) if path.exists() else create_key(path)


def _seed(secret: bytes, device: str) -> bytes:
    return hmac.digest(secret, device.encode(), "sha256")


def key_transaction(
    signer: Signer, device: str, owner: str, chain_id: bytes, known: Device | None = None
) -> tuple[str, bytes]:
    """Return the kind and content of the transaction that registers a meter, or replaces the key of a `known` one."""
    account, key = owner if known is None else known.account, signer.public_key
    possession = prove_possession(signer, chain_id, KeyClaim(Holder.DEVICE, device, owner, account))
    if known is None:
        new = pb.NewDevice(device=device, account=account, public_key=key, possession=possession)
        return "register_device", new.SerializeToString()
    return "rotate_device_key", pb.NewKey(device=device, public_key=key, possession=possession).SerializeToString()
