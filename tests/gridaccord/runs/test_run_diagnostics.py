"""A run keeps its diagnostics, fails early if it is strict, and claims only what its checks show."""

import shutil

import pytest
import yaml

import gridaccord as ga
from gridaccord.report.incidents import read_diagnostics
from gridaccord.report.security import read_security
from gridaccord.results.events import lasting_diagnostics
from gridaccord.runs.network import network_warnings
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord_base.verdicts import StrictError
from tests.gridaccord.runs.support import interrupt, on_one_hub
from tests.gridaccord.support import gridaccord
from tests.gridaccord.web.browser import opened_browser
from tests.support.diagnostics import codes_of, raised
from tests.support.feeders import feeder_case, sunny_lane
from tests.support.programs import needs
from topology.csv_folder import write_csv_folder

NOON = "2035-05-01T12:00:00+00:00"
SMALL = {"organizations": 1, "devices": {"meters": 10, "flexible_share": 0}, "cluster": {"network": "simulated"}}
TWO_BUSES = {
    "system": "key,value\nbase_mva,100",
    "buses": "id,area,demand_mw\na,west,0\nb,east,100",
    "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw\nab,a,b,0,0.1,200",
    "units": "id,bus,kind,min_mw,max_mw\ncoal,a,coal,0,200\ndiesel,b,oil,0,60",
    "cost_polynomials": "unit,c0,c1\ncoal,0,20\ndiesel,0,90",
}
FREE_DIESEL = TWO_BUSES | {"cost_polynomials": "unit,c0,c1\ncoal,0,20"}
PLANT_ON_A_SPUR = TWO_BUSES | {
    "buses": "id,demand_mw\nnorth,0\nsouth,600\nplant,0",
    "branches": "id,from_bus,to_bus,resistance_pu,reactance_pu,rating_a_mw,rating_c_mw\n"
    "east,north,south,0,0.1,200,220\nwest,north,south,0,0.1,200,250\nspur,plant,south,0,0.02,500,500",
    "units": "id,bus,min_mw,max_mw\nhydro,north,0,1000\nblock,plant,0,400\ngas,south,0,200",
    "cost_polynomials": "unit,c0,c1\nhydro,0,10\nblock,0,20\ngas,0,60",
}
HOME = {"name": "elm", "count": 1, "buses": ["b"], "demand_kw": 100, "flexible_share": 0}


def scenario(folder, tables, factors=(1, 1), **keys):
    (folder / "grid").mkdir()
    for name, text in tables.items():
        (folder / "grid" / f"{name}.csv").write_text(text + "\n")
    settings = {"name": "day", "case": "grid", "load_profile": {"start": NOON, "factors": [*factors]}}
    (folder / "day.yaml").write_text(yaml.safe_dump(settings | SMALL | keys))
    return folder / "day.yaml"


def with_contract(**terms):
    period = {"begins": "2035-01-01T00:00:00Z", "ends": "2036-01-01T00:00:00Z"}
    parties = {"payer": "elm", "payee": "alpha", "resources": ["elm"]}
    return {"households": [HOME], "contracts": [{"name": "<i>fee", **period, **parties, **terms}]}


WITHOUT_UNIT = with_contract(formula="withdrawn_wh * strike / 1000000", values={"strike": 45})


@pytest.fixture(scope="module")
def doubtful(tmp_path_factory):
    """Return the folder and the JSON of a quiet run that was interrupted, and whose case is gone."""
    folder = tmp_path_factory.mktemp("doubtful")
    file = scenario(folder, FREE_DIESEL, **WITHOUT_UNIT)
    interrupt(file, folder / "run", in_interval=1)
    document = gridaccord("run", file, "-o", folder / "run", "--resume", "--quiet", "--json").json
    shutil.rmtree(folder / "grid")
    return folder / "run", document


@pytest.fixture(scope="module")
def insecure(tmp_path_factory):
    """The south must import 300 MW over two lines, of which one can carry 220 MW alone, and the other 250."""
    folder = tmp_path_factory.mktemp("insecure")
    file = scenario(folder, PLANT_ON_A_SPUR, [1.5], security="n-1", violation_price=2000)
    return folder / "run", gridaccord("run", file, "-o", folder / "run", "--quiet", "--strict")


@pytest.mark.heavy
def test_a_run_keeps_the_doubts_about_its_input(doubtful):
    run, document = doubtful
    free = raised("unit-without-cost", document["diagnostics"])
    assert free.subjects == ("diesel",)
    assert document["warnings"] == [free, raised("contract-units-unchecked", document["diagnostics"])]
    assert document["notes"] == [raised("simulated-network", document["diagnostics"])]
    assert gridaccord("report", run, "--json").json["diagnostics"] == document["diagnostics"]
    assert "warnings" not in ga.read_tables(run)
    ran = gridaccord("report", run, "--quiet", "--strict", "--accept", "contract-units-unchecked")
    assert ran.code == 1
    assert ran.out.startswith("CAUTION: costs, prices, dispatch")
    assert "\nverified" not in ran.out
    assert raised("unit-without-cost", ran.out)
    assert ran.err.endswith("`accept`: unit-without-cost\n")


def test_a_doubt_about_the_input_fails_before_planning_and_leaves_nothing(tmp_path):
    file = scenario(tmp_path, FREE_DIESEL, day_ahead=True, **WITHOUT_UNIT)
    ran = gridaccord("run", file, "-o", tmp_path / "run", "--strict", "--accept", "unit-without-cost:diesel")
    assert ran.code == 1
    assert raised("contract-units-unchecked", ran.err)
    assert "decide which units run" not in ran.err
    assert not (tmp_path / "run").exists()


@pytest.mark.heavy
def test_a_doubt_about_the_result_fails_after_the_report_and_can_be_accepted(tmp_path):
    file = scenario(
        tmp_path, TWO_BUSES, [1], **with_contract(pays="billed * withdrawn_wh / injected_wh", covers_percent=0)
    )
    with pytest.raises(StrictError) as refusal:
        ga.run(ga.read_scenario(file).model_copy(update={"strict": True}), tmp_path / "run")
    result = refusal.value.result
    assert result.report.is_file()
    assert result.warnings == (raised("contract-ended-early", result.diagnostics),)
    again = ("run", file, "-o", tmp_path / "run", "--resume")
    ran = gridaccord(*again, "--strict")
    assert ran.code == 1
    assert ran.out.startswith("CAUTION: payments may be wrong")
    accepted = gridaccord(*again, "--accept", "contract-ended-early", "--json")
    assert accepted.code == 0
    assert accepted.json["warnings"] == [*result.warnings]


@pytest.mark.slow
def test_an_insecure_run_says_so_and_ranks_its_overloads(insecure):
    run, ran = insecure
    assert ran.code == 0, "the figures are right"
    assert (
        "  secured        branch east (north-south) after the outage of west: "
        "80.000 MW too much, 136.4 % of 220.000 MW\n"
        "  secured        branch west (north-south) after the outage of east: "
        "50.000 MW too much, 120.0 % of 250.000 MW"
    ) in ran.out
    assert (
        "  unsecured      power that no unit picks up after the outage of unit-hydro: 300.000 MW\n"
        "  unsecured      branch east (north-south) after the outage of spur: "
        "130.000 MW too much, 159.1 % of 220.000 MW\n"
    ) in gridaccord("report", run, "--details").out
    assert "security         NOT secure:" in ran.out
    assert "260,000.00 EUR for overloads" in ran.out
    with pytest.warns(ga.StudyWarning):
        simulated = ga.Study(run.parent / "day.yaml").simulate().security
    assert simulated.findings == read_security(run).findings


@pytest.mark.slow
def test_a_run_without_stored_diagnostics_has_those_of_its_table(insecure, tmp_path):
    run = shutil.copytree(insecure[0], tmp_path / "run")
    (run / "diagnostics/input.json").write_text('{"diagnostics": [{}]}')
    with pytest.raises(ga.GridAccordError, match=r"input\.json: the file is damaged"):
        read_diagnostics(run)
    shutil.rmtree(run / "diagnostics")
    assert codes_of(read_diagnostics(run)) == ["overload", "simulated-network"]
    assert raised("input-not-judged", gridaccord("report", run, "--strict").err)
    # Without a case, as in a consortium, the offers give the sizes of the units.
    (run / "scenario.yaml").unlink()
    assert gridaccord("report", run, "--json").json["security"] == read_security(insecure[0]).summary


@pytest.mark.slow
@needs("chromium")
def test_only_a_sound_and_secure_run_has_a_green_page(doubtful, insecure, tmp_path):
    both_run = PLANT_ON_A_SPUR | {"units": PLANT_ON_A_SPUR["units"].replace("plant,0", "plant,50")}
    secure = ga.run(scenario(tmp_path, both_run, [0.4], minimums="kept", security="n-1", strict=True), tmp_path / "run")
    with opened_browser(tmp_path / "profile") as browser:
        browser.open(secure.report.as_uri())
        assert browser.text("#verdict.good").startswith("✓ verified")
        assert (
            browser.text("#security h3")
            == "✓ The dispatch is secure against all 2 line outages (not counting 1 that would split the grid)"
        )
        assert browser.text("[data-check=outages]") == "✓"
        assert not browser.text(".doubtful")

        browser.open((insecure[0] / "report.html").as_uri())
        assert browser.text("#verdict.warned").startswith("⚠ not secure")
        assert "overloaded, by up to 80 MW" in browser.text("#diagnostics > ul")
        assert browser.text("[data-check=outages]") == "⚠"
        assert browser.text("#security tbody").startswith("branch east (north-south) after the outage of west")
        for words in ("is NOT secure", "260,000 EUR", *read_security(insecure[0]).findings):
            assert words in browser.text("#security")
        assert all("intact grid" in browser.text(section) for section in ("#areas", "#buses", "#loading"))
        assert not any(claim in browser.text("main") for claim in ("survives", "exceeds its emergency rating"))

        browser.open((doubtful[0] / "report.html").as_uri())
        assert browser.text("#verdict.warned").startswith("⚠ figures in doubt")
        assert browser.text("main").startswith("⚠ Caution: costs, prices")
        assert browser.text(".tile.doubtful .name") == "Total cost"
        assert "contract <i>fee" in browser.text("#diagnostics")
        assert browser.errors == []


@pytest.mark.slow
@needs("chromium")
def test_a_feeder_has_the_unsafe_floors_of_its_study_and_keeps_its_ac_notes(tmp_path):
    write_csv_folder(feeder_case(sunny_lane()), tmp_path / "lane")
    study = ga.Study(tmp_path / "lane", voltage=True, connection_limits={"import_floor_kw": 30}, **SMALL)
    result = ga.run(study.scenario, tmp_path / "run", ac=True)
    assert "load-far+roof-far" in raised("connection-below-floor", result.diagnostics).subjects
    assert raised("ac-assumption", gridaccord("report", result.folder, "--json").json["diagnostics"])
    with opened_browser(tmp_path / "profile") as browser:
        browser.open(result.report.as_uri())
        assert "the market limits currents" in browser.text("#lines")
        assert browser.errors == []


@pytest.mark.slow
def test_a_run_says_that_its_hub_sees_the_offers_of_a_feeder(tmp_path):
    keys = SMALL | {"devices": {"meters": 20, "tie_meters": True}}
    study = ga.Study(feeder_case(sunny_lane()), groups=10, **keys)
    assert raised("feeder-offers-disclosed", prepare(study.scenario, RunFolder(tmp_path), resume=False).warnings)


def test_a_delay_has_no_effect_on_one_organization(tmp_path):
    alone = ga.read_scenario(scenario(tmp_path, TWO_BUSES, cluster={"delay_ms": 50}))
    assert raised("unused-network-setting", network_warnings(*on_one_hub(alone))).subjects == ("cluster.delay_ms",)


def test_missing_bills_and_ledgers_count_until_a_later_try_has_ended_without_them():
    events = [
        {"kind": "run_started"},
        {"kind": "validators_absent", "organization": "delta", "log": "logs/delta.log"},
        {"kind": "bills_open", "region": "north", "reason": "no bill came within 15 s"},
        {"kind": "ledgers_left", "organization": "delta", "place": "there"},
        {"kind": "run_ended"},
        {"kind": "run_started"},
    ]
    assert raised("bills-not-final", lasting_diagnostics(events)).subjects == ("north",)
    assert raised("ledgers-out-of-reach", lasting_diagnostics(events)).subjects == ("delta",)
    left = [*lasting_diagnostics([*events, {"kind": "run_ended"}])]
    assert left == [raised("validators-absent", left)]
