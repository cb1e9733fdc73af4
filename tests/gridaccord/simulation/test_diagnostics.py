"""Results and environments keep their diagnostics, and a remedy removes the diagnostic that gives it."""

import pandas as pd
import pytest

import gridaccord as ga
from coordinator.scheduling.programs import true_grid
from gridaccord.figures.estimates import stored_value_warnings
from gridaccord_base.verdicts import StrictError, doubts
from tests.gridaccord.simulation.stages import FIRST, series, two_areas
from tests.support.diagnostics import codes_of, raised

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")

UNITS = {"coal": ("north", 0, 100, 20), "gas": ("south", 0, 50, 50)}
DEMAND = {"demand:south": [120, 60]}
LAKE = pd.DataFrame({"bus": "south", "max_mwh": 20, "initial_mwh": 10, "charge_mw": 20, "discharge_mw": 20}, ["lake"])
DEVICE = {"name": "a", "bus": "south", "power_mw": 10}
CAR = DEVICE | {"energy_mwh": 20, "used_mwh": 1}
CHP = DEVICE | {"fuel_per_mwh": 30, "tank_mwh": 5, "drawn_mw": 1}
BATTERY = DEVICE | {"energy_mwh": 20}
SPIN = {"commitment/reserves": pd.DataFrame({"required_mw": 5}, ["spin"])}


def study(tables=None, **keys):
    return ga.Study(two_areas(**{"units": UNITS, "forecast": DEMAND} | (tables or {})), **keys)


@pytest.mark.parametrize(
    ("code", "subject", "tables", "keys", "remedy"),
    [
        ("default-flexible-demand", "flexible_share", {}, {"devices": {"flexible_share": 0.05}}, {"devices": {}}),
        ("payments-not-at-lmp", "pay-as-bid", {}, {"pricing": "pay-as-bid"}, {"pricing": "nodal"}),
        ("unused-zonal-input", "min_margin", {}, {"min_margin": 0.5}, {"pricing": "flow-based"}),
        ("unused-actual-values", "actual.csv", {"actual": DEMAND}, {}, {"day_ahead": True}),
        (
            "unused-key",
            "faults",
            {},
            {"faults": [{"kind": "silent", "interval": 0, "region": "north"}]},
            {"faults": []},
        ),
        ("unbought-reserves", "spin", SPIN, {"day_ahead": False}, {"day_ahead": None}),
        (
            "unused-reserve-series",
            "all",
            {"commitment/series": series({"reserve:all": [0, 5]})},
            {"commitment": False},
            {"commitment": None},
        ),
        ("stores-in-one-interval", "lake", {"stores": LAKE}, {"idle_stores": True, "intervals": 1}, {"intervals": 2}),
        ("overload", "north-south", {"rating_mw": 20}, {"violation_price": 100}, {"violation_price": None}),
        (
            "raised-value-of-lost-load",
            "value_of_lost_load",
            {"units": {"oil": ("south", 0, 200, 20_000)}},
            {},
            {"cap_offers": True},
        ),
        (
            "vehicle-hours-in-utc",
            "vehicle-a",
            {"series": series(DEMAND, first="2025-04-07T18:00+02:00")},
            {"vehicles": [CAR]},
            {"vehicles": [CAR | {"local_time": False}]},
        ),
        ("chp-efficiency-too-high", "chp-a", {}, {"chp_plants": [CHP | {"heat_efficiency": 1}]}, {"chp_plants": [CHP]}),
        (
            "stored-value-estimate",
            "stored_value",
            {},
            {"batteries": [BATTERY]},
            {"batteries": [BATTERY | {"min_final": 0.5}]},
        ),
    ],
)
def test_a_diagnostic_goes_with_its_cause(code, subject, tables, keys, remedy):
    result = study(tables, **keys).simulate()
    diagnostic = raised(code, result.diagnostics)
    assert diagnostic.subjects == (subject,)
    assert (diagnostic in result.notes, diagnostic in result.warnings) == (diagnostic.is_note, not diagnostic.is_note)
    assert {*map(type, (*result.warnings, *result.notes))} == {str}
    assert code not in codes_of(study(tables, **keys | remedy).simulate().diagnostics)


def test_a_reserve_of_zero_is_not_missed():
    result = study({"commitment/series": series({"reserve:all": [0, 0]})}).simulate()
    assert codes_of(result.diagnostics) == ["unused-commitment-folder"]


def test_stores_that_end_as_they_began_or_fuller_on_request_have_exact_costs():
    assert study({"stores": LAKE.assign(cyclic=True)}).simulate().diagnostics == ()
    assert study(batteries=[BATTERY | {"min_final": 0.8}]).simulate().diagnostics == ()


@pytest.mark.parametrize("suffix", ["", "_eur"])
@pytest.mark.parametrize(("value", "count"), [(-6, 1), (6, 1), (4, 0), (None, 0), (float("nan"), 0)])
def test_only_a_notable_stored_value_casts_doubt(suffix, value, count):
    assert len(stored_value_warnings({f"stored_value{suffix}": value, f"net_cost{suffix}": -1000})) == count


def test_a_reservoir_that_must_end_as_it_began_has_no_free_energy():
    tables = {"stores": LAKE.assign(charge_mw=0, inflow_mw=2)}
    changes = [{"change": "store", "id": "lake", "max_mwh": 40}]
    assert raised("free-initial-energy", study(tables, changes=changes).simulate().diagnostics).subjects == ("lake",)
    tables["forecast"] = DEMAND | {"min_mwh:lake": [0, 10]}
    assert study(tables, changes=changes).simulate().diagnostics == ()


def test_a_plan_without_enough_power_names_its_day():
    result = study({"forecast": {"demand:south": [170, 60]}}, commitment=True).simulate()
    assert raised("plan-shortfall", result.diagnostics).subjects == (FIRST,)


@pytest.mark.slow
def test_a_series_that_stops_a_unit_at_midnight_breaks_its_minimum_time():
    values = series({"demand:south": [60] * 3, "available:coal": [100, 100, 0]}, 720, "2025-04-07T00:00Z")
    units = {"coal": ("north", 10, 100, 20), "gas": ("south", 0, 100, 50)}
    tables = {"units": units, "series": values, "rules": {"coal": {"min_up_h": 48, "on_before": False}}}
    result = study(tables, commitment=True, look_ahead_h=0).simulate()
    assert raised("series-break-unit-rules", result.diagnostics).subjects == ("unit-coal",)


@pytest.mark.slow
def test_a_plan_whose_passes_run_out_says_so(monkeypatch):
    monkeypatch.setattr(true_grid, "MOST_PASSES", 1)
    close_offers = {"coal": ("north", 10, 100, 20), "gas": ("south", 0, 200, 21)}
    tables = two_areas(close_offers, DEMAND, rules={"coal": {"ramp_down_mw_per_h": 50}})
    tables["branches"]["resistance_pu"] = 0.05
    result = ga.Study(tables, commitment=True, losses=True).simulate()
    assert raised("plan-not-settled", result.diagnostics).subjects == (FIRST,)


@pytest.mark.parametrize(
    ("actual", "codes"),
    [
        ({"demand:south": [160, 60]}, []),
        ({"demand:south": [1600, 60]}, ["demand-above-capacity"]),
        ({"available:gas": [50_000, 50]}, ["available-far-too-high"]),
    ],
)
def test_actual_values_are_suspect_only_if_their_unit_seems_wrong(actual, codes):
    suspect = doubts(study({"actual": actual}, day_ahead=True).simulate().diagnostics)
    assert codes_of(suspect) == codes
    assert all(text.startswith("actual.csv: ") and "series.csv" not in text for text in suspect)


def test_a_result_has_the_assumptions_of_its_ac_check():
    result = study().simulate(ac=True)
    assert raised("reactive-data-guessed", result.diagnostics) in result.ac.guesses
    assert [*result.diagnostics] == result.ac.assumptions


@pytest.mark.heavy(keep=["119-2-119-0"])
@pytest.mark.parametrize(
    ("limit_t", "intervals", "co2_t", "count"), [(121, 2, 120, 0), (119, 2, 119, 0), (119, 1, 50, 1)]
)
def test_a_co2_limit_casts_no_doubt_if_the_whole_dispatch_keeps_it(limit_t, intervals, co2_t, count):
    network = pytest.importorskip("pypsa").Network()
    network.set_snapshots(pd.date_range("2030-01-01", periods=2, freq="h"))
    network.add("Carrier", "coal", co2_emissions=1)
    network.add("Bus", "town")
    network.add("Load", "town", bus="town", p_set=[50, 70])
    network.add("Generator", "coal", bus="town", carrier="coal", p_nom=100, marginal_cost=20)
    network.add("GlobalConstraint", "co2", carrier_attribute="co2_emissions", sense="<=", constant=limit_t)
    result = ga.Study(network, intervals=intervals).simulate()
    assert result.totals["co2_t"] == pytest.approx(co2_t, abs=1e-3)
    assert len(doubts(result.diagnostics)) == count


class Generating(ga.Strategy):
    def __init__(self):
        self.mark_ups = (mark_up for mark_up in range(9))

    def offer(self, unit):
        return unit.cost


def test_plans_cannot_preview_a_strategy_with_a_generator():
    with pytest.raises(StrictError, match=r"no right result.*\(coal\).*uncopyable-strategy"):
        study(commitment=True).simulate({"coal": Generating})
    result = study(commitment=True, accept="uncopyable-strategy").simulate({"coal": Generating})
    assert raised("uncopyable-strategy", result.diagnostics).subjects == ("coal",)


class FailsLater(ga.Strategy):
    def offer(self, unit):
        assert not unit.past
        return []


def test_the_result_of_an_error_has_the_diagnostics_so_far():
    with pytest.raises(ga.GridAccordError) as caught:
        study().simulate({"gas": FailsLater})
    assert codes_of(caught.value.result.diagnostics) == ["shed-demand", "price-at-cap"]


@pytest.mark.slow
def test_a_strict_environment_fails_as_soon_as_it_has_a_doubt():
    pytest.importorskip("pettingzoo")
    with pytest.raises(StrictError, match="unbought-reserves"):
        study(SPIN, commitment=False, strict=True).environment()
    accepting = study(SPIN, commitment=False, strict=True, accept=["unbought-reserves"]).environment()
    accepting.reset()
    accepting.step({})
    assert codes_of(accepting.diagnostics) == ["unused-commitment-folder", "unbought-reserves"]

    environment = study(commitment=True, strict=True).environment(["gas"], strategies={"coal": Generating})
    environment.reset()
    with pytest.raises(StrictError, match="uncopyable-strategy"):
        environment.step({})
    assert environment.agents == []
