"""Runs in which feeders bid in their parents: their seats, their faults, and the same results as in memory."""

from dataclasses import replace

import pandas as pd
import pytest

import gridaccord as ga
from actors.cluster.machines.homes import set_hosts
from actors.fleet.fleet import Fleet
from coordinator.node.setup.home import Home
from gridaccord.runs.committees import Committees
from gridaccord.runs.partitions import cut_off_in, killed_feeders_in
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.markets.support.feeder_days import bidding, feeder_day, town_with_battery
from tests.gridaccord.markets.support.markets import LINE_COLUMNS, hourly, rows
from tests.gridaccord.runs.shire import HOUSEHOLDS, PARENTS, shire
from tests.gridaccord.runs.support import events, interrupt, of_kind
from tests.gridaccord.runs.test_committees import scenario
from topology.grid import UnitData

pytestmark = [
    pytest.mark.real_time,  # The product simulates these runs itself.
    pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning"),
]
SIMULATED = {"network": "simulated"}


def seats_of(**keys):
    regions = ["hamlet", "north", "village", "south", "street"]
    return Committees(scenario(bid_in_parent=[*PARENTS], **keys), regions, {"hub": ["north", "south"]}, PARENTS)


def verified(market, folder):
    run = market.study().run(output=folder / "run")
    assert run.verified, run.verification.failures
    return run


def billed(run, column):
    """Return a column of the latest bills, with a row for each interval and a column for each resource."""
    bills = run.tables["bills"].to_pandas().sort_values("version").groupby(["interval", "resource"])[column].last()
    return bills.unstack().rename(columns=lambda name: name.removeprefix("unit-"))


def heads(run, column):
    return run.tables["bidding_feeders"].to_pandas().groupby("region")[column].agg(list).to_dict()


def assert_same(run, study):
    def same(found, wanted, tolerance):
        return found[wanted.columns].to_numpy() == pytest.approx(wanted.to_numpy(), abs=tolerance)

    assert same(run.dispatch, study.dispatch, 2e-5)
    assert same(run.prices, study.prices, 1e-3)
    if study.positions.empty:
        for_energy = study.payments - study.side_payments.reindex_like(study.payments).fillna(0)
        if study.totals["loss_refund"]:
            # A load's payment includes its refund, which no bill has. The figures below compare both.
            for_energy = for_energy.drop(columns=for_energy.filter(like="load-").columns)
        assert same(billed(run, "credit_eur"), for_energy, 0.01)
    figures = run.tables["figures"].to_pandas().dropna(subset="region").groupby(["figure", "region"])["value"].sum()
    for name in ("consumer_payments", "unit_profits", "store_profits", "congestion_rent", "loss_refund"):
        assert figures[name].to_dict() == pytest.approx(study.regions[name].sum().to_dict(), abs=0.02), name


class TestSeats:
    @pytest.mark.parametrize(
        ("keys", "area", "feeder"),
        [({}, 4, 1), ({"committee": 2}, 2, 2), ({"committee": 4, "feeder_committee": 1}, 4, 1)],
    )
    def test_the_validators_of_a_feeder_hold_no_other_seat(self, keys, area, feeder):
        committees = seats_of(**keys)
        assert (len(committees.seats["north"]), len(committees.seats["village"])) == (area, feeder)
        assert committees.seats["north"][0] == "alpha"
        assert committees.seats["village"] == ("village-operator", "village-operator-2")[:feeder]
        for name in committees.seats["village"]:
            assert [chain for chain, seats in committees.seats.items() if name in seats] == ["village"]
        neighbours = {name for chain in ("south", "village", "street") for name in committees.seats[chain]}
        assert committees.peers()["village-operator"] == neighbours - {"village-operator"}

    def test_any_name_of_an_area_gives_valid_organizations(self):
        names = ["Süd 1", "Süd 2", "x" * 40]
        committees = Committees(scenario(bid_in_parent=names), ["A", *names], {"hub": ["A"]}, dict.fromkeys(names, "A"))
        assert len(scenario(organizations=[*committees.organizations]).organizations) == 4 + 3

    def test_a_fault_excuses_only_the_feeders_that_it_stops(self):
        def faults(**keys):
            return scenario(faults=[{"interval": 1, **keys}]).faults

        kill = faults(kind="kill_validators", validators="village-operator")
        assert [killed_feeders_in(seats_of(), kill, number) for number in (0, 1)] == [set(), {"village"}]
        assert killed_feeders_in(seats_of(feeder_committee=4), kill, 1) == set()
        for side, wanted in ((["alpha"], set()), (["village-operator", "street-operator"], {"village"})):
            assert cut_off_in(seats_of(), faults(kind="partition", organizations=side), 1) == wanted


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ({"bid_in_parent": [], "feeder_committee": 2}, "no feeder has a chain of its own"),
        ({"cluster": {"processes": 2}}, "leave out `cluster.processes`"),
        ({"cluster": {"hosts": {"alpha": "127.0.0.1", "bravo": "127.0.0.1"}}}, "each of alpha, bravo, hamlet-operator"),
        ({"organizations": ["alpha", "street-operator"]}, "street-operator is the name of a feeder's validator"),
        ({"faults": [{"kind": "islanded", "interval": 1, "region": "hamlet"}]}, "give its tie-line a `line_outage`"),
        (
            {"faults": [{"kind": "slow_tie_meter", "interval": 1, "region": "hamlet", "line": "track", "factor": 0.5}]},
            "hamlet bids in its parent",
        ),
        (
            {"faults": [{"kind": "partition", "interval": 0, "organizations": ["hamlet-operator"]}]},
            "hamlet would never get a price",
        ),
        ({"faults": [{"kind": "silent", "interval": 0, "region": "north"}]}, "only 1 of 2 regions take part"),
    ],
)
def test_what_cannot_work_is_refused_by_name(tmp_path, keys, problem):
    with pytest.raises(ConfigurationError, match=problem):
        shire(**keys).study().run(output=tmp_path / "run", in_process=True)


@pytest.fixture(scope="module")
def plain(tmp_path_factory):
    """A run that is interrupted as its second hour opens, and then resumed."""
    folder = tmp_path_factory.mktemp("plain")
    given = shire(households=HOUSEHOLDS).study().scenario
    interrupt(given, folder / "run", in_interval=1)
    return ga.run(given, folder / "run", resume=True)


@pytest.mark.slow
class TestPlainRun:
    def test_it_equals_the_study(self, plain):
        assert plain.verified, plain.verification.failures
        assert plain.prices[["farm", "green", "hill", "lane"]].to_numpy().tolist() == [[50, 50, 1, 50], [50, 90, 1, 90]]
        assert_same(plain, shire(households=HOUSEHOLDS).study().simulate())

    def test_the_meter_at_a_head_has_the_energy_of_all_devices_below(self, plain):
        metered_mwh = billed(plain, "metered_mwh")
        below = metered_mwh[["chp", "wind", "load-green", "diesel", "load-lane", "load-elm-001", "load-elm-002"]]
        assert heads(plain, "metered_mwh")["village"] == pytest.approx(below.sum(axis=1).tolist(), abs=1e-5)

    def test_its_progress_counts_each_demand_once(self, plain):
        ended = of_kind(events(plain.folder), "interval_ended")[-1]
        assert ended["prices_per_mwh"] == {"north": 50, "south": 90}
        assert (ended["demand_mw"], ended["traded_mw"]) == pytest.approx((12 + 30 + 0.1 + 1.5 + 0.2, 20), abs=0.005)

    def test_a_feeder_has_only_its_own_chain_and_finds_its_parent_on_another_machine(self, plain, tmp_path):
        home = plain.folder / "consortium" / "village-operator"
        assert [chain.name for chain in home.glob("chains/*")] == ["village"]
        assert b"village" not in Home(home.with_name("alpha")).genesis("hub").encoded
        (tmp_path / "node.yaml").write_bytes((home / "node.yaml").read_bytes())
        set_hosts(tmp_path, {"bravo": "127.0.0.2"})
        (chain,) = Home(tmp_path).settings.chains
        assert [node.address for node in chain.parent_nodes] == ["127.0.0.1:1", "127.0.0.2:2"]


def lossy():
    """The street is a part of the village. The voltage on the hill limits the wind, and a battery moves energy."""
    tables = shire().tables
    buses = tables["buses"].replace("street", "village").assign(base_kv=[110, 110, 20, 20, 20, 20])
    branches = tables["branches"].assign(resistance_pu=[0.01, 1, 0.5, 10, 1], reactance_pu=[0.1, 1, 0.5, 4, 1])
    case = ga.Study(tables | {"buses": buses, "branches": branches}).case
    held = dict.fromkeys(("gas", "oil"), UnitData(1.02, -50, 50))
    held |= dict.fromkeys(("biogas", "chp", "wind", "diesel"), UnitData.fixed(0.0))
    battery = {"name": "barn", "bus": "green", "power_mw": 0.3, "energy_mwh": 0.5}
    market = shire(losses=True, voltage=True, organizations=1, bid_in_parent=["hamlet", "village"], batteries=[battery])
    return replace(market, tables=replace(case, reactive=replace(case.reactive, units=held)))


def secure(**keys):
    """Oil must run with at least 10 MW, and one of two tie-lines must carry all of the import."""
    market = shire(security="n-1", organizations=1, **keys)
    tables = market.tables
    second = rows(LINE_COLUMNS, second=("plant", "sub", 0.1, 25)).assign(resistance_pu=0)
    units = tables["units"].assign(min_mw=lambda units: 12 * (units.index == "oil"))
    return market.with_tables(
        branches=pd.concat([tables["branches"], second]),
        units=units,
        **{
            "commitment/starts": pd.DataFrame({"cost": {"oil": 300}}),
            "commitment/units": pd.DataFrame({"on_before": False}, ["oil"]),
        },
    )


def drawn_day(seed, **keys):
    return bidding(feeder_day(seed, intervals=4, organizations=1, cluster=SIMULATED, devices={"meters": 40}, **keys))


MARKETS = {
    "lossy": lossy,
    "secure": lambda: secure(commitment=True),
    "two_stages": lambda: secure(day_ahead=True, forecast_errors={"demand": 0.1}),
    "committees": lambda: shire(committee=4, overlap=False, cluster=SIMULATED | {"delay_ms": 20}),
    "stores": lambda: drawn_day(1),
    "planned_stores": lambda: drawn_day(2, commitment=True),
    "sold_stores": lambda: drawn_day(2, day_ahead=True),
}


@pytest.mark.slow
@pytest.mark.heavy(keep=["secure"])
@pytest.mark.parametrize("name", MARKETS)
def test_a_run_equals_the_study(tmp_path, name):
    market = MARKETS[name]()
    assert_same(verified(market, tmp_path), market.study().simulate())


@pytest.mark.slow
def test_the_units_of_an_exporting_feeder_bear_its_position(tmp_path):
    """The hamlet has sold 0.3 MW at 50, and the price rises to 90. Its load pays that price, and no more."""
    market = shire(day_ahead=True, organizations=1, intervals=1)
    market = market.with_tables(actual=hourly({"demand:plant": [105, 12]}))
    run = verified(market, tmp_path)
    figures = run.tables["figures"].to_pandas().query("region == 'hamlet'").set_index("figure")["value"]
    assert figures["consumer_payments"] == pytest.approx(0.1 * 90, abs=0.01)
    assert figures["unit_profits"] == pytest.approx(0.4 * (90 - 20) - 0.3 * (90 - 50), abs=0.01)
    assert_same(run, market.study().simulate())


@pytest.mark.heavy
def test_the_market_goes_on_without_a_feeder_and_bills_its_energy(tmp_path):
    """Each feeder then runs the units that pay at the last price that it knows, which is 50.

    Nobody is scheduled to supply the village. The cheapest free unit that no full line holds back is its own diesel.
    """
    faults = [
        {"kind": "silent", "interval": 0, "region": "hamlet"},
        {"kind": "partition", "interval": 1, "organizations": ["village-operator", "street-operator"]},
    ]
    run = verified(shire(organizations=1, faults=faults), tmp_path)
    ended = of_kind(events(run.folder), "interval_ended")
    assert [one["alone"] for one in ended] == [["hamlet"], ["village"]]
    assert not of_kind(events(run.folder), "curve_missing")
    instructed_mw = heads(run, "instructed_mw")
    assert (instructed_mw["hamlet"], instructed_mw["village"]) == ([0, 0.3], [-0.1, 0])
    credit_micro = heads(run, "credit_micro")
    assert credit_micro["hamlet"][0] == pytest.approx((0.4 - 0.1) * 50e6, abs=1000)
    assert credit_micro["village"][1] == pytest.approx((0.6 + 0.5 + 0.3 - 1.5 - 0.2) * 90e6, abs=1000)


@pytest.mark.slow
@pytest.mark.heavy
@pytest.mark.parametrize(
    ("region", "line", "village_mw"),
    [
        pytest.param("village", "cable", 0.6 - 1.5 + 0.1, id="cable"),
        pytest.param("village", "drop", 0.6 + 0.5 - 1.5, id="drop"),
        pytest.param("south", "spur", 0, id="spur"),
    ],
)
def test_an_outage_in_a_feeder_changes_only_its_curve(tmp_path, region, line, village_mw):
    fault = {"kind": "line_outage", "interval": 1, "region": region, "line": line}
    run = verified(shire(organizations=1, faults=[fault]), tmp_path)
    assert heads(run, "instructed_mw")["village"] == pytest.approx([-0.1, village_mw])
    assert heads(run, "followed")["village"] == [True, True]
    assert run.prices["sub"].tolist() == [50, 90]


@pytest.mark.slow
@pytest.mark.heavy
def test_the_meter_at_a_head_sees_a_device_that_disobeys(tmp_path, monkeypatch):
    obey = Fleet._obey

    def without_diesel(fleet, instruction, dispatch):
        if instruction.resource != "unit-diesel":
            obey(fleet, instruction, dispatch)

    monkeypatch.setattr(Fleet, "_obey", without_diesel)
    run = shire(organizations=1).study().run(output=tmp_path / "run")
    for feeder in ("street", "village"):
        assert heads(run, "metered_mwh")[feeder][1] == pytest.approx(heads(run, "instructed_mw")[feeder][1] - 0.3)


@pytest.mark.heavy
@pytest.mark.slow
def test_a_battery_bears_the_uplift_for_its_charging_as_in_memory(tmp_path):
    market = town_with_battery().with_keys(cluster=SIMULATED, devices={"flexible_share": 0})
    assert_same(verified(market, tmp_path), market.study().simulate())
