"""The facts that `gridaccord prove` can prove. Each proof comes with a sentence that describes its fact."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TypeVar

from coordinator.consensus.signing import Scheme
from coordinator.economy import matching, origin
from coordinator.economy.contracts import NAME as CONTRACTS
from coordinator.economy.contracts import Contract, RegionContracts
from coordinator.economy.pseudonyms import DEFAULTS
from coordinator.format2.state import TranslatedState
from coordinator.interval.chain.region import DISPATCH_EVENT, RegionIntervals
from coordinator.interval.chain.region import NAME as REGION
from coordinator.interval.conduct.scores import BEST, resource_entry
from coordinator.interval.statements.schedules import Dispatch, Schedule, Setpoint, setpoints
from coordinator.interval.statements.signed import Statement
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.formats.column import Reading
from coordinator.ledger.formats.receipt import Event, Receipt
from coordinator.ledger.formats.records import Account
from coordinator.ledger.formats.state_tree import StateTree
from coordinator.ledger.machine.accounts import open_bill
from coordinator.ledger.machine.genesis import ChainIdentity, Format2Identity
from coordinator.ledger.machine.handlers import READINGS_COMMITTED
from coordinator.ledger.machine.meter_log import is_sum, shown_wh
from coordinator.ledger.machine.registry import reputation
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.store import Store
from coordinator.ledger.verification.proof_file import (
    Found,
    ProofFile,
    Shown,
    decode_proof_file,
    prove,
    proven_header,
    transaction_of,
    verified,
)
from coordinator.ledger.verification.trusted import TrustedCheckpoint
from coordinator.market.offers import MICRO
from coordinator.node.parties.excerpts import Excerpt
from coordinator.node.parties.series import ranges_of
from gridaccord.billing.documents.proving import invoice_fact
from gridaccord.cli.accounts.contract_text import described
from gridaccord.ledgers import verify
from gridaccord_base.text import printable
from protos.gridaccord.v1 import ledger_pb2 as pb

_T = TypeVar("_T")
_OF_FORMAT_2 = ("account", "transaction", "bill", "reading")
_OF_EXCERPTS = ("account", "bill", "contract", "payment")
_NEXT_LINE = "\n  "
_PERIODS = {3600: "hour", 1800: "half hour", 900: "quarter of an hour", 86_400: "day"}


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of proof, such as the proof of a bill.

    `arguments` lists what the user must specify, such as RESOURCE and TIME. `say` puts the proven fact into a sentence.
    For a fact about a past transaction, `find` looks up the receipt. For a fact about the latest state, `find` is None.
    If `module` is set, the chain must have this ledger module.
    """

    arguments: tuple[str, ...]
    say: Callable[..., str]
    find: Callable[..., Found] | None = None
    module: str = ""


def prove_from(store: Store, kind: str, given: Sequence[str], scheme: Scheme) -> ProofFile:
    """Return a proof from a ledger. Raises InvalidProof if the ledger does not contain the proof's subject."""
    one = KINDS[kind]
    _check_format(store.genesis.identity, kind)
    subject = tuple(_exact(store.state.view, name, text) for name, text in zip(one.arguments, given, strict=True))
    try:
        found = one.find(store, *subject) if one.find else None
        return prove(store, kind, subject, lambda shown: _sentence(one, shown, subject), found, scheme)
    except InvalidProof as error:
        raise InvalidProof(store.explain_absence(str(error))) from None


def prove_own(excerpt: Excerpt, kind: str, given: Sequence[str]) -> ProofFile:
    """Return a proof from a party's own entries. Raises InvalidProof."""
    if kind not in _OF_EXCERPTS:
        raise InvalidProof(f"without the region's ledger, you can prove only these kinds: {', '.join(_OF_EXCERPTS)}")
    one = KINDS[kind]
    subject = tuple(_exact(excerpt.view, name, text) for name, text in zip(one.arguments, given, strict=True))
    try:
        return excerpt.prove(kind, subject, lambda shown: _sentence(one, shown, subject))
    except InvalidProof as error:
        raise InvalidProof(f"among the entries of {excerpt.party}: {error}") from None


def sentence_of(proof: ProofFile, scheme: Scheme, checkpoint: TrustedCheckpoint | None = None) -> str:
    """Verify a proof, and return its sentence. Raises InvalidProof."""
    one = KINDS.get(proof.kind)
    if one is None or len(proof.subject) != len(one.arguments):
        raise InvalidProof(f"kind: this version knows no proof of {printable(proof.kind)[:60]!r} with these arguments")
    _check_format(proof.chain, proof.kind)
    return verified(proof, lambda shown: _sentence(one, shown, proof.subject), scheme, checkpoint)


def read_proofs(file: Path) -> Iterator[ProofFile]:
    """Yield the proofs in a file. The page of an invoice must show the figures of its proof. Raises InvalidProof."""
    try:
        yield from map(decode_proof_file, verify.proofs_in(file))
    except verify.Invalid as error:
        raise InvalidProof(str(error)) from None


def completed_readings(
    evidence: ProofFile, scheme: Scheme, checkpoint: TrustedCheckpoint | None
) -> tuple[ProofFile, list[Reading]]:
    """Verify the evidence for a range of readings. Return its proof file and the readings. Raises InvalidProof."""
    shown = Shown(evidence.chain, proven_header(evidence, scheme, checkpoint), View(StateTree()), evidence.outcome)
    readings = _readings_in(shown)
    subject = readings[0].device, _time(readings[0].start_s), _time(readings[-1].start_s)
    return replace(evidence, subject=subject, statement=_sentence(KINDS["readings"], shown, subject)), readings


def _check_format(chain: ChainIdentity, kind: str) -> None:
    if isinstance(chain, Format2Identity) and kind not in _OF_FORMAT_2:
        raise InvalidProof(f"a ledger of format 2 can prove only these kinds: {', '.join(_OF_FORMAT_2)}")


def _sentence(kind: Kind, shown: Shown, subject: Sequence[str]) -> str:
    if isinstance(shown.chain, Format2Identity):
        shown = replace(shown, state=View(TranslatedState(shown.state.tree)))
    return shown.sentence(kind.say(shown, *subject))


def _exact(view: View, name: str, text: str) -> str:
    """Normalize an argument for the proof: convert a time to UTC, and expand an abbreviated contract id."""
    if name in ("TIME", "LAST"):
        return _time(seconds_of(text))
    if name == "ID":
        found = [one.hex() for one in RegionContracts.of(view).all() if one.hex().startswith(text)]
        if len(found) != 1:
            raise InvalidProof(f"{len(found) or 'no'} contracts have an id that begins with {text}")
        return found[0]
    return text


def _time(at_s: int) -> str:
    return datetime.fromtimestamp(at_s, UTC).isoformat().removesuffix("+00:00").removesuffix(":00") + "Z"


def seconds_of(text: str) -> int:
    with suppress(ValueError, OverflowError):
        at = datetime.fromisoformat(text)
        if at.tzinfo is not None:
            return int(at.astimezone(UTC).timestamp())
    raise InvalidProof(f"{text[:40]} is not a time; write it as 2030-01-31T06:00Z")


def _interval(length_s: int, time: str) -> Interval:
    """Return the interval that starts at this time, which must be in the format that `_time` returns."""
    start_s = seconds_of(time)
    if _time(start_s) != time:
        raise InvalidProof(f"subject: the time {time[:40]} must be {_time(start_s)}")
    return Interval(start_s, length_s)


def during(interval: Interval) -> str:
    period = _PERIODS.get(interval.duration_s, f"{interval.duration_s} s")
    return f"in the {period} from {_time(interval.start_s)}"


def decimal(millionths: int, places: int = 0) -> str:
    """Format a value given in millionths, without its sign and without rounding. Show at least `places` decimals."""
    whole, part = divmod(abs(millionths), MICRO)
    digits = f"{part:06}".rstrip("0").ljust(places, "0")
    return f"{whole:,}" + (f".{digits}" if digits else "")


def signed_decimal(millionths: int, places: int = 0) -> str:
    return ("-" if millionths < 0 else "") + decimal(millionths, places)


def money(amount: int, asset: str) -> str:
    return f"{signed_decimal(amount, 2)} {asset}"


def _existing(found: _T | None, problem: str) -> _T:
    if found is None:
        raise InvalidProof(problem)
    return found


# The state of a chain.


def _account(shown: Shown, owner: str, asset: str) -> str:
    """A proof cannot show that an entry is absent. So it may lack the debt, or the account if that is empty."""
    owed = 0
    account = None
    with suppress(InvalidProof):
        owed = 0 if isinstance(shown.chain, Format2Identity) else open_bill(shown.state, owner, asset)
    with suppress(InvalidProof) if owed else nullcontext():
        account = _existing(shown.state.find(Account.key(owner, asset), Account), f"{owner} has no account in {asset}")
    facts = [f"a balance of {money(account.balance, asset)}"] if account else []
    if account and account.credit_limit:
        facts.append(f"a credit limit of {money(account.credit_limit, asset)}")
    if owed:
        facts.append(f"unpaid {'bills' if owed < 0 else 'earnings'} of {money(abs(owed), asset)}")
    return f"the account of {owner} had {' and '.join(facts)}"


def _bill(shown: Shown, resource: str, time: str) -> str:
    books = RegionIntervals.of(shown.state)
    interval = _interval(books.parameters.duration_s, time)
    bill = books.position(interval, resource)
    if bill is None or not bill.version:
        raise InvalidProof(
            f"{resource} has no bill for {time}; bills are kept only while late readings can change them"
        )
    paid, verb = "paid" if bill.credited > 0 else "billed", "withdrawing" if bill.metered_wh < 0 else "injecting"
    estimated = " (estimated, because readings are missing or suspected)" if bill.substituted else ""
    supplied = bill.supplier and f", on the account of {bill.supplier},"
    return (
        f"{resource} of {bill.owner}{supplied} was {paid} {money(abs(bill.credited), books.parameters.asset)}"
        f" for {verb} {decimal(bill.metered_wh)} MWh{estimated} {during(interval)}"
    )


def _score(shown: Shown, owner: str) -> str:
    scores = RegionIntervals.of(shown.state).scores
    if not scores.knows(owner):
        raise InvalidProof(f"{owner} has no score, because it has no bills")
    return f"{owner} had a score of {scores.score(owner)} out of {BEST}"


def _resource_score(shown: Shown, resource: str) -> str:
    scores, entry = RegionIntervals.of(shown.state).scores, resource_entry(resource)
    if not scores.knows(entry):
        raise InvalidProof(f"{resource} has no score, because it has no bills")
    return f"the resource {resource} had a score of {scores.score(entry)} out of {BEST}"


def _contract(shown: Shown, contract: str) -> str:
    found = _contract_of(shown, contract)
    ended = f"; it ended early, at {_time(found.until_s)}" if found.until_s < found.terms.until_s else ""
    return f"this contract was agreed: {described(found.terms).replace(_NEXT_LINE, '; ')}{ended}"


def _payment(shown: Shown, contract: str, time: str) -> str:
    books, terms = RegionIntervals.of(shown.state), _contract_of(shown, contract).terms
    interval = _interval(books.parameters.duration_s, time)
    amount = RegionContracts.of(shown.state).payment(interval, bytes.fromhex(contract))
    if not amount:
        raise InvalidProof(f"the contract {terms.name} has paid nothing for {time}")
    payer, payee = (terms.payer, terms.payee) if amount > 0 else (terms.payee, terms.payer)
    paid = money(abs(amount), books.parameters.asset)
    return f"{payer} paid {payee} {paid} under the contract {terms.name!r} {during(interval)}"


def _matching(shown: Shown, owner: str, time: str) -> str:
    interval = _interval(RegionIntervals.of(shown.state).parameters.duration_s, time)
    found = matching.in_interval(origin.Certificates.of(shown.state).records, owner, interval)
    return _matched(owner, found, during(interval))


def _matching_score(shown: Shown, owner: str, month: str) -> str:
    start_s = seconds_of(f"{month}-01T00:00Z")
    found = matching.in_month(origin.Certificates.of(shown.state).records, owner, start_s)
    return _matched(owner, found, f"in the month {_time(start_s)[:7]} (UTC)")


def _matched(owner: str, found: matching.Matched, period: str) -> str:
    if not found.used_wh:
        raise InvalidProof(f"the chain records no consumption by {owner} {period}")
    percent = found.matched_wh * 1000 // found.used_wh / 10
    covered = f"{decimal(found.matched_wh)} of {decimal(found.used_wh)} MWh ({percent} %)"
    return f"{owner} covered {covered} with time-matched certificates {period}"


def _defaults(shown: Shown, owner: str) -> str:
    number = reputation(shown.state, owner, DEFAULTS)
    if not number:
        raise InvalidProof(f"{owner} has not defaulted on a contract")
    return f"{owner} had defaulted on {number} of its contracts"


def _contract_of(shown: Shown, contract: str) -> Contract:
    return _existing(RegionContracts.of(shown.state).find(bytes.fromhex(contract)), f"there is no contract {contract}")


# Proofs based on receipts: transactions, instructions and readings.


def _transaction(shown: Shown, digest: str) -> str:
    receipt, transaction = shown.receipt, shown.transaction
    if receipt.transaction.hex() != digest:
        raise InvalidProof("subject: the receipt belongs to another transaction")
    about = f"the transaction {digest} of {transaction.signer}, {transaction.kind}"
    if receipt.code:
        return f"{about}, was REFUSED and had no effect: {receipt.code}"
    if transaction.kind == "transfer":
        transfer = pb.Transfer.FromString(transaction.content)
        about += f" of {money(transfer.amount, transfer.asset)} to {transfer.to}"
    return f"{about}, was carried out"


def _find_transaction(store: Store, digest: str) -> Found:
    try:
        wanted = bytes.fromhex(digest)
    except ValueError:
        raise InvalidProof(f"{digest[:80]} is not the hexadecimal digest of a transaction") from None
    found = next((one for one in store.receipts_with(wanted) if one.transaction == wanted), None)
    return Found(_existing(found, f"transaction {digest} is not final"))


def _instruction(shown: Shown, resource: str, time: str) -> str:
    event = _event(shown.receipt, DISPATCH_EVENT)
    setpoint = Setpoint.decode(shown.leaf(Dispatch.decode(event.payload).root))
    if setpoint.resource != resource or setpoint.interval != _interval(setpoint.interval.duration_s, time):
        raise InvalidProof("subject: the instruction is for a different resource or interval")
    verb = "withdraw" if setpoint.power_w < 0 else "inject"
    power = f"{verb} {decimal(setpoint.power_w)} MW"
    if setpoint.reactive_var is not None:
        power += f" and {'absorb' if setpoint.reactive_var < 0 else 'supply'} {decimal(setpoint.reactive_var)} Mvar"
    return f"{resource} was instructed to {power} {during(setpoint.interval)}"


def _find_instruction(store: Store, resource: str, time: str) -> Found:
    interval = _interval(RegionIntervals.of(store.state.view).parameters.duration_s, time)
    missing = f"{resource} has no instruction for {time}"
    for receipt in store.receipts_with(DISPATCH_EVENT.encode()):
        events = [Dispatch.decode(event.payload) for event in receipt.events if event.kind == DISPATCH_EVENT]
        if any(event.interval == interval for event in events):
            statement = Statement.decode(transaction_of(store, receipt).transaction.content)
            rows = Schedule.decode(statement.message).rows
            place = next((place for place, row in enumerate(rows) if row.resource == resource), None)
            return Found(receipt, _existing(place, missing), setpoints(interval, rows, store.genesis.secret))
    raise InvalidProof(missing)


def _reading(shown: Shown, meter: str, time: str) -> str:
    reading = Reading.of_leaf(shown.leaf(_event(shown.receipt, READINGS_COMMITTED).payload))
    if reading.device != meter or reading.start_s != _interval(reading.duration_s, time).start_s:
        raise InvalidProof("subject: the reading is for a different meter or interval")
    correction = f" (correction {reading.version})" if reading.version else ""
    return f"meter {meter} showed {_register(reading)}{correction}"


def _register(reading: Reading) -> str:
    kind = "a running sum of " if is_sum(reading.register_wh) else ""
    return f"{kind}{signed_decimal(shown_wh(reading.register_wh))} MWh at {_time(reading.end_s)}"


def _find_reading(store: Store, meter: str, time: str) -> Found:
    start_s = seconds_of(time)
    reading = next(iter(store.readings.between(meter, start_s, start_s + 1)), None)
    height, place, leaf = store.readings.place_of(_existing(reading, f"{meter} has no reading for {time}"))
    batch = _existing(store.readings.batch(height, place), f"the readings of block {height} were deleted")
    return Found(store.receipts(height)[place], leaf, list(batch.leaves()))


def _readings_in(shown: Shown) -> list[Reading]:
    return [Reading.of_leaf(leaf) for leaf in shown.leaves(_event(shown.receipt, READINGS_COMMITTED).payload)]


def _readings(shown: Shown, meter: str, time: str, last_time: str) -> str:
    readings = _readings_in(shown)
    first, last = readings[0], readings[-1]
    if {one.device for one in readings} != {meter} or (_time(first.start_s), _time(last.start_s)) != (time, last_time):
        raise InvalidProof("subject: the readings are for a different meter or period")
    return f"meter {meter} showed a series of {len(readings)} from {_register(first)} to {_register(last)}"


def _find_readings(store: Store, meter: str, time: str, last_time: str) -> Found:
    readings = store.readings.between(meter, seconds_of(time), seconds_of(last_time) + 1)
    if not readings or (_time(readings[0].start_s), _time(readings[-1].start_s)) != (time, last_time):
        raise InvalidProof(f"{meter} needs a reading for {time} and one for {last_time}, in this order")
    found, count = next(ranges_of(store, readings))
    if count < len(readings):
        last = _time(readings[count - 1].start_s)
        raise InvalidProof(f"one proof covers only readings that were delivered together; end this one at {last}")
    return found


def _event(receipt: Receipt, kind: str) -> Event:
    return _existing(next((event for event in receipt.events if event.kind == kind), None), f"receipt: no event {kind}")


KINDS: Mapping[str, Kind] = {
    "account": Kind(("OWNER", "ASSET"), _account),
    "transaction": Kind(("DIGEST",), _transaction, _find_transaction),
    "bill": Kind(("RESOURCE", "TIME"), _bill, module=REGION),
    "score": Kind(("OWNER",), _score, module=REGION),
    "resource_score": Kind(("RESOURCE",), _resource_score, module=REGION),
    "instruction": Kind(("RESOURCE", "TIME"), _instruction, _find_instruction, REGION),
    "reading": Kind(("METER", "TIME"), _reading, _find_reading),
    "readings": Kind(("METER", "TIME", "LAST"), _readings, _find_readings),
    "contract": Kind(("ID",), _contract, module=CONTRACTS),
    "payment": Kind(("ID", "TIME"), _payment, module=CONTRACTS),
    "invoice": Kind(("SUPPLIER", "CUSTOMER", "NUMBER"), invoice_fact),
    "defaults": Kind(("OWNER",), _defaults, module=CONTRACTS),
    "matching": Kind(("OWNER", "TIME"), _matching, module=origin.NAME),
    "matching_score": Kind(("OWNER", "MONTH"), _matching_score, module=origin.NAME),
}
"""The kinds of proofs by name. A TIME is the start of an interval, and LAST that of a later one."""
