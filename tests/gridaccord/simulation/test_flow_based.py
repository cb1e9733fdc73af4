"""Flow-based zones and the capacities of borders agree with calculations by hand, and with a separate program."""

import numpy as np
import pandas as pd
import pytest
from scipy.optimize import linprog

import gridaccord as ga
from gridaccord.api.studies import StudyWarning
from gridaccord.planning.market import market_of
from tests.gridaccord.markets.support.textbook_cases import folder_of, rows
from tests.gridaccord.simulation.support import frames
from tests.gridaccord.support import gridaccord

pytestmark = pytest.mark.filterwarnings("error::gridaccord.api.studies.StudyWarning")
BUSES, UNITS = ["hill", "port", "mill", "town", "bay"], ["lignite", "cycle", "steam", "turbine", "diesel", "waste"]


def tables_of(areas, lines, units, demand_mw, **more):
    """`lines` has the ends, the reactance and the rating; `units` has the bus, the capacity and the cost."""
    lines = pd.DataFrame(lines, columns=["from_bus", "to_bus", "reactance_pu", "rating_a_mw"])
    units = pd.DataFrame(units.values(), list(units), ["bus", "max_mw", "c1"])
    series = pd.DataFrame({f"demand:{bus}": values for bus, values in demand_mw.items()})
    return more | {
        "buses": pd.DataFrame({"area": areas}),
        "branches": lines.assign(id=lines.from_bus + "-" + lines.to_bus, resistance_pu=0),
        "units": units[["bus", "max_mw"]].assign(min_mw=0),
        "cost_polynomials": units[["c1"]].assign(c0=0),
        "series": series.set_index(pd.date_range("2030-01-01", periods=len(series), freq="h", tz="UTC")),
    }


def ring(**changed):
    """Five buses in three zones. Only the line from `hill` to `port` limits trade."""
    places = ["hill", "port", "mill", "mill", "town", "bay"]
    units = zip(places, [800, 200, 120, 400, 300, 100], [10, 40, 50, 70, 95, 15], strict=True)
    tables = tables_of(
        dict(zip(BUSES, ["north", "north", "east", "south", "south"], strict=True)),
        [(near, far, 0.1, 200 if near == "hill" else 600) for near, far in zip(BUSES, np.roll(BUSES, -1), strict=True)],
        dict(zip(UNITS, units, strict=True)),
        {"port": [200, 40, 40], "mill": [400, 560, 100], "town": [200, 100, 60], "bay": [100, 100, 60]},
        shift_keys=pd.DataFrame({"share": [0.75, 0.25, 1, 0.5, 0.5]}, BUSES),
    )
    return {name: frame for name, frame in (tables | changed).items() if frame is not None}


def same(found, expected):
    np.testing.assert_allclose(found, expected, atol=1e-3)


PRICES = [[10, 50, 20], [10, 70, 25], [10, 10, 10]]


def test_the_ring_has_its_known_values():
    result = ga.Study(ring()).simulate(pricing="flow-based")
    same(result.margins["forward"], [[140, 620, 620, 670, 620], *[[176, 606, 606, 606, 606]] * 2])
    same(result.margins["reverse", "hill-port"], [330, 224, 224])
    assert list(result.zonal_prices) == list(result.net_positions) == ["north", "east", "south"]
    same(result.zonal_prices, PRICES)
    same(result.prices[["port", "mill", "bay"]], PRICES)
    same(result.net_positions, [[500, -300, -200], [515, -415, -100], [220, -100, -120]])
    sold = (result.dispatch - result.redispatch)[UNITS]
    same(sold, [[700, 0, 100, 0, 0, 100], [555, 0, 120, 25, 0, 100], [260, 0, 0, 0, 0, 0]])
    same(result.redispatch[UNITS], [[-300, 200, 20, 80, 0, 0], [-135, 200, -40, -25, 0, 0], [0] * 6])
    same(result.costs.sum(axis=1), [25_100, 17_700, 2600])
    same(result.totals[["production_cost", "redispatch_cost"]], [45_400, 14_500])


def test_a_phase_shifter_moves_the_margins():
    """A shift of 0.05 rad drives 10 MW backwards around the ring, whose reactance is 0.5 pu."""
    branches = ring()["branches"].assign(shift_deg=[np.degrees(0.05), 0, 0, 0, 0])
    margins = ga.Study(ring(branches=branches), convention="matpower").simulate(pricing="flow-based").margins
    same(margins["forward"].iloc[1], [186, 616, 616, 616, 616])
    same(margins["reverse", "hill-port"], [320, 214, 214])


@pytest.mark.slow
def test_without_the_minimum_margin_less_is_traded():
    study = ga.Study(ring(), pricing="flow-based", min_margin=0)
    for result in (study.simulate(), ga.Study(ring()).simulate(pricing=ga.FlowBased(min_margin=0))):
        same(result.zonal_prices, [[10, 70, 25], *PRICES[1:]])
        same(result.net_positions.iloc[0], [325, -125, -200])
        same(result.totals[["production_cost", "redispatch_cost"]], [45_400, 4400])
    same([row["redispatch_cost"] for row in rows(study, min_margin=[0, 0.7])], [4400, 14_500])


@pytest.mark.heavy
def test_stores_and_plans_see_the_margins_of_each_hour():
    store = ga.Battery(name="b", bus="bay", power_mw=0.001, energy_mwh=0.001)
    setting = ga.Study(ring(), stores=[store], pricing="flow-based").environment().setting
    same([target.price_micro_per_mwh / 1e6 for target in setting.tables.outlook.targets()["battery-b"]], [20, 25, 10])
    # The turbine is needed at 09:00, and at 08:00 only without the minimum margin.
    tables = ring(units=ring()["units"].assign(min_mw=[0, 0, 0, 5, 0, 0]))
    for min_margin, sold_mw in ((0.7, [0, 25, 0]), (0, [155, 25, 0])):
        result = ga.Study(tables, commitment=True).simulate(pricing=ga.FlowBased(min_margin=min_margin))
        same((result.dispatch - result.redispatch)["turbine"], sold_mw)


@pytest.mark.slow
def test_a_quadratic_cost_is_refined_within_the_margins():
    """The steam unit sells 100 MW at 08:00, where it costs 40 + 2 * 0.05 * 100."""
    costs = ring()["cost_polynomials"].assign(c1=[10, 40, 40, 70, 95, 15], c2=[0, 0, 0.05, 0, 0, 0])
    same(ga.Study(ring(cost_polynomials=costs)).simulate(pricing="flow-based").zonal_prices, PRICES)


@pytest.mark.slow
def test_a_line_that_is_out_or_hardly_loaded_is_not_critical():
    tables = ring(series=ring()["series"].assign(**{"branch_in_service:port-mill": [1, 0, 1]}))
    margins = ga.Study(tables).simulate(pricing="flow-based").margins["forward"]
    same(margins[["port-mill", "town-bay"]], [[620, 670], [np.nan, 600], [606, 606]])
    result = ga.Study(ring()).simulate(pricing=ga.FlowBased(min_factor=0.45))
    assert list(result.margins["forward"]) == ["port-mill", "mill-town", "bay-hill"]
    same(result.net_positions["north"], [600, 760, 220])


@pytest.mark.heavy
def test_a_zone_on_two_islands_has_one_price():
    """Wind on an island of the north reaches the hill over a link with losses. Only redispatch knows its limit."""
    tables = ring(
        links=pd.DataFrame({"from_bus": "isle", "to_bus": "hill", "min_mw": 0, "max_mw": 9, "efficiency": 0.9}, ["dc"])
    )
    tables["buses"].loc["isle"], tables["units"].loc["wind"] = "north", ("isle", 900, 0)
    tables["cost_polynomials"].loc["wind"] = (5, 0)
    for commitment in (False, True):
        result = ga.Study(tables, commitment=commitment).simulate(pricing="flow-based")
        same(result.zonal_prices.iloc[0], [5, 50, 16.25])
        same(result.prices[["isle", "hill"]], 5)
        same(result.net_positions.iloc[0], [500, -300, -200])


def separate_program(zone, lines, units, demand_mw, keys, rule):
    """Return margins, zonal prices, net positions and the cost of the market, for buses that are numbered from 0."""
    near, far, reactance, rating = map(np.array, zip(*lines, strict=True))
    incidence = np.eye(len(zone))[near] - np.eye(len(zone))[far]
    factors = incidence / reactance[:, None] @ np.linalg.pinv(incidence.T / reactance @ incidence)
    member = np.eye(zone.max() + 1)[zone]
    shares = member * keys[:, None] / (keys @ member)
    base = factors @ (shares @ (demand_mw @ member) - demand_mw)
    margins = [
        np.maximum(rating * (1 - rule.reliability_margin) - one, rule.min_margin * rating) for one in (base, -base)
    ]
    bus, most_mw, cost = map(np.array, zip(*units, strict=True))
    zones, loading = member.shape[1], np.pad(factors @ shares, ((0, 0), (len(bus), 0)))
    balances = np.block([[member[bus].T, -np.eye(zones)], [np.zeros(len(bus)), np.ones(zones)]])
    bounds = [*((0, one) for one in most_mw), *[(None, None)] * zones]
    costs, loads = np.r_[cost, np.zeros(zones)], np.r_[demand_mw @ member, 0]
    found = linprog(costs, np.vstack([loading, -loading]), np.concatenate(margins), balances, loads, bounds)
    return np.concatenate(margins), found.eqlin.marginals[:zones], found.x[-zones:], found.fun


@pytest.mark.sample(4)
@pytest.mark.parametrize("seed", [0, 1, 2, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(3, 25))])
def test_random_grids_agree_with_a_separate_program(seed):
    random, count = np.random.default_rng(seed), 12
    zone = np.sort(np.r_[0, 1, 2, 3, random.integers(0, 4, count - 4)])
    pairs = {(int(random.integers(bus)), bus) for bus in range(1, count)}
    pairs |= {tuple(sorted(random.choice(count, 2, replace=False).tolist())) for _ in range(7)}
    lines = [(*pair, random.uniform(0.05, 0.3), random.uniform(20, 90)) for pair in sorted(pairs)]
    units = [
        (bus, random.uniform(*mw), random.uniform(*cost))
        for bus in range(count)
        for mw, cost in (((10, 250), (5, 80)), ((100, 120), (80, 150)))
    ]
    demand_mw, keys = random.uniform(10, 100, (4, count)), random.uniform(0, 5, count)
    rule = ga.FlowBased(min_margin=random.choice([0.05, 0.2, 0.7]), reliability_margin=random.choice([0, 0.1]))
    tables = tables_of(
        {str(bus): f"z{one}" for bus, one in enumerate(zone)},
        [(str(near), str(far), *rest) for near, far, *rest in lines],
        {f"u{number}": (str(bus), *rest) for number, (bus, *rest) in enumerate(units)},
        dict(enumerate(demand_mw.T)),
        **{"shift_keys": pd.DataFrame({"share": keys})} if seed % 2 else {},
    )
    keys = keys if seed % 2 else np.bincount([one[0] for one in units], [one[1] for one in units])
    result = ga.Study(tables).simulate(pricing=rule)
    expected = [separate_program(zone, lines, units, one, keys, rule) for one in demand_mw]
    margins, prices, net_positions, costs = zip(*expected, strict=True)
    same(result.margins, margins)
    same(result.zonal_prices, prices)
    same(result.net_positions, net_positions)
    assert np.ptp(prices, axis=1).max() > 0.1
    assert result.totals["redispatch_cost"] == pytest.approx(result.totals["production_cost"] - sum(costs), abs=0.05)


def borders(*given):
    return pd.DataFrame(given, columns=["from_zone", "to_zone", "max_mw"])


@pytest.mark.heavy(keep=["False"])
@pytest.mark.parametrize("commitment", [False, True])
def test_a_border_has_a_capacity_in_each_direction(commitment):
    """The east imports 150 MW from the north, and 50 from the south. The third border keeps its rating."""
    given = [("north", "east", 150), ("south", "east", 50), ("east", "north", 0)]
    by_file = ga.Study(ring(shift_keys=None, borders=borders(*given)), commitment=commitment).simulate(pricing="zonal")
    by_rule = ga.Study(ring(shift_keys=None)).simulate(pricing=ga.Zonal(borders={row[:2]: row[2] for row in given}))
    for result in (by_file, by_rule):
        same(result.net_positions, [[500, -200, -300], [400, -200, -200], [220, -100, -120]])
        same(result.zonal_prices, [[10, 70, 10], [10, 70, 10], [10, 10, 10]])
        assert result.margins.empty


def test_a_full_table_has_zeros_where_there_is_no_border():
    tables = tables_of(
        {"a": "A", "b": "B", "c": "C"},
        [("a", "b", 0.1, 90), ("b", "c", 0.1, 90)],
        {"hydro": ("a", 100, 10), "gas": ("c", 100, 50)},
        {"c": [80]},
    )
    full = {(near, far): 30 * ((near == "B") != (far == "B")) for near in "ABC" for far in "ABC"}
    same(ga.Study(tables).simulate(pricing=ga.Zonal(borders=full)).net_positions, [[30, 0, -30]])


def test_a_line_and_a_link_share_the_capacity_of_their_border():
    link = pd.DataFrame({"from_bus": "c", "to_bus": "a", "min_mw": -70, "max_mw": 5}, ["dc"])
    tables = frames() | {"links": link, "buses": frames()["buses"].assign(demand_mw=[0, 0, 80])}
    result = ga.Study(tables).simulate(pricing=ga.Zonal(borders={("north", "south"): 45}))
    same(result.net_positions, [[45, -45]] * 2)


@pytest.mark.slow
def test_other_ways_report_the_files_as_unused(tmp_path):
    folder = folder_of(ring(borders=borders(("north", "east", 150))), tmp_path)
    study = ga.Study(folder, min_margin=0.2)
    assert study.case.grid.borders == ((("north", "east"), 150),)
    for rule, unused in (
        ("nodal", ["borders.csv", "shift_keys.csv", "min_margin"]),
        ("zonal", ["shift_keys.csv", "min_margin"]),
        ("flow-based", ["borders.csv"]),
    ):
        with pytest.warns(StudyWarning) as caught:
            study.simulate(pricing=rule)
        assert [str(one.message).split()[2] for one in caught] == unused
    on_chains = market_of(ga.Study(folder).scenario, study.case).warnings
    for warnings in (gridaccord("clear", folder, "--json").json["warnings"], on_chains):
        assert [text.split()[0] for text in warnings] == ["borders.csv", "shift_keys.csv"]
    with pytest.raises(ga.GridAccordError, match=r"`pricing: flow-based`.* a chain can verify only nodal"):
        ga.Study(folder).run(pricing="flow-based", output=tmp_path / "run")


@pytest.mark.parametrize(
    ("tables", "rule", "message"),
    [
        ({"shift_keys": pd.DataFrame({"share": 1}, ["hil"])}, ga.FlowBased, "line 2: bus 'hil' does not exist"),
        ({"shift_keys": pd.DataFrame({"share": 1}, ["bay", "bay"])}, ga.FlowBased, "line 3: line 2 has given"),
        ({"shift_keys": pd.DataFrame({"share": -1}, ["bay"])}, ga.FlowBased, "share -1 is negative"),
        ({"borders": borders(("nort", "east", 1))}, ga.Zonal, "no zone nort; did you mean north"),
        ({"borders": borders(("east", "east", 1))}, ga.Zonal, "no electric line or link joins east and east"),
        ({}, lambda: ga.FlowBased(min_margin=70), "flow-based: min_margin is 70; give 0 to 1"),
        ({}, lambda: ga.FlowBased(shift_keys={"hil": 1}), "there is no bus hil; did you mean hill"),
        ({}, lambda: ga.FlowBased(shift_keys=pd.Series({"hill": np.nan})), r"shift_keys\['hill'\] is nan"),
        ({}, lambda: ga.FlowBased(borders={}), "use `Zonal`"),
        ({}, lambda: ga.Zonal(borders={"north-east": 5}), "is not a pair of zones"),
    ],
)
def test_wrong_input_is_refused(tables, rule, message):
    with pytest.raises(ga.GridAccordError, match=message):
        ga.Study(ring(**tables)).simulate(pricing=rule())
