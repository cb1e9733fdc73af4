"""Each way in refuses each pair of the table, with the table's reason and remedy."""

from dataclasses import replace
from pathlib import Path

import pytest

import gridaccord as ga
from coordinator.interval.statements.schedules import STEPS_MAX
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.studies.sweep.sweeping import run_combination
from gridaccord_base.combinations import REFUSALS, Option
from tests.gridaccord.support import ROOT, gridaccord, hour
from topology.series import Series

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")

RING = Path(__file__).with_name("option_pairs")
"""Four regions in a ring. The last one has a feeder."""
CARRIERS = ROOT / "examples/carriers/grid"
STOVE = {"add": "unit", "id": "stove", "bus": "c", "max_mw": 1, "marginal_cost": 9, "co2_t_per_mwh": 1}
KEYS = {
    Option.CHAINS: {},
    Option.COMMITMENT: {"commitment": True},
    Option.DAY_AHEAD: {"day_ahead": True},
    Option.LOOK_AHEAD: {"look_ahead_h": 0, "commitment": False},
    Option.PLAN_GAP: {"plan_gap": 0, "commitment": False},
    Option.PLAN_NODES: {"plan_nodes": 0, "commitment": False},
    Option.FORECAST_ERRORS: {"forecast_errors": {}},
    Option.REAL_TIME_MINUTES: {"real_time_minutes": 30},
    Option.PLAN: {"plan": True},
    Option.KEPT_MINIMUMS: {"minimums": "kept"},
    Option.RELAXED_MINIMUMS: {"minimums": "relaxed"},
    Option.SAVED: {"saved": True},
    Option.CO2_PRICE: {"co2_price": 9},
    Option.CO2_LIMIT: {"co2_limit_t": 9, "changes": [STOVE]},
    Option.MANY_SEGMENTS: {"segments": STEPS_MAX + 1},
    Option.OTHER_PRICING: {"pricing": "zonal"},
    Option.PAY_AS_BID: {"pricing": "pay-as-bid"},
    Option.MIN_MARGIN: {"min_margin": 0.5},
    Option.WINDOW: {"market": {"window_per_mwh": 9}},
    Option.LOAD_PROFILE: {"load_profile": {"start": hour(0), "factors": [1]}},
    Option.PARTS_ON_CHAINS: {"part_days": 1},
    Option.STRATEGIES: {"strategies": [{"units": ["any"], "class": "gridaccord:Strategy"}]},
    Option.EVENTS: {"events": [{"caller": "alpha", "households": "elm", "interval": 1, "premium_per_mwh": 9}]},
    Option.FAULTS: {"faults": [{"kind": "silent", "interval": 1, "region": "A"}]},
    Option.WALL_CLOCK: {"clock": "wall"},
    Option.FIRM: {"strategies": [{"units": ["any"], "class": "gridaccord:Strategy", "firm": True}]},
    Option.SERIES: {},
    Option.CARRIERS: {"case": CARRIERS},
    Option.MESHED_VOLTAGE: {"voltage": True},
    Option.GROUPS: {"groups": 2},
    Option.BID_IN_PARENT: {"case": ROOT / "examples/village/grid", "bid_in_parent": ["village"]},
    Option.SECURITY: {"security": "n-1"},
    Option.MONITORED: {"monitored": ["de"]},
    Option.MONITORED_FROM_KV: {"monitored_from_kv": 0},
    Option.EMERGENCY_FACTOR: {"emergency_factor": 1},
    Option.LOST_LOAD: {"value_of_lost_load": 20_000},
    Option.LOW_LOST_LOAD: {"value_of_lost_load": 9000},
    Option.VIOLATION_PRICE: {"violation_price": 20_000},
    Option.LOW_VIOLATION_PRICE: {"violation_price": 2000},
    Option.LOSSES: {"losses": True},
    Option.VOLTAGE: {"voltage": True},
    Option.DAY_AHEAD_ON_CHAINS: {"day_ahead": True},
    Option.CONVERTERS: {"case": CARRIERS},
    Option.HELD_FALLBACK: {"market": {"fallback": "held"}},
    Option.TIE_METER_FAULTS: {"faults": [{"kind": "false_bills", "interval": 1, "region": "A", "factor": 0.5}]},
    Option.TIE_METERS: {"devices": {"tie_meters": True}},
    Option.SIMULATED_NETWORK: {"cluster": {"network": "simulated"}},
    Option.KILL_FAULTS: {"faults": [{"kind": "kill_fleet", "interval": 1, "region": "A"}]},
    Option.OUTAGE_FAULTS: {"faults": [{"kind": "islanded", "interval": 1, "region": "A"}]},
    Option.CHANGING_GRID: {},
    Option.IN_PROCESS: {},
}
FLAGS = {
    Option.COMMITMENT: "--commitment",
    Option.DAY_AHEAD: "--day-ahead",
    Option.LOOK_AHEAD: "--look-ahead=0",
    Option.PLAN_GAP: "--plan-gap=0",
    Option.PLAN_NODES: "--plan-nodes=0",
    Option.REAL_TIME_MINUTES: "--real-time-minutes=30",
    Option.PLAN: "--plan",
    Option.KEPT_MINIMUMS: "--keep-minimum",
    Option.RELAXED_MINIMUMS: "--relax-minimum",
    Option.SAVED: "--saved",
    Option.MANY_SEGMENTS: f"--segments={STEPS_MAX + 1}",
    Option.MESHED_VOLTAGE: "--voltage",
    Option.GROUPS: "--group-size=2",
    Option.SECURITY: "--security=n-1",
}
ONLY_ON_CHAINS = {
    Option.CHAINS,
    Option.PARTS_ON_CHAINS,
    Option.DAY_AHEAD_ON_CHAINS,
    Option.HELD_FALLBACK,
    Option.TIE_METER_FAULTS,
    Option.OUTAGE_FAULTS,
    Option.KILL_FAULTS,
    Option.TIE_METERS,
    Option.CHANGING_GRID,
}
NEVER_ON_CHAINS = {Option.OTHER_PRICING, Option.PAY_AS_BID, Option.PLAN}


def pairs(is_possible):
    """Parametrize a test with each refusal and its options."""
    cases = [(row, (row.option,) if row.needs else (row.option, other)) for row in REFUSALS for other in row.others]
    cases = [(row, options) for row, options in cases if is_possible({*options})]
    names = ["-".join(option.name for option in options) for _, options in cases]
    return pytest.mark.parametrize(("refusal", "options"), cases, ids=names)


def study_with(options):
    keys = {key: value for option in options for key, value in KEYS[option].items()}
    case = keys.pop("case", RING)
    if Option.CHANGING_GRID in options:
        case = ga.read_case(case)
        ratings = {("rating", "de"): case.table.columns["demand", "c"]}
        case = replace(case, series=Series(case.table.times, {**case.table.columns, **ratings}))
    return ga.Study(case, intervals=2, **{"devices": {"meters": 100}} | keys)


def simulate(study):
    study.simulate()


def sweep(study):
    (combination,) = ga.make_sweep("pairs", study, {"study.foresight": [False]}).combinations
    if error := run_combination(combination, study.case).get("error"):
        raise ga.GridAccordError(error)


@pytest.mark.slow
@pytest.mark.parametrize("way", [simulate, sweep])
@pairs(lambda options: not options & ONLY_ON_CHAINS)
def test_a_study_refuses_a_pair(refusal, options, way):
    with pytest.raises(ga.GridAccordError, match=f"{refusal.reason}; {refusal.remedy}"):
        way(study_with(options))


@pairs(lambda options: Option.CHAINS in options or not options & NEVER_ON_CHAINS)
def test_a_run_refuses_a_pair_before_it_writes(refusal, options, tmp_path):
    with pytest.raises(ga.GridAccordError, match=f"{refusal.reason}; {refusal.remedy}"):
        scenario = study_with(options).scenario
        if {Option.IN_PROCESS, Option.PARTS_ON_CHAINS}.intersection(options):
            ga.run(scenario, tmp_path / "run", in_process=True)
        prepare(scenario, RunFolder(tmp_path / "run"), resume=False)
    assert not (tmp_path / "run").exists()


@pairs(lambda options: options <= FLAGS.keys())
def test_a_command_refuses_a_pair(refusal, options):
    ran = gridaccord("couple", RING, "--quiet", *(FLAGS[option] for option in options))
    assert ran.code
    assert f"{refusal.reason}; {refusal.remedy}" in " ".join(ran.err.replace("│", "").split())


def test_an_error_names_the_options_that_the_user_gave():
    with pytest.raises(ga.GridAccordError, match="`minimums: kept` does not work with `day_ahead`"):
        ga.Study(RING, minimums="kept", day_ahead=True).simulate()
    assert "--look-ahead needs --commitment" in gridaccord("clear", RING, "--look-ahead=0").err
    assert Option.MANY_SEGMENTS.endswith(f" {STEPS_MAX}")
