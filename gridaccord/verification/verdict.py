"""The results of a verification. Each check records its number of conditions, its worst deviation and its failures."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime

from actors.fleet.storage import UNITS_PER_WH
from coordinator.consensus.validators import max_faulty
from coordinator.interval.statements.topics import Interval
from coordinator.scheduling.model import State, Unit, UnitPlan
from gridaccord.audit.joint_optimum import JointOptimum
from gridaccord.results.tables import Row


@dataclass(frozen=True, slots=True)
class Failure:
    """A condition that does not hold. Fields that do not apply are empty, or None for `interval`."""

    check: str
    interval: Interval | None
    region: str
    element: str
    problem: str

    def __str__(self) -> str:
        start = "" if self.interval is None else datetime.fromtimestamp(self.interval.start_s, UTC).isoformat()
        place = [start, f"region {self.region}" if self.region else "", self.element]
        return f"{self.check}: {', '.join(part for part in place if part)}: {self.problem}"


@dataclass(slots=True)
class Check:
    """A check with its results. Deviations are in `unit` and never negative."""

    name: str
    tolerance: float
    unit: str
    checked: int = 0
    worst: float = 0.0
    failures: list[Failure] = field(default_factory=list)

    def add(self, other: Check) -> None:
        """Add the results of the same check for other conditions."""
        self.checked += other.checked
        self.worst = max(self.worst, other.worst)
        self.failures += other.failures

    def add_deviation(
        self, deviation: float, interval: Interval | None, region: str, element: str, tolerance: float | None = None
    ) -> None:
        """Add a deviation to the results. If `tolerance` is given, it replaces the check's own tolerance."""
        self.checked += 1
        self.worst = max(self.worst, deviation)
        accepted = self.tolerance if tolerance is None else tolerance
        # Written this way, the condition fails for NaN.
        if not deviation <= accepted:
            problem = f"off by {deviation:.9g} {self.unit}; at most {accepted:.9g} is accepted"
            self.failures.append(Failure(self.name, interval, region, element, problem))

    def add_condition(
        self, condition: bool, interval: Interval | None, region: str, element: str, problem: str
    ) -> None:
        """Add a condition to the results. `problem` describes the failure if the condition does not hold."""
        self.checked += 1
        if not condition:
            self.failures.append(Failure(self.name, interval, region, element, problem))


@dataclass(frozen=True, slots=True)
class ChainProof:
    """The result of auditing one organization's ledger of a chain.

    `common_height` is the last height that all copies have reached. `agreeing` lists the organizations whose copy
    matches the audited one, as far as both go. `validators` counts those of the last epoch, if the audit proves it.
    """

    chain: str
    role: str
    chain_id: str
    organization: str
    height: int
    tip: str
    finding: str
    blocks: int
    transactions: int
    certificates: int
    readings: int
    agreeing: tuple[str, ...]
    common_height: int
    validators: int | None = None
    convicted: tuple[str, ...] = ()
    """The organizations whose contradicting votes the chain has recorded."""


@dataclass(frozen=True, slots=True)
class StoreEdges:
    """The levels of a store before and after a part of a run, in thousandths of a watt-second."""

    first_level: int
    last_level: int
    rounding_wh: float

    def excess_wh(self, next_level: int) -> float:
        """Return by how much more than rounding the next part's first level misses the last level."""
        return max(abs(next_level - self.last_level) / UNITS_PER_WH - self.rounding_wh, 0.0)


@dataclass(frozen=True, slots=True)
class UnitEdges:
    """The model and the plan of a unit on a part's first day, its first scheduled power, and its last state."""

    model: Unit
    plan: UnitPlan
    first_w: int | None
    last: State


@dataclass(frozen=True, slots=True)
class Edges:
    """How a part of a run begins and ends. `config_hash` identifies its scenario."""

    config_hash: str
    first: Interval
    last: Interval
    stores: dict[str, StoreEdges]
    units: dict[str, UnitEdges]


@dataclass(frozen=True, slots=True)
class Verification:
    """The results of all checks."""

    checks: tuple[Check, ...]
    chains: tuple[ChainProof, ...]
    unchecked: tuple[str, ...] = ()
    """The things that could not be checked, such as a ledger that is missing. They are no failures."""
    outages: tuple[Row, ...] = ()
    """The rows of the table `outages`, which take the same central programs as the checks."""
    limits: tuple[Row, ...] = ()
    unseen: tuple[str, ...] = ()
    """The regions whose ledgers were not there."""
    is_apart: bool = False
    """True if each region was checked against the hub's agreements only, and not on one grid with the others."""
    joint_optimum: JointOptimum | None = None
    """What the ledgers of the hubs prove by themselves."""
    on_trust: str = ""
    """A sentence about the files that the checks have used, although no ledger vouches for them."""
    member_proof: JointOptimum | None = None
    """What the hubs in the folder of one member prove, if these were audited together with the other copies."""
    edges: Edges | None = None
    """Only a part of a run has them."""

    @property
    def failures(self) -> Iterator[Failure]:
        """All failures, check by check."""
        return (failure for check in self.checks for failure in check.failures)

    @property
    def passed(self) -> bool:
        """True if no check has failed and at least one chain was audited."""
        return bool(self.chains) and not any(check.failures for check in self.checks)

    @property
    def tolerated_faults(self) -> int | None:
        """The number of faulty validators that every chain tolerates, or None if no audit has counted them."""
        return min((max_faulty(chain.validators) for chain in self.chains if chain.validators), default=None)

    @property
    def trust(self) -> str:
        """A sentence if the chains tolerate no faulty validator, or else an empty string."""
        if self.tolerated_faults != 0:
            return ""
        fewest = min(chain.validators for chain in self.chains if chain.validators)
        validators = "one validator" if fewest == 1 else f"{fewest} validators"
        return f"a chain with {validators} tolerates no fault; four validators tolerate one"

    def check(self, name: str) -> Check:
        """Return the check with this name."""
        return next(check for check in self.checks if check.name == name)
