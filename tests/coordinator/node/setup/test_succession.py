"""A node can name a former key only if that key has signed its successor."""

from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from coordinator.consensus.signing import Ed25519Signer, KeyRing
from coordinator.node.network.transport import Link
from coordinator.node.setup.errors import PeerRefused
from coordinator.node.setup.home import PeerSettings
from coordinator.node.setup.identity import Role, issue, make_authority, read_identity

NOW = datetime(2026, 12, 1, tzinfo=UTC)
FIRST, SECOND, OTHER = (Ed25519Signer(bytes([number]) * 32) for number in range(3))


def identity_of(*signers):
    issued = issue(make_authority("union", NOW, 1), KeyRing(signers), "beta", "beta", [Role.VALIDATOR], NOW, 1)
    return read_identity(issued.certificate, issued.authority)


def test_a_certificate_cannot_claim_the_key_of_another_node():
    assert identity_of(FIRST, SECOND).keys == (FIRST.public_key, SECOND.public_key)
    with pytest.raises(PeerRefused, match="claims a former key"):
        identity_of(SimpleNamespace(public_key=FIRST.public_key, sign=OTHER.sign), OTHER)


def test_a_peer_that_has_noted_a_rotation_demands_the_new_key():
    keys = {"public_key": SECOND.public_key.hex(), "former_keys": (FIRST.public_key.hex(),)}
    link = Link(PeerSettings(name="beta", organization="beta", address="127.0.0.1:1", **keys))
    assert link.accepts(identity_of(FIRST, SECOND))
    assert link.accepts(identity_of(FIRST, SECOND, OTHER))
    assert not link.accepts(identity_of(FIRST))
    assert not link.accepts(identity_of(FIRST, OTHER))
