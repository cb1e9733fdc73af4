"""A node verifies a recent signature once, and forgets old ones."""

from __future__ import annotations

from coordinator.consensus.signing import Ed25519Scheme, Ed25519Signer
from coordinator.node.transactions.signatures import RememberedSignatures, RememberingSigner


class Counting:
    def __init__(self) -> None:
        self.verified = 0

    def verify(self, public_key: bytes, message: bytes, signature: bytes) -> bool:
        self.verified += 1
        return signature == message


def test_a_valid_signature_is_remembered_for_two_generations_and_a_wrong_one_never() -> None:
    scheme = RememberedSignatures(counting := Counting())
    counts = []
    for _ in range(3):
        assert scheme.verify(b"key", b"a", b"a")
        counts.append(counting.verified)
        scheme.age()
    assert counts == [1, 1, 2]
    assert not any(scheme.verify(b"key", b"a", b"b") for _ in range(2))


def test_a_busy_chain_remembers_a_limited_number_of_signatures() -> None:
    scheme = RememberedSignatures(counting := Counting(), kept=4)
    for number in (*range(12), *range(4, 12)):
        scheme.verify(b"key", bytes([number]), bytes([number]))
    assert counting.verified == 12
    scheme.verify(b"key", b"\x03", b"\x03")
    assert counting.verified == 13


def test_a_node_does_not_verify_its_own_signature_on_any_of_its_chains() -> None:
    shared = RememberedSignatures(counting := Counting())
    signer = RememberingSigner(Ed25519Signer(bytes(32)), shared)
    signature = signer.sign(b"a")
    assert Ed25519Scheme().verify(signer.public_key, b"a", signature)
    assert RememberedSignatures(shared).verify(signer.public_key, b"a", signature)
    assert counting.verified == 0
    assert not shared.verify(signer.public_key, b"b", signature)
    assert not shared.verify(bytes(32), b"a", signature)
