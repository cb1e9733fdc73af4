"""The example `unattended` keeps the promises of its README. Its own files run here on a simulated clock.

One test also runs the README's commands with real processes.
"""

import asyncio
import json
import time
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from actors.virtual_time.clock import Clock
from benchmarks.week.books import chain_folder, read_books
from benchmarks.week.consortium import Program, SimulatedConsortium
from benchmarks.week.global_clock import simulated_time
from coordinator.extensions.day_ahead.books import DayAhead
from coordinator.interval.chain.region.charges import Reason
from coordinator.ledger.storage.files import create_private
from coordinator.node.setup.certificates import renew
from coordinator.node.setup.consortium import Consortium, create_consortium
from examples.unattended import files
from examples.unattended.files import ORGANIZATIONS, REGIONS
from examples.unattended.physics import HARBOUR, HYDRO, SQUARE, Grid
from gridaccord.audit.run_ledgers import LEDGER, read_ledger
from gridaccord_base.settings import read_settings
from tests.docs.pages import PAGES
from tests.examples.support import proves
from tests.gridaccord.support import gridaccord
from tests.support.shortcuts import shortcuts

pytestmark = pytest.mark.slow

WALK = ["examples/unattended/README"]
ANNOUNCED = {r"\.log: |ALERT|estimated": "You then stop a node"}
"""Real nodes can miss further deadlines, so only the simulated ones must raise exactly the announced alerts."""
README = " ".join(PAGES["examples/unattended/README"].read_text(encoding="utf-8").split())
OPENS_S = int(datetime(2031, 1, 7, 11, 58, 23, tzinfo=UTC).timestamp())
"""No multiple of 30 s, and the first day crosses the hour."""
STOPPED_S = 35
RESTARTED_S = 80
CALM_AGAIN_S = RESTARTED_S + 60
PAID_S = 165
"""In seconds after the opening: the node stops, it starts again, all alerts have ended, and all debts are paid."""
INTERVALS_PER_HOUR = 120


async def follow_readme(consortium):
    """Return the kinds of the alerts in each second, who has learnt of lapsed positions, and each node's lists."""
    alerts = {}
    lapsed = set()
    shown = {name: set() for name in ORGANIZATIONS}

    async def watch_until(second):
        while time.time() < OPENS_S + second:
            await asyncio.sleep(1)
            alerts[round(time.time()) - OPENS_S] = {alert.kind.value for _, alert in consortium.alerts()}
            current = [*consortium.alerts()]
            lapsed.update(name for name, alert in current if "no day-ahead positions" in alert.text)
            for node, seen in shown.items():
                seen.add(tuple((alert.kind, alert.subject) for name, alert in current if name == node))

    for organization in ORGANIZATIONS:
        await consortium.start(Program.NODE, organization)
    await watch_until(15 - files.START_S)
    for region in REGIONS:
        await consortium.start(Program.GATEWAY, region)
    await watch_until(STOPPED_S)
    await consortium.stop(Program.NODE, "upland")
    await watch_until(RESTARTED_S)
    await consortium.start(Program.NODE, "upland")
    await watch_until(PAID_S)
    return alerts, lapsed, shown


@pytest.fixture(scope="module")
def example(tmp_path_factory):
    folder = tmp_path_factory.mktemp("utilities")
    now_s = OPENS_S - files.START_S
    files.copy_settings(folder, OPENS_S)
    files.renew_forecasts(folder, now_s)
    log_file = folder / "log.jsonl"
    with simulated_time(Clock(now_s)) as loop, shortcuts(), log_file.open("w", buffering=1, encoding="utf-8") as log:
        settings = read_settings(folder / "consortium.yaml", Consortium)
        create_consortium(settings, folder / "nodes", datetime.fromtimestamp(now_s, UTC), folder)
        # The coast plans and bids with a gateway's own key, which must change no result.
        (folder / "nodes/coast/gateway-key").mkdir()
        create_private(folder / "nodes/coast/gateway-key/secret.key", b"07" * 32)  # The seeded draws stay the same.
        renew(folder / "nodes", "coast", datetime.fromtimestamp(now_s, UTC), days=365)
        consortium = SimulatedConsortium(folder, Grid(now_s, weather_ahead_s=files.weather_ahead_s(folder)), log)
        with consortium.connected():
            try:
                alerts, lapsed, shown = loop.run_until_complete(follow_readme(consortium))
                events = [json.loads(line) for line in log_file.read_text(encoding="utf-8").splitlines()]
            finally:
                for program, organization in sorted(consortium.processes):
                    loop.run_until_complete(consortium.kill(program, organization))
    books = {region: read_books(folder, region) for region in REGIONS}
    return SimpleNamespace(folder=folder, alerts=alerts, lapsed=lapsed, shown=shown, events=events, books=books)


def line_of(example, region, resource, second):
    lines = {(line.resource, line.start_s): line for line in example.books[region].lines}
    return lines[resource, OPENS_S + second]


@pytest.mark.parametrize(
    ("region", "resource", "power_kw", "reserve_kw"),
    [
        ("upland", HYDRO, 643 + 164, 100),
        ("town", SQUARE, -643, -300 * 643 / 807),
        ("coast", HARBOUR, -164, 200 - 300 * 164 / 807),
    ],
)
def test_the_first_bills_have_the_metered_energy_and_the_reserve(example, region, resource, power_kw, reserve_kw):
    energy_kwh = power_kw / INTERVALS_PER_HOUR
    paid_eur = energy_kwh * 40 / 1000
    reserve_eur = reserve_kw / 1000 * 4 / INTERVALS_PER_HOUR
    assert f"| {energy_kwh:.3f} | {paid_eur:.4f} | {reserve_eur:.4f} |" in README
    for second in (0, 30):
        line = line_of(example, region, resource, second)
        assert (line.scheduled_w, line.price_per_mwh) == pytest.approx((1000 * power_kw, 40))
        assert line.energy_wh == pytest.approx(1000 * energy_kwh, abs=1.5)
        assert line.paid_eur == pytest.approx(paid_eur, abs=0.0001)
        charged_eur = example.books[region].charges_eur[Reason.RESERVE][OPENS_S + second]
        assert charged_eur == pytest.approx(reserve_eur, abs=0.00001)


@pytest.mark.parametrize(
    ("region", "resource", "power_kw"), [("upland", HYDRO, 807), ("town", SQUARE, -643), ("coast", HARBOUR, -164)]
)
def test_the_whole_first_day_is_sold_ahead(example, region, resource, power_kw):
    planned = DayAhead.of(read_ledger(chain_folder(example.folder, region) / LEDGER)).plan_at(OPENS_S)
    assert (planned.day.start_s, planned.day.duration_s) == (OPENS_S, 300)
    assert {*planned.priced.terms.regions} == {*REGIONS}
    (position,) = (one for one in planned.priced.positions if one.name == resource)
    assert position.power_w == (1000 * power_kw,) * 10
    assert dict(planned.priced.prices)[position.site] == (40_000_000,) * 10


@proves("unattended")
def test_the_plant_is_paid_during_the_suspension(example):
    assert sorted(example.books["upland"].uncoupled_s) == [OPENS_S + 60, OPENS_S + 90]
    energy_kwh = (643 + 164) / INTERVALS_PER_HOUR
    paid_eur = energy_kwh * 40 / 1000
    assert f"gets {paid_eur:.4f} EUR for {energy_kwh:.3f} kWh" in README
    line = line_of(example, "upland", HYDRO, 60)
    assert (line.scheduled_w, line.price_per_mwh) == pytest.approx((0, 40))
    assert line.energy_wh == pytest.approx(1000 * energy_kwh, abs=1.5)
    assert line.paid_eur == pytest.approx(paid_eur, abs=0.0001)
    assert line_of(example, "upland", HYDRO, 90).paid_eur == pytest.approx(paid_eur, abs=0.0001)
    assert max(line.price_per_mwh for books in example.books.values() for line in books.lines) < 200
    assert [books.neutral_eur for books in example.books.values()] == pytest.approx([0, 0, 0], abs=0.001)
    assert sum(books.income_eur for books in example.books.values()) == pytest.approx(0, abs=0.001)


def test_nothing_is_estimated(example):
    lines = [line for books in example.books.values() for line in books.lines]
    assert len(lines) == 6 * 5, "six resources in five intervals"
    assert not [line for line in lines if line.is_estimated]


def test_the_neighbours_learn_that_their_positions_have_lapsed(example):
    assert example.lapsed >= {"town", "coast"}


def test_one_absent_node_gives_each_other_node_one_alert(example):
    for node in ("coast", "exchange", "town"):
        assert example.shown[node] == {(), (("uncoupled", "upland"),), (("peer", "upland"),)}


def test_the_readme_announces_every_alert_and_warning(example):
    assert not [second for second, kinds in example.alerts.items() if kinds and not STOPPED_S < second < CALM_AGAIN_S]
    kinds = set().union(*example.alerts.values())
    assert kinds == {"peer", "uncoupled", "offers"}
    warnings = [event for event in example.events if event["level"] != "info"]
    assert min(event["time"] for event in warnings) >= OPENS_S + STOPPED_S
    for name in kinds | {event["kind"] if event["event"] == "alert" else event["event"] for event in warnings}:
        assert f"`{name}`" in README


@pytest.mark.processes
def test_real_nodes_bill_the_plant_for_the_suspension(walked):
    rows = json.loads(gridaccord("bills", walked / "utilities/nodes/upland", "--last", "1000", "--json").out)
    assert any(row["suspended"] and row["paid"] > 0 for row in rows if row["resource"] == "unit-hydro")
