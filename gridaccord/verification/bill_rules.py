"""Computes a resource's metered energy and the amount of its bill, by the rules in the documentation.

The verification compares the ledgers with these amounts. To keep that check independent, this module reuses none of the
validators' arithmetic. Its functions compute in fractions and round each amount once, half to even, like Python's
`round`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from math import floor

from coordinator.interval.conduct.suspects import Bearer, Substitute, SuspectRules

PRICES_PER_MICRO = 2**20
"""Chains store prices as integers, in steps of 2**-20 micro-units per MWh."""
_MOST_W = 2**40
_REGISTER = re.compile(r"(?P<resource>.+)\.(?P<direction>injected|withdrawn)(\.(?P<point>[^.]+))?")

Point = Mapping[str, int]
"""A metering point. It maps each device to a sign: 1 if the device counts injection, -1 if it counts withdrawal."""


def metering_points(registered_by: Mapping[str, str], owners: Mapping[str, str]) -> dict[str, list[Point]]:
    """Return the metering points of each resource. Only meters registered by the resource's owner are included."""
    found: dict[str, dict[str | None, dict[str, int]]] = {}
    for device, participant in registered_by.items():
        name = _REGISTER.fullmatch(device)
        if name and owners.get(name["resource"]) == participant:
            registers = found.setdefault(name["resource"], {}).setdefault(name["point"], {})
            registers[device] = 1 if name["direction"] == "injected" else -1
    return {resource: list(points.values()) for resource, points in found.items()}


@dataclass(frozen=True, slots=True)
class Street:
    """The readings of a feeder meter and of the households' meters behind it, in one interval.

    `feeder_wh` is the energy that the feeder meter shows. `shown_wh` has the energy that each household's meter shows.
    None means that there is no reading. `check_wh` has the energy that accredited check meters show.

    `missing` says how much energy each suspected meter hides, relative to its reading. For example, a meter that shows
    80 Wh instead of 100 Wh hides 20 Wh, so its entry is 20/80 = 1/4.

    `is_short` is true if validators have found that the households' total is too far below `feeder_wh`.
    """

    feeder_wh: int | None
    shown_wh: Mapping[str, int | None]
    check_wh: Mapping[str, int]
    missing: Mapping[str, Fraction]
    is_short: bool


def billed_wh(street: Street, rules: SuspectRules) -> dict[str, int | None]:
    """Return the energy to bill for each household meter in a street where meters may show too little."""
    billed = {meter: street.check_wh.get(meter, shown) for meter, shown in street.shown_wh.items()}
    suspects = [meter for meter in billed if meter in street.missing and meter not in street.check_wh]
    if rules.substitute is Substitute.SCHEDULE:
        billed |= dict.fromkeys(suspects)
    if street.feeder_wh is None:
        return billed
    known = {meter: shown for meter, shown in billed.items() if shown is not None}
    parts = {}
    if suspects and rules.substitute is Substitute.FEEDER:
        parts = {
            meter: known[meter] * street.missing[meter] + Fraction(1, 1000) for meter in suspects if meter in known
        }
    elif street.is_short and known == billed and rules.unaccounted is Bearer.EVERYONE:
        parts = {meter: Fraction(known[meter] + 1) for meter in known if meter not in street.check_wh}
    hidden_wh = floor(Fraction(street.feeder_wh * (1000 - rules.losses_per_mille), 1000)) - sum(known.values())
    if known != billed:
        hidden_wh = min(hidden_wh, floor(sum(known[meter] * street.missing[meter] for meter in parts)))
    shares = {meter: round(hidden_wh * part / sum(parts.values())) for meter, part in parts.items() if hidden_wh > 0}
    return billed | {meter: shown + shares.get(meter, 0) for meter, shown in known.items()}


def energy_wh(
    points_wh: Sequence[int | None],
    scheduled_w: int,
    duration_s: int,
    distrust_per_mille: int = 0,
    withdrawals_wh: Sequence[int] = (),
) -> int:
    """Return a resource's energy, given the energy at each metering point (None if the point lacks a reading).

    `withdrawals_wh` has the withdrawal of those points that lack only a reading of their injection.
    """
    if points_wh:
        scheduled_w -= floor(abs(scheduled_w) * Fraction(distrust_per_mille, 1000))
    most_wh, scheduled_wh = (Fraction(power_w * duration_s, 3600) for power_w in (_MOST_W, scheduled_w))
    known_wh = [point_wh for point_wh in points_wh if point_wh is not None and abs(point_wh) <= most_wh]
    halves_wh = [-one_wh for one_wh in withdrawals_wh if abs(one_wh) <= most_wh]
    if known_wh or halves_wh:
        silent_share = 1 - Fraction(len(known_wh) + (len(halves_wh) if scheduled_w < 0 else 0), len(points_wh))
        total_wh = sum(known_wh) + sum(halves_wh) + round(scheduled_wh * silent_share)
        if abs(total_wh) <= most_wh:
            return total_wh
    return round(scheduled_wh)


def credit_micro(scheduled_w: int, metered_wh: int, duration_s: int, lmp: int, spread: int) -> int:
    """Return the credit of a resource in micro-units.

    The resource pays `spread` for each MWh of deviation from its schedule. `lmp` and `spread` are in 2**-20 micro-units
    per MWh.
    """
    metered_mwh, scheduled_mwh = Fraction(metered_wh, 10**6), Fraction(scheduled_w * duration_s, 3600 * 10**6)
    return round((metered_mwh * lmp - abs(metered_mwh - scheduled_mwh) * spread) / PRICES_PER_MICRO)
