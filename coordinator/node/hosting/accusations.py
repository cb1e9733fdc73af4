"""Counts and logs the faults of peers, and submits evidence to the chain if a fault can be proven.

The evidence consists of two contradictory votes from the same validator. Every node that received both votes can submit
the evidence. Each node first waits a random time and then checks the chain, so one transaction is usually enough. One
proven fault is enough for a validator to lose its seat. Further evidence for the same validator and epoch is not
submitted, so a faulty validator cannot flood the chain by misbehaving repeatedly. A restart forgets evidence that is
not on the chain yet, but the log and other nodes still have it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from coordinator.consensus.effects import PeerFault
from coordinator.consensus.evidence import Evidence
from coordinator.ledger.errors import InvalidTransaction
from coordinator.ledger.machine.misconduct import EVIDENCE, accused_by, offences
from coordinator.ledger.machine.state import LedgerState
from coordinator.node.network.access import Bucket
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.log import Log
from coordinator.node.setup.metrics import ChainMetrics
from coordinator.node.transactions.outcomes import Outcome
from coordinator.runtime import runtime

_EVIDENCE_MAX = 64
_WAIT_DELAYS = 20
"""Longest random wait of a node before it submits evidence, as a multiple of the network delay.

If another node is faster, its evidence is final after a few network delays, and this node submits nothing."""
_LINES_PER_S, _LINES_BURST = 1.0, 20.0

Submit = Callable[[str, bytes], Awaitable[Outcome]]
"""Signs and submits a transaction in this node's name."""


class Accusations:
    """The faults of peers on one chain."""

    def __init__(self, metrics: ChainMetrics, log: Log, delay_s: float) -> None:
        self._metrics = metrics
        self._log = log
        self._wait_s = _WAIT_DELAYS * delay_s
        self._lines: dict[bytes, Bucket] = {}
        self._evidence: asyncio.Queue[Evidence] = asyncio.Queue(_EVIDENCE_MAX)

    def fault(self, effect: PeerFault) -> None:
        """Count and log a fault that the core reports, and queue its evidence."""
        self._metrics.peer_faults.inc()
        evidence = effect.evidence
        if evidence is not None and not self._evidence.full():
            self._evidence.put_nowait(evidence)
        bucket = self._lines.setdefault(effect.peer, Bucket(_LINES_PER_S, _LINES_BURST))
        if bucket.take() > 0:
            bucket.give_back()
            return
        shown = "" if evidence is None else evidence.encode().hex()
        self._log.warning("peer fault", peer=effect.peer.hex(), reason=effect.reason, evidence=shown)

    async def submit_evidence(self, state: Callable[[], LedgerState], submit: Submit) -> None:
        """Submit evidence to the chain as it arrives, until cancelled. `state` returns the last final state."""
        while True:
            evidence = await self._evidence.get()
            await asyncio.sleep(runtime().random.uniform(0.0, self._wait_s))
            if is_needed(state(), evidence):
                await self._bring(evidence, submit)

    async def _bring(self, evidence: Evidence, submit: Submit) -> None:
        try:
            outcome = await submit(EVIDENCE, evidence.encode())
        except (InvalidTransaction, ServiceError) as error:
            self._log.warning("evidence not submitted", reason=str(error), evidence=evidence.encode().hex())
            return
        self._log.info("evidence submitted", height=outcome.height, code=outcome.receipt.code)


def is_needed(state: LedgerState, evidence: Evidence) -> bool:
    """Return False if the evidence is too old, or if the validator is already convicted for that epoch."""
    accused = accused_by(state.view, state.epoch_configs()[0].epoch, evidence)
    if accused is None:
        return False
    return all(offence.epoch != evidence.epoch for offence in offences(state.view, accused))
