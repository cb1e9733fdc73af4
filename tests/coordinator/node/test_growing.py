"""Members found a market from their own parts. A region joins, one leaves, a line is rebuilt, and disks are lost."""

import json
import time

import pandas as pd
import pytest

from benchmarks.processes import SERVE
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.accounts import balance
from gridaccord.audit.run_ledgers import read_ledger
from gridaccord.results.run_grid import open_run
from tests.coordinator.node.setup.three_regions import (
    ALL_OWNERS,
    ALL_SEATS,
    BALANCES,
    MEMBERS,
    NEWCOMER,
    Founding,
    interval,
    leaks,
    prices_in,
    whole_grid,
    with_east,
    without,
)
from tests.gridaccord.backup.test_recovery import agree, lose_disk
from tests.gridaccord.pilot import succeed
from tests.support.simulation import launch, simulated

WITHIN_S = 90


class Nodes:
    def __init__(self, folder):
        self.folder = folder
        self.processes = {}

    def start(self, name):
        self.stop(name)
        self.processes[name] = launch((*SERVE, str(self.folder / name)), self.folder / f"{name}.log")

    def stop(self, name):
        if process := self.processes.pop(name, None):
            process.kill()
            process.wait()

    def until(self, find):
        deadline_s = time.monotonic() + WITHIN_S
        while not (found := find()):
            for name, process in self.processes.items():
                assert process.poll() is None, (self.folder / f"{name}.log").read_text()[-3000:]
            assert time.monotonic() < deadline_s, f"see the logs in {self.folder}"
            time.sleep(0.2)
        return found

    def ledger(self, chain):
        return self.folder / ALL_OWNERS.get(chain, "alpha") / "chains" / chain / "ledger.sqlite"

    @property
    def hub(self):
        return HubIntervals.of(read_ledger(self.ledger("hub")))

    def ready(self, *names):
        for name in names:
            succeed("status", self.folder / name, "--wait")

    def trade(self, files, hour):
        """Run an hour with the regions of these files. Its prices must be those of their joined grid."""
        for region in files.regions:
            home = self.folder / ALL_OWNERS[region]
            succeed("submit", home, "interval_offers", files.offers(region, hour), "--chain", region)
            succeed("submit", home, "interval_target", json.dumps(interval(hour)), "--chain", region)
        prices = {}
        for region in files.regions:
            prices |= self.until(lambda region=region: prices_in(self.ledger(region), hour))
        assert prices == pytest.approx(files.joined_prices(), abs=1e-3)
        self.until(lambda: self.hub.last and self.hub.last.start_s == interval(hour)["start_s"])
        assert (self.hub.ended.coupled, self.hub.absent) == (True, ())


@pytest.fixture
def nodes(tmp_path):
    with simulated():
        yield Nodes(tmp_path)


@pytest.mark.heavy
def test_a_market_grows_shrinks_and_loses_two_disks_but_no_interval(nodes, tmp_path):
    first = Founding(tmp_path).prepare_all()
    for name in MEMBERS:
        first.fingerprint(name)
        nodes.start(name)
    nodes.ready(*MEMBERS)
    nodes.trade(first, 0)
    succeed("prove", tmp_path / "alpha", "account", "alpha", "EUR", "--chain", "north", "-o", tmp_path / "proof.json")
    succeed("backup", tmp_path / "gamma", "-o", tmp_path / "backups/gamma")

    grown = Founding(tmp_path, with_east(whole_grid()), opens="2030-01-01T02:00:00+00:00").prepare_all()
    agreed = [grown.amend(name, "--json").json for name in (NEWCOMER, "alpha", "alpha", "beta", "gamma", "delta")]
    assert [one["agreed"] for one in agreed[:5]] == [False, False, False, False, True], "three of four must agree"
    assert len({one["fingerprint"] for one in agreed}) == 1
    nodes.start(NEWCOMER)
    nodes.trade(first, 1)
    nodes.until(lambda: nodes.hub.escrow.region("east"))
    nodes.ready(NEWCOMER, "delta")
    nodes.trade(grown, 2)
    secrets = grown.secrets()
    for region, seats in ALL_SEATS.items():
        for name in grown.members:
            assert bool(leaks((tmp_path / name).rglob("*"), [region], secrets)) == (name in seats), (name, region)

    grid = without(with_east(whole_grid()), "west")
    next(one for one in grid["branches"] if one["id"] == "east-south")["rating_a_mw"] = 15
    shrunk = Founding(tmp_path, grid, opens="2030-01-01T03:00:00+00:00").prepare_all()
    for name in shrunk.members:
        assert "region west no longer trades" in shrunk.amend(name).out

    for name in shrunk.members:
        nodes.stop(name)
    for name in ("beta", "gamma"):
        lose_disk(tmp_path / name, tmp_path / "backups" / name)
    agree([tmp_path / name for name in MEMBERS], tmp_path / "reports", "--chain", "hub")
    agree([tmp_path / "beta"], tmp_path / "reports", "--chain", "south", "--accept-loss")
    agree([tmp_path / name for name in ALL_SEATS["west"]], tmp_path / "reports", "--chain", "west")
    for name in shrunk.members:
        nodes.start(name)
    nodes.ready(*shrunk.members)

    def missed_terms():
        alerts = json.loads(succeed("status", tmp_path / "gamma", "--json"))["alerts"]
        return [alert.rpartition(" ")[2] for alert in alerts if "lacks their grid" in alert]

    nodes.until(lambda: len(missed_terms()) == 2)
    agreed_terms = nodes.hub.all_terms()
    for folder in missed_terms():
        assert "a quorum agrees" in succeed("amend", tmp_path / "gamma", *(tmp_path / "alpha" / folder).iterdir())
    assert (missed_terms(), nodes.hub.all_terms()) == ([], agreed_terms)
    nodes.trade(shrunk, 3)

    def gained(region):
        held = (balance(read_ledger(nodes.ledger(region)), one, "EUR") for one in ("neutral", ALL_OWNERS[region]))
        return sum(held) - BALANCES[region]

    nodes.until(lambda: all(gained(one) == nodes.hub.escrow.position(one, "EUR") != 0 for one in BALANCES))
    for name in [*nodes.processes]:
        nodes.stop(name)
    assert sum(map(gained, BALANCES)) + sum(nodes.hub.escrow.own_accounts().values()) == 0
    for ledger in tmp_path.glob("*/chains/*/ledger.sqlite"):
        succeed("audit", ledger, "--quiet")
    succeed("verify", tmp_path / "proof.json")
    assert "north, south, east agreed" in succeed(
        "trace", tmp_path / "beta", "unit-plant-of-south", "2030-01-01T03:00Z"
    )
    run = open_run(tmp_path / "beta")
    earlier = run.earlier_grids(1, Interval(**interval(3)))
    assert earlier == [run.grid_in(1, Interval(**interval(hour))) for hour in (2, 0)]
    for name, hours in (("beta", {"south": 4}), ("delta", {"west": 3, "east": 2})):
        report = json.loads(succeed("report", tmp_path / name, "--json"))
        assert report["verified"]
        assert report["totals"]["production_cost_eur"] > 0
        assert pd.read_parquet(tmp_path / name / "tables/regions.parquet").region.value_counts().to_dict() == hours
