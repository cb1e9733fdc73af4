"""A case keeps its saved dispatch, and changes it as little as the limits demand, by every way in."""

from dataclasses import replace

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.saved_points import RAW
from tests.gridaccord.markets.support.textbook_cases import rows
from tests.gridaccord.support import gridaccord, hour
from tests.support.diagnostics import codes_of, raised
from topology.csv_folder import write_csv_folder
from topology.grid import Branch, Bus, Case, ControllableLink, CostRow, Grid, Ratings, Resource, SeriesRow

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")


def triangle(folder, rating_mw=70, costs=(), series=(), **changes):
    """The saved 153 MW at `a` cover 3 MW of losses. A link takes 30 MW to `c`, and the direct line 80 of the rest."""
    ratings = {"ab": 100, "bc": 200, "ac": rating_mw}
    grid = Grid(
        "triangle",
        100.0,
        (Bus("a", area="west"), Bus("b", area="west"), Bus("c", 200, area="east")),
        tuple(Branch(name, *name, 0.0, 0.1, ratings=Ratings(rating)) for name, rating in ratings.items()),
        (
            Resource("swing", "a", 0, 300, saved_mw=153, slack=True),
            Resource("spare", "b", 0, 300, saved_mw=0),
            Resource("city", "c", 20, 300, saved_mw=50),
        ),
        (ControllableLink("dc", "a", "c", -90, 90, saved_mw=30),),
    )
    write_csv_folder(Case(replace(grid, **changes), costs, series), folder)
    return folder


def dispatch(result):
    return [one["dispatched_mw"] for one in result["dispatch"]]


def test_a_file_without_costs_keeps_its_dispatch(tmp_path):
    (tmp_path / "grid.raw").write_text(RAW)
    result = gridaccord("clear", tmp_path / "grid.raw", "--json").json
    assert dispatch(result) == pytest.approx([120, 50, 30])
    assert (result["by_region"][0]["demand_mw"], result["saved"]["redispatch"]) == (200, [])
    assert any("keeps its saved dispatch" in text for text in result["warnings"])
    assert raised("saved-dispatch-kept", result["diagnostics"])
    assert {"case-without-costs", "unit-without-cost"}.isdisjoint(codes_of(result["diagnostics"]))


@pytest.mark.slow
def test_overloads_come_worst_first_and_then_the_smallest_redispatch(tmp_path):
    """Moving 15 MW from `a` to `c` takes 10 MW off the direct line. Moving them to `b` would take only 5 MW."""
    result = gridaccord("clear", triangle(tmp_path), "--json", "--check").json
    saved = result["saved"]
    assert saved["flows"] == pytest.approx({"ab": 40, "bc": 40, "ac": 80})
    found = [(one["branch"], one["outage"], round(one["excess_mw"], 3)) for one in saved["overloads"]]
    assert sorted(found[:2]) == [("ac", "ab", 50), ("ac", "bc", 50)]
    assert found[2:] == [("ab", "ac", 20), ("ac", None, 10)]
    by_region = {one["region"]: (one["up_mw"], one["down_mw"]) for one in saved["by_region"]}
    assert by_region == {"west": pytest.approx((0, 15), abs=1e-5), "east": pytest.approx((15, 0), abs=1e-5)}
    assert [result["objective"], result["central"]["objective"]] == pytest.approx([30, 30], abs=1e-4)
    printed = gridaccord("clear", tmp_path).out
    assert printed.index("1 overload at") < printed.index("3 overloads after") < printed.index("2 units are redisp")
    secure = gridaccord("clear", tmp_path, "--json", "--security", "n-1").json
    assert secure["objective"] == pytest.approx(100, abs=1e-4)


@pytest.mark.slow
def test_a_case_with_costs_keeps_its_dispatch_on_request_by_every_way_in_memory(tmp_path):
    costs = tuple(CostRow(unit, (0, price)) for unit, price in (("swing", 90), ("spare", 5), ("city", 40)))
    folder = triangle(tmp_path, costs=costs, series=[SeriesRow(hour(0), "marginal_cost", "spare", 7)])
    assert "saved" not in gridaccord("clear", folder, "--json").json
    (coupled,) = gridaccord("couple", folder, "--saved", "--json").json["scenarios"]
    study = ga.Study(folder, saved=True)
    result, wanted = study.simulate(), pytest.approx([135, 0, 65], abs=1e-5)
    assert dispatch(gridaccord("clear", folder, "--saved", "--json").json) == wanted
    assert dispatch(coupled["interval_results"][0]) == wanted
    assert result.dispatch.iloc[0][["swing", "spare", "city"]].tolist() == wanted
    assert result.redispatch.iloc[0][["swing", "city", "load-c"]].tolist() == pytest.approx([-15, 15, 0], abs=1e-5)
    assert rows(study)[0]["redispatch_mwh"] == pytest.approx(30, abs=1e-5)


@pytest.mark.heavy
def test_a_run_keeps_the_saved_dispatch_and_the_saved_flow_of_a_link(tmp_path):
    study = ga.Study(triangle(tmp_path / "case"), organizations=1, devices={"meters": 9})
    run = study.run(output=tmp_path / "run", in_process=True)
    assert run.verified
    assert run.dispatch.iloc[0][["swing", "spare", "city"]].tolist() == pytest.approx([135, 0, 65], abs=1e-5)
    assert run.totals["curtailed_mwh"] == 0


@pytest.mark.parametrize(("kind", "curtailed_mw"), [("gas", 0), ("wind", 15)])
def test_only_the_redispatch_of_wind_and_sun_is_curtailment(tmp_path, kind, curtailed_mw):
    """The unit at `a` goes from 150 to 135 MW. The saved point says that the wind gives no more than 150 MW."""
    swing = Resource("swing", "a", 0, 300, kind=kind, saved_mw=153, slack=True)
    folder = triangle(tmp_path, resources=(swing, Resource("city", "c", 20, 300, saved_mw=50)))
    result = gridaccord("clear", folder, "--json").json
    assert sum(one["curtailed_mw"] for one in result["dispatch"]) == pytest.approx(curtailed_mw, abs=1e-5)
    assert ga.Study(folder).simulate().totals["curtailed_mwh"] == pytest.approx(curtailed_mw, abs=1e-5)


def test_without_a_slack_units_share_the_losses_and_may_stay_beyond_their_limits(tmp_path):
    units = (Resource("large", "a", 0, 200, saved_mw=83), Resource("small", "c", 0, 100, saved_mw=120))
    result = gridaccord("clear", triangle(tmp_path, resources=units), "--json").json
    assert dispatch(result) == pytest.approx([81, 119])
    assert any("beyond its limits" in text and "small" in text for text in result["warnings"])
    assert raised("saved-power-beyond-limits", result["diagnostics"]).subjects == ("small",)


@pytest.mark.parametrize(("saved_mw", "warns"), [(203, False), (201, True), (260, True)])
def test_a_slack_may_reach_its_minimum_with_plausible_losses(tmp_path, saved_mw, warns):
    """The demand is 200 MW, and the minimum 202 MW."""
    slack = Resource("swing", "c", 202, 300, saved_mw=saved_mw, slack=True)
    result = gridaccord("clear", triangle(tmp_path, resources=(slack,)), "--json").json
    assert dispatch(result) == pytest.approx([200])
    assert ("saved-power-beyond-limits" in codes_of(result["diagnostics"])) == warns


def test_a_link_balances_an_island_without_units(tmp_path):
    buses = (Bus("a", area="west"), Bus("b", area="west"), Bus("c", 200, area="east"), Bus("isle", 9, area="east"))
    links = (ControllableLink("cable", "a", "isle", -50, 50, saved_mw=10),)
    result = gridaccord("clear", triangle(tmp_path, 200, buses=buses, links=links), "--json").json
    assert (result["links"][0]["flow_mw"], sum(dispatch(result)), result["shed"]) == (9, pytest.approx(209), [])


def test_what_cannot_keep_a_saved_dispatch_is_refused(tmp_path):
    unsaved = triangle(tmp_path / "unsaved", resources=(Resource("unit", "a", 0, 300),))
    assert "has no saved dispatch" in gridaccord("clear", unsaved, "--saved").err
    assert "both decide which units" in gridaccord("clear", triangle(tmp_path / "case"), "--saved", "--commitment").err


@pytest.mark.parametrize(("city_mw", "change_mw"), [(100, 0), (50, 30), (200, 0), (290, 30)])
def test_the_cost_of_an_external_grid_counts_from_its_saved_import_or_export(tmp_path, city_mw, change_mw):
    """The lines carry 170 MW less the city's power. Their limit is 105 MW, so 120 MW need 15 MW up and 15 MW down."""
    units = (Resource("grid", "a", -900, 900, slack=True), Resource("city", "c", 0, 300, saved_mw=city_mw))
    totals = ga.Study(triangle(tmp_path, resources=units)).simulate().totals
    assert totals["total_cost"] == pytest.approx(change_mw, abs=1e-4)


@pytest.mark.slow
@pytest.mark.parametrize(("command", "objective"), [("clear", "30.00 MW of change"), ("couple", "30.00 MWh of change")])
def test_a_redispatch_is_printed_without_a_currency(tmp_path, command, objective):
    printed = gridaccord(command, triangle(tmp_path, series=[SeriesRow(hour(0), "demand", "c", 200)])).out
    assert objective in printed
    assert "EUR" not in printed


def test_shed_demand_does_not_count_as_a_disclosed_offer(tmp_path):
    folder = triangle(tmp_path, resources=(Resource("only", "a", 0, 300),), costs=(CostRow("only", (0, 20)),))
    result = gridaccord("clear", folder, "--json").json
    assert result["shed"]
    assert result["disclosed_share"] == 1


def test_a_redispatch_says_that_it_follows_a_series_of_demand(tmp_path):
    series = [SeriesRow(hour(number), "demand", "c", 170) for number in range(2)]
    following = gridaccord("clear", triangle(tmp_path / "series", rating_mw=200, series=series)).out
    assert "30.00 MW of change; it also follows the demand, which is -30.00 MW" in " ".join(following.split())
    assert "follows the demand" not in gridaccord("clear", triangle(tmp_path / "plain")).out
