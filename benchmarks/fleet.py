"""Measure how many devices a fleet operates per second, and compare it with bare signing.

    python -m benchmarks.fleet [--quick] [--json FILE]

The devices are households at twenty buses and a battery, split into shards that fit a batch of readings, all in one
process. Operating includes physics, registers, and one signed column per device and interval. After every interval, the
same keys sign as many messages of the same length, because the speed of a shared machine drifts. Seconds are processor
seconds, medians over the intervals. Memory is the growth of the process's peak.
"""

from __future__ import annotations

import resource
import statistics
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from typing import Annotated

import typer

from actors.fleet.devices import signer_of
from actors.fleet.fleet import Fleet
from actors.fleet.plan import FleetPlan, Limits, PlannedResource, PlannedStore, shards
from benchmarks.cases import Column, Criterion, JsonOption, Row, RowFile, conclude, print_table, progress
from coordinator.consensus.signing import Ed25519Signer
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.meter_batch import BATCH_COLUMNS_MAX
from coordinator.ledger.machine.genesis import Genesis

QuickOption = Annotated[bool, typer.Option("--quick", help="Leave out 100,000 devices; takes less than a minute.")]
_INTERVALS = 6
_BUSES = 20
_MESSAGE = bytes(52 + 44 + 16)
"""As long as the envelope's head plus a column with one reading of a device with a name of 24 letters."""
_SHARE_LEAST = 0.6
_GROWTH_LIMIT = 1.2


@dataclass(frozen=True)
class FleetRow:
    """The result for one number of devices. `make_s` and `operate_s` are processor seconds.

    `signing` is the share of bare signing in `operate_s`.
    """

    devices: int
    make_s: float
    operate_s: float
    devices_per_s: float
    signatures_per_s: float
    signing: float
    kb_per_device: float


def plan_of(devices: int) -> FleetPlan:
    """Return a plan with this number of devices; two of them belong to a battery."""
    intervals = tuple(Interval(3600 * (number + 1), 3600) for number in range(_INTERVALS))
    households = [(devices - 2) // _BUSES + (bus < (devices - 2) % _BUSES) for bus in range(_BUSES)]
    loads = tuple(
        PlannedResource(f"load-{bus:03}", (Curve(-100_000_000, ()),) * _INTERVALS, False, count)
        for bus, count in enumerate(households)
    )
    battery = PlannedStore("battery", (Limits(10**8, 10**8),), 4 * 10**8, 10**8)
    return FleetPlan("1", "alpha", 1, intervals, loads, (battery,), {battery.name: (30 * 10**6,) * _INTERVALS})


_GENESIS = Genesis(
    b"{}", {"name": "1", "epoch_length": 1_000, "validators": [{"name": "alpha", "public_key": "00" * 32}]}
)
"""Devices that obey no instruction need only a chain's id."""


def measure(devices: int) -> FleetRow:
    """Create a fleet and run it through its intervals."""
    plan, genesis, before_kb = plan_of(devices), _GENESIS, peak_kb()
    parts = shards(plan, -(-devices // BATCH_COLUMNS_MAX))
    fleets: list[Fleet] = []
    make_s = processor_s(lambda: fleets.extend(Fleet.make(part, genesis) for part in parts))
    operate_s = [processor_s(partial(operate, fleets, at)) for at in plan.intervals[:2]]
    grown_kb = peak_kb() - before_kb
    keys = [signer_of(plan, f"{load.name}.withdrawn.{n:05}") for load in plan.resources for n in range(load.withdrawn)]
    signing_s = []
    for interval in plan.intervals[2:]:
        operate_s.append(processor_s(partial(operate, fleets, interval)))
        signing_s.append(processor_s(lambda: sign(keys)) * devices / len(keys))
    operate_median, signing_median = statistics.median(operate_s[2:]), statistics.median(signing_s)
    return FleetRow(
        devices,
        make_s,
        operate_median,
        devices / operate_median,
        devices / signing_median,
        signing_median / operate_median,
        grown_kb / devices,
    )


def operate(fleets: Sequence[Fleet], interval: Interval) -> None:
    """Operate all devices for one interval."""
    for fleet in fleets:
        fleet.offers(interval)
        fleet.operate(interval)


def sign(keys: Sequence[Ed25519Signer]) -> None:
    """Sign one message with each key."""
    for key in keys:
        key.sign(_MESSAGE)


def processor_s(call: Callable[[], None]) -> float:
    """Return the processor seconds of a call."""
    started = time.process_time()
    call()
    return time.process_time() - started


def peak_kb() -> float:
    """Return the largest resident set that this process has had."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / (1e3 if sys.platform == "darwin" else 1)


def main(quick: QuickOption = False, json_file: JsonOption = None) -> None:
    """Compare the speed of fleets with bare signing."""
    log = RowFile(("devices",), json_file, None)
    for devices in (1_000, 10_000) if quick else (1_000, 10_000, 100_000):
        row = measure(devices)
        progress(f"{devices:,} devices: {row.devices_per_s:,.0f} per second")
        log.add(asdict(row))
    columns = (
        Column("devices", "devices", ",.0f"),
        Column("make s", "make_s", ".2f"),
        Column("operate s", "operate_s", ".2f"),
        Column("devices/s", "devices_per_s", ",.0f"),
        Column("signatures/s", "signatures_per_s", ",.0f"),
        Column("signing", "signing", ".0%"),
        Column("kB/device", "kb_per_device", ".1f"),
    )
    print_table("Fleet: one interval in one process on one core", columns, log.rows)
    conclude(_criteria(log.rows))


def _criteria(rows: Sequence[Row]) -> list[Criterion]:
    share = float(str(rows[-1]["signing"]))
    rates = [float(str(row["devices_per_s"])) for row in rows]
    growth = max(rates) / min(rates)
    return [
        Criterion("signing takes most of the time", share >= _SHARE_LEAST, f"{share:.0%}; at least {_SHARE_LEAST:.0%}"),
        Criterion("time per device does not grow", growth <= _GROWTH_LIMIT, f"x {growth:.2f}; limit x {_GROWTH_LIMIT}"),
    ]


if __name__ == "__main__":
    typer.run(main)
