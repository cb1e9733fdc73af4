"""The room that a responder has sold a day ahead does not depend on the regions that are coupled in real time."""

import pytest

import gridaccord as ga
from gridaccord.runs.day_ahead import plans_on_chains
from tests.gridaccord.markets.support.secured_cases import LINES, written

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
KEYS = {"day_ahead": True, "organizations": 1, "devices": {"meters": 8, "flexible_share": 0}}
COSTS = {"peat": 10, "coal": 20, "hydro": 30, "gas": 60, "oil": 90}


def tables(buses, branches, units):
    """Return a case of two equal hours."""
    names = [unit.partition(",")[0] for unit in units]
    return {
        "buses": "\n".join(["id,area,demand_mw", *buses]),
        "branches": LINES + "\n".join(f"{branch},0,0.1,3000,3000" for branch in branches),
        "units": "\n".join(["id,bus,min_mw,max_mw,pickup_share", *units]),
        "cost_polynomials": "\n".join(["unit,c0,c1", *(f"{name},0,{COSTS[name]}" for name in names)]),
        "series": "time,available:hydro\n2030-01-01T00:00Z,450\n2030-01-01T01:00Z,450",
    }


def verified_run(folder, case, **keys):
    folder.mkdir(exist_ok=True)
    run = ga.Study(written(folder / "case", case), **KEYS, **keys).run(output=folder / "run", in_process=True)
    # A scenario expects a plan in every region, but some tests give one only to the regions that plan alone.
    assert [str(one) for one in run.verification.failures if "without a day-ahead plan" not in one.problem] == []
    return run


def paid_for_room(run):
    settlements = run.tables["settlements"].to_pandas()
    return settlements[settlements.reason == "room"].amount_eur.sum()


EXCLUSIONS = {
    "unit": ("middle", "unit-coal", 548, 0, 30 * (450 - 348 - 100)),
    "unit of the excluded region": ("south", "unit-coal", 348, 200, 30 * (450 - 348 - 100)),
    "line to the excluded region": ("south", "cable", 500, 0, 2 * 30 * 450),
}
"""The bus of coal, the outage, the demand in the middle and in the south, and what hydro gets for room in both hours.

Hydro has sold 348 MW, and free room for half of coal's 200 MW. Without oil, it makes 250 MW, and room costs 30.
If oil fails with coal, hydro has sold all its 450 MW at 30, as power or as room, and the exclusion changes nothing.
"""


@pytest.mark.heavy(keep=["unit of the excluded region"])
@pytest.mark.parametrize("case", EXCLUSIONS)
def test_a_responder_earns_the_room_that_it_takes_over_from_an_excluded_region(tmp_path, case):
    coal_bus, outage, middle_mw, south_mw, due = EXCLUSIONS[case]
    grid = tables(
        ["north,hills,0", f"middle,plain,{middle_mw}", f"south,coast,{south_mw}"],
        ["line,north,middle", "cable,middle,south"],
        ["hydro,north,0,450,1", "gas,middle,0,400,0", f"coal,{coal_bus},0,200,0", "oil,south,0,900,1"],
    )
    run = verified_run(tmp_path, grid, security=outage, faults=[{"kind": "silent", "region": "coast", "interval": 1}])
    assert run.dispatch["hydro"].iloc[1] == pytest.approx(250, abs=0.01)
    assert paid_for_room(run) == pytest.approx(due, abs=0.1)


THREE_AREAS = ["line,north,middle", "cable,middle,south"]


def test_the_share_of_an_excluded_unit_has_sold_no_room_for_its_own_loss(tmp_path):
    """Coal has a share like hydro and oil. Hydro has sold 348 MW, and room for half of coal's 200 MW, not a third."""
    grid = tables(
        ["north,hills,0", "middle,plain,348", "south,coast,200"],
        THREE_AREAS,
        ["hydro,north,0,450,1", "gas,middle,0,400,0", "coal,south,0,200,1", "oil,south,0,900,1"],
    )
    silent = {"kind": "silent", "region": "coast", "interval": 1}
    run = verified_run(tmp_path, grid, security="unit-coal", faults=[silent])
    assert run.dispatch["hydro"].iloc[1] == pytest.approx(250, abs=0.01)
    assert paid_for_room(run) == pytest.approx(30 * (450 - 348 - 100), abs=0.1)


@pytest.mark.heavy
def test_the_room_for_an_excluded_unit_was_sold_for_its_position_in_that_hour(tmp_path):
    """Hydro keeps room for the 200 MW that coal made last. But it has sold room only for half of coal's 120 MW."""
    grid = tables(
        ["north,hills,0", "middle,plain,348", "south,coast,200"],
        THREE_AREAS,
        ["hydro,north,0,450,1", "gas,middle,0,400,0", "coal,south,0,200,0", "oil,south,0,900,1"],
    )
    grid["series"] = "time,available:coal,demand:south\n2030-01-01T00:00Z,200,200\n2030-01-01T01:00Z,120,120"
    silent = {"kind": "silent", "region": "coast", "interval": 1}
    run = verified_run(tmp_path, grid, security="unit-coal", faults=[silent])
    assert run.dispatch["hydro"].iloc[1] == pytest.approx(250, abs=0.01)
    assert paid_for_room(run) == pytest.approx(30 * (450 - 348 - 60), abs=0.1)


@pytest.mark.heavy
@pytest.mark.parametrize("area", ["coast", "plain"])
def test_a_responder_earns_the_room_that_it_takes_over_after_the_grid_splits(tmp_path, area):
    """Hydro has sold 348 MW, and room for half of coal. The cable to oil then fails, in or between the regions."""
    grid = tables(
        ["north,hills,0", "middle,plain,548", f"south,{area},0"],
        THREE_AREAS,
        ["hydro,north,0,450,1", "gas,middle,0,400,0", "coal,middle,0,200,0", "oil,south,0,900,1"],
    )
    outage = {"kind": "line_outage", "region": "plain", "line": "cable", "interval": 1}
    run = verified_run(tmp_path, grid, security="unit-coal", faults=[outage])
    assert run.dispatch["hydro"].tolist() == pytest.approx([348, 250], abs=0.01)
    assert paid_for_room(run) == pytest.approx(30 * (450 - 348 - 100), abs=0.1)


def use_plans(monkeypatch, make):
    for module in ("prepare", "daily_plans"):
        monkeypatch.setattr(f"gridaccord.runs.{module}.plans_on_chains", make)


def run_with_own_plans(folder, monkeypatch, whole, regions):
    """Return a run in which some `regions` have planned alone. Each is given as its case and its outages."""
    plans = {}
    use_plans(monkeypatch, lambda *day: plans.update(own := plans_on_chains(*day)) or own)
    for number, (case, outages) in enumerate(regions):
        verified_run(folder / str(number), case, security=outages)
    use_plans(monkeypatch, lambda *_: plans)
    return verified_run(folder, whole, security=[outage for _, outages in regions for outage in outages])


HILLS = ["hydro,north,0,450,1", "gas,north,0,400,0"]
OIL = "oil,south,0,900,1"


@pytest.mark.heavy
def test_a_region_that_has_planned_alone_has_sold_the_room_for_its_whole_loss(tmp_path, monkeypatch):
    """Hydro has sold 250 MW, and room for all of coal. Oil then frees 100 MW, which hydro sells only as power."""
    units = [*HILLS, "coal,north,0,200,0"]
    hills = tables(["north,hills,600"], [], units)
    whole = tables(["north,hills,600", "south,coast,0"], ["line,north,south"], [*units, OIL])
    run = run_with_own_plans(tmp_path, monkeypatch, whole, [(hills, ["unit-coal"])])
    assert run.dispatch["hydro"].tolist() == pytest.approx([350, 350], abs=0.01)
    assert paid_for_room(run) == pytest.approx(2 * 30 * 450, abs=0.1)


@pytest.mark.heavy
def test_a_region_that_has_planned_alone_has_sold_no_room_for_others(tmp_path, monkeypatch):
    """Hydro has sold 250 MW. Half of peat's 240 MW then gives its room a price, and none of that room is sold."""
    units = [*HILLS, "coal,north,0,200,0"]
    hills = tables(["north,hills,600"], [], units)
    whole = tables(["north,hills,600", "south,coast,240"], ["line,north,south"], [*units, OIL, "peat,south,0,240,0"])
    coast = tables(["south,coast,240"], [], [OIL, "peat,south,0,240,0"])
    coast["series"] = coast["series"].replace("hydro", "oil").replace("450", "900")
    run = run_with_own_plans(tmp_path, monkeypatch, whole, [(hills, ["unit-coal"]), (coast, ["unit-peat"])])
    assert run.dispatch["hydro"].tolist() == pytest.approx([330, 330], abs=0.01)
    assert paid_for_room(run) == pytest.approx(2 * 30 * (450 + 450 - 250), abs=0.1)


@pytest.mark.heavy
def test_a_region_that_has_planned_alone_has_sold_the_flow_between_its_boundary_buses(tmp_path, monkeypatch):
    """Coal lies behind a spur with tie-lines at both ends. Hydro has sold 250 MW, and room for the spur's 200 MW."""
    buses = ["north,hills,600", "mine,hills,0"]
    units = [*HILLS, "coal,mine,0,200,0"]
    hills = tables(buses, ["spur,mine,north"], units)
    branches = ["spur,mine,north", "line,north,south", "cable,mine,farm"]
    whole = tables([*buses, "south,coast,0", "farm,plain,0"], branches, [*units, OIL])
    run = run_with_own_plans(tmp_path, monkeypatch, whole, [(hills, ["spur"])])
    assert run.dispatch["hydro"].tolist() == pytest.approx([350, 350], abs=0.01)
    assert paid_for_room(run) == pytest.approx(2 * 30 * 450, abs=0.1)
