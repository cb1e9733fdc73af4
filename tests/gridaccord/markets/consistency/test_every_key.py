"""No way in ignores a key. A new key fails here until it has a kind, and until each way in follows or refuses it."""

import inspect
from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import cache

import pytest

import gridaccord as ga
from coordinator.settings.security import PENALTY_KEYS, SECURITY_KEYS
from gridaccord.api.studies import StudyWarning
from gridaccord.cli import clear as command
from gridaccord.runs import consortium
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.scenario.scenario import MARKET_KEYS, SETTLEMENT_KEYS, Scenario
from gridaccord.scenario.sections import Devices, Market
from gridaccord.simulation import networks
from gridaccord.studies.clearing import study
from gridaccord.studies.sweep.sweeping import run_combination
from tests.gridaccord.simulation.support import Markup
from tests.gridaccord.simulation.test_study import Boiler
from tests.gridaccord.support import gridaccord, hour
from tests.support.feeders import feeder_case, sunny_lane
from tests.topology.imports.raw_files import raw
from topology import case_files
from topology.csv_folder import write_csv_folder
from topology.grid import Branch, Bus, Case, CostRow, Grid, Ratings, Resource, SeriesRow, StoreRow
from topology.pypsa.reading import pypsa_library
from topology.pypsa.writing import write_pypsa

MACHINERY = {
    *("name", "clock", "interval_s", "organizations", "pace", "hub_pace", "epoch_length", "cluster", "overlap"),
    *("committee", "feeder_committee"),
    *("devices.meters", "devices.fleets", "devices.gateway_batches", "devices.tie_meters"),
    *("market.asset", "market.collateral", "strict", "accept", "sizing_gap", "sizing_time_s"),
    *("market.imbalance_spread_per_mwh", "market.step_s", "market.absent_s", "market.fallback", "market.suspects"),
    "market.tie_meters",
    *("periods", "discount_rate", "foresight", "rules", "alternatives"),
}
"""These keys set up chains, meters and checks. They change no dispatch and no price of a run without faults."""
AT = {"name": "new", "bus": "c"}
HOMES = [{"name": "elm", "count": 1, "buses": ["c"], "flexible_share": 0.5}]
EVENT = {"caller": "alpha", "households": "elm", "interval": 1, "premium_per_mwh": 900, "wanted_kw": 1}
NEW_SUN = {"add": "unit", "id": "sun", "bus": "a", "max_mw": 50, "marginal_cost": 0, "yearly_cost_per_mw": 1}
TWO_DAYS = {"start": hour(0), "minutes": 1440, "factors": [1, 1.6]}
LUMPY = {"case": "lumpy", "commitment": True, "devices.flexible_share": 0}
"""The relaxation runs gas below its minimum, and only a search finds that oil is cheaper."""
CHANGES = {
    "case": ("undated", {}),
    "allow_unread": (True, {}),
    "load_profile": ({"start": hour(0), "factors": [0.5]}, {"case": "undated"}),
    "series": ([{"file": "load.csv", "element": "demand", "id": "b"}], {}),
    "changes": ([{"change": "unit", "id": "wind", "max_mw": 20}], {}),
    "feeders": ([{"case": "feeder", "buses": ["c"], "external_grid": "supply"}], {}),
    "demand_factor": (1.2, {}),
    "candidates": ([NEW_SUN | {"bus": "c"}], {"candidates": [NEW_SUN], "sizes": {"sun": 20}}),
    "sizes": ({"sun": 20}, {"candidates": [NEW_SUN], "sizes": {}}),
    "extendable": (True, {"case": "extendable.nc", "sizes": {}}),
    "ignore_series": (["marginal_cost"], {}),
    "cap_offers": (True, {"case": "dear"}),
    "regions": ("2", {}),
    "seed": (1, {}),
    "start": (hour(1), {}),
    "intervals": (1, {}),
    "convention": ("pglib", {}),
    "security": ("n-1", {}),
    "monitored": (["bc"], {"security": "n-1"}),
    "monitored_from_kv": (220, {"security": "n-1"}),
    "emergency_factor": (1.2, {"security": "n-1"}),
    "value_of_lost_load": (20_000, {"changes": [{"change": "unit", "id": "gas", "max_mw": 35}], "security": "n-1"}),
    "violation_price": (20, {"security": "n-1"}),
    "price_reference": ("load", {"security": "n-1"}),
    "losses": (True, {}),
    "voltage": (True, {"case": "feeder"}),
    "connection_limits": (True, {"case": "feeder", "voltage": True}),
    "commitment": (True, {}),
    "look_ahead_h": (0, {"case": "slow", "commitment": True, "load_profile": TWO_DAYS}),
    "plan_gap": (0.2, LUMPY),
    "plan_nodes": (0, LUMPY),
    "day_ahead": (True, {}),
    "forecast_errors": ({"demand": 0.1}, {"day_ahead": True}),
    "real_time_minutes": (30, {"day_ahead": True}),
    "minimums": ("kept", {}),
    "segments": (3, {"case": "curved"}),
    "plan": (True, {"case": "stored.nc"}),
    "saved": (True, {}),
    "idle_stores": (True, {"case": "stored"}),
    "groups": (2, {}),
    "bid_in_parent": (["lane"], {"case": "feeder", "voltage": True, "losses": True}),
    "pricing": ("pay-as-bid", {}),
    "min_margin": (1, {"pricing": "flow-based", "regions": "2"}),
    "part_days": (1, {"case": "undated", "load_profile": TWO_DAYS}),
    "co2_price": (30, {}),
    "co2_limit_t": (20_000, {}),
    "batteries": ([AT | {"power_mw": 5, "energy_mwh": 9}], {}),
    "vehicles": ([AT | {"power_mw": 5, "energy_mwh": 9, "used_mwh": 4, "arrives": 18, "leaves": 1}], {}),
    "heat_pumps": (
        [AT | {"power_mw": 5, "heat_capacity_mwh_per_k": 3, "heat_loss_mw_per_k": 0.2, "outside_c": [5]}],
        {},
    ),
    "electrolysers": ([AT | {"power_mw": 5, "tank_mwh": 4, "delivery_mw": [2]}], {}),
    "water_pumps": ([AT | {"power_mw": 5, "kwh_per_m3": 1, "reservoir_m3": 900, "drawn_m3_per_h": [800]}], {}),
    "chp_plants": ([AT | {"power_mw": 5, "fuel_per_mwh": 9, "tank_mwh": 4, "drawn_mw": [2]}], {}),
    "tanks": ([AT | {"capacity": 9, "rate": 5}], {}),
    "own_stores": ([AT | {"class": Boiler}], {}),
    "strategies": ([{"units": ["gas"], "class": Markup}], {}),
    "households": (HOMES, {}),
    "events": ([EVENT], {"households": HOMES}),
    "devices.flexible_share": (0.3, {}),
    "market.round_limit": (7, {}),
    "market.window_per_mwh": (40, {}),
}
"""For each key of the market: a value, and the other keys with which it matters."""
REFUSED_BY_RUNS = {"plan", "part_days", "pricing", "min_margin", "co2_limit_t", "market.window_per_mwh"}
KEY_OF_OPTION = {
    **{key: key for key in ("case", "regions", "convention", "segments", "seed", "plan", "security", "losses")},
    **{key: key for key in ("allow_unread", "day_ahead", "real_time_minutes", "co2_price", "voltage")},
    **{key: key for key in ("plan_gap", "plan_nodes", "price_reference", *SECURITY_KEYS)},
    **{
        "commitment": "commitment",
        "idle_stores": "idle_stores",
        "saved": "saved",
        "relax_minimum": "minimums",
        "group_size": "groups",
    },
    **{"look_ahead": "look_ahead_h", "time": "start", "hours": "intervals", "asset": "market.asset"},
    **{"window": "market.window_per_mwh", "round_limit": "market.round_limit"},
}
OF_OUTPUT = {"check", "prices", "dispatch", "flows", "as_json", "quiet", "output", "ac", "strict", "accept", "details"}
read_pypsa_once = cache(case_files.read_pypsa)
"""PyPSA takes seconds for a plan. Ways in that read a file with equal options share the case."""


@pytest.fixture(scope="module")
def cases(tmp_path_factory):
    """A triangle of three areas, in which the line from the wind binds."""
    buses = (Bus("a", area="x", base_kv=110), Bus("b", 10, area="y", base_kv=110), Bus("c", 80, area="z", base_kv=110))
    lines = [
        Branch(near + far, near, far, r, 0.1, ratings=Ratings(45))
        for near, far, r in (("a", "b", 0.03), ("b", "c", 0), ("a", "c", 0))
    ]
    units = (Resource("wind", "a", 0, 100, saved_mw=20), Resource("gas", "c", 35, 100, slack=True, co2_t_per_mwh=0.4))
    values = (("demand", "c", (50, 90)), ("marginal_cost", "wind", (10, 12)))
    series = [SeriesRow(hour(number), element, name, own[number]) for element, name, own in values for number in (0, 1)]
    wind = CostRow("wind", (0, 5))
    usual = Case(Grid("three", 100, buses, (*lines,), units), (wind, CostRow("gas", (0, 50))), (*series,))
    stored = replace(usual, stores=(StoreRow("lake", "c", 9, 5, 5, initial_mwh=4),))
    slow, folder = replace(units[1], ramp_mw_per_h=0.5), tmp_path_factory.mktemp("cases")
    with_oil = replace(usual.grid, resources=(*units, Resource("oil", "c", 0, 100)))
    for name, case in {
        "usual": usual,
        "undated": replace(usual, series=()),
        "dear": replace(usual, costs=(wind, CostRow("gas", (0, 9500)))),
        "curved": replace(usual, costs=(CostRow("wind", (0, 5, 0.1)), usual.costs[1])),
        "lumpy": replace(usual, grid=with_oil, costs=(*usual.costs, CostRow("oil", (0, 52)))),
        "stored": stored,
        "feeder": feeder_case(sunny_lane()),
        "slow": replace(usual, series=(), grid=replace(usual.grid, resources=(units[0], slow))),
    }.items():
        write_csv_folder(case, folder / name)
    (folder / "load.csv").write_text(f"time,load_mw\n{hour(0)},20\n{hour(1)},30\n")
    return folder, stored


@pytest.fixture(scope="module")
def usual_outcomes():
    """Hold the outcomes without a changed key, because many keys are compared with the same one."""
    return {}


def test_each_key_has_one_kind():
    sections = {"devices": Devices, "market": Market}
    keys = [f"{name}.{key}" for name, model in sections.items() for key in model.model_fields]
    keys += [key for key in Scenario.model_fields if key not in sections]
    assert sorted(keys) == sorted([*MARKET_KEYS, *SETTLEMENT_KEYS, *MACHINERY])
    assert CHANGES.keys() == set(MARKET_KEYS)


def nested(keys):
    found = {}
    for key, value in keys.items():
        section, _, inner = key.partition(".")
        found[section] = found.get(section, {}) | {inner: value} if inner else value
    return found


def is_coupled(key):
    # A direct clearing has neither regions nor rounds, and no ties between prices.
    return key in ("regions", "seed", "part_days") or key.startswith("market.")


def simulated(given, key, _):
    result = given.simulate(coupled=is_coupled(key), workers=1 if key == "part_days" else None)
    frames = result.dispatch, result.payments, result.redispatch, result.export_limits, result.price_parts
    return [frame.round(4).to_dict() for frame in frames]


def swept(given, key, _):
    value = given.scenario.model_dump(mode="json")
    for part in key.split("."):
        value = value[part]
    seeds, parameters = ([value], {}) if key == "seed" else (None, {key: [value]})
    parameters |= {"study.foresight": [False], "study.count_rounds": [is_coupled(key)]}
    (one,) = ga.make_sweep("keys", given, parameters, seeds).combinations
    row = run_combination(one, one.scenario.read_case())
    assert "error" not in row, row["error"]
    return {name: value for name, value in row.items() if name not in (key, "seconds")}


def prepared(given, _, folder):
    run = prepare(given.scenario, RunFolder(folder), resume=False)
    days = []
    while run.daily and not run.daily.is_complete:
        days.append(run.daily.plan_next().offers)
    return run.times, [plan.digest for part in run.parts for plan in part.fleets], days


@pytest.mark.heavy(keep=["series-prepared"])
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
@pytest.mark.parametrize("way", [simulated, swept, prepared])
@pytest.mark.parametrize("key", [key for key in CHANGES if key != "allow_unread"])
def test_a_way_in_follows_a_key_or_refuses_it_by_name(key, way, cases, usual_outcomes, tmp_path, monkeypatch):
    """A key counts if it changes the result, the coupling of the regions, or what the chains agree on."""
    (folder, stored), (value, others), seen = cases, CHANGES[key], []
    monkeypatch.chdir(folder)
    if key != "extendable":  # Sizes are no key for a cache.
        monkeypatch.setattr(case_files, "read_pypsa", read_pypsa_once)
    if key == "plan" and not (folder / "stored.nc").exists():
        write_pypsa(stored, folder / "stored.nc")
    if key == "extendable" and not (folder / "extendable.nc").exists():
        write_pypsa(replace(stored, stores=()), folder / "fixed.nc")
        network = pypsa_library("").Network(folder / "fixed.nc")
        network.generators.loc["wind", ["p_nom_extendable", "p_nom_opt"]] = True, 20
        network.export_to_netcdf(folder / "extendable.nc")

    def coupling(cut, market=networks.RegionalMarket, **options):
        seen.append((cut.interconnection.region_names, options))
        return market(cut, **options)

    def agreed(given, *_, case, spread):
        seen.append(given.model_dump(exclude={"organizations"}))

    monkeypatch.setattr(networks, "RegionalMarket", coupling)
    monkeypatch.setattr(consortium, "create_consortium", agreed)

    def outcome(keys, name, *, is_refused):
        seen.clear()
        given = nested({"devices.meters": 12, "commitment": False} | keys)
        given = ga.Study(folder / given.pop("case", "usual"), **given)
        with pytest.raises(ga.GridAccordError, match=key) if is_refused and way is prepared else nullcontext():
            seen.append(way(given, key, tmp_path / name))
        return list(seen)

    others = {} if key == "min_margin" and way is prepared else others
    # A sweep has the key as its parameter, so it shares its usual outcome with no other key.
    alike = (way, repr(others), key if way is swept else is_coupled(key))
    if alike not in usual_outcomes:
        usual_outcomes[alike] = outcome(others, "usual", is_refused=key == "cap_offers")
    usual = usual_outcomes[alike]
    changed = outcome(others | {key: value}, "changed", is_refused=key in REFUSED_BY_RUNS)
    # Only the parts of prices show their reference. A sweep has none, and `test_security_rules` reads those of a run.
    assert (changed != usual) == (key != "price_reference" or way is simulated)
    assert key != "intervals" or outcome(others, "again", is_refused=False) == usual


@pytest.mark.slow
@pytest.mark.parametrize(
    "keys",
    [
        {"faults": [{"kind": "silent", "interval": 1, "region": "x"}]},
        {
            "contracts": [
                {
                    "name": "fee",
                    "payer": "alpha",
                    "payee": "bravo",
                    "resources": ["unit-gas"],
                    "formula": "1",
                    "begins": hour(0),
                    "ends": hour(2),
                }
            ]
        },
        {"communities": [{"name": "club", "households": ["elm"], "price_per_mwh": 9}], "households": HOMES},
    ],
    ids=SETTLEMENT_KEYS,
)
def test_a_key_that_needs_chains_gets_a_warning(keys, cases):
    given, text = ga.Study(cases[0] / "usual", **keys), f"`{next(iter(keys))}` have no effect"
    for way in (given.simulate, given.environment):
        with pytest.warns(StudyWarning, match=text):
            way()
    assert text in swept(given, "seed", None)["warnings"]


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
@pytest.mark.parametrize("way", [simulated, swept, prepared])
def test_a_way_in_reads_an_incomplete_case_only_if_allowed(way, tmp_path):
    file = tmp_path / "grid.raw"
    file.write_text(raw({"GNE": "'FLYWHEEL','model',1,2,0,0,0"}))
    given = ga.Study(file, allow_unread=True, devices={"meters": 12})
    assert way(given, "seed", tmp_path / "run")
    with pytest.raises(ga.GridAccordError, match=r"GNE device: 1 .*allow_unread"):
        ga.Study(given.scenario, allow_unread=False)
    given.scenario = given.scenario.model_copy(update={"allow_unread": False})
    if way is not simulated:
        with pytest.raises(ga.GridAccordError, match="GNE device"):
            way(given, "seed", tmp_path / "refused")


class _ReachedError(Exception):
    pass


@pytest.mark.heavy(keep=["clear"])
@pytest.mark.parametrize("name", ["clear", "couple"])
def test_each_option_of_a_command_is_a_key_and_reaches_the_simulation(name, cases, monkeypatch):
    options = inspect.signature(getattr(command, name)).parameters.keys() - OF_OUTPUT
    assert options <= KEY_OF_OPTION.keys()
    assert set(KEY_OF_OPTION.values()) <= {*MARKET_KEYS, "market.asset"}
    texts = {
        "plan_gap": "0.1",
        "price_reference": "load",
        **dict.fromkeys(PENALTY_KEYS, "2000"),
        "convention": "matpower",
        "security": "n-1",
        "time": hour(1),
        "asset": "USD",
        "hours": "1",
    }
    flags = {"losses": "--losses", "commitment": "--commitment", "relax_minimum": "--keep-minimum"}
    flags |= {
        "idle_stores": "--idle-stores",
        "plan": "--no-plan",
        "saved": "--saved",
        "allow_unread": "--allow-unread",
        "day_ahead": "--day-ahead",
        "voltage": "--voltage",
    }
    seen = []

    def read(path, *, reader=command.read_case, **options):
        seen.append(dict(options))
        return reader(path, **options)

    def setting(scenario, _, intervals, say):
        seen[-1] |= scenario.model_dump() | {f"market.{key}": value for key, value in scenario.market} | seen[-1]
        seen[-1] |= {"start": intervals[0].time, "intervals": len(intervals)}
        raise _ReachedError

    monkeypatch.setattr(command, "read_case", read)
    monkeypatch.setattr(study, "Setting", setting)
    for option in (None, *sorted(options - {"case"})):
        words = [flags[option]] if option in flags else [f"--{option}".replace("_", "-"), texts.get(option, "2")]
        words = [words[0], "30", "--day-ahead"] if option == "real_time_minutes" else words
        words += ["--commitment"] * (option in ("look_ahead", "plan_gap", "plan_nodes"))
        with suppress(_ReachedError):
            gridaccord(name, cases[0] / "usual", *words if option else ())
        assert option is None or seen[-1][KEY_OF_OPTION[option]] != seen[0][KEY_OF_OPTION[option]], option
