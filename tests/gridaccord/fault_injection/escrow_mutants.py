"""Mutants of the escrow protocol: each drops one guard, and runs with several chains must detect it.

    python -m tests.gridaccord.fault_injection.escrow_mutants

Two guards are missing here: `may_commit` and `same_opening` protect against a hub that contradicts itself, which these
runs never have. The exhaustive model of the protocol covers them.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from unittest.mock import patch

from coordinator.escrow.protocol import guards
from gridaccord.fault_injection.options import ALL_FAULTS
from gridaccord.fault_injection.payments.interchain import run_interchain_seed

REGIONS, VALIDATORS, BUDGET = 3, 4, 12
ESCROW_MUTANTS: dict[str, tuple[str, Callable[..., bool]]] = {
    "prepared twice": ("is_known", lambda _: False),
    "applied twice": ("is_applied", lambda _: False),
    "debits not covered": ("affordable", lambda *_: True),
    "collateral not checked": ("covered", lambda *_: True),
    "late YES counts": ("in_time", lambda *_: True),
    "one YES is enough": ("unanimous", lambda record: any(vote is not None for vote in record.votes)),
    "deadline too early": ("expired", lambda height, deadline: height >= deadline),
    "no deadline": ("expired", lambda *_: False),
    "watermark ignored": ("below", lambda *_: False),
}


def judge(name: str, first_seed: int = 0) -> str | None:
    """Return the seed that detects the mutant and its message, or None."""
    guard, replacement = ESCROW_MUTANTS[name]
    with patch.object(guards, guard, replacement):
        for seed in range(first_seed, first_seed + BUDGET):
            outcome = run_interchain_seed(seed, REGIONS, VALIDATORS, ALL_FAULTS)
            if outcome.failure is not None:
                return f"seed {seed} | {outcome.failure_kind}: {outcome.failure.split(': ', 1)[1]}"
    return None


def main(names: list[str]) -> int:
    """Print the table. Return 1 if a mutant survives."""
    print("| mutant | detected by | message |\n|---|---|---|")
    survivors = 0
    for name in names or ESCROW_MUTANTS:
        detected = judge(name)
        survivors += detected is None
        print(f"| {name} | {detected or 'survives |'} |", flush=True)
    return 1 if survivors else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
