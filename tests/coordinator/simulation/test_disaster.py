"""Chains that lose more disks than they tolerate go on without losing a final block. Each rule is needed for that."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from coordinator.consensus.core import guards, recovery
from coordinator.consensus.disaster import decision, reports
from coordinator.simulation.disaster import Disaster

_unbound = decision.unbound
_restore_certificate = recovery.restore_certificate


def _without_freshness(witnesses: Any, plan: Any, loss: int) -> tuple[bytes, ...]:
    told = [replace(one, pledge=one.pledge and replace(one.pledge, seen_losses=(loss,))) for one in witnesses]
    return _unbound(told, plan, loss)


MUTANTS: dict[str, tuple[Any, str, Any, int]] = {
    "votes-after-pledge": (guards, "is_bound_by_pledge", lambda state: False, 0),
    "only-final-blocks-reported": (reports, "_journal_proofs", lambda *_: [], 0),
    "D1-pledges-twice": (decision, "pledgeable", lambda earlier, chosen: chosen, 0),
    "D2-pledges-below-position": (decision, "is_beyond", lambda position, plan: False, 0),
    "D3-lost-do-not-wait": (decision, "unbound", lambda *_: (), 0),
    "D3-old-pledges-count": (decision, "unbound", _without_freshness, 0),
    "D4-floor-always-replaced": (decision, "may_replace_floor", lambda ends_epoch: True, 0),
}
"""Each mutant drops a rule: the module, the function, its replacement, and a seed that is known to detect it."""
