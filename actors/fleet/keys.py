"""The keys of many devices in a few arrays. An object for each key would need three to five times the memory."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

import numpy as np
from nacl.bindings import crypto_sign, crypto_sign_seed_keypair

from coordinator.consensus.wire import SIGNATURE_BYTES
from coordinator.ledger.formats.records import KEY_SIZE

_SECRET_SIZE = 2 * KEY_SIZE


class PublicKeys(Mapping[str, bytes]):
    """The public key of each device, sorted by name."""

    def __init__(self, keys: Mapping[str, bytes]) -> None:
        names = sorted(keys)
        self._names = np.array([name.encode() for name in names], np.bytes_)
        self._keys = b"".join(keys[name] for name in names)

    def __getitem__(self, device: str) -> bytes:
        name = device.encode()
        place = int(self._names.searchsorted(name))
        if place == len(self._names) or self._names.item(place) != name:
            raise KeyError(device)
        return self._keys[place * KEY_SIZE : (place + 1) * KEY_SIZE]

    def __iter__(self) -> Iterator[str]:
        return map(bytes.decode, self._names.tolist())

    def __len__(self) -> int:
        return len(self._names)


class _Signer(NamedTuple):
    """Signs like `Ed25519Signer`. Its secret key is the seed, followed by the public key."""

    secret_key: bytes

    @property
    def public_key(self) -> bytes:
        return self.secret_key[KEY_SIZE:]

    def sign(self, message: bytes) -> bytes:
        return crypto_sign(message, self.secret_key)[:SIGNATURE_BYTES]


class Signers:
    """The Ed25519 signers of some seeds, by their places."""

    def __init__(self, seeds: Iterable[bytes]) -> None:
        secrets = b"".join(crypto_sign_seed_keypair(seed)[1] for seed in seeds)
        self._secret_keys = np.frombuffer(secrets, f"V{_SECRET_SIZE}")

    def __getitem__(self, place: int) -> _Signer:
        return _Signer(self._secret_keys.item(place))

    def __len__(self) -> int:
        return len(self._secret_keys)
