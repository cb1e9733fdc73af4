"""Folders of runs, made without processes: ledgers of a hub and three regions of RTS-GMLC, and files of the grid."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import Terms
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.metering.energy import metered, meters
from coordinator.interval.statements.schedules import Bill, Metered
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.formats.column import Column, sign_column
from coordinator.ledger.formats.envelope import Holder, KeyClaim, prove_possession
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.storage.store import Store
from coordinator.market.coupling.region import RegionAgent
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.interval_support import HUB_NUMBERS, RULES, IntervalNet
from tests.coordinator.interval.test_intervals import DAY, Hour, offer_all, rts_day
from tests.coordinator.ledger.support import codes
from tests.support.shortcuts import shortcuts
from topology.case_files import read_case
from topology.region_files import encode_interconnection, encode_region

ORGANIZATIONS = ("alpha", "beta")
LOAD, ENERGY_WH = "load-101", 40_000_000
METER = f"{LOAD}.withdrawn"
TIE_METERS = {
    "tolerance_wh": 1000,
    "disagreement": "mean",
    "unbilled_per_mille": 80,
    "patience_s": 8,
    "collateral": 10**9,
}
TARIFF = Terms(
    "tariff", "alice", "bob", (LOAD,), 0, 2**32, "billed + (withdrawn_wh * (hour % 2 + 3) + month_withdrawn_wh) / 1000",
    covers_ppm=900_000,
)  # fmt: skip
UNPAID = Terms("unpaid fee", "carol", "bob", ("load-301",), 0, 2**32, "1")
EVENT = Terms(
    "evening", "bob", "alice", ("load-301",), 2**32, 2**32 + 7200, TEMPLATES["demand_response"].formula,
    (("premium", 10**8), ("wanted_w", 2000)), baseline_days=1,
)  # fmt: skip
CARRIED_WH = 50_000_000
"""Energy that meters show for every tie-line in every interval, from its from-end."""


_BLOCKS_OF_MONEY = 18
"""Blocks that settle an interval's nettings."""


@dataclass
class RunMaker:
    """Runs hours of a market in memory, and writes the folder of the run."""

    net: IntervalNet
    day: list[Hour]
    batches: dict[int, dict[int, MeterBatch]]
    """Readings of the first region, by height and place."""
    events: list[dict[str, object]] = field(default_factory=list)
    """The run's events so far."""
    silent: str = ""
    """The region that is silent now, if there is one."""

    @staticmethod
    def of(hours: int, fallback: str = "zero_exchange", *, secure: bool = False) -> RunMaker:
        cut, day = rts_day(hours, secure=secure)
        resources = [{name: bus for name, (bus, _) in region.items()} for region in day[0][1]]
        net = IntervalNet(
            cut,
            resources,
            day[0][0].start_s,
            dict(HUB_NUMBERS),
            real=True,
            computes_once=True,
            parameters={"late_limit_s": str(10**9)},
            fallback=fallback,
            tie_meters=TIE_METERS,
            kinds=_kinds(),
            contracts=(TARIFF, UNPAID, EVENT),
        )
        net.tie_rows = lambda number, _: _carried(net, number)
        return RunMaker(net, day, {})

    def couple(self, hour: int, without: int | None = None) -> None:
        """Run an interval with schedules, nettings and first bills. The region `without` is silent."""
        offer_all(self.net, self.day[hour])
        self.net.unrelayed = set() if without is None else {without}
        interval = self.day[hour][0]
        self._open(hour, interval, without)
        self.net.run(interval)
        self.net.unrelayed = set()
        for _ in range(_BLOCKS_OF_MONEY):
            self.net.step()
        for number in range(len(self.net.regions)):
            self.bill(number, interval, 1)

    def _open(self, hour: int, interval: Interval, without: int | None) -> None:
        start = datetime.fromtimestamp(interval.start_s, UTC).isoformat()
        common = {"at": f"2030-03-17T18:0{hour}:00+00:00", "elapsed_s": 60.0 * hour, "number": hour}
        names = self.net.cut.interconnection.region_names
        before, self.silent = self.silent, "" if without is None else names[without]
        silent = [self.silent] if self.silent else []
        self.events.append({**common, "kind": "interval_opened", "interval": start, "silent": silent})
        for kind, target in (("recovered", before), ("fault", self.silent)):
            if target and before != self.silent:
                self.events.append({**common, "kind": kind, "fault": "silent", "target": target})

    def bill(self, number: int, interval: Interval, version: int, only: Sequence[str] = ()) -> None:
        """Add a bill of an interval. Schedules replace all readings, but `only` gives resources with a real one."""
        region = self.net.regions[number]
        books = RegionIntervals.of(region.state.view)
        rows = metered({}, meters(region.state.view), interval, books.positions(interval))
        if only:
            rows = [type(row)(row.resource, -ENERGY_WH) for row in rows if row.resource in only]
        message = Bill(region.state.header.height, tuple(rows)).encode()
        bill = region.statement(Topic(interval, Step.METERED, 0, version), message)
        assert codes(region.grow([("v0", bill)]).applied) == [""]

    def read_late(self, hour: int) -> None:
        """Register the meter of a load in the first region, and read it for one hour."""
        region, interval = self.net.regions[0], self.day[hour][0]
        claim = KeyClaim(Holder.DEVICE, METER, "alice", "alice")
        possession = prove_possession(region.signer(METER), region.chain_id, claim)
        device = pb.NewDevice(
            device=METER, account="alice", public_key=region.signer(METER).public_key, possession=possession
        )
        assert codes(region.grow([("alice", ("register_device", device.SerializeToString()))]).applied) == [""]
        length = interval.duration_s
        column = Column(
            METER,
            interval.start_s - length,
            length,
            0,
            (interval.start_s * 1000, interval.end_s * 1000),
            (1, 1 + ENERGY_WH),
        )
        batch = MeterBatch(bytes(16), (sign_column(region.signer(METER), region.chain_id, column),))
        done = region.grow([("alice", ("readings", batch.commitment.SerializeToString()))])
        assert codes(done.applied) == [""], done.applied.receipts
        self.batches[region.state.header.height] = {0: batch}
        self.bill(0, interval, 2, [LOAD])

    def write(self, run: Path) -> Path:
        """Write the folder of the run and return its path."""
        names = self.net.cut.interconnection.region_names
        for organization in ORGANIZATIONS:
            chains = run / "consortium" / organization / "chains"
            hub = chains / "center"
            _write_ledger(hub, self.net.hub, {})
            (hub / "interconnection.json").write_bytes(encode_interconnection(self.net.cut.interconnection))
            (hub / "equivalents").mkdir()
            pairs = zip(self.net.cut.regions, self.net.secrets, strict=True)
            for number, (grid, secret) in enumerate(pairs):
                data = RegionAgent(grid, RULES, secret).boundary_equivalent()
                (hub / "equivalents" / f"{number}.bin").write_bytes(data)
                batches = self.batches if number == 0 else {}
                _write_ledger(chains / names[number], self.net.regions[number], batches)
                (chains / names[number] / "grid.json").write_bytes(encode_region(grid))
        write_events(run, self.events)
        return run


def _kinds() -> dict[str, str]:
    """Return the kind of each resource of the day, as the case gives it."""
    grid = read_case(DAY).grid
    return {f"unit-{unit.id}": unit.kind for unit in grid.resources} | {f"load-{bus.id}": "load" for bus in grid.buses}


def _carried(net: IntervalNet, number: int) -> tuple[Metered, ...]:
    """Return the readings at a region's ends of tie-lines: energy into its grid."""
    ends = {name: (near, far) for name, near, far in net.tie_ends() if number in (near, far)}
    rows = [Metered(name, -CARRIED_WH if near == number else CARRIED_WH) for name, (near, _) in ends.items()]
    return tuple(sorted(rows, key=lambda row: row.resource.encode()))


def _write_ledger(folder: Path, chain: IntervalChain, batches: dict[int, dict[int, MeterBatch]]) -> None:
    folder.mkdir(parents=True)
    with shortcuts(), Store.create(folder / "ledger.sqlite", chain.genesis, chain.machine) as store:
        for finalized in chain.blocks:
            height = finalized.block.header.height
            store.commit(
                [type(finalized)(finalized.block, finalized.applied, finalized.certificate, batches.get(height, {}))]
            )


def write_events(run: Path, events: Sequence[dict[str, object]]) -> None:
    """Write events.jsonl."""
    text = "".join(json.dumps(event) + "\n" for event in events)
    (run / "events.jsonl").write_text(text, encoding="utf-8")
