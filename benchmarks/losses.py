"""A day with losses: its prices against a cone program, and its rounds.

    python -m benchmarks.losses [--security] [--hours 24]

The day is 27 January of RTS-GMLC, in its three areas. The reference holds only while no line has a negative price.
"""

from __future__ import annotations

import statistics
import warnings
from collections.abc import Sequence
from typing import Annotated, Any
from unittest.mock import patch

import numpy as np
import typer

import gridaccord as ga
from benchmarks.cases import Criterion, conclude
from benchmarks.cone_dispatch import cone_optimum
from benchmarks.processes import ROOT
from coordinator.market.clearing import Problem
from coordinator.market.coupling.session import CouplingSession, Outcome, combined_clearing
from coordinator.market.curved_losses import PER_MWH
from coordinator.market.offers import StepTable
from protos.gridaccord.v1 import coupling_pb2 as pb

_CASE = ROOT / "examples/rts_gmlc/2020-01-27"
_Coupled = tuple[CouplingSession, Sequence[StepTable], Outcome]


def simulated(study: ga.Study) -> list[_Coupled]:
    """Return the couplings of a study."""
    couplings: list[_Coupled] = []
    couple = CouplingSession.couple

    def recorded(session: CouplingSession, interval: pb.Interval, steps: Sequence[StepTable], **keys: Any) -> Outcome:
        couplings.append((session, steps, couple(session, interval, steps, **keys)))
        return couplings[-1][2]

    with patch.object(CouplingSession, "couple", recorded):
        study.simulate(coupled=True)
    return couplings


def price_errors(couplings: Sequence[_Coupled]) -> list[float]:
    """Return the largest error of an LMP in each convex interval."""
    errors = []
    for session, steps, outcome in couplings:
        table, clearing = combined_clearing(session.cut, outcome, steps)
        reference = cone_optimum(Problem(session.cut.network, table, session.rules))
        if reference.burned_mw < 0.01:
            errors.append(float(np.abs(clearing.price / PER_MWH - reference.price).max()))
    return errors


def main(
    security: Annotated[bool, typer.Option("--security", help="Survive the outage of each line.")] = False,
    hours: int = 24,
) -> None:
    """Simulate the day."""
    warnings.simplefilter("ignore")
    keys: dict[str, Any] = {"security": "n-1"} if security else {}
    couplings = simulated(ga.Study(_CASE, hours=hours, losses=True, commitment=False, **keys))
    rounds = statistics.fmean(outcome.rounds for *_, outcome in couplings)
    errors = price_errors(couplings)
    of_prices = f"{max(errors):.4f} in {len(errors)} convex hours"
    conclude(
        [
            Criterion("LMPs are within 0.02 of the cone program's", max(errors) <= 0.02, of_prices),
            Criterion("at most 3.5 rounds on average", rounds <= 3.5, f"{rounds:.2f}"),
        ]
    )


if __name__ == "__main__":
    typer.run(main)
