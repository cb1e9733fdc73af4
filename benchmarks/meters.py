"""How many slow meters does the comparison with feeder meters find, and how many honest ones does it accuse?

Each bus has 60 households with demands of their own. Their meters have the errors of class 1, the feeder meter those of
class 0.5. The cables lose 0.5 to 4 % of the energy, by an AC power flow. `docs/measurements.md` has the
results.
"""

from __future__ import annotations

import time
from dataclasses import dataclass
from itertools import product
from typing import Annotated

import numpy as np
import typer
from scipy.stats import beta

from benchmarks.ac_flows import feeder_wh
from coordinator.interval.metering.slow_meters import BusReadings, Tolerances, find_slow_meters
from topology.arrays import BoolArray, FloatArray

HOUSEHOLDS = 60
TOLERANCES = Tolerances(losses=0.025)
_DAY_H, _SPREAD = 24, 0.6
_MEAN_WH = 500.0
_CONFIDENCE = 0.95
HOUSEHOLD_CLASS, FEEDER_CLASS, _CHANCE, LOSSES = 0.01, 0.005, 0.002, (0.005, 0.04)


@dataclass(frozen=True, slots=True)
class Variant:
    """The lies to find: a share of the meters shows `factor` of the energy, for a number of days.

    One household of each bus lacks the share `gaps` of its readings. If `gaps` is below 1, it is the first thief.
    """

    share: float
    factor: float
    days: int
    gaps: float = 0.0


VARIANTS = (
    *(Variant(0.01, factor, days) for factor, days in product((0.5, 0.7, 0.8, 0.9), (3, 7, 14))),
    *(Variant(share, factor, 7) for share, factor in product((0.001, 0.1), (0.5, 0.9))),
    *(Variant(0.01, 0.5, 7, gaps) for gaps in (0.1, 0.5, 1.0)),
)


@dataclass(frozen=True, slots=True)
class Score:
    """Numbers of meters. `accused` are honest."""

    slow: int = 0
    found: int = 0
    honest: int = 0
    accused: int = 0

    def __add__(self, other: Score) -> Score:
        return Score(
            self.slow + other.slow,
            self.found + other.found,
            self.honest + other.honest,
            self.accused + other.accused,
        )


def demand_wh(chance: np.random.Generator, days: int) -> FloatArray:
    """Return the hourly demand of the households at a bus: a row for each hour, a column for each household."""
    hours = np.arange(_DAY_H * days)[:, np.newaxis] + chance.normal(0, 1.5, HOUSEHOLDS)
    morning, evening = (
        np.exp(-(((hours - peak + 12) % _DAY_H - 12) ** 2) / width) for peak, width in ((8, 8), (19, 18))
    )
    size = _MEAN_WH * chance.lognormal(0, 0.5, HOUSEHOLDS)
    demand: FloatArray = size * (0.5 + 0.5 * morning + evening) * chance.lognormal(0, _SPREAD, hours.shape)
    return demand


def measured(chance: np.random.Generator, slow: BoolArray, variant: Variant) -> BusReadings:
    """Return the readings at a bus with these slow meters."""
    true_wh = demand_wh(chance, variant.days)
    total_wh = feeder_wh(true_wh, chance.uniform(*LOSSES))
    gain = 1 + chance.uniform(-FEEDER_CLASS, FEEDER_CLASS) + chance.normal(0, _CHANCE, len(total_wh))
    shown = np.where(slow, variant.factor, 1) * (1 + chance.uniform(-HOUSEHOLD_CLASS, HOUSEHOLD_CLASS, HOUSEHOLDS))
    registers_wh = np.floor(np.cumsum(true_wh * shown, axis=0))
    shown_wh = np.diff(registers_wh, axis=0, prepend=0)
    if variant.gaps:
        silent = slow.argmax() if variant.gaps < 1 else slow.argmin()
        shown_wh[chance.random(len(shown_wh)) < variant.gaps, silent] = np.nan
    return BusReadings(total_wh * gain, shown_wh)


def judged(readings: BusReadings, slow: BoolArray, tolerances: Tolerances) -> Score:
    """Return the result for one bus."""
    named = np.zeros(len(slow), dtype=np.bool_)
    named[[one.number for one in find_slow_meters(readings, tolerances) if one.number is not None]] = True
    return Score(*(int(np.count_nonzero(one)) for one in (slow, slow & named, ~slow, named & ~slow)))


def score(variant: Variant, buses: int, seed: int) -> Score:
    """Return the result for a number of buses."""
    chance, total = np.random.default_rng(seed), Score()
    for _ in range(buses):
        slow = chance.random(HOUSEHOLDS) < variant.share
        total += judged(measured(chance, slow, variant), slow, TOLERANCES)
    return total


def upper_bound(accused: int, honest: int) -> float:
    """Return the largest rate of false accusations that fits these numbers, with 95 % confidence."""
    return float(beta.ppf(_CONFIDENCE, accused + 1, honest - accused))


def main(
    buses: Annotated[int, typer.Option(help="Number of buses for each variant.")] = 500,
    seed: Annotated[int, typer.Option(help="Seed of the first variant. The next ones follow.")] = 1,
) -> None:
    """Print the share of slow meters that are found, and the share of honest ones that are accused."""
    started, total = time.process_time(), Score()
    print("| Slow meters | They show | Days | Gaps | Seed | Found | Honest meters accused |")
    print("|---|---|---|---|---|---|---|")
    for number, one in enumerate(VARIANTS, seed):
        result = score(one, buses, number)
        total += result
        found = f"{result.found / max(1, result.slow):.1%} of {result.slow}"
        accused = f"{result.accused} of {result.honest:,}"
        lies = f"{one.share:.1%} | {one.factor:.0%} | {one.days} | {one.gaps:.0%}"
        print(f"| {lies} | {number} | {found} | {accused} |", flush=True)
    bound = upper_bound(total.accused, total.honest)
    print(f"{total.accused} of {total.honest:,} honest meters accused: at most 1 in {1 / bound:,.0f} (95 % confidence)")
    print(f"{time.process_time() - started:.0f} s of CPU")


if __name__ == "__main__":
    typer.run(main)
