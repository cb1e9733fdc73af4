"""Runs a node whose relay does not submit certain items: `halting_node HOME crash|withhold KIND REGION`.

With `crash`, the process kills itself at that point; with `withhold`, it skips the item and does everything else.
"""

from __future__ import annotations

import asyncio
import sys
from functools import partial

from coordinator.escrow.chain.missing import Item, Kind
from coordinator.node.cross_chain import interregional
from coordinator.node.cross_chain.relay import Relay, Side
from tests.support.simulation import kill_this_process, replace_in_this_process, serve

HALTED = "halted before"


class HaltingRelay(Relay):
    """Does not submit some kinds of items of one region, or of all regions with `any`."""

    def __init__(self, mode: str, kinds: list[Kind], region: str, *arguments, **options) -> None:
        super().__init__(*arguments, **options)
        self.mode = mode
        self.kinds = kinds
        self.region = region

    async def carry(self, item: Item, target: Side) -> None:
        """Submit an item, unless it is one of those to halt at."""
        if item.kind not in self.kinds or self.region not in (item.region, "any"):
            await super().carry(item, target)
            return
        self._log.info(f"{HALTED} {item}")
        if self.mode == "crash":
            kill_this_process()


async def main(home: str, mode: str, kinds: str, region: str) -> None:
    """Run the node with such a relay."""
    relay = partial(HaltingRelay, mode, [Kind[name] for name in kinds.split(",")], region)
    replace_in_this_process(interregional, "Relay", relay)
    await serve(home)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
