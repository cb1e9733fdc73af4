"""A real node and a real gateway: `upland` has hydro power at 50 per MWh, and one tie-line to `town`."""

import json
import time
from contextlib import ExitStack, closing

import pytest
import yaml

from actors.cluster.machines.ports import free_ports
from benchmarks.processes import SERVE, Forked
from coordinator.interval.statements.topics import Interval
from gridaccord.audit.meter_keys import state_folder
from gridaccord.member.gateway.store import STORE_FILE, Store
from tests.gridaccord.member.gateway.town import OPENS_S, hourly, write_files
from tests.gridaccord.pilot import succeed
from tests.gridaccord.support import gridaccord

pytestmark = pytest.mark.slow
CLI = ("-m", "gridaccord.cli")
FIRST = {"start_s": OPENS_S, "duration_s": 3600}
GRID = {
    "system.csv": "key,value\nbase_mva,1\n",
    "buses.csv": "id,area,demand_mw\ndam,upland,1\nsquare,town,0.2\n",
    "branches.csv": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\nt,dam,square,0,0.01,0.5\n",
    "units.csv": "id,bus,kind,min_mw,max_mw\nhydro,dam,hydro,0,3\nengine,square,gas,0.6,2\nsolar,square,solar,0,0.9\n",
    "cost_polynomials.csv": "unit,c0,c1\nhydro,0,50\nengine,0,200\nsolar,0,0\n",
    "stores.csv": "id,bus,max_mwh,charge_mw,discharge_mw,charge_efficiency,initial_mwh\n"
    "bat,square,0.6,0.3,0.3,0.9,0.2\n",
    "series.csv": "time,demand:square,available:solar\n2030-01-01T00:00Z,0.7,0\n2030-01-01T01:00Z,0.2,0\n",
    "commitment/units.csv": "id,min_up_h,on_before\nengine,2,false\n",
}


def eventually(look):
    deadline = time.monotonic() + 180
    while not (seen := look()):
        assert time.monotonic() < deadline
        time.sleep(0.5)
    return seen


class Pilot:
    def __init__(self, folder, stack):
        self.folder = folder
        self.home = folder / "nodes" / "alpha"
        self._stack = stack
        owners = {"upland": "alpha", "town": "alpha"}
        chain = {"validators": ["alpha"], "assets": [{"name": "EUR", "issuer": "alpha"}]}
        region = {
            "role": "region",
            "limits": {"EUR": 10**12},
            "accounts": [{"owner": "alpha", "asset": "EUR", "balance": 10**11}],
        }
        intervals = {"grid": "grid", "opens": "2030-01-01T00:00:00+00:00", "owners": owners, "stepper": owners}
        intervals |= {"collateral": 10**10, "resources": [{"name": "storage-bat", "bus": "square", "kind": "battery"}]}
        consortium = {
            "name": "pilot",
            "organizations": [{"name": "alpha", "address": f"127.0.0.1:{free_ports(1)[0]}"}],
            "chains": [
                {"name": "hub", "role": "hub", **chain},
                *({"name": name, **chain, **region} for name in owners),
            ],
            "intervals": intervals,
            "day_ahead": {},
        }
        write_files(folder / "grid", GRID)
        (folder / "consortium.yaml").write_text(json.dumps(consortium))
        succeed("init", folder / "consortium.yaml", "-o", folder / "nodes")
        self.start_node()

    def start_node(self):
        self.node = self.spawn("node", *SERVE, self.home)
        succeed("status", self.home, "--wait")

    def spawn(self, name, *arguments):
        (self.folder / f"{name}.log").touch()
        process = Forked([*map(str, arguments)], self.folder / f"{name}.log")
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)
        return process

    def start_gateway(self, devices):
        (self.folder / "gateway.yaml").write_text(
            yaml.safe_dump({"home": str(self.home), "chain": "town", "devices": devices})
        )
        gateway = self.spawn("gateway", *CLI, "gateway", self.folder / "gateway.yaml")
        self.wait_for("gateway", "offers sealed")
        return gateway

    def wait_for(self, name, text):
        eventually(lambda: text in (self.folder / f"{name}.log").read_text())

    def bills(self, resource):
        """Close the first gate, and return all bills once a resource has one."""
        offers = [
            {"resource": "unit-hydro", "fixed_w": 0, "steps": [[3_000_000, 50_000_000]]},
            {"resource": "load-dam", "fixed_w": -1_000_000, "steps": []},
        ]
        succeed("submit", self.home, "interval_offers", json.dumps(FIRST | {"offers": offers}), "--chain", "upland")
        for chain in ("upland", "town"):
            succeed("submit", self.home, "interval_target", json.dumps(FIRST), "--chain", chain)
        eventually(lambda: resource in gridaccord("bills", self.home).out)
        rows = json.loads(succeed("bills", self.home, "--json"))
        assert "unopened" not in str(rows)
        return {row["resource"]: (row["scheduled_mw"], row["price_per_mwh"]) for row in rows if row["kind"] == "energy"}


@pytest.fixture
def pilot(tmp_path):
    with ExitStack() as stack:
        yield Pilot(tmp_path, stack)


@pytest.mark.processes(ci="gateway")
def test_a_solar_park_behind_a_full_line_is_curtailed_at_its_own_price(pilot):
    (pilot.folder / "sun.csv").write_text(hourly([0.6, 0]))
    pilot.start_gateway({"unit-solar": {"offer": {"forecast": "sun.csv"}}})
    assert pilot.bills("unit-solar")["unit-solar"] == pytest.approx((0.5, 0), abs=1e-4)


@pytest.mark.processes(ci="gateway")
def test_sealed_offers_count_although_the_node_was_killed(pilot):
    pilot.start_gateway({"load-square": {"offer": {"fixed_w": -36_000}}})
    pilot.node.kill()
    pilot.node.wait()
    pilot.start_node()
    assert pilot.bills("load-square")["load-square"] == pytest.approx((-0.036, 50))


@pytest.mark.processes
def test_offers_that_were_sealed_before_the_plan_are_replaced_and_follow_it(pilot):
    control = {"csv": {"file": "battery.csv"}, "lowest_w": -300_000, "highest_w": 300_000, "safe_w": 0}
    engine = {"offer": {"steps": [{"power_w": 2_000_000, "price_per_mwh": 200}]}}
    pilot.start_gateway(
        {"load-square": {"offer": {"fixed_w": -700_000}}, "unit-engine": engine, "storage-bat": {"control": control}}
    )
    plan = ("plan", pilot.home, pilot.folder / "grid", "--from", "2030-01-01T00:00Z", "--hours", "2", "--day-ahead")
    pilot.spawn("plan", *CLI, *plan, "--chain", "upland")
    succeed(*plan, "--chain", "town")
    eventually(lambda: sealed_w(pilot, "storage-bat") >= 200_000)
    assert "storage-bat  has 200,000 W in the plan" in succeed("gateway", pilot.folder / "gateway.yaml", "--check")
    bills = pilot.bills("storage-bat")
    assert (bills["storage-bat"][0], bills["unit-engine"][0]) == pytest.approx((0.2, 0), abs=1e-4)


def sealed_w(pilot, resource):
    with closing(Store(state_folder(pilot.home, "town") / STORE_FILE)) as store:
        curves = dict(store.offers(Interval(**FIRST)).offers.curves)
    return curves[resource].highest_w if resource in curves else 0


@pytest.mark.processes
def test_an_ended_forecast_and_an_orderly_stop_are_alerts_and_cost_nothing(pilot):
    (pilot.folder / "load.csv").write_text(hourly([-0.036, -0.036], first=-72))
    gateway = pilot.start_gateway({"load-square": {"offer": {"forecast": "load.csv"}}})
    checked = gridaccord("gateway", pilot.folder / "gateway.yaml", "--check")
    assert (checked.code, "ended at 2029-12-29T02:00" in checked.out) == (1, True)
    pilot.wait_for("node", '"kind": "forecast"')
    gateway.terminate()
    assert gateway.wait() == 0
    assert "ALERT: the gateway of chain town has been stopped" in gridaccord("status", pilot.home).out
    assert pilot.bills("load-square")["load-square"] == pytest.approx((-0.036, 50))
