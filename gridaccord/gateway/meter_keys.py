"""The keys with which an organization signs the readings of meters that cannot sign themselves."""

from __future__ import annotations

from pathlib import Path

from coordinator.consensus.signing import Ed25519Signer
from coordinator.ledger.formats.envelope import Holder, KeyClaim, prove_possession
from coordinator.ledger.formats.records import Device
from coordinator.ledger.storage.keys import create_key, load_key
from protos.gridaccord.v1 import ledger_pb2 as pb


def state_folder(home: Path, chain: str) -> Path:
    """Return the folder with the gateway's file and the meters' keys."""
    return home / "gateway" / chain


def key_path(state: Path, device: str) -> Path:
    return state / "keys" / f"{device}.key"


def meter_key(state: Path, device: str, *, is_new: bool = False) -> Ed25519Signer:
    """Return the key of a meter. Create it if there is none, or if `is_new` is set."""
    path = key_path(state, device)
    path.parent.mkdir(parents=True, exist_ok=True)
    if is_new:
        path.unlink(missing_ok=True)
    return load_key(path) if path.exists() else create_key(path)


def key_transaction(
    signer: Ed25519Signer, device: str, owner: str, chain_id: bytes, known: Device | None = None
) -> tuple[str, bytes]:
    """Return the kind and content of the transaction that registers a meter, or replaces the key of a `known` one."""
    account, key = owner if known is None else known.account, signer.public_key
    possession = prove_possession(signer, chain_id, KeyClaim(Holder.DEVICE, device, owner, account))
    if known is None:
        new = pb.NewDevice(device=device, account=account, public_key=key, possession=possession)
        return "register_device", new.SerializeToString()
    return "rotate_device_key", pb.NewKey(device=device, public_key=key, possession=possession).SerializeToString()
