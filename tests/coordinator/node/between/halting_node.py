"""Runs a node whose relay does not submit certain items: `halting_node crash|withhold KIND REGION HOME`.

With `crash`, the process kills itself at that point; with `withhold`, it skips the item and does everything else.
"""

from __future__ import annotations

import os
import signal
import sys
from pathlib import Path

from coordinator.escrow.ledger.missing import Item, Kind
from coordinator.node.between import interregional
from coordinator.node.between.relay import Relay, Side
from gridaccord.cli.consortium.serve import serve

HALTED = "halted before"


class HaltingRelay(Relay):
    """Does not submit some kinds of items of one region, or of all regions with `any`."""

    mode: str
    kinds: tuple[Kind, ...]
    region: str

    async def carry(self, item: Item, target: Side) -> None:
        """Submit an item, unless it is one of those to halt at."""
        if item.kind not in self.kinds or self.region not in (item.region, "any"):
            await super().carry(item, target)
            return
        self._log.info(f"{HALTED} {item}")
        if self.mode == "crash":
            os.kill(os.getpid(), signal.SIGKILL)


def main() -> None:
    """Run the node with such a relay."""
    HaltingRelay.mode, kinds, HaltingRelay.region, home = sys.argv[1:5]
    HaltingRelay.kinds = tuple(Kind[name] for name in kinds.split(","))
    setattr(interregional, "Relay", HaltingRelay)  # noqa: B010
    serve(Path(home), False)


if __name__ == "__main__":
    main()
