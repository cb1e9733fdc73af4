"""The operator's page shows the grid first, and a node's metrics have the public part of it.

The east's plant offers at 50, and the west's at 90. The west takes 9 MW, but the tie-line carries only 6 MW. The east's
load offers to take 3 MW, and takes 3.6 MW.
"""

import asyncio
import json
import re
import time
from types import SimpleNamespace

import pytest

from gridaccord.web import application, operators
from gridaccord.web.grid import Grid
from gridaccord.web.ledgers import Folder
from tests.coordinator.node.services.test_health import ask, metric
from tests.gridaccord.pilot import OWNERS, Pilot, succeed
from tests.gridaccord.web.support import TOKEN, serving
from tests.gridaccord.web.test_pages import at_both_widths, check_page
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

DURATION_S, GATE_CLOSURE_S = 30, 14
TIE = {"line": "tie-T1", "from_region": "east", "to_region": "west"}


def figures(home):
    return {
        "price": metric(home, "gridaccord_price_per_mwh", chain="east", asset="EUR"),
        "flow_w": metric(home, "gridaccord_tie_flow_watts", **TIE),
        "loading": metric(home, "gridaccord_tie_loading_ratio", **TIE),
        "next_gate_s": metric(home, "gridaccord_next_gate_timestamp_seconds", chain="east"),
    }


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    """Run the market, and note what the east's node shows: while all is well, and after its gateway has stopped."""
    folder = tmp_path_factory.mktemp("market")
    members = list(OWNERS.values())
    with simulated(), Pilot(folder, ["grid"], duration_s=DURATION_S, gate_closure_s=GATE_CLOSURE_S) as pilot:
        pilot.settings["organizations"] = [one for one in pilot.settings["organizations"] if one["name"] in members]
        pilot.settings["organizations"][0]["metrics"] = pilot.spare_address
        for chain in pilot.settings["chains"]:
            del chain["pace"]
            chain["accounts"] = [one for one in chain.get("accounts", ()) if one["owner"] in members]
        branches = folder / "case/branches.csv"
        branches.write_text(branches.read_text().replace("0.1,50", "0.1,6"))
        pilot.init()
        pilot.serve(*members)
        home = pilot.home("grid")
        before = figures(home)
        for region in OWNERS:
            pilot.gateway(region)
        pilot.until(lambda: sum(not bill.substituted for bill in pilot.bills("load-e2").values()) >= 2)
        # The next interval has its schedule by now, but has not begun.
        time.sleep((DURATION_S - 2 - time.time()) % DURATION_S)
        running = SimpleNamespace(now_s=time.time(), figures=figures(home), page=ask(home, "/metrics")[1])
        succeed("backup", home, "-o", folder / "moment")
        pilot.stop("east")
        time.sleep(1)
        health = asyncio.run(operators.health(Folder(home)))
        pilot.stop("rival")
        time.sleep(3 * DURATION_S)
        return SimpleNamespace(
            moment=folder / "moment", before=before, running=running, health=health, after=figures(home)
        )


def test_the_metrics_have_the_public_figures_and_no_other(market):
    now_s = market.running.now_s
    assert market.running.figures == {
        "price": pytest.approx(50),
        "flow_w": pytest.approx(6e6, abs=50),
        "loading": pytest.approx(1, abs=1e-5),
        "next_gate_s": (now_s // DURATION_S + 2) * DURATION_S - GATE_CLOSURE_S,
    }
    assert not re.search("load-|unit-", market.running.page)
    for without_trade in (market.before, market.after):
        assert (without_trade["flow_w"], without_trade["loading"]) == (None, None)
    assert market.before["price"] is None


def test_the_interval_under_way_is_shown_until_it_is_over(market):
    grid = Grid(Folder(market.moment))
    now_s = market.running.now_s
    (east,), ties = grid.public(now_s)
    assert east.interval == ties.interval
    assert east.interval.start_s <= now_s < east.interval.end_s
    tomorrow = grid.document(now_s + 86_400)
    assert [tomorrow["regions"][0]["is_current"], tomorrow["ties"]["is_current"]] == [False, False]
    assert {row["set_point_w"] for row in tomorrow["resources"]} == {None}


def rows(browser, table):
    cells = "(row) => [...row.cells].map((cell) => cell.innerText)"
    return {row[0]: row[1:] for row in browser.run(f"[...document.querySelectorAll('{table} tbody tr')].map({cells})")}


@at_both_widths
def test_the_page_shows_the_grid_first_and_ranks_the_alerts(browser, market, monkeypatch, width):
    async def noted_health(folder):
        mirror = {"mirror": "the mirror at far:1 could take over now", "mirror_is_ready": True}
        return {"nodes": [node | mirror for node in market.health["nodes"]]}

    monkeypatch.setattr(operators, "health", noted_health)
    monkeypatch.setattr(application, "time", SimpleNamespace(**{**vars(time), "time": lambda: market.running.now_s}))
    with serving(market.moment) as served:
        browser.open(f"{served.url}/operator#{TOKEN}", width)
        assert re.search(
            r"Price in east\s+50.00 EUR/MWh.*Next gate\s+\S+:[14]6 in 18 s", browser.wait_for("#market"), re.S
        )
        resources = rows(browser, "#resources")
        assert next(iter(resources)) == "load-e2", "the largest deviation comes first"
        assert resources["load-e2"][:4] == [f"\N{MINUS SIGN}{mw:.2f}" for mw in (3, 3, 3.6, 0.6)]
        assert resources["unit-chp"][:4] == ["9.00", "9.00", "no reading", "\N{EN DASH}"]
        assert rows(browser, "#ties") == {"tie-T1": ["full, 100 %", "east → west", "6.00", "6.00"]}
        assert re.search(r"critical alerts?\s+grid: The gateway of chain east", browser.text("#urgent"))
        first = browser.text("#alerts .alert")
        assert re.match(
            r"critical grid: The gateway of chain east has been stopped.* raised 1 Jan 2025, 00:\d\d", first
        )
        tops = browser.run("['market', 'plants', 'interchange', 'attention', 'health'].map((id) => byId(id).offsetTop)")
        assert tops == sorted(tops)
        assert "mirror The mirror at far:1 could take over now" in browser.text("#nodes")
        check_page(browser, width)
        deviating = [{"name": str(power_w), "set_point_w": 1e6, "deviation_w": power_w} for power_w in (20, 20_000)]
        shown = f"showResources({json.dumps({'regions': [], 'resources': deviating})}), byId('resources').innerText"
        assert re.findall(r"\S*0\.0\d", browser.run(shown)) == ["0.00", "+0.02"], "a rounded zero has no sign"

        browser.open(served.url, width)
        browser.wait_for("#borders", "100 %")
