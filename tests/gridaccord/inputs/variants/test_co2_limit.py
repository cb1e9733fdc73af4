"""`co2_limit_t` is a budget for the studied intervals. The market can be solved by hand."""

import json
from dataclasses import replace

import numpy as np
import pytest

import gridaccord as ga
from tests.gridaccord.support import gridaccord, hour
from tests.support.diagnostics import codes_of, raised
from topology.csv_folder import write_csv_folder
from topology.grid import (
    RESERVE,
    Branch,
    Bus,
    Case,
    Commitment,
    CostRow,
    Grid,
    InvestmentPeriod,
    ReserveOffer,
    ReserveRow,
    Resource,
    StoreRow,
    UnitRules,
)
from topology.series import DISCOUNT, WEIGHT, Series

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
COAL = Resource("coal", "a", 0, 200, co2_t_per_mwh=1)
GAS = Resource("gas", "b", 0, 200, co2_t_per_mwh=0.4)
GRID = Grid("town", 100, (Bus("a"), Bus("b", 100)), (Branch("ab", "a", "b", 0, 0.1),), (COAL, GAS))
TOWN = Case(GRID, (CostRow("coal", (0, 20)), CostRow("gas", (0, 50))))
LIMIT_T = 70 * 8760
"""At 70 t in each hour, coal and gas have 50 MW each. That costs 3,500, and a further tonne saves 30 / 0.6 = 50."""
SUN = {"add": "unit", "id": "sun", "bus": "b", "max_mw": 200, "marginal_cost": 0}


def timed(count, columns=(), step_h=1, case=TOWN):
    columns = {("demand", "b"): 100} | dict(columns)
    times = tuple(f"2030-01-{1 + at // 24:02}T{at % 24:02}:00:00+00:00" for at in range(0, count * step_h, step_h))
    return replace(case, series=Series(times, {key: np.full(count, value, float) for key, value in columns.items()}))


def figures(case, workers=None, **keys):
    result = ga.Study(case, **{"co2_limit_t": LIMIT_T} | keys).simulate(workers=workers)
    assert "budget-not-kept" not in codes_of(result.diagnostics)
    return pytest.approx([result.totals[name] for name in ("co2_t", "production_cost", "co2_shadow_price")], rel=1e-5)


@pytest.mark.parametrize(
    ("case", "keys", "hours"),
    [
        (TOWN, {}, 1),
        (TOWN, {"hours": 3}, 3),
        (TOWN, {"load_profile": {"start": hour(0), "minutes": 15, "factors": [1.2, 0.8]}}, 0.5),
        (timed(4), {"hours": 2}, 2),
        (timed(2, {WEIGHT: [100, 300]}), {}, 400),
        (timed(2, {WEIGHT: [100, 300]}), {"ignore_series": ["weight"]}, 2),
        (timed(2), {"commitment": True}, 2),
        (timed(2), {"day_ahead": True, "real_time_minutes": 30}, 2),
        (timed(4, step_h=12), {"part_days": 1, "workers": 1}, 48),
    ],
    ids=["undated", "hours", "profile", "first hours", "weights", "no weights", "commitment", "day_ahead", "parts"],
)
def test_the_studied_hours_bear_their_share(case, keys, hours):
    assert figures(case, **keys) == [70 * hours, 3500 * hours, 50]


def coal_hours(commitment, oil_mw=100, stores=()):
    """Return three hours of 150 MW, in which coal may make 150 MWh. It has a minimum of 50 MW, and costs 10 an hour."""
    coal = replace(COAL, min_mw=50, pickup_share=1)
    others = Resource("hydro", "b", 0, 200), Resource("oil", "b", 0, oil_mw, pickup_share=1)
    costs = CostRow("coal", (10, 20)), CostRow("hydro", (0, 50)), CostRow("oil", (0, 90))
    case = Case(replace(GRID, resources=(coal, *others)), costs, stores=stores)
    return replace(
        timed(3, {("demand", "b"): 150}, case=case), commitment=replace(commitment, units=(UnitRules("coal"),))
    )


def buying_reserve_of_coal_or(other):
    reserve = ReserveRow("spin", required_mw=40, units=("coal", other.id))
    return Commitment(reserves=(reserve,), reserve_offers=(ReserveOffer("coal", up_price=1), other))


BATTERY = StoreRow("battery", "b", 40, 40, 40, cyclic=True)


@pytest.mark.heavy(keep=["dear reserve", "scarce reserve", "free reserve", "a store's reserve", "held reserve"])
@pytest.mark.parametrize(
    ("case", "keys", "hours_on"),
    [
        (coal_hours(buying_reserve_of_coal_or(ReserveOffer("oil", up_price=15))), {"day_ahead": True}, 3),
        (coal_hours(buying_reserve_of_coal_or(ReserveOffer("oil", up_mw=39))), {"day_ahead": True}, 3),
        (coal_hours(buying_reserve_of_coal_or(ReserveOffer("oil"))), {"day_ahead": True}, 1),
        (
            coal_hours(buying_reserve_of_coal_or(ReserveOffer("battery")), stores=(BATTERY,)),
            {"day_ahead": True},
            1,
        ),
        (
            coal_hours(Commitment(series={RESERVE: (1.0,) * 3}, reserve_offers=(ReserveOffer("coal"),))),
            {"commitment": True},
            3,
        ),
        (coal_hours(Commitment(), oil_mw=60), {"commitment": True, "security": ["unit-hydro"]}, 3),
    ],
    ids=["dear reserve", "scarce reserve", "free reserve", "a store's reserve", "held reserve", "room for an outage"],
)
def test_a_unit_spreads_its_share_over_the_hours_that_need_it(case, keys, hours_on):
    result = ga.Study(case, co2_limit_t=50 * 8760, **keys).simulate()
    assert (result.dispatch["coal"] > 0).sum() == hours_on
    assert result.totals["production_cost"] == pytest.approx(150 * 20 + 300 * 50 + 10 * hours_on, abs=0.1)
    assert result.lmp.to_numpy().max() == pytest.approx(50, abs=0.01)
    assert not {"plan-gap", "plan-shortfall", "missing-pickup", "budget-not-kept"} & {*codes_of(result.diagnostics)}


@pytest.mark.parametrize(
    ("size", "hours", "weight"),
    [(1, (0, 1, 2), 1), (1e-4, (0, 1, 2), 1), (1, (0, 1, 2), 7), (1, (0, 1, 12), 1)],
    ids=["plain", "a house", "weights", "a gap"],
)
def test_a_unit_leaves_room_for_downward_reserve_within_its_share(size, hours, weight):
    """In two hours, coal has 25 MW above its minimum, and in three it has none. Else oil must run for the reserve."""
    units = replace(COAL, min_mw=50 * size, max_mw=200 * size), Resource("hydro", "b", 0, 200 * size)
    grid = replace(GRID, resources=(*units, Resource("oil", "b", 0, 100 * size)))
    costs = CostRow("coal", (10 * size, 20)), CostRow("hydro", (0, 50)), CostRow("oil", (0, 90))
    columns = {("demand", "b"): np.full(3, 150.0 * size)} | ({WEIGHT: np.full(3, float(weight))} if weight > 1 else {})
    reserve = ReserveRow("down", is_down=True, required_mw=20 * size, units=("coal", "oil"))
    case = replace(
        Case(grid, costs),
        series=Series(tuple(f"2030-01-01T{at:02}:00:00+00:00" for at in hours), columns),
        commitment=Commitment(units=(UnitRules("coal"),), reserves=(reserve,)),
    )
    result = ga.Study(case, co2_limit_t=50 * 8760 * size, day_ahead=True).simulate()
    assert (result.dispatch["coal"] > 0).sum() == 2
    cost = 150 * 20 + 20 * 90 + 280 * 50 + 2 * 10
    assert result.totals["production_cost"] == pytest.approx(cost * size * weight, rel=1e-4)
    assert not {"plan-gap", "plan-shortfall", "budget-not-kept"} & {*codes_of(result.diagnostics)}


def test_a_leap_year_has_the_limit_of_a_year():
    assert figures(timed(2, {WEIGHT: 4392}), co2_limit_t=70 * 8784) == [70 * 8784, 3500 * 8784, 50]


def test_a_discount_applies_only_to_money():
    assert figures(timed(2, {WEIGHT: 2190, DISCOUNT: 0.5})) == [LIMIT_T, 3500 * 4380, 50]


def test_a_rate_that_varies_counts_from_the_start_on():
    case = timed(3, {("co2_t_per_mwh", "gas"): [0.9, 0.4, 0.4]})
    assert figures(case, start=case.table.times[1]) == [140, 7000, 50]


def test_a_unit_that_changes_add_counts():
    """Lignite replaces coal. 25 MW of it and 75 MW of gas emit 70 t, and a further tonne saves 48 / 1.2."""
    lignite = SUN | {"id": "lignite", "marginal_cost": 2, "co2_t_per_mwh": 1.6}
    changes = [lignite, {"remove": "unit", "id": "coal"}]
    assert figures(timed(2), changes=changes) == [140, 2 * (25 * 2 + 75 * 50), 40]


def test_a_sweep_varies_the_limit(tmp_path):
    sweep = ga.make_sweep("limits", ga.Study(timed(2)), {"co2_limit_t": [None, LIMIT_T, 40 * 8760]})
    assert ga.sweep(sweep, tmp_path / "out", workers=1)["co2_t"].to_pylist() == pytest.approx([200, 140, 80], rel=1e-5)


def test_both_studies_of_a_benefit_keep_the_limit():
    """With 30 MW of sun, coal may supply the other 70 MW."""
    benefit = ga.Study(timed(2), co2_limit_t=LIMIT_T, changes=[SUN | {"max_mw": 30}]).benefit(workers=1)
    assert benefit.benefit == pytest.approx(2 * (3500 - 70 * 20), rel=1e-5)


def test_the_search_counts_candidates_in_a_part_of_the_case():
    """A MW of the new plant avoids 0.8 t for 10 per hour, which is cheaper than gas. So 37.5 MW avoid the 30 t."""
    plant = SUN | {"id": "new", "marginal_cost": 20, "co2_t_per_mwh": 0.2, "yearly_cost_per_mw": 10 * 8760}
    sizing = ga.Study(timed(4), hours=2, co2_limit_t=LIMIT_T, candidates=[plant]).size(workers=1)
    assert sizing.sizes == pytest.approx({"new": 37.5}, abs=1e-3)
    assert "budget-not-kept" not in codes_of(sizing.diagnostics)


@pytest.mark.parametrize("keys", [{"co2_limit_t": LIMIT_T}, {"co2_price": 50}], ids=["limit", "price"])
def test_a_period_may_retire_all_that_emits(keys):
    retired = [{"remove": "unit", "id": "coal"}, {"remove": "unit", "id": "gas"}]
    periods = [{"year": 2030}, {"year": 2040, "changes": retired}]
    sun = SUN | {"yearly_cost_per_mw": 100 * 8760}
    sizing = ga.Study(timed(2), **keys, candidates=[sun], periods=periods).size(workers=1)
    assert sizing.pathway["size"].tolist() == pytest.approx([0, 100], abs=1e-3)
    result = ga.Study(sizing.scenarios[2040], hours=1).simulate()
    assert result.totals["production_cost"] == 0
    assert "budget-not-kept" not in codes_of(result.diagnostics)


def test_a_run_refuses_only_a_limit_that_binds(tmp_path):
    study = ga.Study(timed(3), hours=2, co2_limit_t=LIMIT_T, organizations=1, devices={"meters": 8})
    with pytest.raises(ga.GridAccordError, match="co2_limit_t"):
        study.run(output=tmp_path / "tight", in_process=True)
    result = ga.Study(study.scenario, co2_limit_t=101 * 8760).run(output=tmp_path / "loose", in_process=True)
    assert result.verified
    assert "budget-not-kept" not in codes_of(result.diagnostics)


def test_adequacy_and_a_copy_name_the_limit_that_they_leave_out(tmp_path):
    adequacy = ga.Study(timed(2), co2_limit_t=0).adequacy(2, workers=1)
    assert adequacy.eens_mwh == 0
    assert "co2_limit_t" in raised("unused-key", adequacy.diagnostics)
    write_csv_folder(TOWN, tmp_path / "town")
    (tmp_path / "town.yaml").write_text(json.dumps({"name": "town", "case": "town", "co2_limit_t": 0}))
    ran = gridaccord("convert", tmp_path / "town.yaml", tmp_path / "copy")
    assert "co2_limit_t" in ran.out + ran.err


def with_coal(**values):
    return replace(TOWN, grid=replace(GRID, resources=(replace(COAL, **values), replace(GAS, co2_t_per_mwh=None))))


@pytest.mark.parametrize(
    ("case", "message"),
    [
        (with_coal(co2_t_per_mwh=None), "no unit in this case emits CO2"),
        (with_coal(part_load_co2=((0, 0), (100, 5), (200, 0))), r"part load \(coal\)"),
        (timed(2, {("co2_t_per_h", "gas"): 3}), r"`co2_t_per_h` \(gas\)"),
        (
            timed(2, {("store_co2_t_per_mwh", "oil"): 1}, case=replace(TOWN, stores=(StoreRow("oil", "b", 9, 0, 5),))),
            r"stores of fuel \(oil\)",
        ),
        (
            replace(timed(2), investment_periods=(InvestmentPeriod(0, 2030, 1), InvestmentPeriod(1, 2040, 1))),
            r"investment periods \(2030, 2040\)",
        ),
    ],
    ids=["clean", "part load", "fixed", "fuel", "periods"],
)
def test_what_a_limit_cannot_count_is_refused(case, message):
    with pytest.raises(ga.GridAccordError, match=f"co2_limit_t.*{message}"):
        ga.Study(case, co2_limit_t=LIMIT_T).simulate()
