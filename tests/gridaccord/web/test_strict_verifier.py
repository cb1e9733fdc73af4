"""`verify.py` refuses signatures and records that nodes refuse, even if a quorum vouches for them."""

from __future__ import annotations

import json
from collections.abc import Sequence
from types import SimpleNamespace

import pytest
from nacl.bindings import crypto_core_ed25519_add

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.extensions.contracts.chain import Contract
from coordinator.extensions.contracts.terms import Terms
from coordinator.interval.chain.region_records import Parameters, Position
from coordinator.interval.statements.schedules import Dispatch, Setpoint
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.receipt import Event, Receipt
from coordinator.ledger.formats.transaction import digest_of
from coordinator.ledger.machine.genesis import Format2Genesis
from gridaccord.audit import verify
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.ledger.support import Chain

CHAIN_ID = bytes(32)
TIME = "1970-01-01T01:00Z"
NEUTRAL = (1).to_bytes(32, "little")


def test_nobody_can_sign_for_a_key_of_small_order() -> None:
    points = [verify.ORDER_8.to_bytes(32, "little")]
    while points[-1] != NEUTRAL and len(points) < 9:
        points.append(crypto_core_ed25519_add(points[-1], points[0]))
    assert len(points) == 8
    assert {int.from_bytes(point, "little") % 2**255 for point in points} == set(verify.SMALL_ORDER)
    second_encoding = (verify.PRIME + 1).to_bytes(32, "little")
    for key in (*points, second_encoding):
        for message in map(bytes, range(40)):  # One message in eight suits each key.
            assert not Ed25519Scheme().verify(key, message, NEUTRAL + bytes(32))
            assert not verify.is_signed(key, NEUTRAL + bytes(32), message)


def test_a_record_has_only_one_encoding() -> None:
    plain = Position(1, 2, "bob", substituted=True).encode()
    assert verify.record(plain, verify.POSITION).estimated is True
    flag = len(plain) - 29
    assert plain[flag] == 1
    for wrong in (
        plain[:flag] + b"\2" + plain[flag + 1 :],
        verify.WITH_ADDED + b"\0" + plain,
        verify.WITH_ADDED + b"\1" + plain + b"\0\0",
    ):
        with pytest.raises(DecodeError):
            Position.decode(wrong)
        with pytest.raises(verify.Invalid), verify.refusing():
            verify.record(wrong, verify.POSITION)


def about(kind: str, subject: list[str], content: bytes, code: str = "", events: Sequence[Event] = ()) -> str:
    """Return the fact about the only receipt of a block."""
    receipt = Receipt(CHAIN_ID, 1, 0, digest_of(CHAIN_ID, content), code, tuple(events)).encode()
    header = SimpleNamespace(chain=CHAIN_ID, height=1, receipts=verify.climb(receipt, []))
    outcome = SimpleNamespace(receipt=receipt, path=[], content=content, content_path=[])
    with verify.refusing():
        return verify.about_receipt(kind, subject, outcome, header)


def test_a_transaction_must_be_well_formed() -> None:
    def fact(content: bytes, code: str = "", events: Sequence[Event] = ()) -> str:
        return about("transaction", [digest_of(CHAIN_ID, content).hex()], content, code, events)

    content = pb.Transaction(signer="bob", kind="burn").SerializeToString()
    assert fact(content).endswith("of bob, burn, was carried out")
    with pytest.raises(verify.Invalid, match="has no events"):
        fact(content, "frozen", [Event("paid", b"")])
    for surplus in (b"\x30\x01", b"\x12\x00"):
        with pytest.raises(verify.Invalid, match="a field is unknown"):
            fact(content + surplus)
    with pytest.raises(verify.Invalid, match="is no name"):
        fact(pb.Transaction(signer="b" * 49, kind="burn").SerializeToString())


def test_an_instruction_must_be_well_formed() -> None:
    def fact(length_s: int, surplus: bytes = b"") -> str:
        interval = Interval(3600, length_s)
        content = Setpoint(interval, "unit", 10**6, 0, bytes(16)).encode()
        event = Event("dispatch", Dispatch(interval, verify.climb(content, []), 1).encode() + surplus)
        return about("instruction", ["unit", TIME], content, events=[event])

    assert fact(3600) == f"unit was instructed to inject 1 MW in the hour from {TIME}"
    with pytest.raises(verify.Invalid, match="has no length"):
        fact(0)
    with pytest.raises(verify.Invalid, match="left over"):
        fact(3600, b"\0")


@pytest.mark.parametrize(
    ("kind", "subject", "key", "size"),
    [
        ("payment", ["ab", TIME], b"contracts/paid/", 8),
        ("defaults", ["bob"], b"reputation/", 8),
        ("matching", ["bob", TIME], b"origin/matched/", 32),
    ],
)
def test_zero_proves_no_payment_default_or_consumption(kind: str, subject: list[str], key: bytes, size: int) -> None:
    contract = Contract(Terms("fee", "alice", "bob", ("load",), 0, 7200, "1"), 7200, 7200)
    parameters = Parameters("EUR", bytes(32), "", "", 0, 3600, 0, 0, 1, 0)

    def fact(number: int) -> str:
        values = {
            key: number.to_bytes(8).rjust(16, b"\0")[-size:].ljust(size, b"\0"),
            b"contracts/contract/": contract.encode(),
            b"interval_region/parameters": parameters.encode(),
        }
        return verify.about_state(
            kind, subject, lambda wanted: next(values[one] for one in values if wanted.startswith(one)), is_old=False
        )

    assert "bob" in fact(1)
    with pytest.raises(verify.Invalid, match=r"^entries: "):
        fact(0)


def test_the_genesis_of_format_2_must_be_well_formed() -> None:
    made = Chain()
    text = json.dumps(made.content())

    def chain_id(genesis: str) -> bytes:
        chain = SimpleNamespace(name="north", epoch_length=1000, validators=list(made.genesis.identity.validators))
        chain.genesis = genesis.encode()
        chain.document = verify.digest(chain.genesis)
        return verify.chain_id_of(chain, is_old=True)

    assert chain_id(text) == verify.digest(text.encode())
    for old, new in (
        ("genesis-1", "genesis-2"),
        ('"modules"', '"colour"'),
        ('"name": "north"', '"name": "south", "name": "north"'),
        ('"epoch_length": 1000', '"epoch_length": 1000.0'),
    ):
        with pytest.raises(DecodeError):
            Format2Genesis.decode(text.replace(old, new).encode())
        with pytest.raises(verify.Invalid):
            chain_id(text.replace(old, new))
    with pytest.raises(verify.Invalid, match="must have 32 bytes"):
        verify.chain_id_of(SimpleNamespace(document=bytes(31)), is_old=False)
