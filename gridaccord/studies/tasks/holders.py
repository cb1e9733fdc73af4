"""Ray actors that keep programs between calls. An actor that is lost is replaced, and its call is made again.

Actors wait for CPUs as tasks do, and those that wait make a cluster grow. The others do all the work meanwhile. An
actor that begins later takes over its share of the programs.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from itertools import chain, repeat, zip_longest
from typing import Any

from actors.cluster.address import is_own_cluster
from gridaccord.studies.tasks.machines import WATCH_S, CpuWatch
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord_base.errors import ServiceError
from gridaccord_base.grouping import grouped

_TRIES = 3


class Holder:
    """The base of an actor's class."""

    def begin(self) -> None:
        """Return as soon as the actor runs."""


class Holders[Name: Hashable]:
    """Actors for so many `programs`, on a cluster to which the caller has connected.

    Each is made by `holder(*arguments)`. `shown` returns the work on some programs as messages name it. Without a
    number of workers, a cluster grows by an actor for each `least_share` programs.
    """

    def __init__(
        self,
        holder: type[Holder],
        arguments: tuple[object, ...],
        programs: int,
        shown: Callable[[Sequence[Name]], str],
        tasks: TaskOptions,
        least_share: int = 1,
    ) -> None:
        import ray

        self._holder = holder
        self._arguments = arguments
        self._shown = shown
        self._say = tasks.say
        self._cpus = CpuWatch(tasks.say)
        free_cpus = max(1, int(ray.available_resources().get("CPU", 0)))
        useful = 0 if is_own_cluster(tasks.address) else programs // least_share
        count = min(programs, tasks.workers or max(free_cpus, useful))
        self.first_count = min(count, free_cpus)
        """The actors with which the work begins."""
        self._waiting = {handle.begin.remote(): handle for handle in (self._started(cpus=1) for _ in range(count))}
        self.handles: list[Any] = []
        """The actors that have begun, by their `place`."""
        self._names_at: list[list[Name]] = []

    def places(self, names: Sequence[Name]) -> dict[int, list[Name]]:
        """Return these programs by the place of their actor. One changes its place only to relieve its actor."""
        self._admit()
        known = set(chain.from_iterable(self._names_at))
        for name in names:
            if name not in known:
                min(self._names_at, key=len).append(name)
        while len(fullest := max(self._names_at, key=len)) > len(emptiest := min(self._names_at, key=len)) + 1:
            emptiest.append(fullest.pop())
        place_of = {name: place for place, held in enumerate(self._names_at) for name in held}
        return grouped((place_of[name], name) for name in names)

    def held_at(self, place: int) -> tuple[Name, ...]:
        """Return all programs of an actor."""
        return tuple(self._names_at[place])

    def answers(self, places: Iterable[int], calls: Callable[[int], Iterable[Any]], remedy: str) -> Iterator[Any]:
        """Yield the results of remote calls as they arrive. `calls` starts those of one of the `handles`, one by one.

        If an actor is lost, all its calls are made again, so an answer can come twice.
        Raises the errors of the calls, and ServiceError with the `remedy` if an actor is lost again and again.
        """
        import ray
        from ray.exceptions import RayError, RayTaskError

        # The actors take turns, so that none waits while this process packs all arguments of another.
        turns = zip_longest(*(zip(calls(place), repeat(place)) for place in places))
        running = dict(filter(None, chain.from_iterable(turns)))
        losses = [0] * len(self.handles)
        while running:
            [reference], _ = ray.wait([*running])
            place = running.pop(reference)
            try:
                yield ray.get(reference)
            except RayTaskError as error:
                raise error.cause from None
            except RayError as error:
                losses[place] += 1
                worker = f"the worker of {self._shown(self._names_at[place])}"
                reason = re.split(r"\n|\. ", str(error).strip())[0]
                if losses[place] == _TRIES:
                    raise ServiceError(f"{worker} was lost {_TRIES} times in one round ({reason}); {remedy}") from None
                self._say(f"{worker} was lost, so another one takes over ({reason})")
                ray.kill(self.handles[place])
                # Its machine may be gone, and the other actors never give back their cores. So it shares one.
                self.handles[place] = self._started(cpus=0)
                running = {other: at for other, at in running.items() if at != place}
                running |= dict.fromkeys(calls(place), place)

    def close(self) -> None:
        import ray

        # Those that wait end first. Otherwise they would begin on the cores of the others.
        for handle in (*self._waiting.values(), *self.handles):
            ray.kill(handle)

    def _admit(self) -> None:
        """Give a place to each actor that has begun. Wait for the first ones."""
        import ray

        from actors.cluster.connection import alive_nodes

        earlier = len(self.handles)
        while (missing := self.first_count - len(self.handles)) > 0:
            self._cpus.update(alive_nodes(), time.monotonic())
            self._give_places(ray.wait([*self._waiting], num_returns=missing, timeout=WATCH_S)[0])
        if self._waiting:
            self._give_places(ray.wait([*self._waiting], num_returns=len(self._waiting), timeout=0)[0])
        if len(self.handles) > max(earlier, self.first_count):
            self._say(f"the cluster has more free CPUs, so {len(self.handles)} workers share the work")

    def _give_places(self, references: Iterable[Any]) -> None:
        for reference in references:
            self.handles.append(self._waiting.pop(reference))
            self._names_at.append([])

    def _started(self, cpus: int) -> Any:
        import ray

        actor: Any = ray.remote(self._holder)
        return actor.options(num_cpus=cpus, scheduling_strategy="SPREAD").remote(*self._arguments)
