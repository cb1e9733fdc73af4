"""The simulator detects a missing guard: each mutant drops one, and a seed or a directed run must fail."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from tests.gridaccord.fault_injection import escrow_mutants
from tests.gridaccord.fault_injection.directed import DIRECTED
from tests.gridaccord.fault_injection.mutants import MUTANTS, judge

IN_CI = {
    "quorum": 0,
    "finalize-after-nullify": 0,
    "no-journal": 1,
    "ancestry-gap": None,
    "own-votes-not-counted": None,
    "next-epoch-forgotten": None,
}
"""Six mutants. If a seed is known to detect the mutant, the search starts there."""
ESCROW_IN_CI = {"applied twice": 0, "collateral not checked": 3}
"""Two mutants of the escrow protocol, each with the first seed that detects it."""


@pytest.mark.heavy
@pytest.mark.parametrize("name", sorted(IN_CI))
def test_a_mutant_is_detected(name: str) -> None:
    mutant = next(mutant for mutant in MUTANTS if mutant.name == name)
    verdict = judge(replace(mutant, first_seed=IN_CI[name] or mutant.first_seed))
    assert verdict.killer is not None, verdict.message


def test_there_are_enough_mutants_with_unique_names() -> None:
    assert len(MUTANTS) >= 20
    assert len({mutant.name for mutant in MUTANTS}) == len(MUTANTS)


@pytest.mark.parametrize("run", DIRECTED, ids=[run.__name__ for run in DIRECTED])
def test_the_directed_runs_pass_with_all_guards(run: Callable[[], None]) -> None:
    run()


@pytest.mark.heavy(keep=["applied twice"])
@pytest.mark.parametrize("name", ESCROW_IN_CI)
def test_an_escrow_mutant_is_detected(name: str) -> None:
    assert escrow_mutants.judge(name, ESCROW_IN_CI[name]) is not None
