"""Chains secure the loss of a unit or a link, with the dispatch and the prices that are worked out by hand."""

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.secured_cases import HVDC, LINES, written
from tests.gridaccord.markets.support.unit_outages import CITY, STAGES
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
SMALL = {"organizations": 1, "devices": {"meters": 8, "flexible_share": 0}}
UNITS = ["hydro", "coal", "gas"]


def hours(count, demand):
    return {
        "series": f"time,{demand[0]}\n" + "".join(f"2030-01-01T0{at}:00:00+00:00,{demand[1]}\n" for at in range(count))
    }


def run(folder, tables, **keys):
    result = ga.Study(written(folder / "case", tables), **(SMALL | keys)).run(output=folder / "run", in_process=True)
    assert result.verified, [*map(str, result.verification.failures)]
    return result


@pytest.mark.heavy(keep=["{}"])
@pytest.mark.parametrize("stages", STAGES, ids=str)
def test_hydro_leaves_the_line_free_for_the_loss_of_coal(tmp_path, stages):
    result = run(tmp_path, CITY, security=["unit-coal"], **stages)
    assert result.totals["production_cost_eur"] == pytest.approx(11_500)
    assert result.prices.iloc[0].to_dict() == pytest.approx({"north": 10, "south": 60}, abs=1e-3)
    paid = result.tables["dispatch"].to_pandas().set_index("resource")
    assert paid.loc["unit-coal", ["bus", "lmp_eur_per_mwh"]].tolist() == ["south", pytest.approx(22.5, abs=1e-3)]
    shares = result.tables["pickup_shares"].to_pandas().set_index("resource").share
    assert shares.to_dict() == pytest.approx({"unit-hydro": 0.75, "unit-gas": 0.25})
    assert result.security.verdict == "secure"
    assert not result.warnings


def test_a_member_with_one_region_proves_the_optimum(tmp_path):
    run(tmp_path, CITY, security=["unit-coal"], organizations=3, committee=1)
    homes = [home for home in (tmp_path / "run/consortium").iterdir() if (home / "chains").is_dir()]
    seen = [
        home for home in homes if len({"hills", "coast"} & {chain.name for chain in (home / "chains").iterdir()}) == 1
    ]
    assert seen
    for home in seen:
        audit = gridaccord("audit", home)
        assert audit.code == 0, audit.err
        assert "in 1 of 1 interval, the agreed dispatch is within 0.01 EUR/h" in audit.out


RING = {
    "buses": "id,area,demand_mw\na,west,300\nb,north,0\nc,east,0",
    "branches": LINES + "\n".join(f"{line},{line[0]},{line[1]},0,0.1,900,900" for line in ("ab", "bc", "ca")),
    "units": "id,bus,min_mw,max_mw,pickup_share\ncoal,a,0,400,1\ngas,b,0,200,1\noil,c,0,500,0",
    "cost_polynomials": "unit,c0,c1\ncoal,0,10\ngas,0,30\noil,0,80",
}
"""Gas can replace only 200 MW of coal, so oil serves the last MW."""


@pytest.mark.heavy
def test_the_room_of_a_responder_sets_the_day_ahead_price(tmp_path):
    result = run(tmp_path, RING, security="units", day_ahead=True)
    positions = result.tables["positions"].to_pandas().set_index("resource")
    assert positions.price_eur_per_mwh["load-a"] == pytest.approx(80, abs=1e-3)
    assert result.prices.iloc[0].tolist() == pytest.approx([80] * 3, abs=1e-3)
    assert "room of unit-gas" in result.tables["outages"].column("branch").to_pylist()


def test_the_lines_stay_free_for_the_loss_of_a_link_between_regions(tmp_path):
    """The lines carry 360 MW after an outage, so gas makes the other 140 MW."""
    case = HVDC | {"buses": "id,area,demand_mw\nnorth,hills,0\nsouth,coast,500"}
    result = run(tmp_path, case, security="links")
    assert result.dispatch.iloc[0][["hydro", "gas"]].tolist() == pytest.approx([360, 140], abs=1e-3)
    assert not result.security.violations.secured.any()


EXPORT = {
    "buses": "id,area,demand_mw\ndam,hills,20\nnorth,hills,0\nport,coast,0\nsouth,coast,500",
    "branches": LINES + "valley,dam,north,0,0.1,900,900\ntie,north,port,0,0.1,900,900\ncable,port,south,0,0.1,900,900",
    "units": "id,bus,min_mw,max_mw,pickup_share\nhydro,dam,0,900,3\noil,south,0,500,0\ngas,south,0,400,1",
    "cost_polynomials": "unit,c0,c1\nhydro,0,10\noil,0,80\ngas,0,60",
}
"""Each line cuts off the dam, and its share with it. Gas can replace only 400 MW, so oil serves the other 100 MW."""
EXPORT_MW = {"hydro": 420, "oil": 100, "gas": 0}


@pytest.mark.heavy(keep=["tie-{}"])
@pytest.mark.parametrize("stages", STAGES, ids=str)
@pytest.mark.parametrize("line", ["tie", "valley", "cable"])
def test_an_import_over_a_radial_line_is_no_more_than_the_responders_can_replace(tmp_path, line, stages):
    result = run(tmp_path, EXPORT, security=[line], **stages)
    assert result.dispatch.iloc[0][[*EXPORT_MW]].to_dict() == pytest.approx(EXPORT_MW, abs=1e-3)
    assert result.prices.iloc[0][["dam", "south"]].tolist() == pytest.approx([10, 80], abs=1e-3)
    assert not result.security.violations.secured.any()
    assert not result.warnings


@pytest.mark.heavy
@pytest.mark.parametrize("areas", ["a-b-c", "c-a-b", "c-b-a"])
@pytest.mark.parametrize("line", ["tie", "valley", "cable"])
def test_the_owners_of_a_failing_line_pay_for_the_sold_room_wherever_the_reference_bus_is(tmp_path, line, areas):
    """The limit on room gives the failing line a rent of 70 * 400, and gas gets all of it. No operator keeps any."""
    west, middle, east = areas.split("-")
    case = EXPORT | {
        "buses": f"id,area,demand_mw\ndam,{west},20\nnorth,{middle},0\nport,{middle},0\nsouth,{east},500",
    }
    keys = {"security": [line], "day_ahead": True}
    result = run(tmp_path, case, **keys)
    assert not result.warnings
    studied = ga.Study(tmp_path / "case", **SMALL, **keys).simulate()
    assert studied.regions["congestion_rent"].to_numpy() == pytest.approx(0, abs=0.01)


@pytest.mark.heavy(keep=["cable-named-{}"])
@pytest.mark.parametrize("stages", [{}, {"day_ahead": True}], ids=str)
@pytest.mark.parametrize("how", ["named", "selected"])
@pytest.mark.parametrize("line", ["tie", "valley", "cable"])
def test_a_line_that_becomes_radial_by_switching_is_secured_from_then_on(tmp_path, line, how, stages):
    """Each line has a twin. While one twin is switched off, the import is again at most the 400 MW of gas.

    Hydro consists of six blocks without a share, so their own outages need less room than that.
    A day ahead, 500 MW were sold, so the operator buys 100 MW back. Gas has sold all its room for that flow.
    """
    twins = "".join(f"\nsecond-{row}" for row in EXPORT["branches"].splitlines()[1:])
    blocks = [f"hydro{number}" for number in range(6)]
    case = EXPORT | hours(3, ("demand:south", 500))
    case["branches"] += twins
    case["units"] = case["units"].replace("hydro,dam,0,900,3", "\n".join(f"{one},dam,0,100,0" for one in blocks))
    case["cost_polynomials"] = case["cost_polynomials"].replace("hydro,0,10", ",0,10\n".join(blocks) + ",0,10")
    fault = {"kind": "line_outage", "region": "coast" if line == "cable" else "hills", "line": f"second-{line}"}
    security = [line] if how == "named" else ["n-1", "units"]
    result = run(
        tmp_path,
        case,
        security=security,
        faults=[fault | {"interval": 1}],
        devices={"meters": 12, "flexible_share": 0},
        **stages,
    )
    assert result.dispatch["oil"].tolist() == pytest.approx([0, 100, 0], abs=1e-3)
    assert result.prices["south"].tolist() == pytest.approx([10, 80, 10], abs=1e-3)
    assert not result.security.violations.secured.any()
    assert result.totals.get("operator_deficit_eur", 0) == pytest.approx(100 * (80 - 10) if stages else 0, abs=0.01)


def test_units_in_two_regions_fail_together(tmp_path):
    """Gas can replace 200 MW of coal and wind together. Wind makes 120 MW, coal 80, and oil the other 100."""
    case = RING | {
        "units": RING["units"] + "\nwind,c,0,120,0",
        "cost_polynomials": RING["cost_polynomials"] + "\nwind,0,1",
        "contingencies": "id,kind,element\nstorm,unit,coal\nstorm,unit,wind",
    }
    result = run(tmp_path, case, security=["storm"])
    assert result.dispatch.iloc[0][["wind", "coal", "gas", "oil"]].tolist() == pytest.approx(
        [120, 80, 0, 100], abs=1e-3
    )
    assert result.security.verdict == "secure"
    assert not result.warnings


def test_an_outage_of_a_private_line_and_a_foreign_unit_is_refused(tmp_path):
    case = EXPORT | {"contingencies": "id,kind,element\nflood,branch,valley\nflood,unit,oil"}
    with pytest.raises(
        ga.GridAccordError, match=r"outage flood: it has a branch inside a region.* choose other regions"
    ):
        run(tmp_path, case, security=["flood"])
    assert not (tmp_path / "run").exists()


@pytest.mark.heavy
@pytest.mark.parametrize("kind", ["silent", "islanded", "line_outage"])
def test_the_others_stay_secure_while_a_region_has_a_fault(tmp_path, kind):
    """Gas has room for all 150 MW of coal, and neither unit lies in the east."""
    fault = {"kind": kind, "region": "east", "interval": 1} | ({"line": "ca"} if kind == "line_outage" else {})
    result = run(tmp_path, RING | hours(3, ("demand:a", 150)), security="units", faults=[fault])
    assert result.dispatch["coal"].tolist() == pytest.approx([150] * 3, abs=1e-3)
    assert result.security.verdict == "secure"
    assert len(result.tables["pickup_shares"]) == 6


ROW = {
    "buses": "id,area,demand_mw\nnorth,hills,0\nmiddle,plain,0\nsouth,coast,200",
    "branches": LINES + "line,north,middle,0,0.1,300,360\ncable,middle,south,0,0.1,900,900",
    "units": "id,bus,min_mw,max_mw,pickup_share\nhydro,north,0,900,3\ngas,middle,0,400,1\ncoal,south,0,200,0",
    "cost_polynomials": "unit,c0,c1\nhydro,0,10\ngas,0,60\ncoal,0,20",
    "series": "time,demand:middle\n"
    + "".join(f"2030-01-01T0{at}:00:00+00:00,{mw}\n" for at, mw in enumerate((300, 280, 320))),
}
"""As in the city, hydro + 0.75 coal <= 360, so hydro makes 210 MW. But coal has a region of its own."""


def without_the_coast(folder, tables, **keys):
    fault = {"kind": "silent", "region": "coast", "interval": 1, "intervals": 2}
    return run(folder, tables, security=["unit-coal"], faults=[fault], **keys)


@pytest.mark.heavy
def test_a_line_stays_free_for_the_loss_of_a_unit_in_an_excluded_region(tmp_path):
    result = without_the_coast(tmp_path, ROW)
    assert result.dispatch["coal"].tolist() == pytest.approx([200] * 3, abs=1e-3)
    assert result.dispatch["hydro"].tolist() == pytest.approx([210] * 3, abs=1e-3)
    assert result.dispatch["gas"].tolist() == pytest.approx([90, 70, 110], abs=1e-3)
    assert result.prices.iloc[2][["north", "middle"]].tolist() == pytest.approx([10, 60], abs=1e-3)
    assert not result.security.violations.secured.any()


@pytest.mark.heavy
def test_a_responder_keeps_room_for_the_loss_of_a_unit_in_an_excluded_region(tmp_path):
    """Hydro keeps 150 of its 300 MW for the loss of coal."""
    case = ROW | {
        "units": ROW["units"].replace("900,3", "300,3"),
        "branches": ROW["branches"].replace("300,360", "900,900"),
    }
    result = without_the_coast(tmp_path, case)
    assert result.dispatch["hydro"].tolist() == pytest.approx([150] * 3, abs=1e-3)


RISING = ROW | {
    "cost_polynomials": ROW["cost_polynomials"].replace("coal,0,20", "coal,0,5"),
    "series": "time,demand:middle\n" + "".join(f"2030-01-01T0{at}:00Z,{mw}\n" for at, mw in enumerate((50, 280, 320))),
}
"""The line is nearly idle as long as the coast takes part, so no limit is active when it falls silent."""


@pytest.mark.heavy
@pytest.mark.parametrize(
    "keys",
    [{}, {"day_ahead": True}, {"market": {"fallback": "zero_exchange"}}],
    ids=["held", "day_ahead", "zero_exchange"],
)
def test_a_limit_that_was_not_active_holds_for_as_long_as_the_exclusion(tmp_path, keys):
    result = without_the_coast(tmp_path, RISING, **keys)
    assert result.dispatch["hydro"].tolist() == pytest.approx([50, 210, 210], abs=1e-3)
    assert result.prices.iloc[2][["north", "middle"]].tolist() == pytest.approx([10, 60], abs=1e-3)
    assert not result.security.violations.secured.any()


@pytest.mark.heavy
def test_a_private_line_keeps_the_bound_on_the_largest_loss_of_an_excluded_region(tmp_path):
    """The coast has never seen the line. Its 200 MW are rounded up to a power of 1.1, and the line gets 3/4 of them."""
    result = without_the_coast(
        tmp_path, RISING | {"buses": ROW["buses"].replace("north,hills", "north,plain") + "\nisle,sea,0"}
    )
    hydro_mw = 360 - 0.75 * 1.1**201 / 1e6
    assert result.dispatch["hydro"].tolist() == pytest.approx([50, hydro_mw, hydro_mw], abs=1e-3)
    assert not result.security.violations.secured.any()


@pytest.mark.heavy
def test_the_others_take_over_the_shares_of_an_excluded_region(tmp_path):
    """Oil had picked up half of coal's loss. Now hydro keeps room for three quarters, and not for three eighths."""
    case = ROW | {
        "units": ROW["units"].replace("900,3", "300,3") + "\noil,south,0,200,4",
        "branches": ROW["branches"].replace("300,360", "900,900"),
        "cost_polynomials": ROW["cost_polynomials"] + "\noil,0,90",
    }
    result = without_the_coast(tmp_path, case)
    assert result.dispatch["hydro"].tolist() == pytest.approx([225, 150, 150], abs=1e-3)
    assert not result.security.violations.secured.any()


@pytest.mark.heavy
def test_a_margin_that_a_responder_cannot_keep_sets_no_penalty_price(tmp_path):
    """Oil had picked up most of coal's 200 MW. Hydro alone has room for only 150 MW, even if it stops."""
    units = "hydro,north,0,150,1\ngas,middle,0,400,0\ncoal,south,0,200,0\noil,south,0,200,3"
    case = ROW | {"units": ROW["units"].partition("hydro")[0] + units}
    case["cost_polynomials"] += "\noil,0,90"
    result = without_the_coast(tmp_path, case)
    assert result.dispatch["hydro"].tolist() == pytest.approx([100, 0, 0], abs=0.05)
    assert result.prices.to_numpy().max() == pytest.approx(60, abs=1e-3)
    assert result.totals["extra_payments_eur"] <= 3 * 50 * 150 + 0.1
    assert result.security.violations.query("secured").excess_mw.tolist() == pytest.approx([50, 50], abs=0.05)


@pytest.mark.heavy
def test_a_line_stays_free_for_the_loop_flow_through_an_excluded_region(tmp_path):
    """A quarter of hydro's power passes the coast. After an outage there, the line carries all, and may have 320 MW."""
    loop = "".join(
        f"\n{ends.replace(',', '-')},{ends},0,0.1,900,900" for ends in ("north,pier", "pier,port", "port,south")
    )
    case = hours(3, ("demand:south", 400)) | {
        "buses": "id,area,demand_mw\nnorth,hills,0\nsouth,hills,400\npier,coast,0\nport,coast,0\nisle,sea,0",
        "branches": LINES + "line,north,south,0,0.1,320,320" + loop,
        "units": "id,bus,min_mw,max_mw\nhydro,north,0,900\ngas,south,0,400\noil,pier,0,10",
        "cost_polynomials": "unit,c0,c1\nhydro,0,10\ngas,0,60\noil,0,90",
    }
    fault = {"kind": "silent", "region": "coast", "interval": 1, "intervals": 2}
    result = run(tmp_path, case, security=["pier-port"], faults=[fault])
    assert result.dispatch["hydro"].tolist() == pytest.approx([320] * 3, abs=1e-3)
    (limit, _) = result.tables["limits"].to_pylist()
    assert limit["name"] == "branch line after an outage in an excluded region"
    assert (limit["flow_mw"], limit["shadow_price_eur_per_mwh"]) == pytest.approx((240, 50 / 0.75), abs=1e-2)


@pytest.mark.heavy
def test_the_limit_on_a_kept_exchange_sets_no_penalty_price(tmp_path):
    """The coast's own gas took a quarter of the loss. Without that share, the line could not keep its limit."""
    result = without_the_coast(
        tmp_path, CITY | {"buses": CITY["buses"] + "\nisle,sea,0"} | hours(3, ("demand:south", 500))
    )
    assert result.dispatch["hydro"].tolist() == pytest.approx([210] * 3, abs=1e-3)
    assert result.prices.to_numpy().max() <= 60.001


def test_chains_without_shares_or_a_plan_are_refused(tmp_path):
    case = written(
        tmp_path / "case",
        CITY | {"units": "id,bus,min_mw,max_mw\nhydro,north,0,900\ncoal,south,0,200\ngas,south,0,400"},
    )
    with pytest.raises(ga.GridAccordError, match=r"outage unit-coal .* `pickup_share`, or let `commitment` award"):
        ga.Study(case, security=["unit-coal"], **SMALL).run(output=tmp_path / "run", in_process=True)
    assert not (tmp_path / "run").exists()


@pytest.mark.heavy(keep=["0-100"])
@pytest.mark.parametrize(("gas_mw", "missing_mw"), [(20, 80), (0, 100)])
def test_a_run_names_missing_room_as_a_study_does(tmp_path, gas_mw, missing_mw):
    """The full line leaves 100 MW to coal. Gas is the only responder, and without power it is none."""
    case = CITY | hours(2, ("demand:south,available:gas", f"400,{gas_mw}"))
    case["units"] = CITY["units"].replace("900,3", "900,0")
    result = run(tmp_path, case, security=["unit-coal"])
    studied = ga.Study(tmp_path / "case", security=["unit-coal"], **SMALL).simulate()
    assert f"up to {missing_mw} MW would be missing" in raised("missing-pickup", result.diagnostics)
    assert [*result.warnings] == [*studied.warnings]


def with_less_gas(gas_mw):
    """Return a city without stated shares, whose gas plant has only this much power in the second hour."""
    return CITY | {
        "units": "id,bus,min_mw,max_mw\nhydro,north,0,900\ncoal,south,0,200\ngas,south,0,400",
        "series": "time,demand:south,available:gas\n2030-01-01T00:00Z,400,400\n2030-01-01T01:00Z,400,400",
        "actual": f"time,available:gas\n2030-01-01T00:00Z,400\n2030-01-01T01:00Z,{gas_mw}",
    }


@pytest.mark.heavy
@pytest.mark.parametrize(("gas_mw", "coal_mw", "hydro_part"), [(0, 60, 1), (20, 100, 0.6)])
def test_the_failure_of_a_responder_brings_new_shares(tmp_path, gas_mw, coal_mw, hydro_part):
    """A day ahead, only gas replaces coal. The new plan gives hydro the 60 MW that the line can still carry."""
    keys = {"security": ["unit-coal"], "day_ahead": True}
    result = run(tmp_path, with_less_gas(gas_mw), **keys)
    studied = ga.Study(tmp_path / "case", **SMALL, **keys).simulate()
    assert result.dispatch["coal"].tolist() == pytest.approx([100, coal_mw], abs=1e-3)
    assert result.prices.to_numpy() == pytest.approx(studied.prices.to_numpy(), abs=1e-2)
    assert result.security.verdict == studied.security.verdict
    shares = result.tables["pickup_shares"].to_pandas()
    last = shares[shares.interval == shares.interval.max()].set_index("resource").share
    assert last["unit-hydro"] / (1 - last.get("unit-coal", 0)) == pytest.approx(hydro_part)


@pytest.mark.heavy
def test_a_derated_responder_with_a_plan_has_less_room(tmp_path):
    """Gas is the only responder, and runs at its minimum of 10 MW. With 70 MW, it can replace only 60 MW of coal."""
    case = with_less_gas(70)
    case["units"] = "id,bus,min_mw,max_mw,pickup_share\nhydro,north,0,900,0\ncoal,south,0,200,0\ngas,south,10,400,1"
    result = run(tmp_path, case, security=["unit-coal"], day_ahead=True)
    assert result.tables["pickup_shares"].column("max_mw").to_pylist() == pytest.approx([400, 70])
    assert "up to 30 MW would be missing" in raised("missing-pickup", result.diagnostics)


@pytest.mark.heavy
def test_a_responder_that_misses_a_varying_forecast_has_less_room(tmp_path):
    """Gas expects 300 of its 400 MW, so its error is no outage, and brings no new plan. It has 70 MW for coal's 100."""
    case = CITY | hours(2, ("demand:south,available:gas", "400,300"))
    case["actual"] = "time,available:gas\n2030-01-01T00:00Z,300\n2030-01-01T01:00Z,70"
    case["units"] = (
        "id,bus,min_mw,max_mw,pickup_share,ramp_mw_per_h\nhydro,north,0,900,0,\ncoal,south,0,200,0,\ngas,south,0,400,1,30"
    )
    keys = {"security": ["unit-coal"], "day_ahead": True}
    result = run(tmp_path, case, **keys)
    studied = ga.Study(tmp_path / "case", **SMALL, **keys).simulate()
    assert result.tables["pickup_shares"].column("max_mw").to_pylist() == pytest.approx([300, 70])
    for diagnostics in (result.diagnostics, studied.diagnostics):
        assert "up to 30 MW would be missing" in raised("missing-pickup", diagnostics)


@pytest.mark.heavy
def test_a_new_plan_without_prices_brings_new_shares(tmp_path):
    """Hydro replaces coal over two lines. One line brings only 70 MW more, so gas starts and picks up the rest."""
    case = CITY | hours(2, ("demand:south", 500))
    case["branches"] += "\nsecond,north,south,0,0.1,300,360"
    case["units"] = "id,bus,min_mw,max_mw\nhydro,north,0,900\ncoal,south,0,200\ngas,south,10,400"
    case["cost_polynomials"] = CITY["cost_polynomials"].replace("coal,0,20", "coal,0,5")
    faults = [{"kind": "line_outage", "region": "coast", "line": "second", "interval": 1}]
    result = run(tmp_path, case, security=["unit-coal"], commitment=True, faults=faults)
    assert result.dispatch[UNITS].to_numpy().ravel() == pytest.approx([300, 200, 0, 290, 200, 10], abs=1e-3)
