"""New terms add a converter to a running region, or change its efficiency. Bills then count each carrier apart."""

import time

import pytest

from coordinator.extensions.contracts.origin import Certificates
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.charges import Reason, charged_intervals
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.market.offers import MICRO
from tests.coordinator.node.test_lifting import earlier_release
from tests.gridaccord.pilot import OWNERS, selling, succeed
from tests.gridaccord.support import gridaccord
from tests.gridaccord.test_flows_between_regions import DURATION_S, MEMBERS, METER, importing_pilot, iso, opening_in
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

BOILER = "converter-boiler:1"
"""Operating points and the losses of links have a colon in their names, which gateways must accept."""


def write_boiler(pilot, efficiency, tie_mw=900):
    tie = f"id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\nT1,w2,e2,0,0.01,{tie_mw}\n"
    (pilot.folder / "case/branches.csv").write_text(tie)
    buses = "id,area,demand_mw,carrier\ne2,east,0,\nw2,west,0,\nsteam,east,100,heat\n"
    (pilot.folder / "case/buses.csv").write_text(buses)
    boiler = f"id,from_bus,max_mw,to_bus,efficiency\nboiler,e2,400,steam,{efficiency}\n"
    (pilot.folder / "case/converters.csv").write_text(boiler)


def prepared(pilot, from_s):
    """Return the parts of terms with the present files of the grid."""
    market = {key: value for key, value in pilot.settings["intervals"].items() if key != "grid"}
    terms = {
        "name": "pilot",
        "members": [f"homes/{name}/member.yaml" for name in MEMBERS],
        "chains": pilot.settings["chains"],
        "intervals": market | {"opens": iso(from_s)},
    }
    parts = {name: pilot.folder / f"{name}-{from_s}.part" for name in MEMBERS}
    for region, name in OWNERS.items():
        own = pilot.write("own.yaml", {"region": region, "grid": "case"})
        succeed("prepare", pilot.home(name), pilot.write("terms.yaml", terms), own, "-o", parts[name])
    return [*parts.values()]


def amend(pilot, parts):
    """Return the warnings of all members."""
    results = [gridaccord("amend", pilot.home(name), *parts) for name in MEMBERS]
    assert [ran.code for ran in results] == [0, 0], results[0].err
    return "".join(ran.err for ran in results)


@pytest.mark.heavy
@simulated()
def test_an_exporter_is_paid_for_the_deviation_of_a_new_boiler(tmp_path):
    """The boiler and its customer take 150 instead of 100 MW. An interval then costs 30 instead of 20 EUR."""
    opens_s = opening_in(4)
    with importing_pilot(tmp_path, opens_s) as pilot:
        pilot.init()
        pilot.serve(*MEMBERS)
        write_boiler(pilot, 1)
        warnings = amend(pilot, prepared(pilot, opens_s))
        for name, bus, limit in ((BOILER, "boiler", "--injects-mw"), ("load-steam", "steam", "--withdraws-mw")):
            succeed("contract", "connect", pilot.home("grid"), name, "--bus", bus, limit, 400, "--chain", "east")
        pilot.devices["east"] = {
            "load-steam": pilot.devices["east"]["load-e2"],
            BOILER: selling(400, 0) | {"meters": {"injected": METER}},
        }
        for region in OWNERS:
            pilot.gateway(region)
        time.sleep(opens_s + 2 * DURATION_S + 16 - time.time())
    for region, sign in (("west", 1), ("east", -1)):
        assert balance(pilot.view(region), OWNERS[region], "EUR") == 10**12 + sign * 2 * 30 * MICRO
        # A neutral account has only the transfers of the two intervals that are coupled, but not billed.
        assert balance(pilot.view(region), "neutral", "EUR") == sign * 2 * 20 * MICRO
        assert not [*charged_intervals(RegionIntervals.of(pilot.view(region)), Reason.DEFICIT)]
        assert gridaccord("report", pilot.home(OWNERS[region]), "--json").json["verified"]
    assert "setting-not-amended" not in warnings


def heat_per_100_wh(pilot, start_s):
    site = Certificates.of(pilot.view("east")).site("boiler", Interval(start_s, DURATION_S))
    return site.by_carrier(100).get("heat")


@simulated()
def test_each_interval_keeps_the_efficiency_of_its_terms(tmp_path):
    opens_s = opening_in(20)
    starts_s = [opens_s + number * DURATION_S for number in range(4)]
    with importing_pilot(tmp_path, opens_s) as pilot:
        pilot.init()
        pilot.serve(*MEMBERS)
        write_boiler(pilot, 0.5)
        first = prepared(pilot, starts_s[1])
        amend(pilot, first)
        write_boiler(pilot, 0.75)
        amend(pilot, prepared(pilot, starts_s[3]))
        amend(pilot, first)
        assert [heat_per_100_wh(pilot, start_s) for start_s in starts_s] == [None, 50, 50, 75]
        write_boiler(pilot, 1, tie_mw=902)
        amend(pilot, prepared(pilot, starts_s[2]))
        assert [heat_per_100_wh(pilot, start_s) for start_s in starts_s] == [None, 50, 100, 100]
        amend(pilot, prepared(pilot, starts_s[0]))
        assert [heat_per_100_wh(pilot, start_s) for start_s in starts_s] == [100] * 4, "the same terms begin earlier"


@simulated()
def test_a_chain_of_version_5_takes_the_boiler_after_its_lift(tmp_path, monkeypatch):
    monkeypatch.setattr("coordinator.node.setup.consortium.NEWEST_VERSION", 5)
    opens_s = opening_in(20)
    with importing_pilot(tmp_path, opens_s) as pilot:
        pilot.init()
        pilot.serve(*MEMBERS)
        write_boiler(pilot, 0.5)
        succeed("status", pilot.home("grid"), "--wait")
        assert "setting-not-amended" not in amend(pilot, prepared(pilot, opens_s))
        assert heat_per_100_wh(pilot, opens_s) == 50


@simulated()
def test_a_region_that_stays_behind_its_hub_alerts(tmp_path):
    older = NEWEST_VERSION - 1
    signal = ("version", f'{{"version": {NEWEST_VERSION}}}')
    with earlier_release(older), importing_pilot(tmp_path, opening_in(400)) as pilot:
        pilot.init()
        pilot.serve(*MEMBERS)
        home = pilot.home("grid")
        assert "protocol version" not in gridaccord("status", home).out
        for name in MEMBERS:
            gridaccord("signal", pilot.home(name), *signal, "--chain", "hub")
        pilot.until(lambda: f"protocol {NEWEST_VERSION}" in gridaccord("status", home).out)
        status = gridaccord("status", home, "--json").json
        versions = {chain["name"]: chain["protocol_version"] for chain in status["chains"]}
        assert (versions["hub"], versions["east"]) == (NEWEST_VERSION, older)
        alert = f"chain east stays at protocol version {older}, but its hub has {NEWEST_VERSION}"
        assert alert in " ".join(status["alerts"])
        succeed("signal", home, *signal, "--chain", "east")
        assert "protocol version" not in gridaccord("status", home).out
