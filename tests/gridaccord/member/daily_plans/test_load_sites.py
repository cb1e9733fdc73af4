"""In a consortium, a load with reactive power has its own price, whenever it has come to share its bus."""

import pytest

from coordinator.extensions.contracts.prices import bus_prices
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import CONNECTION
from coordinator.interval.chain.region_records import NamedResource, Resource
from coordinator.interval.statements.schedules import Curve
from coordinator.ledger.machine.agreements import Agreement
from coordinator.ledger.machine.handlers import VERSION
from coordinator.ledger.machine.state import PROPOSE, SIGNAL, Change
from coordinator.ledger.machine.versions import Rule
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import Step
from coordinator.node.network.client import Client
from coordinator.node.setup.home import Home
from gridaccord.cli.consortium.serve import carry_out
from gridaccord.verification.plans.market import PositionChecks
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.gridaccord.member.daily_plans.support import FILES, M, at, hours, pilot, series
from tests.support.run_records import read_run, table_rows, verify

pytestmark = pytest.mark.slow

FEEDER = {
    "buses.csv": "id,area,demand_mw\ndam,upland,0\npass,upland,0\nsquare,town,1\n",
    "branches.csv": FILES["branches.csv"].replace("square,0,0.01", "square,0.02,0.02"),
    "units.csv": FILES["units.csv"].replace("gas,0.6,2,0.7", "gas,0,2,"),
    "stores.csv": "id,bus,max_mwh,charge_mw,discharge_mw\n",
    "commitment/starts.csv": "unit,cost\nengine,0\n",
    "ac/units.csv": "id,voltage_pu,min_mvar,max_mvar\nhydro,1,-50,50\nsun,1,-50,50\nengine,,0,0\n",
    "ac/buses.csv": "id,demand_mvar,min_voltage_pu\nsquare,0.5,0.97\n",
}


def test_a_plan_pays_a_unit_the_price_of_active_power(tmp_path):
    """The engine at 200 holds the voltage. Half a var for each watt adds half of its 150 above the hydro plant."""
    with pilot(tmp_path, series([1.5] * 2) | FEEDER, is_shared=True, voltage=True) as live:
        _, town = live.plan(hours(0, 2))
    priced = town.planned.priced
    price_at = {site: prices[0] / M for site, prices in priced.prices}
    paid = {position.name: price_at[position.site] for position in priced.positions}
    assert paid == pytest.approx({"unit-engine": 200, "load-square": 275}, abs=0.5)
    checks = PositionChecks(read_run(live.programs.home("upland")))
    checks.run()
    assert checks.positions.checked
    assert not checks.positions.failures


WITH_YARD = FEEDER | {
    "buses.csv": FEEDER["buses.csv"] + "yard,town,0.1\n",
    "branches.csv": FEEDER["branches.csv"] + "spur,square,yard,0,0.0001,20\n",
    "ac/buses.csv": FEEDER["ac/buses.csv"] + "yard,0.05,0.9\n",
}
HYDRO = {"unit-hydro": Curve(0, (Step(1_500_000, 50 * M),))}
TOWN = {"unit-engine": Curve(0, (Step(2 * M, 200 * M),)), "load-square": Curve(-1_500_000, ())}


def cleared(live, hour, offers):
    """Return the price of each resource in the town, and of each bus as contracts see it."""
    live.clear(hour, upland=HYDRO, town=dict(sorted(offers.items())))
    with live.view("town", "town") as view:
        books = RegionIntervals.of(view)
        positions = books.positions(hours(hour, 1))
        prices = {name: position.price >> PRICE_BITS for name, position in positions.items()}
        return {name: price / M for name, price in (prices | bus_prices(books, hours(hour, 1), positions)).items()}


def connect(live, name, bus, kind):
    content = NamedResource(name, Resource(bus, "town", kind)).encode()
    live.send("town", PROPOSE, Agreement(("town",), 1000 * at(24), CONNECTION, content))


def check_verifies(live):
    """The upland has the ledgers of both regions. The town has only its own."""
    for organization in ("upland", "town"):
        assert [str(failure) for failure in verify(live.programs.home(organization)).failures] == []
        assert table_rows(read_run(live.programs.home(organization)))["prices"]


@pytest.mark.heavy
def test_the_order_of_registration_does_not_change_the_prices(tmp_path):
    """The terms give only the square a site. The yard gets a store later, and the square a second load."""
    offers = TOWN | {"load-yard": Curve(-100_000, ())}
    with pilot(tmp_path, series([1.5] * 2) | WITH_YARD, is_shared=True, voltage=True) as live:
        alone = cleared(live, 0, offers)
        connect(live, "battery-yard", "yard", "battery")
        connect(live, "load-shop", "square", "load")
        # The store would gain by running at the load's price, but its power is worth only 200.
        later = {"battery-yard": Curve(0, (Step(50_000, 230 * M),)), "load-shop": Curve(-1000, ())}
        shared = cleared(live, 1, offers | later)
        with live.view("town", "town") as view:
            assert RegionIntervals.of(view).position(hours(1, 1), "battery-yard").power_w == 0
    assert [alone["load-yard"], alone["yard"]] == pytest.approx([275, 275], abs=0.5)
    assert [shared[name] for name in ("battery-yard", "unit-engine", "yard")] == pytest.approx([200] * 3, abs=0.5)
    assert [shared[name] for name in ("load-yard", "load-shop", "load-square")] == pytest.approx([275] * 3, abs=0.5)
    check_verifies(live)


def signal_version(live, organization):
    home = Home(live.programs.home(organization))
    change = Change(VERSION, pb.Version(version=Rule.LOAD_SITES.since).SerializeToString())

    async def signal():
        async with Client(home.settings.listen, home.credentials("gateway")) as client:
            await carry_out(client, home, "town", SIGNAL, change.encode())

    live.call(organization, signal())


def test_a_chain_with_old_terms_gives_the_load_its_price_from_version_10_on(monkeypatch, tmp_path):
    monkeypatch.setattr("coordinator.node.setup.consortium.NEWEST_VERSION", 9)
    monkeypatch.setattr("coordinator.node.setup.interval_genesis.with_needed_sites", lambda case, _: case)
    with pilot(tmp_path, series([1.5] * 4) | FEEDER, is_shared=True, voltage=True, town={"epoch_length": 8}) as live:
        before = cleared(live, 0, TOWN)
        for organization in ("upland", "town"):
            signal_version(live, organization)
        live.skip_to(1)
        live.until(lambda: has_rule(live))
        _, town = live.plan(hours(2, 2))
        after = [cleared(live, hour, TOWN) for hour in (1, 2)]
    assert before["load-square"] == before["unit-engine"]
    for prices in after:
        assert [prices["unit-engine"], prices["load-square"]] == pytest.approx([200, 275], abs=0.5)
    price_at = {site: prices[0] / M for site, prices in town.planned.priced.prices}
    paid = {position.name: price_at[position.site] for position in town.planned.priced.positions}
    assert paid == pytest.approx({"unit-engine": 200, "load-square": 275}, abs=0.5)
    check_verifies(live)


def has_rule(live):
    with live.view("town", "town") as view:
        return Rule.LOAD_SITES.applies(view)
