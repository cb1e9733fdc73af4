"""Spreads the feeders of one study over Ray actors. Each feeder stays with its actor, which keeps its program."""

from __future__ import annotations

import gc
import pickle
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from itertools import pairwise
from typing import Any

import cloudpickle

from actors.cluster.address import is_own_cluster
from actors.cluster.sources import library_versions
from coordinator.market.feeders.bid import FeederMarket
from gridaccord.planning.feeder_workers import ArgumentsOf, Workers, using_workers
from gridaccord.studies.tasks.holders import Holder, Holders
from gridaccord.studies.tasks.options import TaskOptions
from gridaccord.studies.tasks.task import check_libraries
from gridaccord_base.garbage import YOUNG_OBJECTS, rare_collections
from gridaccord_base.text import count_of

LEAST_FEEDERS = 10
"""A smaller batch gains less than Ray takes to start."""
_FEEDERS_IN_FIRST_CALL = 4
_FEEDERS_PER_CALL = 32
"""Actors work on the first calls while this process prepares the later ones, and unpacks the answers."""


class FeederHolder(Holder):
    """Keeps the latest program of each of its feeders."""

    def __init__(self, libraries: Mapping[str, str]) -> None:
        self._libraries = libraries
        self._programs: dict[str, object] = {}
        # The actor has its own process. By default, the collector would scan its modules and programs again and again.
        gc.freeze()
        gc.set_threshold(YOUNG_OBJECTS)

    def call(self, function: Callable[..., Any], programs: bytes, calls: Mapping[str, tuple[Any, ...]]) -> bytes:
        """Take new `programs`, and call the function with each feeder's program and its further arguments.

        Programs and results are pickled by the name of the feeder. Ray would treat each small array as a buffer.
        """
        if not self._programs:
            check_libraries(self._libraries)
        self._programs.update(pickle.loads(programs))
        return pickle.dumps({name: function(self._programs[name], *arguments) for name, arguments in calls.items()})


def _pickled(programs: Mapping[str, object]) -> bytes:
    """Use the quicker pickler for markets. Only a plan can have a user's own classes."""
    are_markets = all(isinstance(program, FeederMarket) for program in programs.values())
    return bytes((pickle if are_markets else cloudpickle).dumps(programs))


@contextmanager
def spread_feeders(tasks: TaskOptions) -> Iterator[None]:
    """Let actors take the large batches of feeders within a `with` block. Ray starts with the first such batch."""
    is_alone = tasks.workers == 1 and is_own_cluster(tasks.address)
    with ExitStack() as connection, rare_collections():
        workers = Workers() if is_alone else _FeederActors(tasks, connection)
        with using_workers(workers):
            yield


class _FeederActors(Workers):
    def __init__(self, tasks: TaskOptions, connection: ExitStack) -> None:
        self._tasks = tasks
        self._connection = connection
        self._holders: Holders[str] | None = None
        self._sent: dict[str, tuple[object, object]] = {}
        """The latest program of each feeder, and the actor that has it."""

    def expect(self, feeders: int) -> None:
        if feeders >= LEAST_FEEDERS and not self._holders:
            self._start(feeders)

    def work(self, function: Callable[..., Any], names: Sequence[str], arguments_of: ArgumentsOf) -> dict[str, Any]:
        """Raises the errors of the function, ConnectionError, ServiceError."""
        # A feeder that has an actor must stay there, where its curve is.
        if len(names) < LEAST_FEEDERS and self._sent.keys().isdisjoint(names):
            return super().work(function, names, arguments_of)
        holders = self._holders or self._start(len(names))
        names_at = holders.places(names)

        def started(place: int) -> Iterator[Any]:
            handle = holders.handles[place]
            # The first call is short, so that the actor begins at once.
            count = len(names_at[place])
            for first, stop in pairwise([0, *range(_FEEDERS_IN_FIRST_CALL, count, _FEEDERS_PER_CALL), count]):
                calls = {name: arguments_of(name) for name in names_at[place][first:stop]}
                programs = {}
                for name in calls:
                    program, holder = self._sent.get(name, (None, None))
                    if program is not calls[name][0] or holder is not handle:
                        programs[name] = calls[name][0]
                        self._sent[name] = programs[name], handle
                yield handle.call.remote(function, _pickled(programs), {name: calls[name][1:] for name in calls})

        answers = holders.answers(names_at, started, "if memory is short, use more machines")
        results = {name: result for answer in answers for name, result in pickle.loads(answer).items()}
        return {name: results[name] for name in names}

    def _start(self, feeders: int) -> Holders[str]:
        from actors.cluster.connection import connected

        say, address, workers, _ = self._tasks
        self._connection.enter_context(connected(address, workers))
        self._holders = Holders(FeederHolder, (library_versions(),), feeders, _shown, self._tasks, LEAST_FEEDERS)
        self._connection.callback(self._holders.close)
        say(f"spreading {feeders} feeders over {count_of(self._holders.first_count, '[worker|workers]')}")
        return self._holders


def _shown(names: Sequence[str]) -> str:
    return f"feeder {names[0]} and others"
