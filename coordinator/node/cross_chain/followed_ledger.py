"""The ledger of a followed chain. Starting at genesis, it checks that each block is final before storing it.

A certificate must be signed by the validators listed in the chain's own state. The certificate proves that its block
and all ancestors are final. If a block comes with its results, the node checks them against the roots in the block's
header. Otherwise the node executes the block. The ledger is the same either way, and no peer has to be trusted. The
node never votes on this chain, so it keeps no record of votes.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from coordinator.consensus.certificate import Certificate, verify_certificate
from coordinator.consensus.errors import InvalidCertificate, SafetyViolation
from coordinator.consensus.signing import VoteKind
from coordinator.ledger.errors import InvalidBlock, InvalidReadings
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.history import leaves_root
from coordinator.ledger.formats.meter_batch import decode_batch_arrays
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.state_tree import KEY_MAX, VALUE_MAX
from coordinator.ledger.machine.block_readings import check_committed_batch, committed_batches
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.state import Applied, LedgerState, Machine
from coordinator.ledger.storage.store import Finalized, Store
from coordinator.node.hosting.host import readings_kept_s
from coordinator.node.hosting.old_blocks import apply_block
from coordinator.node.setup.errors import PeerRefused
from coordinator.runtime import runtime
from gridaccord_base.errors import ConfigurationError
from protos.gridaccord.v1 import service_pb2 as pb

Batches = Mapping[tuple[int, int], bytes]
"""Unverified batches of readings, by the height of their block and the place of their transaction."""
_PRUNING_BLOCKS = 256


class Claim(NamedTuple):
    """An unverified block from a peer."""

    block: Block
    certificate: Certificate | None
    """None if the certificate of a later block makes this one final."""
    results: pb.BlockResults | None = None
    refusals: Sequence[Receipt] = ()
    """The execution of an old block takes these from its receipts."""


def check_finality(machine: Machine, state: LedgerState, block: Block, certificate: Certificate) -> None:
    """Raise InvalidCertificate unless this block was finalized by a quorum of the validators in `state`."""
    header = block.header
    if certificate.kind is not VoteKind.FINALIZE or certificate.digest != header.digest:
        raise InvalidCertificate("the certificate does not finalize the block that it came with")
    if certificate.epoch != header.epoch:
        raise InvalidCertificate(
            f"the certificate is from epoch {certificate.epoch}, but its block is from epoch {header.epoch}"
        )
    verify_certificate(certificate, state.epoch_configs()[0].validators, machine.scheme)


def finalized_run(machine: Machine, state: LedgerState, run: Sequence[Claim]) -> list[Finalized]:
    """Verify consecutive blocks, and execute those without results. The last block must have a certificate.

    Raises InvalidCertificate, RefusalsMissing, PeerRefused if results are false or incomplete, or SafetyViolation if a
    final block is not valid. A SafetyViolation means that too many validators are faulty, or that this node runs a
    different software version than they do.
    """
    found: list[Finalized] = []
    waiting: list[Claim] = []
    for claim in run:
        waiting.append(claim)
        if claim.certificate is not None:
            check_finality(machine, state, claim.block, claim.certificate)
            for one in waiting:
                applied = _applied(machine, state, one)
                found.append(Finalized(one.block, applied, one.certificate))
                state = applied.state
            waiting = []
    assert not waiting, "the last block of a run has a certificate"
    return found


def proven(state: LedgerState, block: Block, results: pb.BlockResults) -> Applied:
    """Return the results of the final block that follows `state`. Raises PeerRefused unless they match its header.

    Each root covers all receipts or all entries, so a missing one is noticed like a false one.
    """
    header, tree = block.header, state.tree
    receipts, keys, values = tuple(results.receipts), tuple(results.keys), tuple(results.values)
    if not receipts or leaves_root(receipts) != header.receipts_root:
        raise PeerRefused(f"its receipts of block {header.height} do not match the header")
    touched = (*keys, *results.deleted_keys)
    are_too_long = any(len(key) > KEY_MAX for key in touched) or any(len(value) > VALUE_MAX for value in values)
    if are_too_long or len(keys) != len(values):
        raise PeerRefused(f"its changes of the state in block {header.height} are malformed")
    for key, value in zip(keys, values, strict=True):
        tree = tree.set(key, value)
    for key in results.deleted_keys:
        tree = tree.delete(key)
    if tree.root != header.state_root:
        raise PeerRefused(f"its changes of the state in block {header.height} do not match the header")
    after = LedgerState(header, tree, state.history.append(header.digest))
    return Applied(after, tuple(map(Receipt.decode, receipts)), touched)


def _applied(machine: Machine, state: LedgerState, claim: Claim) -> Applied:
    block = claim.block
    # Execution refuses a block with another version or history, and says why.
    fits = block.header.version in machine.versions and block.header.history_root == state.history.root
    if claim.results is not None and fits:
        return proven(state, block, claim.results)
    try:
        return apply_block(machine, state, block, claim.refusals)
    except InvalidBlock as error:
        raise SafetyViolation(f"block {block.header.height} is final but not valid: {error}") from None


def _with_readings(machine: Machine, before: LedgerState, final: Finalized, sent: Batches) -> Finalized:
    """Add the readings to a final block. Raises PeerRefused or DecodeError if some are false or missing.

    Like a validator, the node does without a missing batch only if that is too old for any correction.
    """
    header = final.block.header
    may_be_pruned = header.time_ms / 1000 < runtime().time_s() - reading_rules(before.view).late_limit_s
    batches = {}
    for place, commitment in committed_batches(final.block, final.applied):
        if encoded := sent.get((header.height, place)):
            batches[place] = decode_batch_arrays(encoded)
            try:
                check_committed_batch(before, commitment, batches[place], machine.scheme)
            except InvalidReadings as flaw:
                raise PeerRefused(f"its readings of block {header.height} are false: {flaw}") from None
        elif not may_be_pruned:
            raise PeerRefused(f"it lacks the readings of block {header.height}")
    return replace(final, batches=batches)


class FollowedLedger:
    """One ledger file with its own worker thread. Call `open` and `take` through `submit`, so that they run there."""

    store: Store

    def __init__(self, folder: Path, genesis: Genesis, machine: Machine, dated: Sequence[bytes] = ()) -> None:
        """The entries whose keys begin with one of `dated` stay on disk."""
        self._dated = dated
        self._path = folder / "ledger.sqlite"
        self._genesis = genesis
        self._machine = machine
        self._thread = runtime().new_thread(f"follow-{genesis.name}")

    def submit[T](self, call: Callable[..., T], *arguments: object) -> Future[T]:
        """Run a method in the thread."""
        return self._thread.submit(call, *arguments)

    def open(self) -> None:
        """Open the ledger, or create it from genesis. Raises StoreError or ConfigurationError."""
        if self._path.exists():
            self.store = Store.open(self._path, dated=self._dated)
        else:
            self.store = Store.create(self._path, self._genesis, self._machine, dated=self._dated)
        if self.store.genesis.chain_id != self._genesis.chain_id:
            raise ConfigurationError(
                f"{self._path}: this ledger belongs to another chain; delete it, and the node will fetch the right one"
            )

    def take(self, run: Sequence[Claim], batches: Batches | None = None) -> list[Finalized]:
        """Verify the next blocks and write them to disk. Raises StoreError, and the errors of `finalized_run`.

        A mirror gives `batches`. The ledger then stores no block without its readings, and prunes them as a validator.
        """
        store = self.store
        found = finalized_run(self._machine, store.state, run)
        if batches is not None:
            states = (store.state, *(final.applied.state for final in found))
            found = [_with_readings(self._machine, *pair, batches) for pair in zip(states, found, strict=False)]
        store.commit(found)
        if batches is not None and any(final.block.header.height % _PRUNING_BLOCKS == 0 for final in found):
            store.prune_readings(readings_kept_s(store.genesis, store.state.view))
        return found

    def close(self) -> None:
        """Finish the current work and close the file."""
        self._thread.submit(self._close).result()
        self._thread.shutdown()

    def _close(self) -> None:
        if hasattr(self, "store"):
            self.store.close()
