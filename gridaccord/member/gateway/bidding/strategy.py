"""Runs a user's strategy as a study does. If it fails or hangs, its resource offers as it would without it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from copy import deepcopy
from random import Random
from threading import Lock, Thread
from typing import NamedTuple

from actors.fleet.bidders import held
from actors.fleet.errors import FleetError
from actors.fleet.plan import PlannedStrategy, Position
from actors.fleet.strategies import StrategyOffers, scheduled_margin
from coordinator.interval.statements.schedules import Curve, Scheduled
from coordinator.interval.statements.topics import Interval
from coordinator.node.services.alerts import Kind
from gridaccord.member.gateway.alerts import Alerts
from gridaccord.member.gateway.bidding.market import Market

_LONGEST_S = 60


class _Question(NamedTuple):
    interval: Interval
    cost: Curve
    sold: Position | None


class GuardedStrategy:
    """A resource's strategy. Raises FleetError if its class cannot be used.

    A study asks once for each interval. If the gateway must ask again, it first puts the strategy's state back.
    """

    def __init__(self, name: str, strategy: PlannedStrategy, duration_s: int, alerts: Alerts) -> None:
        self._name = name
        self._alerts = alerts
        self._patience_s = min(duration_s / 4, _LONGEST_S)
        self._strategy = StrategyOffers(strategy, Random(name))
        self._unasked: StrategyOffers | None = None
        self._questions: dict[Interval, _Question] = {}
        self._answer: Curve | None = None
        self._busy = Lock()
        self._hangs = False

    async def offer(self, market: Market, cost: Curve) -> Curve | None:
        """Tell the strategy its new results, and return its offer. Return None if it has failed."""
        question = _Question(market.interval, cost, market.position(self._name))
        results = [
            (self._questions.pop(interval), market.scheduled(self._name, interval) or Scheduled(self._name, 0, 0))
            for interval in sorted(self._questions)
            if market.last_scheduled and interval <= market.last_scheduled
        ]
        earlier = self._questions.get(market.interval)
        if results or question != earlier:
            self._questions[market.interval] = question
            self._answer = await asyncio.to_thread(
                self._guarded, self._name, lambda: self._ask(question, results, is_repeated=earlier is not None)
            )
        return self._answer

    def _ask(self, question: _Question, results: list[tuple[_Question, Scheduled]], *, is_repeated: bool) -> Curve:
        if is_repeated and self._unasked:
            self._strategy = self._unasked
        self._unasked = None
        for asked, row in results:
            margin = scheduled_margin(*asked, row.power_w, row.price)
            self._strategy.operate(asked.interval, row.power_w, row.price, margin)
        with suppress(Exception):  # An object with an open file, for example, has no copy. It is just asked again.
            self._unasked = deepcopy(self._strategy, {id(self._strategy.past): list(self._strategy.past)})
        curve = self._strategy.offer(*question)
        return curve if question.sold is None else held(curve, question.sold)

    def offer_ahead(self, interval: Interval, cost: Curve) -> Curve:
        """Return the offer for the day-ahead market. This waits for the strategy, and any thread may call it."""

        def ask() -> Curve:
            self._unasked = None
            return self._strategy.offer_ahead(interval, cost)

        return self._guarded(f"{self._name}.day_ahead", ask) or cost

    def _guarded(self, subject: str, work: Callable[[], Curve]) -> Curve | None:
        outcome = Future[Curve]()

        def run() -> None:
            try:
                outcome.set_result(work())
            except BaseException as error:
                outcome.set_exception(error if isinstance(error, FleetError) else FleetError(repr(error)))
            finally:
                self._busy.release()

        try:
            if not self._busy.acquire(timeout=0 if self._hangs else self._patience_s):
                raise TimeoutError
            self._hangs = False
            # The threads of a pool would keep the process from ending while a strategy hangs.
            Thread(target=run, daemon=True).start()
            curve = outcome.result(self._patience_s)
        except TimeoutError:
            self._hangs = True
            reason = f"no answer within {self._patience_s:g} s"
        except FleetError as error:
            reason = str(error)
        else:
            self._alerts.clear(Kind.STRATEGY, subject)
            return curve
        problem = f"the strategy of {self._name} has failed ({reason}), so it offers at cost"
        self._alerts.report(Kind.STRATEGY, subject, problem, "correct the strategy, and restart the gateway")
        return None
