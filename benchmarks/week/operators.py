"""The members' operators at their terminals. Nodes and gateways run whenever an operator or a command waits."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

from actors.virtual_time.clock import Clock
from benchmarks.week.commands import gridaccord
from benchmarks.week.consortium import Program, SimulatedConsortium
from benchmarks.week.noon_grid import NoonGrid
from coordinator.ledger.machine.registry import CURRENT, NEXT, PENDING, committee, protocol
from coordinator.ledger.machine.view import View
from coordinator.node.services.alerts import Alert
from examples.unattended.files import ORGANIZATIONS

_LONGEST_WORK_S = 120
_LONGEST_WAIT_S = 600


class Operators:
    """Runs commands, restarts programs, and notes the alerts that last."""

    def __init__(
        self, consortium: SimulatedConsortium, loop: asyncio.AbstractEventLoop, clock: Clock, grid: NoonGrid
    ) -> None:
        self.consortium = consortium
        self.folder = consortium.folder
        self.clock = clock
        self.grid = grid
        self.run = loop.run_until_complete
        self.today_s = 0
        """The start of the current interval."""
        self.tomorrow: list[Callable[[], object]] = []
        self.credited_micro = Counter[str]()
        """The money that bank payments and payouts have added to each account, such as `coast:exchange`."""
        self.alerts: list[tuple[int, str, Alert]] = []

    @contextmanager
    def at_terminals(self) -> Iterator[None]:
        """Let commands share the event loop of the programs."""
        with patch("asyncio.run", self.run), patch("time.sleep", self.sleep):
            yield

    def sleep(self, seconds: float) -> None:
        self.run(asyncio.sleep(seconds))

    def watch(self, within_s: int = _LONGEST_WORK_S) -> None:
        """Let the programs finish their work, and note their alerts."""
        self.run(self.consortium.work(self.clock.now_s() + within_s))
        self.alerts += [(self.today_s, *shown) for shown in self.consortium.alerts()]

    def skip_to(self, time_s: int, within_s: int = _LONGEST_WORK_S) -> None:
        self._skip(time_s)
        self.watch(within_s)

    def wake_at(self, time_s: int) -> None:
        """Skip whole intervals, and let the programs catch up. The alerts about the missed gates are not noted."""
        self._skip(time_s)
        self.run(self.consortium.work(time_s + _LONGEST_WORK_S))

    def _skip(self, time_s: int) -> None:
        # Gateways act on whole seconds. After a skip from a whole second, they would wake up a second later.
        if time_s - self.clock.now_s() >= 1:
            self.sleep((0.5 - self.clock.now_s()) % 1)
        self.run(self.clock.skip_to(time_s))

    def home(self, organization: str) -> Path:
        return self.consortium.home(organization)

    def command(self, words: str, organization: str, *arguments: object) -> str:
        """Run a command such as `tls renew` on an organization's folder, and return its output."""
        printed = gridaccord(*words.split(), self.home(organization), *arguments)
        self.consortium.log.info("command", command=words, organization=organization, printed=printed)
        return printed

    def others_run(self, words: str, sender: str, *arguments: object) -> None:
        """Let all founders but the sender of a file run a command."""
        for organization in ORGANIZATIONS:
            if organization != sender:
                self.command(words, organization, *arguments)

    def signal(self, chain: str, kind: str, content: object) -> None:
        for organization in ORGANIZATIONS if chain == "hub" else [chain]:
            self.command("signal", organization, kind, json.dumps(content), "--chain", chain)

    def start_node(self, organization: str, *, rejoins: bool = False) -> None:
        self.run(self.consortium.start(Program.NODE, organization, rejoins=rejoins))
        self.command("status", organization, "--wait")

    def stop_node(self, organization: str) -> None:
        self.run(self.consortium.stop(Program.NODE, organization))

    @contextmanager
    def node_stopped(self, organization: str, *, rejoins: bool = False) -> Iterator[None]:
        self.stop_node(organization)
        yield
        self.start_node(organization, rejoins=rejoins)

    @contextmanager
    def gateway_restarted(self, region: str, *, has_new_keys: bool = False) -> Iterator[None]:
        self.run(self.consortium.hand_over(region))
        yield
        self.run(self.consortium.start(Program.GATEWAY, region, has_new_keys=has_new_keys))

    def wait_until(self, is_done: Callable[[], bool]) -> None:
        for _ in range(_LONGEST_WAIT_S):
            if is_done():
                return
            self.sleep(1)
        raise TimeoutError(f"an operator has waited in vain for {_LONGEST_WAIT_S} s")

    def wait_for_agreed_changes(self) -> None:
        """Wait until all agreed seats, keys and versions are in force."""
        self.wait_until(lambda: not any(_awaits_epoch(state.view) for state in self.consortium.states()))


def _awaits_epoch(view: View) -> bool:
    committees = {committee(view, slot).members for slot in (CURRENT, NEXT, PENDING)}
    return len(committees) > 1 or protocol(view).version != protocol(view).pending_version
