"""Keys in arrays behave like a dict of public keys and a list of signers."""

from __future__ import annotations

import pytest

from actors.fleet.keys import PublicKeys, Signers
from coordinator.consensus.signing import Ed25519Signer


@pytest.mark.parametrize("names", [[], ["b", "a.10", "a.1", "ü", "a"]])
def test_public_keys_are_found_by_their_exact_names(names):
    keys = {name: bytes([number]) * 32 for number, name in enumerate(names)}
    found = PublicKeys(keys)
    assert found == keys
    assert not any(name in found for name in ("", "a.", "a\0", "a.100", "c", "üü" * 9))


def test_signers_sign_like_single_ones():
    seeds = [bytes([number]) * 32 for number in range(3)]
    for signer, single in zip(Signers(seeds), map(Ed25519Signer, seeds), strict=True):
        assert (signer.public_key, signer.sign(b"reading")) == (single.public_key, single.sign(b"reading"))
    assert not Signers([])
