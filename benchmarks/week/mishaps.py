"""Draws the things that go wrong in a week."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import StrEnum
from random import Random

from examples.unattended.files import ORGANIZATIONS, REGIONS, iso_time
from examples.unattended.physics import DAY_S, HARBOUR, HOUR_S, SQUARE

OPENS_S = 1_748_822_400
"""Monday, 2 June 2025. Each seed has the weather of another week from then on."""
GATE_CLOSURE_S = 20
"""As in the founding guide. Chains make a block for each second that they wait, so more would cost much CPU time."""
_LARGEST_DEVIATION = 0.2
_RECOVERY_S = 300
_DAILY_IMPORTS_EUR = 1500
"""The town imports for about this much."""


class Trouble(StrEnum):
    NODE_STOPPED = "node stopped"
    NODE_KILLED = "node killed"
    GATEWAY_STOPPED = "gateway stopped"
    GATEWAY_KILLED = "gateway killed"
    COMPUTER_OFF = "node and gateway killed"
    PARTITION = "partition"
    FORECAST_ENDED = "forecast ended"
    ENGINE_FAILED = "engine failed"
    DISK_LOST = "disk lost"
    RECOVERY_ABANDONED = "recovery abandoned"


_VICTIMS = {
    Trouble.NODE_STOPPED: ORGANIZATIONS,
    Trouble.FORECAST_ENDED: ("town", "coast"),
    Trouble.ENGINE_FAILED: ("town",),
}


@dataclass(frozen=True, slots=True)
class Mishap:
    """A trouble of one organization. If it begins at a gate, it waits for `after_blocks` blocks of the clearing.

    A partition `splits_hub` if the exchange is cut off with the organization, so that the others lose the hub.
    A lost disk has its last backup from `backup_s`.
    """

    trouble: Trouble
    organization: str
    from_s: int
    until_s: int
    after_blocks: int = 0
    splits_hub: bool = False
    backup_s: int | None = None

    def __str__(self) -> str:
        victims = f"{self.organization} and exchange" if self.splits_hub else self.organization
        return f"{victims}: {self.trouble} from {iso_time(self.from_s)} to {iso_time(self.until_s)}"


@dataclass(frozen=True, slots=True)
class Week:
    """The starts of the intervals, and the mishaps. With low collateral, the town may owe only `town_limit_eur`."""

    seed: int
    starts_s: range
    mishaps: tuple[Mishap, ...] = ()
    town_limit_eur: int | None = None
    hub_validators: tuple[str, ...] = ORGANIZATIONS
    load_factors: dict[int, dict[str, float]] = field(default_factory=dict)
    """The multiple of its forecast that each load draws, by the start of the interval. Deviations are no mishaps."""

    @property
    def is_calm(self) -> bool:
        return not self.mishaps and self.town_limit_eur is None and not self.load_factors


def calm_week(seed: int, days: int, interval_h: int) -> Week:
    opens_s = OPENS_S + seed * 7 * DAY_S
    return Week(seed, range(opens_s, opens_s + days * DAY_S, interval_h * HOUR_S))


def deviating_week(seed: int, days: int, interval_h: int) -> Week:
    """Draw the deviations of both loads from their forecasts, in each interval."""
    chance = Random(f"deviations {seed}")
    week = calm_week(seed, days, interval_h)
    factors = {
        start_s: {load: 1 + chance.uniform(-1, 1) * _LARGEST_DEVIATION for load in (SQUARE, HARBOUR)}
        for start_s in week.starts_s
    }
    return replace(week, load_factors=factors)


def bad_week(seed: int, days: int, interval_h: int) -> Week:
    """Draw deviations, each trouble once, and low collateral. Only the troubles of different organizations can overlap.

    The abandoned recovery comes last, because the hub tolerates no further fault for the rest of its epoch.
    """
    chance = Random(seed)
    week = deviating_week(seed, days, interval_h)
    starts_s = week.starts_s
    limit_eur = round(days * _DAILY_IMPORTS_EUR * chance.uniform(0.8, 1.4))
    abandoned_s = starts_s[-2] + chance.randrange(600, starts_s.step - 600)
    abandoned = Mishap(Trouble.RECOVERY_ABANDONED, chance.choice(ORGANIZATIONS), abandoned_s, abandoned_s + _RECOVERY_S)
    for _ in range(100_000):
        mishaps = [_draw(trouble, starts_s, chance) for trouble in Trouble if trouble is not abandoned.trouble]
        mishaps.sort(key=lambda mishap: mishap.from_s)
        if not any(
            earlier.organization == later.organization and later.from_s <= earlier.until_s
            for place, later in enumerate(mishaps)
            for earlier in mishaps[:place]
        ):
            return replace(week, mishaps=(*mishaps, abandoned), town_limit_eur=limit_eur)
    raise ValueError("the mishaps do not fit; give more days or shorter intervals")


def _draw(trouble: Trouble, starts_s: range, chance: Random) -> Mishap:
    """Draw a mishap that lasts over at least one whole gate, and ends before the last two intervals."""
    organization = chance.choice(_VICTIMS.get(trouble, REGIONS))
    gates = chance.randint(1, max(1, len(starts_s) // 10))
    start_s = chance.choice(starts_s[1 : -gates - 2])
    within_s = range(60, starts_s.step - 600)
    until_s = start_s + gates * starts_s.step + chance.choice(within_s)
    splits_hub = trouble is Trouble.PARTITION and chance.random() < 0.5
    backup_s = None
    if trouble is Trouble.DISK_LOST:
        backup_s = chance.choice(range(starts_s.start, start_s, starts_s.step)) + chance.choice(within_s)
    mishap = Mishap(trouble, organization, start_s, until_s, splits_hub=splits_hub, backup_s=backup_s)
    if chance.random() < 0.5:
        return replace(mishap, from_s=start_s - GATE_CLOSURE_S, after_blocks=chance.randrange(30))
    return replace(mishap, from_s=start_s + chance.choice(within_s))
