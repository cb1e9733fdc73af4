"""Runs the real node as if it supported other protocol versions. Its behaviour does not change.

python -m tests.coordinator.node.versioned HOME [LOWEST HIGHEST]

By default, it supports the newest version and the next one.
"""

from __future__ import annotations

import asyncio
import sys
from functools import partial
from pathlib import Path

from coordinator.ledger.machine.genesis import machine_of
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.node.hosting import host
from coordinator.node.node import Node
from coordinator.node.setup.home import Home
from tests.support.simulation import replace_in_this_process


async def main(home: str, lowest: str | int = NEWEST_VERSION, highest: str | int = NEWEST_VERSION + 1) -> None:
    """Run the node."""
    versions = tuple(range(int(lowest), int(highest) + 1))
    replace_in_this_process(host, "machine_of", partial(machine_of, versions=versions))
    await Node(Home(Path(home))).run()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
