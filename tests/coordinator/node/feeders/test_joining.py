"""A community joins a running region, trades by the clock through real gateways, falls silent, and leaves."""

import json
import re
import shutil
import signal
import time
from collections import Counter

import pytest
import yaml

from benchmarks.processes import SERVE
from examples.consortium.devices import INTERVAL_S, powers_w
from gridaccord.web.ledgers import Folder
from gridaccord.web.market import Market
from tests.coordinator.node.consortium_harness import ROOT
from tests.gridaccord.support import gridaccord
from tests.support.simulation import launch, simulated

pytestmark = pytest.mark.slow

PACE = {"delay_ms": 250, "heartbeat_ms": 2000}
MARKET = {"grid": "village", "opens": "2025-01-01T00:00:00+00:00", "duration_s": INTERVAL_S, "timing": "auto"}
VILLAGE = {
    "name": "village",
    "role": "region",
    "parent": "south",
    "pace": PACE,
    "epoch_length": 10,
    "assets": [{"name": "EUR", "issuer": "coop"}],
    "limits": {"EUR": "500 EUR"},
    "accounts": [{"owner": "coop", "asset": "EUR", "balance": "200 EUR"}],
}
TIE_METER = {"meters": {register: {"csv": {"file": f"tie-{register}.csv"}} for register in ("injected", "withdrawn")}}


def done(*arguments):
    ran = gridaccord(*arguments)
    assert ran.code == 0, ran.err
    return ran.out


def refusal(*arguments):
    ran = gridaccord(*arguments)
    assert ran.code == 1, ran.out
    return ran.err


class Story:
    """The utility of the example, in a folder. Use it inside `simulated()`."""

    def __init__(self, folder, tables=(), **intervals):
        self.folder = folder
        shutil.copytree(ROOT / "examples" / "county", folder, dirs_exist_ok=True)
        for name, text in dict(tables).items():
            (folder / "grid" / f"{name}.csv").write_text(text)
        terms = yaml.safe_load((folder / "utility.yaml").read_text())
        terms["chains"] = [chain | {"pace": PACE} for chain in terms["chains"]]
        terms["chains"][-1]["epoch_length"] = 10
        terms["intervals"] |= intervals
        (folder / "utility.yaml").write_text(yaml.safe_dump(terms))
        done("init", folder / "utility.yaml", "-o", folder / "county")
        self.beta = folder / "county" / "beta"
        self.coop = folder / "coop" / "coop"
        self.request = folder / "coop" / "feeder.yaml"
        self.gateways = []
        self._energies_ws = Counter()

    def serve(self, home):
        return launch((*SERVE, str(home)), self.folder / f"{home.name}.log")

    def card(self, bus="sub"):
        return "party", "card", self.beta, "--bus", bus, "-o", self.folder / "card.yaml"

    def founding(self, chain=(), market=(), **keys):
        """Write the community's file, and return the command that founds it."""
        content = {
            "name": "village",
            "organizations": [{"name": "coop", "address": "127.0.0.1:7143"}],
            "chains": [VILLAGE | dict(chain)],
            "intervals": MARKET | dict(market),
            "parent_cards": ["card.yaml"],
        }
        (self.folder / "village.yaml").write_text(yaml.safe_dump(content | keys))
        return "init", self.folder / "village.yaml", "-o", self.folder / "coop"

    def connect(self, home, **devices):
        (file,) = home.glob("gateway-*.yaml")
        settings = yaml.safe_load(re.sub(r"FILL_IN: ([a-z.-]+)", r"csv: {file: \1.csv}", file.read_text()))
        settings["devices"] |= devices
        file.write_text(yaml.safe_dump(settings))
        self.gateways.append(file)
        return launch(("-m", "gridaccord.cli", "gateway", str(file)), self.folder / f"{file.stem}.log")

    def live(self, intervals):
        """Play the devices until the middle of a later interval."""
        for _ in range(intervals):
            time.sleep(INTERVAL_S - (time.time() - INTERVAL_S / 2) % INTERVAL_S)
            for file, power_w in powers_w(*self.gateways).items():
                self._energies_ws[file] += power_w * INTERVAL_S
                file.write_text(f"register_wh\n{self._energies_ws[file] // 3600}\n")

    def status(self, home):
        return json.loads(done("status", home, "--json"))

    def alerts(self, home):
        return "\n".join(self.status(home)["alerts"])

    def claim(self):
        """Return what south owes the village, in whole cents."""
        (statement,) = json.loads(done("bank", "statement", self.beta, "--chain", "south", "--json"))["statements"]
        return sum(one["amount_micro"] for one in statement["to_pay"] if one["payee"] == "south:feeder-village") / 1e6

    def last_bill(self):
        """Return the scheduled MW, the price and the payment of the feeder's last bill in its parent."""
        rows = json.loads(done("bills", self.beta, "--owner", "feeder-village", "--json"))
        row = [row for row in rows if row["resource"] == "feeder-village" and row["metered_mwh"] is not None][-1]
        assert (row["estimated"], row["suspended"]) == (False, False)
        return row["scheduled_mw"], round(row["price_per_mwh"], 2), round(row["paid"], 2)


@pytest.mark.heavy
@simulated()
def test_a_community_joins_trades_falls_silent_and_leaves(tmp_path):
    story = Story(tmp_path)
    alpha = tmp_path / "county" / "alpha"
    for home in (alpha, story.beta):
        story.serve(home)
    done("status", story.beta, "--wait")
    story.connect(alpha)
    story.live(1)

    done(*story.card())
    assert yaml.safe_load((tmp_path / "card.yaml").read_text())["epoch"] > 0
    done(*story.founding())
    assert not re.search("green|hill|cable|wind", story.request.read_text())
    node = story.serve(story.coop)
    done("status", story.coop, "--wait")
    gateway = story.connect(story.coop)
    story.live(1)
    time.sleep(5)
    assert re.search("cannot reach its parent south .*no feeder 'village'", story.alerts(story.coop))

    assert "may bid at bus sub, with a collateral of 500.00 EUR" in done("member", "admit", story.beta, story.request)
    story.connect(story.beta, **{"feeder-village": TIE_METER})
    story.live(4)
    assert story.last_bill() == (1.2, 50, 0.5)
    assert "feeder village bids in south at bus sub: 1.200 MW at 50.00" in done("status", story.coop)
    assert not re.search("parent|feeder", story.alerts(story.coop) + story.alerts(story.beta))
    assert not any(b"village" in file.read_bytes() for file in (alpha / "chains").glob("*/ledger.sqlite*"))

    # The wind keeps its last set point, so energy flows while the village is silent.
    for program in (node, gateway):
        program.send_signal(signal.SIGSTOP)
    story.live(3)
    assert story.last_bill() == (0, 50, 0.5)
    assert "got no curve from feeder village" in story.alerts(story.beta)
    assert not story.alerts(alpha)
    for program in (node, gateway):
        program.send_signal(signal.SIGCONT)
    story.live(2)
    assert story.status(story.beta)["feeders"][0]["last"]["basis"] == "curve"

    assert "the bidding with south ends" in done("member", "dismiss", story.coop, "south")
    story.live(4)
    assert story.last_bill() == (0, 50, 0.5)
    assert "feeder village has left south at bus sub: no curve at 50.00" in done("status", story.beta)
    assert "feeder" not in story.alerts(story.beta)
    assert "has left its parent south" in story.alerts(story.coop)

    claim = story.claim()
    assert claim >= 4
    transfer = "--from", "village::parent", "--to", "village", "--amount", f"{claim:.2f}", "--reference", "last"
    done("bank", "record", story.coop, *transfer)
    time.sleep(3)
    assert story.claim() == 0


@pytest.mark.heavy
@simulated()
def test_a_region_keeps_room_for_the_loss_in_a_community_that_joins(tmp_path):
    """The village exports 1.8 MW. Gas keeps room for its chp, so it makes 13.5 - 0.6 MW, and oil the missing 0.2."""
    tables = {
        "units": "id,bus,kind,min_mw,max_mw,pickup_share\ngas,plant,gas,0,13.5,1\nriver,sub,hydro,0,3,\n"
        "mill,sub,hydro,0,0.1,\noil,sub,oil,0,5,",
        "cost_polynomials": "unit,c0,c1\ngas,0,50\nriver,0,5\nmill,0,5\noil,0,90",
    }
    story = Story(tmp_path, tables, security=["unit-mill"])
    alpha = tmp_path / "county" / "alpha"
    for home in (alpha, story.beta):
        story.serve(home)
    done("status", story.beta, "--wait")
    story.connect(alpha)
    done(*story.card())
    done(*story.founding(market={"security": ["unit-chp"]}))
    assert yaml.safe_load(story.request.read_text())["lost_w"] == [0, 600_000]
    story.serve(story.coop)
    done("member", "admit", story.beta, story.request)
    story.connect(story.beta, **{"feeder-village": TIE_METER})
    story.connect(story.coop)
    story.live(5)
    scheduled_mw = {}
    for home, owner in ((alpha, "alpha"), (story.beta, "beta")):
        rows = json.loads(done("bills", home, "--owner", owner, "--json"))
        scheduled_mw |= {row["resource"]: row["scheduled_mw"] for row in rows}
    assert [scheduled_mw["unit-gas"], scheduled_mw["unit-oil"]] == pytest.approx([12.9, 0.2], abs=1e-4)
    for home in (story.beta, story.coop):
        assert "verified in part" in done("report", home)
    assert "bus sub: an outage in a feeder can take 0 to 0.6 MW" in done("grid", "show", story.beta)


@simulated()
def test_both_sides_refuse_what_does_not_fit(tmp_path):
    story = Story(tmp_path, value_of_lost_load=12000)
    for home in (tmp_path / "county" / "alpha", story.beta):
        story.serve(home)
    done("status", story.beta, "--wait")
    assert "region south has no electric bus plant" in refusal(*story.card("plant"))
    done(*story.card())
    lost_load = {"value_of_lost_load": 12000}
    for chain, market, message in (
        ({}, {}, "intervals.value_of_lost_load: must be as in region south; write 12000"),
        ({}, lost_load | {"duration_s": 60}, "intervals.duration_s: must be as in region south; write 30"),
        ({}, lost_load | {"gate_closure_s": 25}, "intervals.gate_closure_s: must be as in region south; write 20"),
        ({}, lost_load | {"asset": "CHF"}, "intervals.asset: must be as in region south; write EUR"),
        ({}, lost_load | {"opens": "2025-01-01T00:00:10Z"}, "intervals.opens: must be as in region south"),
        ({}, lost_load | {"stepper": "coop"}, "intervals.stepper: must be as in region south; remove it"),
        ({}, lost_load | {"opening_s": 7}, "intervals.opening_s: one unopened offer would make the curve late"),
        ({}, lost_load | {"collateral": 5}, "intervals.collateral: only a hub uses this"),
        ({"limits": {}}, lost_load, "chain village: has no collateral"),
        ({"parent": "north"}, lost_load, "the card is that of region south"),
        ({"parent": None}, lost_load, "parent_cards: a community bids in the region of its card"),
    ):
        assert message in refusal(*story.founding(chain, market))
    assert "tree: only a hub uses this" in refusal(*story.founding({}, lost_load, tree=True))
    card = (tmp_path / "card.yaml").read_text()
    (tmp_path / "other.yaml").write_text(card.replace("bus: sub", "bus: yard"))
    assert "give it only the bus yard" in refusal(*story.founding({}, lost_load, parent_cards=["other.yaml"]))
    assert "`bus` differs" in refusal(*story.founding({}, lost_load, parent_cards=["card.yaml", "other.yaml"]))

    done(*story.founding({}, lost_load | {"connections": {"feeder-village": {"injects_mw": 2}}}))
    request = yaml.safe_load(story.request.read_text())
    assert request["injects_w"] == 2_000_000

    def admitting(**changes):
        (tmp_path / "changed.yaml").write_text(yaml.safe_dump(request | changes))
        return "member", "admit", story.beta, tmp_path / "changed.yaml"

    assert "region south has no electric bus plant" in refusal(*admitting(head="plant"))
    assert "belongs to another chain" in refusal(*admitting(parent_chain_id="ab" * 32))
    assert "terms.asset: region south has EUR" in refusal(*admitting(terms=request["terms"] | {"asset": "CHF"}))
    assert "has no vote on region south" in refusal("member", "admit", tmp_path / "county" / "alpha", story.request)
    assert "region south secures no lost unit" in refusal(*admitting(lost_w=[0, 600_000]))
    done(*admitting())
    assert "was admitted with another head or other validators" in refusal(*admitting(validators=["ab" * 32]))
    done("member", "dismiss", story.beta, "village")
    assert story.status(story.beta)["feeders"][0]["has_left"]
    assert "with a collateral of 900.00 EUR" in done(*admitting(collateral="900 EUR"))
    assert not story.status(story.beta)["feeders"][0]["has_left"]

    # The commands of an operator need no hub.
    node = story.serve(story.coop)
    done("status", story.coop, "--wait")
    (tmp_path / "repair.yaml").write_text("name: repair\nbranches: [{id: cable, in_service: false}]\n")
    assert "branch cable: out of service" in done("grid", "change", story.coop, tmp_path / "repair.yaml")
    assert "repair" in done("grid", "show", story.coop)
    assert "village: coop has the new key" in done("member", "rotate", story.coop)
    done("backup", story.coop, "-o", tmp_path / "backup")
    assert Market(Folder(story.coop)).document()["regions"] == ["village"]
    planning = "plan", story.coop, tmp_path / "village", "--from", "2025-01-02T00:00Z"
    assert "this feeder takes no plan, because" in refusal(*planning)
    node.kill()
    node.wait()
    done("restore", tmp_path / "backup", tmp_path / "restored")
    recovering = "recover", tmp_path / "restored", tmp_path / "reports"
    assert "the payments to and from south" in gridaccord(*recovering).out
    done(*recovering, "--accept-loss")
    with (tmp_path / "restored" / "node.yaml").open("a") as settings:
        settings.write("retain_days: 400\n")
    story.serve(tmp_path / "restored")
    story.live(3)
    assert story.status(tmp_path / "restored")["feeders"][0]["last"]


@simulated()
def test_a_village_settles_the_payment_that_it_has_lost_with_its_disk(tmp_path):
    story = Story(tmp_path)
    for home in (tmp_path / "county" / "alpha", story.beta):
        story.serve(home)
    done("status", story.beta, "--wait")
    done(*story.card())
    done(*story.founding())
    done("member", "admit", story.beta, story.request)
    node = story.serve(story.coop)
    done("status", story.coop, "--wait")
    done("backup", story.coop, "-o", tmp_path / "backup")
    done("pay", story.coop, "--from=village", "--to=south:beta", "--amount=100EUR")
    time.sleep(5)
    node.kill()
    node.wait()
    restored = tmp_path / "restored"
    done("restore", tmp_path / "backup", restored)
    done("recover", restored, tmp_path / "reports", "--accept-loss")
    story.serve(restored)
    time.sleep(15)
    assert "100.000000 EUR of stray money" in done("status", restored)
    assert ":suspense lacks 100.00 EUR of a payment from coop to south:beta" in done("bank", "statement", restored)
    done("submit", restored, "transfer", '{"to": ":suspense", "asset": "EUR", "amount": "100 EUR"}')
    (statement,) = json.loads(done("bank", "statement", restored, "--json"))["statements"]
    assert statement["suspense"] == []
    closing = {line["party"]: line["closing_micro"] for line in statement["lines"]}
    assert closing == {"village::parent": 100_000_000, "village:coop": -100_000_000}
    done("audit", restored / "chains" / "village", "--quiet")


@pytest.mark.heavy
@simulated()
def test_a_region_with_a_feeder_takes_new_terms(tmp_path):
    story = Story(tmp_path)
    homes = {"north": tmp_path / "county" / "alpha", "south": story.beta}
    for home in homes.values():
        story.serve(home)
    done("status", story.beta, "--wait")
    done(*story.card())
    done(*story.founding())
    done("member", "admit", story.beta, story.request)
    story.serve(story.coop)
    branches = tmp_path / "grid" / "branches.csv"
    branches.write_text(branches.read_text().replace(",50", ",60"))
    terms = yaml.safe_load((tmp_path / "utility.yaml").read_text())
    del terms["organizations"], terms["intervals"]["grid"]
    terms["members"] = [str(home / "member.yaml") for home in homes.values()]
    terms["intervals"]["opens"] = "2025-01-01T00:01:00+00:00"

    def preparing(region, *more_chains):
        (tmp_path / "terms.yaml").write_text(yaml.safe_dump(terms | {"chains": [*terms["chains"], *more_chains]}))
        (own := tmp_path / f"{region}.yaml").write_text(f"{{region: {region}, grid: grid}}")
        return "prepare", homes[region], tmp_path / "terms.yaml", own, "-o", own.with_suffix(".part")

    assert "chain village: a feeder is no part of its parent's terms" in refusal(*preparing("south", VILLAGE))
    for region in homes:
        done(*preparing(region))
    outputs = [done("amend", home, *tmp_path.glob("*.part")) for home in homes.values()]
    assert "a quorum agrees" in outputs[-1]
    for home in (*homes.values(), story.coop):
        story.connect(home)
    story.live(4)
    assert story.status(story.coop)["feeders"][0]["last"] | {"start_s": 0} == {
        "start_s": 0,
        "export_w": 1_200_000,
        "price_per_mwh": pytest.approx(50),
        "basis": "curve",
    }
    assert "has no meter for feeder village" in story.alerts(story.beta)
