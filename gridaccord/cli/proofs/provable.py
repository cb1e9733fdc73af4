"""The facts that `gridaccord prove` can prove. `verify.py` says which entries a fact needs, and writes its sentence."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from coordinator.extensions.contracts import origin
from coordinator.extensions.contracts.chain import NAME as CONTRACTS
from coordinator.extensions.contracts.chain import RegionContracts
from coordinator.interval.chain.region import DISPATCH_EVENT, RegionIntervals
from coordinator.interval.chain.region import NAME as REGION
from coordinator.interval.statements.schedules import Dispatch, Schedule, setpoints
from coordinator.interval.statements.signed import Statement
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.formats.column import Reading
from coordinator.ledger.machine.genesis import Format2Identity
from coordinator.ledger.machine.view import View
from coordinator.ledger.proofs.proof_file import (
    Found,
    ProofFile,
    Range,
    proof_of_entries,
    proof_of_receipt,
    transaction_of,
)
from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from coordinator.ledger.storage.store import Store
from coordinator.node.parties.excerpts import Excerpt
from coordinator.node.parties.series import ranges_of
from gridaccord.audit import verify
from gridaccord.audit.proofs import as_invalid_proof, with_statement

_OF_EXCERPTS = ("account", "bill", "contract", "payment")


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of proof, such as the proof of a bill.

    `arguments` lists what the user must specify, such as RESOURCE and TIME. For a fact about a past transaction, `find`
    looks up the receipt. For a fact about the latest state, `absent` is the error if the state lacks it, with the
    arguments in braces. If `module` is set, the chain must have this ledger module.
    """

    arguments: tuple[str, ...]
    absent: str = ""
    find: Callable[..., Found] | None = None
    module: str = ""


def prove_from(store: Store, kind: str, given: Sequence[str]) -> ProofFile:
    """Return a proof from a ledger. Raises InvalidProof if the ledger does not contain the proof's subject."""
    one = KINDS[kind]
    is_format_2 = isinstance(store.genesis.identity, Format2Identity)
    if is_format_2 and kind not in verify.OLD_KINDS:
        raise InvalidProof(f"a ledger of format 2 can prove only these kinds: {', '.join(verify.OLD_KINDS)}")
    subject = _subject(store.state.view, one, given)
    try:
        if one.find:
            return with_statement(proof_of_receipt(store, kind, subject, one.find(store, *subject)))
        keys = _needed_keys(store.state.view, kind, subject, is_format_2=is_format_2)
        return with_statement(proof_of_entries(store, kind, subject, keys))
    except InvalidProof as error:
        raise InvalidProof(store.explain_absence(str(error))) from None


def prove_own(excerpt: Excerpt, kind: str, given: Sequence[str]) -> ProofFile:
    """Return a proof for others, with only those of a party's own entries that it needs. Raises InvalidProof."""
    if kind not in _OF_EXCERPTS:
        raise InvalidProof(f"without the region's ledger, you can prove only these kinds: {', '.join(_OF_EXCERPTS)}")
    subject = _subject(excerpt.view, KINDS[kind], given)
    try:
        keys = _needed_keys(excerpt.view, kind, subject)
    except InvalidProof as error:
        raise InvalidProof(f"among the entries of {excerpt.party}: {error}") from None
    entries = {entry.key: entry for entry in excerpt.whole.entries if entry.key in keys}
    return with_statement(replace(excerpt.whole, kind=kind, subject=subject, entries=tuple(entries.values())))


def completed_readings(evidence: ProofFile, checkpoint: TrustedCheckpoint | None) -> tuple[ProofFile, list[Reading]]:
    """Verify the evidence for a range of readings. Return its proof file and the readings. Raises InvalidProof."""
    leaves = Range.decode(evidence.outcome.content).leaves if evidence.outcome else ()
    readings = [Reading.of_leaf(leaf) for leaf in leaves]
    if not readings:
        raise InvalidProof("outcome: the answer has no readings; tell the supplier")
    with as_invalid_proof(), verify.refusing():  # The readings are not proven yet, so a time may be out of range.
        subject = readings[0].device, verify.time(readings[0].start_s), verify.time(readings[-1].start_s)
    return with_statement(replace(evidence, kind="readings", subject=subject), checkpoint), readings


def _needed_keys(view: View, kind: str, subject: Sequence[str], *, is_format_2: bool = False) -> list[bytes]:
    """Return the keys of the entries that a verifier reads for a fact. Raises InvalidProof if the state lacks it."""
    keys = []

    def find(key: bytes) -> bytes | None:
        value = view.get(key)
        if value is not None:
            keys.append(key)
        return value

    try:
        verify.about_state(kind, list(subject), find, is_format_2)
    except verify.Invalid as error:
        is_absent = str(error).startswith("entries: ")
        raise InvalidProof(KINDS[kind].absent.format(*subject) if is_absent else str(error)) from None
    return keys


def _subject(view: View, kind: Kind, given: Sequence[str]) -> tuple[str, ...]:
    return tuple(_exact(view, name, text) for name, text in zip(kind.arguments, given, strict=True))


def _exact(view: View, name: str, text: str) -> str:
    """Check an argument and normalize it: convert a time to UTC, and expand an abbreviated contract id."""
    if name in ("TIME", "LAST"):
        if (at_s := seconds_of(text)) < 0:
            raise InvalidProof(f"{text[:40]} is before 1970; give the start of an interval")
        return verify.time(at_s)
    if name == "MONTH" and not re.fullmatch(r"[1-9]\d{3}-(0[1-9]|1[0-2])", text, re.ASCII):
        raise InvalidProof(f"{text[:40]} is not a month; write it as 2030-01")
    if name == "NUMBER" and not re.fullmatch(r"0|[1-9]\d{0,8}", text, re.ASCII):
        raise InvalidProof(f"subject: {text[:20]!r} is not the number of an invoice; write it like 12")
    if name == "ID":
        found = [one.hex() for one in RegionContracts.of(view).all() if one.hex().startswith(text)]
        if len(found) != 1:
            raise InvalidProof(f"{len(found) or 'no'} contracts have an id that begins with {text}")
        return found[0]
    return text


def seconds_of(text: str) -> int:
    with suppress(ValueError, OverflowError):
        at = datetime.fromisoformat(text)
        if at.tzinfo is not None:
            return int(at.astimezone(UTC).timestamp())
    raise InvalidProof(f"{text[:40]} is not a time; write it as 2030-01-31T06:00Z")


def _existing[T](found: T | None, problem: str) -> T:
    if found is None:
        raise InvalidProof(problem)
    return found


# Proofs based on receipts: transactions, instructions and readings.


def _find_transaction(store: Store, digest: str) -> Found:
    try:
        wanted = bytes.fromhex(digest)
    except ValueError:
        raise InvalidProof(f"{digest[:80]} is not the hexadecimal digest of a transaction") from None
    found = next((one for one in store.receipts_with(wanted) if one.transaction == wanted), None)
    return Found(_existing(found, f"transaction {digest} is not final"))


def _find_instruction(store: Store, resource: str, time: str) -> Found:
    interval = Interval(seconds_of(time), RegionIntervals.of(store.state.view).parameters.duration_s)
    missing = f"{resource} has no instruction for {time}"
    for receipt in store.receipts_with(DISPATCH_EVENT.encode()):
        events = [Dispatch.decode(event.payload) for event in receipt.events if event.kind == DISPATCH_EVENT]
        if any(event.interval == interval for event in events):
            statement = Statement.decode(transaction_of(store, receipt).transaction.content)
            rows = Schedule.decode(statement.message).rows
            place = next((place for place, row in enumerate(rows) if row.resource == resource), None)
            return Found(receipt, _existing(place, missing), setpoints(interval, rows, store.genesis.secret))
    raise InvalidProof(missing)


def _find_reading(store: Store, meter: str, time: str) -> Found:
    start_s = seconds_of(time)
    reading = next(iter(store.readings.between(meter, start_s, start_s + 1)), None)
    height, place, leaf = store.readings.place_of(_existing(reading, f"{meter} has no reading for {time}"))
    batch = _existing(store.readings.batch(height, place), f"the readings of block {height} were deleted")
    return Found(store.receipts(height)[place], leaf, list(batch.leaves()))


def _find_readings(store: Store, meter: str, time: str, last_time: str) -> Found:
    readings = store.readings.between(meter, seconds_of(time), seconds_of(last_time) + 1)
    if not readings or (verify.time(readings[0].start_s), verify.time(readings[-1].start_s)) != (time, last_time):
        raise InvalidProof(f"{meter} needs a reading for {time} and one for {last_time}, in this order")
    found, count = next(ranges_of(store, readings))
    if count < len(readings):
        last = verify.time(readings[count - 1].start_s)
        raise InvalidProof(f"one proof covers only readings that were delivered together; end this one at {last}")
    return found


KINDS: Mapping[str, Kind] = {
    "account": Kind(("OWNER", "ASSET"), "{0} has no account in {1}"),
    "transaction": Kind(("DIGEST",), find=_find_transaction),
    "bill": Kind(
        ("RESOURCE", "TIME"),
        "{0} has no bill for {1}; bills are kept only while late readings can change them",
        module=REGION,
    ),
    "score": Kind(("OWNER",), "{0} has no score, because it has no bills", module=REGION),
    "resource_score": Kind(("RESOURCE",), "{0} has no score, because it has no bills", module=REGION),
    "instruction": Kind(("RESOURCE", "TIME"), find=_find_instruction, module=REGION),
    "reading": Kind(("METER", "TIME"), find=_find_reading),
    "readings": Kind(("METER", "TIME", "LAST"), find=_find_readings),
    "contract": Kind(("ID",), "there is no contract {0}", module=CONTRACTS),
    "payment": Kind(("ID", "TIME"), "the contract {0:.12} has paid nothing for {1}", module=CONTRACTS),
    "invoice": Kind(("SUPPLIER", "CUSTOMER", "NUMBER"), "{0} has no invoice {2} for {1}"),
    "defaults": Kind(("OWNER",), "{0} has not defaulted on a contract", module=CONTRACTS),
    "matching": Kind(("OWNER", "TIME"), "the chain records no consumption by {0} for {1}", module=origin.NAME),
    "matching_score": Kind(
        ("OWNER", "MONTH"), "the chain records no consumption by {0} in the month {1} (UTC)", module=origin.NAME
    ),
}
"""The kinds of proofs by name. A TIME is the start of an interval, and LAST that of a later one."""
