"""A process that audits ledgers, and prints a line of JSON for each.

Its first argument is `FOLLOW` or `ONCE`. With `FOLLOW`, the ledgers may grow until the standard input ends. The other
arguments are pairs of a ledger file and the id of its chain.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from functools import partial
from pathlib import Path

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.errors import StoreError
from coordinator.ledger.proofs.audit import audit
from coordinator.node.setup.modules import MODULES
from coordinator.node.setup.pauses import shorten_pauses
from gridaccord_base.json_text import json_text

FOLLOW, ONCE = "follow", "once"
_PAUSE_S = 2.0


def report(path: str, chain_id: str, grows: Callable[[], bool] | None = None) -> dict[str, object]:
    """Audit a ledger, and return the document that this process prints for it."""
    try:
        return asdict(audit(Path(path), MODULES, Ed25519Scheme(), chain_id=bytes.fromhex(chain_id), grows=grows))
    except StoreError as error:
        return {"error": str(error)}


def main(mode: str, *arguments: str) -> None:
    """Audit the ledgers, and print the reports in their order."""
    ended = threading.Event()
    grows = (lambda: not ended.wait(_PAUSE_S)) if mode == FOLLOW else None
    shorten_pauses()
    with ThreadPoolExecutor(len(arguments) // 2 if grows else 1) as pool:
        reports = pool.map(partial(report, grows=grows), arguments[::2], arguments[1::2])
        try:
            sys.stdin.buffer.read()
        finally:
            ended.set()
        print(*map(json_text, reports), sep="\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
