"""What somebody who repeats the checks of a hub's validators has found about their statements.

The hub's chain takes any numbers that its quorum signs. But the members' signed messages are on the same ledger, and
they imply the true numbers. So no member has to trust that quorum.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import NamedTuple, Protocol

from coordinator.interval.statements.decisions import SUSPENDED, Agreed, Blamed, HubMessage
from coordinator.interval.statements.topics import Interval, Topic
from coordinator.ledger.machine.view import View
from coordinator.market.offers import MICRO

_AGREEMENTS_KEPT = 16
"""A member may lag behind its hub by a few intervals."""


class Refutation(NamedTuple):
    """A final statement of a hub that does not follow from the messages of its members."""

    topic: Topic
    reason: str

    def __str__(self) -> str:
        start = datetime.fromtimestamp(self.topic.interval.start_s, UTC)
        statement = f"the hub's {self.topic.step.name.lower()} for {start:%F %R} UTC"
        return f"{statement} does not follow from the members' signed messages: {self.reason}"


@dataclass(slots=True)
class Verdicts:
    """The latest findings about one hub."""

    agreed: deque[Interval] = field(default_factory=lambda: deque(maxlen=_AGREEMENTS_KEPT))
    """The intervals whose agreements have been checked."""
    refuted: Refutation | None = None
    is_disputed: bool = False
    """True from a refutation until the node's operator ends the dispute. The hub has then charged collateral accounts
    by a false decision, so the member consents to no further claim."""

    def refutes(self, interval: Interval) -> bool:
        return self.refuted is not None and self.refuted.topic.interval == interval

    def confirms(self, interval: Interval) -> bool:
        """Return whether a member may schedule and pay by the hub's agreement on an interval."""
        return interval in self.agreed and not self.refutes(interval)


class HubWatch(Protocol):
    """Checks the statements in the transcript of a hub."""

    verdicts: Verdicts

    def follow(self, view: View) -> None:
        """Check the new statements. Call this after each block, with the state after it."""


def difference(stated: HubMessage, due: HubMessage | None) -> str:
    """Return how a decision differs from the due one, or an empty string. Releases word their reasons differently."""
    if isinstance(stated, Blamed):
        is_due = isinstance(due, Blamed) and _effect(stated) == _effect(due)
        return "" if is_due else "it excludes a member without cause"
    if stated == due:
        return ""
    if isinstance(stated, Agreed) and isinstance(due, Agreed):
        amounts = _amounts(due)
        for subject, amount in _amounts(stated).items():
            if amount != (due_amount := amounts.get(subject, 0)):
                digits = 2 if abs(amount - due_amount) >= MICRO // 100 else 6
                return f"{subject} is {amount / MICRO:,.{digits}f} instead of {due_amount / MICRO:,.{digits}f}"
    return "it differs from the decision that those messages give"


def _effect(blamed: Blamed) -> tuple[tuple[int, ...], bool]:
    return blamed.regions, blamed.reason.endswith(SUSPENDED)


def _amounts(agreed: Agreed) -> dict[str, int]:
    transfers = {f"the transfer to {one.name[:60]!r}": one.amount for one in (*agreed.regions, *agreed.owners)}
    return transfers | {"the objective per hour": agreed.objective_micro_per_h, "the gap": agreed.gap_micro_per_h}
