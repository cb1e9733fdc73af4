"""Small folders raise the codes of their causes, with the elements as subjects."""

from dataclasses import replace

import pytest

import gridaccord as ga
from gridaccord_base.verdicts import doubts
from tests.gridaccord.support import JANUARY, ROOT
from tests.support.diagnostics import codes_of, raised
from tests.topology.pypsa.support import WITHOUT_ADVICE
from topology.ac.feeders import feeder_warnings, loss_warnings, market_network
from topology.bidding_feeders import BiddingFeeder
from topology.case_files import read_case
from topology.csv_folder.reading import with_files_used
from topology.feeder_outages import FeederOutages
from topology.grid import Branch, Bus, Commitment, CostRow, Grid, Monitoring, outage_list
from topology.plausibility import (
    check_plausibility,
    convention_warnings,
    outage_warnings,
    voltage_warnings,
    warnings_with_commitment,
)
from topology.pypsa.writing import write_pypsa
from topology.terminals import with_terminals

LINES = "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw"
UNITS = "id,bus,min_mw,max_mw"
FILES = {
    "system": "key,value\nbase_mva,100",
    "buses": "id,demand_mw\na,0\nb,50",
    "branches": f"{LINES}\nab,a,b,0.01,0.1,100",
    "units": f"{UNITS}\ngas,a,0,300",
    "cost_polynomials": "unit,c0,c1\ngas,0,50",
}
TWO_UNITS = {"units": f"{FILES['units']}\ndiesel,b,0,10"}
HELD = {"ac/units": "id,voltage_pu\ngas,1"}
DAY = "2030-01-01T"


@pytest.fixture
def read(tmp_path):
    def read(files):
        for name, text in (FILES | files).items():
            (tmp_path / name).parent.mkdir(exist_ok=True)
            (tmp_path / f"{name}.csv").write_text(f"{text}\n", encoding="cp1252")
        return read_case(tmp_path)

    return read


def of_market(
    case, security="", losses=False, voltage=False, from_kv=None, has_terminals=True, feeder_bus=None, **places
):
    case = case.operated_with(outage_list(security) if security else (), losses, voltage, Monitoring(from_kv=from_kv))
    in_feeder = {feeder_bus: "lane"} if feeder_bus else {}
    case = FeederOutages(case, in_feeder, [BiddingFeeder("lane", "town", "a")]).stated(case)
    grid = with_terminals(case.grid, foreign=in_feeder) if has_terminals else case.grid
    network = market_network(grid)
    return [
        *case.diagnostics,
        *convention_warnings(grid),
        *outage_warnings(grid, network, **places),
        *feeder_warnings(grid, network),
        *loss_warnings(grid, case.reactive, network),
        *voltage_warnings(case),
    ]


@pytest.mark.parametrize(
    ("code", "subject", "files"),
    [
        ("unused-file", "old.csv", {"old": "id"}),
        ("unused-column", "colour", {"buses": "id,colour\na,red\nb,"}),
        ("unused-record", "buses.csv", {"buses": f"{FILES['buses']}\ntotal,50"}),
        ("unit-without-cost", "diesel", TWO_UNITS),
        ("encoding-assumed", "buses.csv", {"buses": "id,name\na,Süd\nb,"}),
        ("names-look-alike", "far  west", {"buses": "id,area\na,far west\nb,far  west"}),
        ("case-times-without-offset", "series.csv", {"series": f"time,b\n{DAY}00:00,9"}),
        ("case-times-like-ends", "series.csv", {"series": "time,b\n2030-01-01 24:00+00:00,9"}),
        (
            "case-series-like-energy",
            "series.csv",
            {"series": f"time,notes,b\n{DAY}00:00Z,{DAY}00:15Z,9\n{DAY}00:15Z,{DAY}00:30Z,9"},
        ),
        ("case-series-preamble", "series.csv", {"series": f"# Units: time in UTC\ntime,b\n{DAY}00:00Z,9"}),
        (
            "unequal-time-steps",
            f"{DAY}05:00Z",
            {"series": f"time,b\n{DAY}00:00Z,9\n{DAY}01:00Z,9\n{DAY}05:00Z,9"},
        ),
        ("demand-above-capacity", f"{DAY}00:00Z", {"series": f"time,b\n{DAY}00:00Z,400"}),
        ("demand-far-too-low", "series.csv", {"series": f"time,b\n{DAY}00:00Z,0.05"}),
        ("available-far-too-high", "gas", {"series": f"time,available:gas\n{DAY}00:00Z,200000"}),
        ("island-without-supply", "c", {"buses": f"{FILES['buses']}\nc,5"}),
        ("zero-rating", "ab", {"branches": f"{LINES}\nab,a,b,0,0.1,0"}),
        ("without-limit", "ab", {"branches": f"{LINES}\nab,a,b,0,0.1,"}),
        ("zero-reactance", "ab", {"branches": f"{LINES}\nab,a,b,0,0,100"}),
        ("outage-rate-unusable", "unit gas", {"units": f"{UNITS},outage_rate\ngas,a,0,300,4"}),
        ("reactive-data-unreadable", "units.csv", {"ac/units": "id,voltage_pu\ncoal,1"}),
    ],
)
def test_a_fault_in_a_folder_has_one_code(read, code, subject, files):
    diagnostics = read(files).diagnostics
    assert raised(code, diagnostics).subjects == (subject,)
    assert len(diagnostics) == 1


@pytest.mark.parametrize(
    ("code", "subjects", "options", "files"),
    [
        (
            "phase-shift-ignored",
            "ab",
            {},
            {
                "system": f"{FILES['system']}\nconvention,pglib",
                "branches": f"{LINES},shift_deg\nab,a,b,0,0.1,100,5\nba,b,a,0,0.1,100,0",
            },
        ),
        ("outage-splits-grid", "ab", {"security": "n-1"}, TWO_UNITS),
        ("outage-splits-grid", "ab", {"security": "n-1", "store_buses": ["b"]}, {}),
        ("outage-cuts-off-demand", "ab", {"security": "n-1"}, {}),
        (
            "outage-cuts-off-demand",
            "one",
            {"security": "n-1"},
            {"branches": f"{LINES},outage_group\nab,a,b,0,0.1,100,one\nba,b,a,0,0.1,100,one"},
        ),
        ("n-1-only-branches", "gas", {"security": "n-1"}, {}),
        ("no-emergency-rating", "ab", {"security": "n-1"}, {}),
        (
            "emergency-rating-below-normal",
            "ab",
            {"security": "n-1"},
            {"branches": f"{LINES},rating_c_mw\nab,a,b,0,0.1,100,1"},
        ),
        ("monitored-without-base-kv", "ab", {"security": "n-1", "from_kv": 100}, {}),
        ("losses-without-resistance", "ab", {"losses": True}, {"branches": f"{LINES}\nab,a,b,0,0.1,100"}),
        ("distribution-losses-too-low", "a b", {"losses": True}, {"buses": "id,base_kv\na,20\nb,20"}),
        (
            "distribution-losses-too-low",
            "c d",
            {"losses": True, "voltage": True},
            HELD
            | {"buses": "id,base_kv\na,20\nb,20\nc,20\nd,20", "branches": f"{FILES['branches']}\ncd,c,d,0.01,0.1,100"},
        ),
        ("reactive-data-guessed", "b", {"voltage": True}, HELD),
        ("buses-outside-feeders", "c", {"voltage": True}, HELD | {"buses": f"{FILES['buses']}\nc,0"}),
        (
            "reactive-demand-fixed",
            "b",
            {"voltage": True},
            HELD | {"buses": "id,demand_mw\na,0\nb,0.01", "ac/buses": "id,demand_mvar\nb,5"},
        ),
        (
            "feeder-head-limits-ignored",
            "a",
            {"voltage": True},
            {
                "buses": f"{FILES['buses']}\nc,0",
                "branches": f"{FILES['branches']}\nac,a,c,0,0.1,100",
                **TWO_UNITS,
                "units": TWO_UNITS["units"].replace("diesel,b", "diesel,c"),
                "ac/units": "id,voltage_pu,min_mvar,max_mvar\ngas,1,-20,20\ndiesel,1,,",
            },
        ),
        (
            "reactive-range-too-large",
            "diesel",
            {"voltage": True},
            HELD | TWO_UNITS | {"ac/ranges": "id,min_mvar,max_mvar\ndiesel,-500,500"},
        ),
        (
            "controller-not-used",
            "diesel",
            {},
            TWO_UNITS | {"ac/curves": "id,voltage_pu,power_mvar\ndiesel,1,0\ndiesel,1.1,-1"},
        ),
        ("voltage-data-unmodelled", "", {"voltage": True}, HELD | {"ac/unmodelled": "id,name\n1,a compensator"}),
    ],
)
def test_a_market_names_what_it_leaves_out(read, code, subjects, options, files):
    assert raised(code, of_market(read(files), **options)).subjects == tuple(subjects.split())


def test_a_market_that_secures_all_that_it_can_has_only_notes_on_outages(read):
    """The line ac cuts off a plant, ab only demand, and ad a unit that bids in a feeder."""
    lines = "\n".join(f"a{bus},a,{bus},0,0.1,100,100" for bus in "bcd")
    files = {
        "buses": "id,demand_mw\na,90\nb,50\nc,0\nd,0",
        "branches": f"{LINES},rating_c_mw\n{lines}",
        "units": f"{FILES['units']}\ncoal,c,0,90\nbiogas,d,0,1",
        "cost_polynomials": f"{FILES['cost_polynomials']}\ncoal,0,30\nbiogas,0,20",
    }
    diagnostics = of_market(read(files), "n-1,units,links", feeder_bus="d")
    assert [(note.code, note.subjects, note.is_note) for note in diagnostics] == [
        ("outage-cuts-off-demand", ("ab",), True),
    ]


@pytest.mark.parametrize("path", [JANUARY, ROOT / "examples/five_buses/grid"])
def test_the_first_examples_leave_no_doubt(path):
    assert doubts(of_market(read_case(path), "n-1", losses=True)) == []


def test_a_changed_case_loses_the_doubt_that_the_change_removes(read):
    case = read(TWO_UNITS)
    priced = replace(case, costs=(*case.costs, CostRow("diesel", (0, 90))))
    assert check_plausibility(priced, "changes").diagnostics == ()


def test_a_faulty_reserve_casts_doubt_only_with_commitment(read):
    diagnostics = read({"commitment/reserves": "id\nspin"}).diagnostics
    assert raised("reserve-without-requirement", warnings_with_commitment(diagnostics, is_committed=True))
    assert codes_of(warnings_with_commitment(diagnostics, is_committed=False)) == ["unused-record"]


def test_a_missing_rating_is_an_assumption_of_the_ac_check(read):
    case = read({"branches": f"{LINES}\nab,a,b,0.01,0.1,"})
    assert raised("loading-not-checked", case.reactive.assumptions(case.grid)).subjects == ("ab",)
    coupled = read({"branches": f"{LINES}\nab,a,b,0,0,"})
    assumptions = [*coupled.reactive.assumptions(coupled.grid)]
    assert raised("ac-assumption", assumptions).subjects == ("ab",)
    assert "loading-not-checked" not in codes_of(assumptions)


@pytest.mark.slow
@WITHOUT_ADVICE
def test_an_export_names_what_it_loses(read, tmp_path):
    files = {
        "buses": "id,carrier\na,electricity\nb,electricity\n=heat,heat",
        "branches": f"{LINES},reverse_rating_a_mw,outage_rate,repair_h\nab,a,b,0,0.1,100,50,0.01,10",
        "stores": "id,bus,max_mwh,charge_mw,discharge_mw,min_mwh,initial_mwh\nhill,a,10,1,1,2,2",
        "converters": "id,from_bus,max_mw,to_bus,efficiency,co2_t_per_mwh\nboiler,a,5,=heat,0.9,0.2",
        "interfaces": "id,branch,max_mw\nwest,ab,80",
        "commitment/units": "id,min_up_h\ngas,2",
        "commitment/reserves": "id,required_mw\nspin,5",
    }
    lost = write_pypsa(read(files), tmp_path / "network")
    assert raised("not-exported", lost).subjects == ("ab",)
    assert raised("name-like-formula", lost).subjects == ("=heat",)
    assert raised("export-without-commitment", lost).subjects == ("gas",)
    assert raised("export-without-reserves", lost).subjects == ("spin",)
    in_series = Commitment((), {("minimum", "gas"): (1.0,), ("reserve", "all"): (5.0,), ("reserve", "idle"): (0.0,)})
    lost = write_pypsa(replace(read(files), commitment=in_series), tmp_path / "other")
    assert raised("export-without-commitment", lost).subjects == ("gas",)
    assert raised("export-without-reserves", lost).subjects == ("all",)


@pytest.mark.parametrize(
    ("code", "meant", "files"),
    [
        ("misnamed-column", "demand_mw", {"buses": "id,Pd\na,0\nb,50"}),
        ("misnamed-column", "rating_a_mw", {"branches": FILES["branches"].replace("rating_a_mw", "Limit (MVA)")}),
        ("misnamed-column", "in_service", {"units": f"{UNITS},status\ngas,a,0,300,0"}),
        ("misnamed-file", "series.csv", {"TimeSeries_2030": f"time,b\n{DAY}00:00Z,9"}),
        ("misnamed-file", "stores.csv", {"storage": "id\nhill", "stores": "id,bus,max_mwh,charge_mw,discharge_mw"}),
        ("misnamed-commitment-file", "starts.csv", {"commitment/startups": "unit,cost\ngas,9"}),
    ],
)
def test_a_name_that_stands_for_a_lacking_one_is_suspect(read, code, meant, files):
    diagnostics = read(files).diagnostics
    assert f"did you mean {meant}?" in raised(code, diagnostics)
    assert {"unused-file", "unused-column"}.isdisjoint(codes_of(diagnostics))


@pytest.mark.parametrize(
    "files",
    [
        {"buses": "id,demand_mw,Pd\na,0,0\nb,50,50"},
        {"buses": "id,Qd,q_load\na,0,0\nb,5,5"},
        {"units": f"{UNITS},status\ngas,a,0,300,1"},
        {"storage": "id", "contingencies_old": "id\n1", "lines": "id\n1", "prices": "id\n1", "gencost": "id\n1"},
    ],
)
def test_other_unknown_names_cast_no_doubt(read, files):
    assert doubts(read(files).diagnostics) == []


def test_a_file_that_a_scenario_reads_is_not_misnamed(read, tmp_path):
    case = read({"timeseries": f"time,b\n{DAY}00:00Z,9", "storage": "id\nhill"})
    (doubt,) = with_files_used(case, tmp_path, {"timeseries.csv"}).diagnostics
    assert (doubt.code, doubt.subjects) == ("misnamed-file", ("storage.csv",))


def test_only_kinds_without_fuel_need_no_cost(read):
    with_fuel = ("hydrogen", "wind-diesel", "error")
    kinds = (*with_fuel, "offwind-ac", "RTPV", "hydropower", "hydrogenerator", "ROR", "gas")
    case = read({"units": "\n".join([f"{UNITS},kind", *(f"{kind},a,0,99,{kind}" for kind in kinds)])})
    assert raised("unit-without-cost", case.diagnostics).subjects == with_fuel


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
def test_the_ac_verdict_claims_only_what_was_checked(read):
    complete = HELD | {
        "ac/buses": "id,demand_mvar,min_voltage_pu,max_voltage_pu\na,0,0.9,1.1\nb,0,0.9,1.1",
        "ac/branches": "id,charging_pu\nab,0",
    }
    assert ga.Study(read(complete)).simulate(ac=True).ac.verdict == "within all limits"
    secured = ga.Study(read(complete), security="n-1").simulate(ac=True)
    assert ga.Study(read(complete), security="n-1").simulate(ac=True, workers=1).ac.verdict == secured.ac.verdict
    assert (secured.ac.within_limits, secured.ac.verdict) == (True, "within all limits of the intact grid")
    assert raised("outages-not-checked", secured.diagnostics)
    unrated = ga.Study(read(complete | {"branches": f"{LINES}\nab,a,b,0.01,0.1,"})).simulate(ac=True).ac
    assert (unrated.within_limits, unrated.verdict) == (True, "within all stated limits")


@pytest.mark.parametrize(
    ("others", "warned"),
    [
        pytest.param([], [], id="radial"),
        pytest.param([("a", "b", 150)], [], id="equal shifts in parallel"),
        pytest.param([("b", "a", -150)], [], id="the same from the other end"),
        pytest.param([("b", "a", 150), ("b", "c", 30)], [("0", "1")], id="a loop with a spur"),
    ],
)
def test_only_a_phase_shift_that_moves_flows_gets_a_warning(others, warned):
    lines = enumerate([("a", "b", 150), *others])
    branches = tuple(Branch(str(number), near, far, 0, 0.1, shift_deg=deg) for number, (near, far, deg) in lines)
    grid = Grid("shifted", 100, tuple(map(Bus, "abc")), branches, convention="pglib")
    assert [warning.subjects for warning in convention_warnings(grid)] == warned
