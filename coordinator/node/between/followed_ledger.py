"""The ledger of a followed chain. Starting at genesis, it checks that each block is final before storing it.

A certificate must be signed by the validators listed in the chain's own state. The certificate proves that its block
and all ancestors are final. The node then executes every block itself, so it does not have to trust a peer's copy of
the state. It never votes on this chain, so it keeps no record of votes.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

from coordinator.consensus.certificate import Certificate, verify_certificate
from coordinator.consensus.errors import InvalidCertificate, SafetyViolation
from coordinator.consensus.signing import VoteKind
from coordinator.ledger.errors import InvalidBlock
from coordinator.ledger.formats.block import Block
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.state import Applied, LedgerState, Machine
from coordinator.ledger.storage.store import Finalized, Store
from coordinator.node.setup.errors import ConfigurationError

Claim = tuple[Block, Certificate | None]
"""An unverified block from a peer, and its certificate (None if a later block's certificate makes it final)."""
_T = TypeVar("_T")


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
    """Verify and execute consecutive blocks. The last block must have a certificate.

    Raises InvalidCertificate, or SafetyViolation if a final block is not valid. A SafetyViolation means that too many
    validators are faulty, or that this node runs a different software version than they do.
    """
    found: list[Finalized] = []
    waiting: list[Block] = []
    for block, certificate in run:
        waiting.append(block)
        if certificate is not None:
            check_finality(machine, state, block, certificate)
            for one in waiting:
                applied = _applied(machine, state, one)
                found.append(Finalized(one, applied, certificate if one is block else None))
                state = applied.state
            waiting = []
    assert not waiting, "the last block of a run has a certificate"
    return found


def _applied(machine: Machine, state: LedgerState, block: Block) -> Applied:
    try:
        return machine.apply(state, block)
    except InvalidBlock as error:
        raise SafetyViolation(f"block {block.header.height} is final but not valid: {error}") from None


class FollowedLedger:
    """One ledger file with its own worker thread. Call `open` and `take` through `submit`, so that they run there."""

    store: Store

    def __init__(self, folder: Path, genesis: Genesis, machine: Machine) -> None:
        self._path = folder / "ledger.sqlite"
        self._genesis = genesis
        self._machine = machine
        self._thread = ThreadPoolExecutor(1, f"follow-{genesis.name}")

    def submit(self, call: Callable[..., _T], *arguments: object) -> Future[_T]:
        """Run a method in the thread."""
        return self._thread.submit(call, *arguments)

    def open(self) -> None:
        """Open the ledger, or create it from genesis. Raises StoreError or ConfigurationError."""
        if self._path.exists():
            self.store = Store.open(self._path)
        else:
            self.store = Store.create(self._path, self._genesis, self._machine)
        if self.store.genesis.chain_id != self._genesis.chain_id:
            raise ConfigurationError(
                f"{self._path}: this ledger belongs to another chain; delete it, and the node will fetch the right one"
            )

    def take(self, run: Sequence[Claim]) -> list[Finalized]:
        """Verify the next blocks and write them to disk. Raises StoreError, and the errors of `finalized_run`."""
        found = finalized_run(self._machine, self.store.state, run)
        self.store.commit(found)
        return found

    def close(self) -> None:
        """Finish the current work and close the file."""
        self._thread.submit(self._close).result()
        self._thread.shutdown()

    def _close(self) -> None:
        if hasattr(self, "store"):
            self.store.close()
