"""What a customer's permission opens on the chain."""

from dataclasses import replace

from coordinator.consensus.signing import Ed25519Signer
from coordinator.economy.consent import CONSENT, Act, Consents, Grant, Holder, Link, Links
from coordinator.economy.supply.module import SUPPLY, Connections
from coordinator.economy.supply.records import DAY_S, FOREVER_S, Connection
from coordinator.ledger.machine.handlers import CORE
from tests.coordinator.economy.supply.test_module import FROM_S, PRICES, SUPPLY_OF_C1
from tests.coordinator.ledger.support import Chain, codes


def test_a_permission_for_one_meter_does_not_open_the_customers_other_meter():
    chain = Chain(real=True, modules=(CORE, SUPPLY, CONSENT))
    customer = Ed25519Signer(b"c" * 32)
    reader = Ed25519Signer(b"r" * 32)
    grant = Grant(reader.public_key, "M1", FROM_S, FROM_S + DAY_S, FOREVER_S, bytes(32))
    for kind, record in (
        ("price_list", PRICES),
        ("connections", Connections("alice", (Connection("M1", (SUPPLY_OF_C1,)), Connection("M2", (SUPPLY_OF_C1,))))),
        ("links", Links((("C1", Link(1, customer.public_key)),))),
        ("consent", Act.signed(customer, chain.genesis.chain_id, grant)),
    ):
        assert codes(chain.add(chain.transaction("alice", kind, record.encode()))) == [""]
    consents = Consents.of(chain.state.view)
    third_party = consents.holder(reader.public_key, FROM_S)
    assert consents.supplies(Holder("alice", "C1"), "M2") == [SUPPLY_OF_C1]
    assert consents.supplies(third_party, "M1") == [replace(SUPPLY_OF_C1, until_s=FROM_S + DAY_S)]
    assert consents.supplies(third_party, "M2") == []
