"""The state machine: executes a block as a pure function (state, block) -> (state, receipts).

A `Machine` consists of modules. Each module has a handler for each of its kinds of transactions. A module may also add
an end-of-block rule, initial records at genesis, and a check of its own entries. All modules share one state tree, and
each uses its name as a key prefix. `handlers.py` has the core module; the packages `escrow` and `interval` add others.

A transaction can fail in two ways:

- It is invalid if it has expired, or if its signature or sequence number is wrong. It is also invalid if its signer is
  unknown, is frozen (blocked by a quorum), or has sent too many bytes. The proposer must leave such a transaction out,
  or the whole block is invalid.
- It is rejected (`Rejected`) if it is valid but cannot be carried out. Its receipt says why. It uses up its sequence
  number, and normally changes nothing else. There are two exceptions. If the last party accepts an `Agreement` that
  cannot be carried out, the agreement is deleted. If a transaction lacks approval, its `Order` is queued.

Any unexpected exception is a bug and stops the chain.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from coordinator.consensus.epochs import EpochConfig, boundary_height, epoch_of
from coordinator.consensus.errors import DecodeError
from coordinator.consensus.header import Header, payload_digest
from coordinator.consensus.signing import Scheme
from coordinator.ledger.errors import BooksBroken, Contradiction, InvalidBlock, InvalidTransaction, Rejected
from coordinator.ledger.formats.block import Block, decode_payload, encode_payload, fits, transactions_root
from coordinator.ledger.formats.codec import Record, Rest
from coordinator.ledger.formats.history import Frontier, leaves_root
from coordinator.ledger.formats.receipt import DONE, END_OF_BLOCK, Event, Receipt
from coordinator.ledger.formats.records import Participant
from coordinator.ledger.formats.sizes import SMALL, Sizes, sizes_of
from coordinator.ledger.formats.state_tree import StateTree
from coordinator.ledger.formats.transaction import SignedTransaction, Transaction
from coordinator.ledger.machine import approvals, order_keys
from coordinator.ledger.machine.accounts import QUORUM
from coordinator.ledger.machine.agreements import Proposal, accept, close, drop_expired, drop_impossible, propose
from coordinator.ledger.machine.invariants import check_changes
from coordinator.ledger.machine.registry import (
    BYTES_PER_BLOCK,
    CURRENT,
    NEXT,
    end_epoch,
    parameter,
    participant_of,
    protocol,
    signal,
    validator_set,
)
from coordinator.ledger.machine.versions import OLDEST_TRADING_VERSION, SUPPORTED_VERSIONS, VERSION_1
from coordinator.ledger.machine.view import BlockContext, Context, Records, View

EPOCH_LENGTH = "epoch_length"

MALFORMED = "malformed"
LISTENER_FAILED = "listener_failed"
"""This event reports that one of the `Module.listeners` failed. Its payload is the module's name and the reason."""
PROPOSE, ACCEPT = "propose", "accept"
"""The kinds of transactions with which participants make an `Agreement`."""
SIGNAL = "signal"
"""The kind of transaction with which a validator signals (votes for) a `Change`."""

AGREEMENTS_MAX = 4
"""The maximum number of agreement transactions in a valid block.

The limit is low because one large agreement, such as a contract with 64 formulas, can take half a second to execute.
"""

Handler = Callable[[Context, bytes], None]
EndOfBlock = Callable[[Context], None]
GenesisRule = Callable[[Context, Mapping[str, object]], None]
Check = Callable[[View], None]
Judge = Callable[[Context, str, bytes], approvals.Order | None]


@dataclass(frozen=True, slots=True)
class Change(Record):
    """A change that no participant can make alone. It is made as soon as a quorum of validators has signalled it."""

    kind: str
    content: Rest


@dataclass(frozen=True, slots=True)
class Module:
    """A part of the state machine.

    In each mapping, the key is a kind, such as `transfer`, and the value is the function for that kind.

    `handlers` carry out transactions. If a handler raises Rejected or DecodeError, its writes are undone.
    `listeners` react to other modules' events. A listener gets the event's payload as soon as the emitting
    transaction or end-of-block rule has finished. If a listener raises Rejected, only its own writes are undone.
    `guards` can veto another module's transaction by raising Rejected. They run before the handler.
    `changes` carry out a `Change` that a quorum has signalled. They run with `QUORUM` as the signer.
    `agreements` carry out an `Agreement` once all its parties have accepted it.
    `end_of_block` runs after the transactions of each block, in the order of the modules. It must not raise.
    `genesis` writes the initial records, using the module's section of the genesis document.
    `check` raises BooksBroken if the module's own entries contradict each other.
    `since` gives the protocol version that added a kind of transaction, change or agreement. Under earlier versions,
    the kind is unknown.
    `dated` lists the prefixes of the module's entries that pile up with time and are seldom read. Nodes keep these
    entries on disk. This changes no result.
    `order_of` gets the kind and content of each transaction whose signer is under approvers, and returns what they may
    have to approve. Only one module of a chain has it.
    """

    name: str
    handlers: Mapping[str, Handler]
    end_of_block: EndOfBlock | None = None
    genesis: GenesisRule | None = None
    check: Check | None = None
    listeners: Mapping[str, Handler] = field(default_factory=dict)
    guards: Mapping[str, Handler] = field(default_factory=dict)
    changes: Mapping[str, Handler] = field(default_factory=dict)
    agreements: Mapping[str, Handler] = field(default_factory=dict)
    since: Mapping[str, int] = field(default_factory=dict)
    dated: Sequence[bytes] = ()
    order_of: Judge | None = None

    @property
    def prefix(self) -> bytes:
        """The key prefix of the module's entries."""
        return self.name.encode() + b"/"


@dataclass(frozen=True, slots=True)
class LedgerState:
    """The starting point for the next block: the last header, the state, and the history of all headers so far."""

    header: Header
    tree: StateTree
    history: Frontier

    @property
    def view(self) -> View:
        """A view for reading. Writes to it do not change this state."""
        return View(self.tree)

    @property
    def epoch_length(self) -> int:
        """The number of blocks in an epoch, as genesis defines it."""
        text = parameter(self.view, EPOCH_LENGTH)
        assert text is not None, "genesis writes the length of an epoch"
        return int(text)

    def epoch_configs(self) -> tuple[EpochConfig, EpochConfig]:
        """Return the validators and protocol version of epochs e and e + 1. The next block is in epoch e."""
        view, chain_id = self.view, self.header.chain_id
        epoch = epoch_of(self.header.height + 1, self.epoch_length)
        known = protocol(view)
        return (
            EpochConfig(validator_set(view, CURRENT, chain_id, epoch), known.version),
            EpochConfig(validator_set(view, NEXT, chain_id, epoch + 1), known.next_version),
        )


@dataclass(frozen=True, slots=True)
class Applied:
    """The result of a block: the state after it, its receipts in order, and the keys that it may have changed."""

    state: LedgerState
    receipts: tuple[Receipt, ...]
    touched: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class _Outcome:
    tree: StateTree
    transactions: tuple[SignedTransaction, ...]
    receipts: tuple[Receipt, ...]
    touched: tuple[bytes, ...]


class Machine:
    """The modules of a chain, and the protocol versions that they support. A machine holds no state."""

    def __init__(
        self, modules: Sequence[Module], scheme: Scheme, versions: tuple[int, ...] = SUPPORTED_VERSIONS
    ) -> None:
        self.modules = tuple(modules)
        self.scheme = scheme
        self.versions = versions
        self._handlers: dict[str, tuple[Module, Handler]] = {}
        for module in self.modules:
            for kind, handler in module.handlers.items():
                assert kind not in self._handlers, f"two modules handle {kind}"
                self._handlers[kind] = (module, handler)
        self._changes = {kind: (module, module.changes[kind]) for module in self.modules for kind in module.changes}
        self._agreements = {kind: (one, one.agreements[kind]) for one in self.modules for kind in one.agreements}
        self._judge = next((module.order_of for module in self.modules if module.order_of), None)
        kinds = {kind: None for module in self.modules for kind in module.listeners}
        self._listeners = {kind: [one for one in self.modules if kind in one.listeners] for kind in kinds}

    @property
    def kinds(self) -> Collection[str]:
        """The kinds of transactions that the chain can carry out."""
        return (SIGNAL, PROPOSE, ACCEPT, *self._handlers)

    @property
    def dated(self) -> Sequence[bytes]:
        """The prefixes in `Module.dated` of all modules, as they appear in the state."""
        return [module.prefix + prefix for module in self.modules for prefix in module.dated]

    def apply(self, state: LedgerState, block: Block, receipts: Iterable[Receipt] = ()) -> Applied:
        """Execute a block and return its result. Raises InvalidBlock if the block does not follow from the state.

        An old block needs the `refusals_in` its stored receipts. False ones fail, because the header has their root.
        """
        header = block.header
        self._check_place(state, header)
        if payload_digest(block.payload) != header.payload_digest:
            raise InvalidBlock("payload_digest", "it is not the digest of the payload")
        if len(block.payload) > (most_bytes := sizes_of(header.version).block_bytes):
            raise InvalidBlock("payload", f"it has {len(block.payload)} bytes; send at most {most_bytes}")
        try:
            transactions = decode_payload(block.payload)
        except DecodeError as error:
            raise InvalidBlock("payload", str(error)) from None
        if len(tuple(_few_agreements(transactions))) < len(transactions):
            raise InvalidBlock("payload", f"more than {AGREEMENTS_MAX} transactions propose or accept agreements")
        refusals = {receipt.place: receipt for receipt in refusals_in(header, receipts)}
        outcome = self._execute(state, header.time_ms, transactions, refusals)
        roots = _roots(state, outcome)
        for name, root in roots.items():
            if getattr(header, name) != root:
                raise InvalidBlock(name, f"is {_shown(getattr(header, name))}, but execution gives {_shown(root)}")
        return _applied(state, header, outcome)

    def build(self, state: LedgerState, candidates: Iterable[SignedTransaction], time_ms: int) -> tuple[Block, Applied]:
        """Build a block from the candidates in their order. Leave out those that would make the block invalid."""
        considered = tuple(_few_agreements(candidates))
        count = fits(considered, state.view.sizes.block_bytes)
        outcome = self._execute(state, time_ms, considered[:count], refusals={}, leave_out=True)
        payload = encode_payload(outcome.transactions)
        current, following = state.epoch_configs()
        parent = state.header
        header = Header(
            version=current.version,
            chain_id=parent.chain_id,
            epoch=current.epoch,
            height=parent.height + 1,
            time_ms=time_ms,
            parent_digest=parent.digest,
            validators_root=current.validators.root,
            next_validators_root=following.validators.root,
            payload_digest=payload_digest(payload),
            **_roots(state, outcome),
        )
        return Block(header, payload), _applied(state, header, outcome)

    def check_modules(self, tree: StateTree, before: StateTree | None = None) -> None:
        """Raise BooksBroken if the entries of a module contradict each other.

        `before` is an earlier state that passed this check. Modules whose entries have not changed since then are
        skipped.
        """
        for module in self.modules:
            if module.check is not None and (before is None or not tree.shares(before, module.prefix)):
                module.check(View(tree))

    def _context(self, state: LedgerState, time_ms: int) -> BlockContext:
        height = state.header.height + 1
        epoch = epoch_of(height, state.epoch_length)
        version = protocol(state.view).version
        return BlockContext(state.header.chain_id, height, epoch, time_ms, version, self.scheme, state.header.time_ms)

    def _check_place(self, state: LedgerState, header: Header) -> None:
        """Check all fields of a header that do not depend on the payload."""
        parent = state.header
        current, following = state.epoch_configs()
        if current.version not in self.versions:
            known = ", ".join(map(str, self.versions))
            reason = (
                f"the chain uses protocol version {current.version}, but this release knows only"
                f" {known}; install another release"
            )
            raise InvalidBlock("version", reason)
        expected: dict[str, int | bytes] = {
            "version": current.version,
            "chain_id": parent.chain_id,
            "epoch": current.epoch,
            "height": parent.height + 1,
            "parent_digest": parent.digest,
            "history_root": state.history.root,
            "validators_root": current.validators.root,
            "next_validators_root": following.validators.root,
        }
        for name, value in expected.items():
            if getattr(header, name) != value:
                raise InvalidBlock(name, f"is {_shown(getattr(header, name))}, but must be {_shown(value)}")
        if header.time_ms <= parent.time_ms:
            raise InvalidBlock("time_ms", f"{header.time_ms} is not after the parent's {parent.time_ms}")

    def _execute(
        self,
        state: LedgerState,
        time_ms: int,
        transactions: Sequence[SignedTransaction],
        refusals: Mapping[int, Receipt],
        leave_out: bool = False,
    ) -> _Outcome:
        """Carry out the transactions, then run the end-of-block rules.

        Transactions that are not valid in this block are left out if `leave_out` is true. Otherwise they raise
        InvalidBlock. Those whose place is in `refusals` are rejected without a call of their handler.
        """
        block, view = self._context(state, time_ms), View(state.tree)
        included: list[SignedTransaction] = []
        receipts = []
        for signed in transactions:
            before = view.tree
            try:
                self._admit(view, block, signed)
                receipts.append(self._carry_out(view, block, signed, len(included), refusals.get(len(included))))
            except (InvalidTransaction, Contradiction) as error:
                if not leave_out:
                    raise InvalidBlock("payload", f"transaction {len(included)}: {error}") from None
                view.tree = before
            else:
                included.append(signed)
        receipts.append(self._end_of_block(view, block, len(included)))
        if block.height == boundary_height(block.epoch, state.epoch_length):
            end_epoch(view)
        try:
            check_changes(state.tree, view.tree, view.touched)
        except BooksBroken as error:
            raise BooksBroken(f"height {block.height}: {error}") from None
        return _Outcome(view.tree, tuple(included), tuple(receipts), view.touched)

    def _admit(self, view: View, block: BlockContext, signed: SignedTransaction) -> None:
        """Check that the block may contain the transaction.

        Use up the transaction's sequence number, and charge its size to the signer's byte allowance.
        """
        transaction = signed.transaction
        sizes = sizes_of(block.version)
        check_size(signed, sizes)
        order_keys.check_knows_keys(view, transaction)
        participant = participant_of(view, transaction.signer)
        if participant is None:
            raise InvalidTransaction(f"signer {transaction.signer!r} is not registered on this chain")
        if participant.frozen:
            raise InvalidTransaction(
                f"signer {transaction.signer} is frozen; only a quorum of the validators can unfreeze it"
            )
        if transaction.sequence != participant.next_sequence:
            expected = participant.next_sequence
            raise InvalidTransaction(
                f"its sequence number is {transaction.sequence}, but {transaction.signer} must use {expected} next"
            )
        if transaction.valid_until_height < block.height:
            raise InvalidTransaction(
                f"it was valid until height {transaction.valid_until_height}, and the next block is {block.height}"
            )
        if not signed.envelope.is_signed_by(participant.public_key, block.chain_id, self.scheme):
            raise InvalidTransaction(f"the signature was not made with the key of {transaction.signer} for this chain")
        left = allowance(participant, block.height, sizes) - len(signed.encoded)
        if left < 0:
            reason = (
                f"{transaction.signer} would exceed its allowance of {sizes.allowance_bytes:,} bytes; "
                "wait until new blocks refill it"
            )
            raise InvalidTransaction(reason)
        sequence = participant.next_sequence + 1
        used_bytes = sizes.allowance_bytes - left
        used = Participant(participant.public_key, sequence, participant.frozen, used_bytes, block.height)
        view.put(Participant.key(transaction.signer), used.encode())

    def _carry_out(
        self, view: View, block: BlockContext, signed: SignedTransaction, place: int, refusal: Receipt | None
    ) -> Receipt:
        transaction, before = signed.transaction, view.tree
        digest = signed.digest(block.chain_id)
        head = block.chain_id, block.height, place, digest
        # This comes first, because a duplicate must neither use up an approval nor end an agreement.
        if order_keys.is_duplicate(view, transaction):
            return Receipt(*head, order_keys.DUPLICATE, (), order_keys.DUPLICATE_DETAIL)
        try:
            if refusal is not None:
                raise Rejected(refusal.code, refusal.detail)
            if waiting := self._hold(view, block, transaction):
                return Receipt(*head, approvals.NEEDS_APPROVAL, (), approvals.instructions(waiting))
            events = self._run(view, block, transaction)
        except (Rejected, DecodeError) as error:
            view.tree = before
            if transaction.kind == ACCEPT:
                drop_impossible(view, transaction.signer, transaction.content)
            code, detail = (error.code, error.detail) if isinstance(error, Rejected) else (MALFORMED, str(error))
            return Receipt(*head, code, (), detail)
        if transaction.key is not None:
            order_keys.use_key(view, transaction.signer, order_keys.UsedKey(transaction.key, digest, block.height))
        return Receipt(*head, DONE, (*events, *self._notify(view, block, events)))

    def _run(self, view: View, block: BlockContext, transaction: Transaction) -> Sequence[Event]:
        if transaction.kind == SIGNAL:
            return self._signal(view, block, transaction.signer, transaction.content)
        if transaction.kind == PROPOSE:
            return self._agree(view, block, propose(view, block, transaction.signer, transaction.content), is_new=True)
        if transaction.kind == ACCEPT:
            return self._agree(view, block, accept(view, block, transaction.signer, transaction.content))
        found = _find(self._handlers, transaction.kind, "transactions", block)
        for module in self.modules:
            if guard := module.guards.get(transaction.kind):
                _call((module, guard), view, block, transaction.signer, transaction.content, is_trial=True)
        return _call(found, view, block, transaction.signer, transaction.content)

    def _hold(self, view: View, block: BlockContext, transaction: Transaction) -> Proposal | None:
        """Queue a transaction's order if it lacks approval, and return its proposal. Else use the approval up."""
        signer = transaction.signer
        control = approvals.control_of(view, approvals.organization_of(view, signer))
        if self._judge is None or control is None or transaction.kind not in self.kinds:
            return None
        order = self._judge(Context(view, block, Records(view, b""), signer), transaction.kind, transaction.content)
        if order is None or approvals.release(view, block, order):
            return None
        # A dry run spares the approvers an impossible order. A short `accept` must not repeat a long agreement's work.
        if transaction.kind != ACCEPT:
            self._run(View(view.tree), block, transaction)
        return approvals.enqueue(view, block, order)

    def _signal(self, view: View, block: BlockContext, signer: str, content: bytes) -> Sequence[Event]:
        """Store a validator's signal, and make the change if a quorum wants it.

        Each signal triggers a dry run of the change, so that validators learn at once if the change is not possible.
        """
        change = Change.decode(content)
        found = _find(self._changes, change.kind, "changes", block)
        is_agreed = signal(view, signer, change.kind, hashlib.sha256(content).digest(), block.time_ms)
        return _call(found, view, block, QUORUM, change.content, is_trial=not is_agreed)

    def _agree(self, view: View, block: BlockContext, proposal: Proposal, *, is_new: bool = False) -> Sequence[Event]:
        """Carry out an agreement if all its parties have accepted it.

        Proposing an agreement triggers a dry run, so that the proposer learns at once if the agreement is not possible.
        """
        agreement = proposal.agreement
        if agreement.kind == approvals.ORDER and not is_new:
            return ()  # The order waits for its organization's transaction.
        is_agreed = len(proposal.accepted) == len(agreement.parties)
        if is_agreed:
            close(view, agreement)
        elif not is_new:
            return ()
        found = _find(self._agreements, agreement.kind, "agreements", block)
        return _call(found, view, block, "", agreement.content, agreement.parties, is_trial=not is_agreed)

    def _notify(self, view: View, block: BlockContext, events: Sequence[Event]) -> list[Event]:
        """Pass events to the modules' listeners.

        Return the events that the listeners emit. Those new events are not passed to any listener.
        """
        emitted = []
        for event in events:
            for module in self._listeners.get(event.kind, ()):
                before, context = view.tree, Context(view, block, Records(view, module.prefix))
                try:
                    module.listeners[event.kind](context, event.payload)
                    emitted += context.events
                except (Rejected, DecodeError) as error:
                    view.tree = before
                    code = error.code if isinstance(error, Rejected) else MALFORMED
                    # Omit the error's text. It may differ between releases, but all nodes must emit the same event.
                    emitted.append(Event(LISTENER_FAILED, f"{module.name}: {code}".encode()))
        return emitted

    def _end_of_block(self, view: View, block: BlockContext, place: int) -> Receipt:
        events = []
        drop_expired(view, block.time_ms)
        for module in self.modules:
            if module.end_of_block is not None:
                context = Context(view, block, Records(view, module.prefix))
                module.end_of_block(context)
                events += [*context.events, *self._notify(view, block, context.events)]
        return Receipt(block.chain_id, block.height, place, END_OF_BLOCK, DONE, tuple(events))


def refusals_in(header: Header, receipts: Iterable[Receipt]) -> list[Receipt]:
    """Return those of a block's receipts that a replay repeats instead of deriving them.

    Under a version that no longer trades, these are all refusals but those of queued orders, which change the state.
    """
    if header.version >= OLDEST_TRADING_VERSION:
        return []
    return [receipt for receipt in receipts if receipt.code not in (DONE, approvals.NEEDS_APPROVAL)]


def check_size(signed: SignedTransaction, sizes: Sizes) -> None:
    """Raise InvalidTransaction if a transaction is too long for a chain with these limits."""
    if not signed.fits(sizes):
        problem = (
            f"the transaction has {len(signed.encoded):,} bytes, and the chain carries {sizes.transaction_bytes:,}"
        )
        raise InvalidTransaction(f"{problem}; send less at once")


def allowance(participant: Participant, height: int, sizes: Sizes = SMALL) -> int:
    """Return how many bytes of transactions a participant can still send in the block at this height."""
    regained = (height - participant.used_height) * BYTES_PER_BLOCK
    return sizes.allowance_bytes - max(0, participant.used_bytes - regained)


def _few_agreements(candidates: Iterable[SignedTransaction]) -> Iterator[SignedTransaction]:
    left = AGREEMENTS_MAX
    for signed in candidates:
        is_agreement = signed.transaction.kind in (PROPOSE, ACCEPT)
        if not is_agreement or left > 0:
            yield signed
        left -= is_agreement


def _find(
    handlers: Mapping[str, tuple[Module, Handler]], kind: str, name: str, block: BlockContext
) -> tuple[Module, Handler]:
    found = handlers.get(kind)
    if found is None:
        raise Rejected("unknown_kind", f"this chain has no {name} of kind {kind!r}; it has {', '.join(handlers)}")
    if block.version < (needed := found[0].since.get(kind, VERSION_1)):
        remedy = f"the validators must first signal version {needed}"
        raise Rejected("unknown_kind", f"protocol version {block.version} has no {name} of kind {kind!r}; {remedy}")
    return found


def _call(
    found: tuple[Module, Handler],
    view: View,
    block: BlockContext,
    signer: str,
    content: bytes,
    parties: tuple[str, ...] = (),
    is_trial: bool = False,
) -> Sequence[Event]:
    """Call a handler, and return the events that it emits.

    With `is_trial`, the call is a dry run: the handler may raise, but its writes and events are discarded.
    """
    module, handler = found
    context, before = Context(view, block, Records(view, module.prefix), signer, parties), view.tree
    handler(context, content)
    if is_trial:
        view.tree = before
    return () if is_trial else context.events


def _shown(value: int | bytes) -> str:
    return value.hex()[:16] if isinstance(value, bytes) else str(value)


def _roots(state: LedgerState, outcome: _Outcome) -> dict[str, bytes]:
    return {
        "transactions_root": transactions_root(state.header.chain_id, outcome.transactions),
        "state_root": outcome.tree.root,
        "receipts_root": leaves_root([receipt.encode() for receipt in outcome.receipts]),
        "history_root": state.history.root,
    }


def _applied(state: LedgerState, header: Header, outcome: _Outcome) -> Applied:
    after = LedgerState(header, outcome.tree, state.history.append(header.digest))
    return Applied(after, outcome.receipts, outcome.touched)
