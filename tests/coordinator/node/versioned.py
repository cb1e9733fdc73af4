"""Runs the real node as if it supported other protocol versions. Its behaviour does not change.

python -m tests.coordinator.node.versioned HOME [LOWEST HIGHEST]

By default, it supports the newest version and the next one.
"""

from __future__ import annotations

import asyncio
import sys
from functools import partial
from pathlib import Path

from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.node.chain import host
from coordinator.node.node import Node
from coordinator.node.setup.home import Home


def main(home: Path, lowest: int = NEWEST_VERSION, highest: int = NEWEST_VERSION + 1) -> None:
    """Run the node."""
    host.machine_of = partial(host.machine_of, versions=tuple(range(lowest, highest + 1)))  # type: ignore[attr-defined]

    async def run() -> None:
        await Node(Home(home)).run()

    asyncio.run(run())


if __name__ == "__main__":
    main(Path(sys.argv[1]), *map(int, sys.argv[2:]))
