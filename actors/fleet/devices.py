"""The devices of a fleet: their names and keys, and the part of a resource's power that each device measures.

One meter measures the injection of a resource. A second meter measures its withdrawal. A load can instead consist of
many households, each with its own meter.

A household's share of the load changes in every interval (see `households`). Each household's energy is rounded to
whole watt-hours. The first household gets the rounding remainder, so that the readings add up to the load exactly.
As a cross-check, the grid's operator measures the whole load with a feeder meter.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from math import gcd

import numpy as np

from actors.fleet.households import Households
from actors.fleet.keys import Signers
from actors.fleet.plan import FleetPlan
from coordinator.consensus.signing import Ed25519Signer
from coordinator.escrow.protocol.netting import WATT_SECONDS_PER_WH
from coordinator.interval.conduct.meter_names import FEEDER, INJECTED, WITHDRAWN
from coordinator.interval.statements.topics import Interval
from topology.arrays import IntArray

_OPENING_RANGE_WH = 10**8
_CLOCK_RANGE_MS = 1000


@dataclass(frozen=True)
class Devices:
    """The meters of a fleet as arrays. Some arrays have an entry for each meter, others for each group of meters.

    A group consists of all meters that measure the same resource in the same direction. For each group,
    `meters_of_group` has the names of the meters, and `group_resource` has the index of the resource. `group_sign` is 1
    for injection or -1 for withdrawal. `first` is the index of the group's first device, and `households` has the
    profiles that divide the group's power among its meters.
    """

    names: tuple[str, ...]
    meters_of_group: tuple[Sequence[str], ...]
    group: IntArray
    group_resource: IntArray
    group_sign: IntArray
    first: IntArray
    households: tuple[Households, ...]
    opening_wh: IntArray
    clock_offset_ms: IntArray

    @property
    def count(self) -> int:
        return len(self.names)

    def power_w(self, resource_w: IntArray, interval: Interval) -> IntArray:
        """Return the power that each device measures, given each resource's injection. The result is never negative."""
        of_group = np.maximum(resource_w[self.group_resource] * self.group_sign, 0)
        quantum = WATT_SECONDS_PER_WH // gcd(WATT_SECONDS_PER_WH, interval.duration_s)
        low, high, total = self._shares(interval.start_s)
        whole, left = np.divmod((of_group // quantum)[self.group], total)
        quanta = whole * (high - low) + left * high // total - left * low // total
        power: IntArray = quanta * quantum
        power[self.first] += of_group % quantum
        return power

    def _shares(self, start_s: int) -> tuple[IntArray, IntArray, IntArray]:
        """Return arrays `low`, `high` and `total`. A device's share of its group's power is (high - low) / total."""
        nothing = np.zeros(0, dtype=np.int64)
        bounds = [np.cumsum([0, *group.weights(start_s)]) for group in self.households]
        low = np.concatenate([nothing, *(bound[:-1] for bound in bounds)])
        high = np.concatenate([nothing, *(bound[1:] for bound in bounds)])
        return low, high, np.array([bound[-1] for bound in bounds], dtype=np.int64)[self.group]


def devices_of(plan: FleetPlan) -> Devices:
    """Return the devices of a plan."""
    groups = list(_groups(plan))
    names = [name for _, _, meters in groups for name in meters]
    sizes = np.array([len(meters) for _, _, meters in groups], dtype=np.int64)
    draws = np.array([_draw(plan, name) for name in names], dtype=np.int64).reshape(-1, 2)
    return Devices(
        names=tuple(names),
        meters_of_group=tuple(meters for _, _, meters in groups),
        group=np.repeat(np.arange(len(groups)), sizes),
        group_resource=np.array([place for place, _, _ in groups], dtype=np.int64),
        group_sign=np.array([sign for _, sign, _ in groups], dtype=np.int64),
        first=np.cumsum(sizes) - sizes,
        households=tuple(Households.of(plan.draw, meters) for _, _, meters in groups),
        opening_wh=draws[:, 0],
        clock_offset_ms=draws[:, 1],
    )


def device_keys(plan: FleetPlan) -> list[tuple[str, bytes]]:
    """Return the name and public key of each device, for a genesis document."""
    return [(name, signer_of(plan, name).public_key) for _, _, meters in _groups(plan) for name in meters]


def signer_of(plan: FleetPlan, device: str) -> Ed25519Signer:
    """Return the key of a device.

    The key is derived from the plan's seed, so anyone who has the plan can sign for its devices.
    """
    return Ed25519Signer(_seed(plan, device))


def signers_of(plan: FleetPlan, devices: Sequence[str]) -> Signers:
    """Return the keys of many devices, as `signer_of` derives them."""
    return Signers(_seed(plan, device) for device in devices)


def _seed(plan: FleetPlan, device: str) -> bytes:
    return plan.draw("key", device, 32)


def _groups(plan: FleetPlan) -> Iterator[tuple[int, int, list[str]]]:
    """For each group, yield the resource's index, the sign and the meters' names.

    Metered tie-lines have groups too. Their indices follow those of the resources.
    """
    for place, entry in enumerate(plan.entries):
        if entry.injected:
            yield place, 1, [entry.name + INJECTED]
        if entry.withdrawn == 1:
            yield place, -1, [entry.name + WITHDRAWN]
        elif entry.withdrawn > 1:
            yield place, -1, [f"{entry.name}{WITHDRAWN}.{number:05}" for number in range(entry.withdrawn)]
        if entry.feeder:
            yield place, -1, [entry.name + FEEDER]
    for place, tie in enumerate(plan.ties, len(plan.entries)):
        into, out_of = tie.registers
        yield place, 1, [into]
        yield place, -1, [out_of]


def _draw(plan: FleetPlan, name: str) -> tuple[int, int]:
    """Return the initial register value of a device in Wh, and the error of its clock in ms."""
    drawn = plan.draw("opening", name, 16)
    register, clock = int.from_bytes(drawn[:8], "big"), int.from_bytes(drawn[8:], "big")
    return register % _OPENING_RANGE_WH, clock % (2 * _CLOCK_RANGE_MS) - _CLOCK_RANGE_MS
