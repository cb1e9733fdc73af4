"""A market that 0.4.0 has created runs by the clock. A region joins it, and then two of four disks are lost."""

import shutil
import time
from datetime import UTC, datetime

import pytest

from tests.gridaccord.backup.test_recovery import agree
from tests.gridaccord.pilot import MEMBERS, OWNERS, Pilot, selling, succeed
from tests.gridaccord.support import gridaccord
from tests.releases.stored import RELEASE_0_4
from tests.releases.test_live_upgrade import couple, released  # noqa: F401

DURATION_S = 15
NEWCOMER = "village"
NEW_ROWS = {"buses": "n1,north,0,110", "branches": "T2,e2,n1,0,0.1,5", "units": "hydro,n1,hydro,0,20"}


def prepare(pilot, opens_s):
    """Let all members prepare the terms with the region north. Return their files."""
    shutil.copytree(pilot.folder / "case", pilot.folder / "grown", dirs_exist_ok=True)
    for name, row in NEW_ROWS.items():
        with (pilot.folder / "grown" / f"{name}.csv").open("a") as file:
            file.write(row + "\n")
    hub, east, west = pilot.settings["chains"]
    accounts = [{"owner": NEWCOMER, "asset": "EUR", "balance": 10**12}]
    north = west | {"name": "north", "validators": [NEWCOMER], "accounts": accounts}
    market = {key: value for key, value in pilot.settings["intervals"].items() if key != "grid"}
    owners = OWNERS | {"north": NEWCOMER}
    terms = {
        "name": "pilot",
        "members": [f"homes/{name}/member.yaml" for name in (*MEMBERS, NEWCOMER)],
        "chains": [hub | {"validators": MEMBERS}, north, west, east],
        "intervals": market | {"opens": datetime.fromtimestamp(opens_s, UTC).isoformat(), "owners": owners},
    }
    regions = {
        owner: [pilot.write(f"{one}-own.yaml", {"region": one, "grid": "grown"})] for one, owner in owners.items()
    }
    parts = {name: pilot.folder / f"{name}.part" for name in (*MEMBERS, NEWCOMER)}
    file = pilot.write("terms.yaml", terms)
    ran = [gridaccord("prepare", pilot.home(one), file, *regions.get(one, ()), "-o", parts[one]) for one in parts]
    return ran, parts.values()


def import_hydro(pilot):
    """Wait for a new schedule in which the east's plant makes 5 MW less, because the new tie-line is full."""
    since_ms = 1000 * time.time()

    def powers_w():
        schedules = (one for one in pilot.history("east").schedules.values() if one.time_ms > since_ms)
        return {row.power_w for one in schedules for row in one.schedule.rows}

    pilot.until(lambda: 7_000_000 in powers_w(), 300)


@pytest.mark.processes
@pytest.mark.slow
@pytest.mark.parametrize("commit", [RELEASE_0_4])
def test_a_region_joins_and_two_disks_are_lost(released, tmp_path):  # noqa: F811
    with Pilot(tmp_path, MEMBERS, duration_s=DURATION_S, gate_closure_s=14) as pilot:
        pilot.init(released)
        pilot.serve(*MEMBERS, source=released)
        succeed("member", "keys", pilot.home(NEWCOMER), "--address", pilot.spare_address)
        assert "once its nodes have lifted it" in prepare(pilot, 1_893_456_000)[0][0].err
        for name in MEMBERS:
            pilot.stop(name)
        pilot.serve(*MEMBERS)
        for region in OWNERS:
            pilot.gateway(region)
        couple(pilot)

        opens_s = (int(time.time()) // DURATION_S + 4) * DURATION_S
        prepared, parts = prepare(pilot, opens_s)
        assert [one.code for one in prepared] == [0] * len(parts), [one.err for one in prepared]
        amended = [gridaccord("amend", pilot.home(name), *parts) for name in (NEWCOMER, *MEMBERS)]
        assert [one.code for one in amended] == [0] * len(parts), [one.err for one in amended]
        assert not any("do not change" in one.err for one in amended), [one.err for one in amended]
        pilot.start(NEWCOMER, "serve", pilot.home(NEWCOMER))
        succeed("status", pilot.home(NEWCOMER), "--wait")
        settings = {"home": str(pilot.home(NEWCOMER)), "chain": "north", "devices": {"unit-hydro": selling(20, 10)}}
        pilot.start("north", "gateway", pilot.write("north.yaml", settings))

        import_hydro(pilot)

        lost = ("works", "office")
        for name in lost:
            succeed("backup", pilot.home(name), "-o", tmp_path / f"backup-{name}")
        couple(pilot)
        for name in (*OWNERS, *MEMBERS):
            pilot.stop(name)
        for name in lost:
            shutil.rmtree(pilot.home(name))
            succeed("restore", tmp_path / f"backup-{name}", pilot.home(name))
        agree([pilot.home(name) for name in MEMBERS], tmp_path / "reports")
        pilot.serve(*MEMBERS)
        for region in OWNERS:
            pilot.gateway(region)
        import_hydro(pilot)
        for name in [*pilot.processes][::-1]:
            pilot.stop(name)

    for ledger in tmp_path.glob("homes/*/chains/*/ledger.sqlite"):
        succeed("audit", ledger, "--quiet")
    for name in ("rival", NEWCOMER):
        assert gridaccord("report", pilot.home(name), "--json").json["verified"]
