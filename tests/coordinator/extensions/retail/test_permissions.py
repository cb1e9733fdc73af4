"""What a customer's permission opens on the chain, and what ends it."""

from dataclasses import replace

import pytest

from coordinator.consensus.signing import Ed25519Signer
from coordinator.extensions.retail.consent import CONSENT, Act, Consents, Fetch, Grant, Holder, Link, Links, Revoke
from coordinator.extensions.retail.module import SUPPLY, Connections
from coordinator.extensions.retail.records import DAY_S, FOREVER_S, Connection
from coordinator.ledger.machine.handlers import CORE
from tests.coordinator.extensions.retail.test_module import FROM_S, PRICES, SUPPLY_OF_C1
from tests.coordinator.ledger.support import Chain, codes

CUSTOMER = Ed25519Signer(b"c" * 32)
READER = Ed25519Signer(b"r" * 32)
STRANGER = Ed25519Signer(b"s" * 32)
GRANT = Grant(READER.public_key, "M1", FROM_S, FROM_S + DAY_S, FOREVER_S, bytes(32))
FETCH = Fetch(1, GRANT.from_s, GRANT.until_s)


def send(chain, kind, record):
    (code,) = codes(chain.add(chain.transaction("alice", kind, record.encode())))
    return code


def act(chain, signer, wish):
    return send(chain, "consent", Act.signed(signer, chain.genesis.chain_id, wish))


@pytest.fixture
def chain():
    """A customer with two meters lets a third party read one day of the first."""
    chain = Chain(real=True, modules=(CORE, SUPPLY, CONSENT))
    meters = Connections("alice", (Connection("M1", (SUPPLY_OF_C1,)), Connection("M2", (SUPPLY_OF_C1,))))
    assert send(chain, "price_list", PRICES) == send(chain, "connections", meters) == ""
    assert send(chain, "links", Links((("C1", Link(1, CUSTOMER.public_key)),))) == ""
    assert act(chain, CUSTOMER, GRANT) == ""
    return chain


def test_a_permission_for_one_meter_does_not_open_the_customers_other_meter(chain):
    consents = Consents.of(chain.state.view)
    third_party = consents.holder(READER.public_key, FROM_S)
    assert consents.supplies(Holder("alice", "C1"), "M2") == [SUPPLY_OF_C1]
    assert consents.supplies(third_party, "M1") == [replace(SUPPLY_OF_C1, until_s=FROM_S + DAY_S)]
    assert consents.supplies(third_party, "M2") == []


def test_a_third_party_fetches_only_the_permitted_period(chain):
    assert act(chain, READER, replace(FETCH, from_s=GRANT.from_s - 1)) == "bad_period"
    assert act(chain, READER, replace(FETCH, until_s=GRANT.until_s + 1)) == "bad_period"
    assert act(chain, READER, FETCH) == ""


def test_a_third_party_can_neither_pass_on_nor_revoke_a_permission(chain):
    assert act(chain, READER, replace(GRANT, reader=STRANGER.public_key)) == "not_holder"
    assert act(chain, READER, Revoke(1)) == "not_holder"


def test_a_revoked_permission_opens_nothing(chain):
    assert act(chain, CUSTOMER, Revoke(1)) == ""
    assert act(chain, READER, FETCH) == "ended"


def test_a_new_link_ends_the_old_link_and_its_permissions(chain):
    assert send(chain, "links", Links((("C1", Link(2, STRANGER.public_key)),))) == ""
    assert act(chain, READER, FETCH) == "ended"
    assert act(chain, CUSTOMER, replace(GRANT, meter="M2")) == "ended"
