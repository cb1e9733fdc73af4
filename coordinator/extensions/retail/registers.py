"""The registers of a meter besides its energy: their readings for the invoice, and those that divide the total."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping

import numpy as np

from coordinator.extensions.contracts.terms import PPM
from coordinator.extensions.retail.courses import SUBSTITUTE_REGISTER, UNKNOWN, Course
from coordinator.extensions.retail.profiles import Profile
from coordinator.extensions.retail.records import Register, meter_of_part
from coordinator.ledger.formats.records import DEVICE, Device
from coordinator.ledger.machine.view import View
from topology.arrays import BoolArray, IntArray

_ROUNDING_WH = 4000
"""Registers may be read in whole kWh, so their sum may miss the total by this much."""


def parts_by_owner(view: View) -> dict[tuple[str, str], list[str]]:
    """Return each `part_device`, by its meter and its owner."""
    devices = defaultdict[tuple[str, str], list[str]](list)
    for key, value in view.items(DEVICE):
        device = key[len(DEVICE) :].decode()
        if meter := meter_of_part(device):
            devices[meter, Device.owner_in(value)].append(device)
    return devices


def first_and_last(device: str, course: Course, from_s: int, until_s: int) -> Iterator[Register]:
    """Yield the readings around a period, for each meter that served in it. Interval values have none."""
    first = max(0, int(np.searchsorted(course["at_s"], from_s, "right")) - 1)
    marks = course[first : np.searchsorted(course["at_s"], until_s) + 1]
    is_read = (marks["before_wh"] != UNKNOWN) | (marks["after_wh"] != UNKNOWN)
    marks = marks[is_read & (marks["flags"] & SUBSTITUTE_REGISTER == 0)]
    is_break = np.r_[True, marks["before_wh"] != marks["after_wh"], True]
    near_breaks = marks[is_break[:-2] | is_break[1:-1] | is_break[2:]]
    runs: list[list[tuple[int, int]]] = [[]]
    for at_s, before_wh, after_wh in near_breaks[["at_s", "before_wh", "after_wh"]].tolist():
        if before_wh != UNKNOWN:
            runs[-1].append((at_s, before_wh))
        if after_wh != before_wh:
            runs.append([] if after_wh == UNKNOWN else [(at_s, after_wh)])
    return (Register(device, *run[0], *run[-1]) for run in runs if len(run) > 1)


def divided(
    energy_wh: IntArray, total: Profile, parts: Mapping[str, Profile], steps: BoolArray
) -> dict[str, IntArray] | None:
    """Divide energy in some steps among the registers of rates. Return None if these do not add up to the total.

    `energy_wh` is the total, or the part of it that is shared or not shared.
    """
    total_wh = int(total.energy_wh[steps].sum())
    counted_wh = sum(int(part.energy_wh[steps].sum()) for part in parts.values())
    if not counted_wh or not total_wh or abs(counted_wh - total_wh) > _ROUNDING_WH + total_wh // 100:
        return None
    wanted_wh = int(energy_wh[steps].sum())
    of_total_ppm = np.where(
        total.energy_wh, energy_wh * PPM // np.maximum(total.energy_wh, 1), wanted_wh * PPM // total_wh
    )
    weights = np.array([part.energy_wh * steps * np.maximum(of_total_ppm, 1) for part in parts.values()])
    running = weights.astype(object).cumsum()
    shares_wh = np.diff((running * wanted_wh // running[-1]).astype(np.int64), prepend=0)
    return dict(zip(parts, shares_wh.reshape(weights.shape), strict=True))


def within(part_wh: IntArray, total_wh: IntArray) -> IntArray:
    """Limit a part to its total in each step. Any excess moves to later steps, as a part may be read less often."""
    unused_wh = np.minimum.accumulate(np.minimum(np.cumsum(part_wh - total_wh), 0))
    return total_wh + np.diff(unused_wh, prepend=0)
