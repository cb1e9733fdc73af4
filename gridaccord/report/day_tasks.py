"""Verifies the days of a long run as Ray tasks."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import TypeVar

from gridaccord.ledgers.errors import RunError
from gridaccord.studies.tasks.progress import Progress

_FEWEST_DAYS = 4
"""Fewer days are checked before Ray and its workers have started."""
_Day = TypeVar("_Day")
_Found = TypeVar("_Found")


@dataclass(frozen=True, slots=True)
class DayTasks:
    """Calls a function for each day, as `map` does: on the cluster at `address` if `uses_ray`, or else right here."""

    say: Callable[[str], None]
    uses_ray: bool = False
    address: str | None = None

    def __call__(self, check: Callable[[_Day], _Found], days: Sequence[_Day]) -> list[_Found]:
        """Return the results in the order of the days. Raises RunError, and the errors of `TaskPool.results`."""
        progress = Progress(len(days), "days verified", self.say)
        is_worth_it = self.uses_ray and len(days) >= _FEWEST_DAYS
        found = {}
        for number, result in self._on_ray(check, days) if is_worth_it else enumerate(map(check, days)):
            found[number] = result
            progress.show(len(found))
        return [found[number] for number in range(len(days))]

    def _on_ray(self, check: Callable[[_Day], _Found], days: Sequence[_Day]) -> Iterable[tuple[int, _Found]]:
        from gridaccord.studies.tasks.pool import Crash, TaskPool  # Importing Ray takes time.

        with TaskPool(self.address, notice=self.say) as pool:
            for number, day in enumerate(days):
                pool.submit(number, f"verification of day {number + 1}", check, day)
            for number, result in pool.results():
                if isinstance(result, Crash):
                    remedy = "verify the run on this machine with `gridaccord report`"
                    raise RunError(f"verification of day {number + 1}: {result.reason}; {remedy}")
                yield number, result
