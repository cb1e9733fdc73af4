"""The law of a unit's rules: each field of `UnitRules` holds in a market that would otherwise break it.

A gas engine stands between cheap hydro power and dear oil. A wrong forecast misses the later peaks of demand.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import cache
from itertools import groupby, pairwise
from random import Random
from typing import NamedTuple, get_type_hints

import pandas as pd
import pytest

from gridaccord import Study
from gridaccord.planning.schedules.inputs import committed_units, with_true_times
from gridaccord.planning.schedules.planning import plans_for_chains
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from tests.gridaccord.member.gateway import town as towns
from topology.grid import UnitRules

PEAKS = (0, 1, 1, 0, 1, 0, 0, 1, 1, 1, 0, 1, 0, 0)
KNOWN_H = 6
RANDOM = Random(0)
DEMAND_MW = [round(0.85 + 0.7 * is_peak + RANDOM.uniform(0, 0.1), 3) for is_peak in PEAKS]
WAYS = ("commitment", "wrong forecast", "gateway")
ROUNDING_MW = 1e-4
DEAR = 1e5


class Course(NamedTuple):
    """The engine's power in each interval, and the most reserve that its plan holds."""

    mw: list[float]
    reserve_mw: float

    @property
    def hours(self):
        return len(PEAKS) / len(self.mw)

    def spells_h(self, is_on):
        """Return the lengths of the runs or pauses. The first and the last spell have no known length."""
        spells = [(on, len([*spell])) for on, spell in groupby(self.mw, bool)]
        return [count * self.hours for on, count in spells[1:-1] if on == is_on]

    @property
    def slopes(self):
        return [(later - earlier) / self.hours for earlier, later in pairwise(self.mw) if earlier and later] or [0]

    @property
    def starts_mw(self):
        return [later for earlier, later in pairwise(self.mw) if later and not earlier]

    @property
    def stops_mw(self):
        return [earlier for earlier, later in pairwise(self.mw) if earlier and not later]

    def within(self, from_h, until_h=None):
        return self.mw[round(from_h / self.hours) : until_h and round(until_h / self.hours)]


class Law(NamedTuple):
    """A field's `value`, what then `holds`, and the `other` rules without which it does nothing."""

    value: object
    holds: Callable[[Course], bool]
    other: tuple[tuple[str, object], ...] = ()
    ways: tuple[str, ...] = WAYS


def at_most(values, limit):
    return max(values, default=0) <= limit + ROUNDING_MW


GENTLE = ("start_mw", 0.2), ("stop_mw", 0.8)
LAWS = {
    "min_up_h": Law(2.5, lambda engine: min(engine.spells_h(True), default=9) >= 2.5),
    "min_down_h": Law(1.5, lambda engine: min(engine.spells_h(False), default=9) >= 1.5),
    "ramp_up_mw_per_h": Law(0.2, lambda engine: at_most(engine.slopes, 0.2), GENTLE),
    "ramp_down_mw_per_h": Law(0.2, lambda engine: at_most([-mw for mw in engine.slopes], 0.2), (("must_run", True),)),
    "start_mw": Law(0.3, lambda engine: at_most(engine.starts_mw, 0.3)),
    "stop_mw": Law(0.3, lambda engine: at_most(engine.stops_mw, 0.3)),
    "stop_cost": Law(DEAR, lambda engine: not engine.stops_mw),
    "standby_cost_per_h": Law(DEAR, lambda engine: not any(engine.mw)),
    "must_run": Law(True, lambda engine: all(engine.mw)),
    "max_reserve_mw": Law(0.05, lambda engine: at_most([engine.reserve_mw], 0.05), (("reserve", 0.1),)),
    "on_before": Law(False, lambda engine: not any(engine.within(0, 2)), (("hours_before", 1), ("min_down_h", 3))),
    "hours_before": Law(1, lambda engine: all(engine.within(0, 2)), (("min_up_h", 3),)),
    "power_before_mw": Law(0.8, lambda engine: engine.mw[0] >= 0.6 - ROUNDING_MW, (("ramp_down_mw_per_h", 0.2),)),
    "start_costs": Law(DEAR, lambda engine: not engine.starts_mw),
    # Only a study starts units for its real-time prices. A gateway has the key `standby` instead.
    "quick": Law(False, lambda engine: not any(engine.within(KNOWN_H)), ways=("wrong forecast",)),
}


def series(values, name="demand:square"):
    return f"time,{name}\n" + "".join(f"2030-01-01T{hour:02}:00Z,{value}\n" for hour, value in enumerate(values))


def case_files(rules, forecast_mw):
    """The key `reserve` asks for reserve, which oil holds only at a cost."""
    engine = {"id": "engine", **dict(rules)}
    start_cost = engine.pop("start_costs", 1)
    reserve_mw = engine.pop("reserve", 0)
    others = [{"id": "hydro", "max_reserve_mw": 0}, {"id": "oil", "standby_cost_per_h": 5}] if reserve_mw else []
    return {
        "buses.csv": "id,area\nsquare,town\n",
        "branches.csv": "id,from_bus,to_bus,reactance_pu\n",
        "units.csv": "id,bus,min_mw,max_mw\nhydro,square,0,1\nengine,square,0.2,0.8\noil,square,0,2\n",
        "cost_polynomials.csv": "unit,c0,c1\nhydro,0,20\nengine,0,50\noil,0,120\n",
        "series.csv": series(forecast_mw),
        "commitment/units.csv": pd.DataFrame([engine, *others]).to_csv(index=False),
        "commitment/starts.csv": f"unit,cost\nengine,{start_cost}\n",
        "commitment/series.csv": series([reserve_mw] * len(PEAKS), "reserve"),
    }


def course_of(powers_mw, plan):
    reserve_w = plan.plan.units[plan.names.index("unit-engine")].reserve_w
    return Course([round(power_mw, 6) for power_mw in powers_mw], max(reserve_w) / 1e6)


def studied(folder, **keys):
    """Return the engine's course in a study, and the plan with the models that an owner would register."""
    study = Study(folder, look_ahead_h=0, devices={"meters": 4, "flexible_share": 0}, **keys)
    simulation = Simulation(Setting(study.scenario, study.case))
    place = simulation.setting.tables.names.index("unit-engine")
    powers_mw = [simulation.step().power_mw[place] for _ in simulation.setting.market.intervals]
    (plan,) = plans_for_chains(simulation.days.planned[0]).values()
    rules = {f"unit-{unit}": own for unit, own in committed_units(study.case).items()}
    units = tuple(with_true_times(unit, rules[unit.name]) for unit in plan.assets.units)
    return course_of(powers_mw, plan), replace(plan, assets=replace(plan.assets, units=units))


def by_gateway(folder, plan, minutes):
    towns.write_files(folder, {"load.csv": towns.hourly([-mw for mw in DEMAND_MW])})
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setitem(towns.KINDS, "unit-oil", "oil")
        town = towns.Town(folder, monkeypatch, 60 * minutes)
        town.set_plan(plan)
        devices = {f"unit-{name}": {"offer": {}} for name in ("hydro", "engine", "oil")}
        town.start(devices | {"load-square": {"offer": {"forecast": "load.csv"}}})
        return course_of([town.clear()["unit-engine"] / 1e6 for _ in range(len(PEAKS) * 60 // minutes)], plan)


@pytest.fixture(scope="module")
def courses(tmp_path_factory):
    @cache
    def by_way(rules, minutes=30):
        """Return the engine's course by each way. The gateway follows the plan from the wrong forecast."""
        right, wrong = map(tmp_path_factory.mktemp, ("right", "wrong"))
        towns.write_files(right, case_files(rules, DEMAND_MW))
        flat_mw = DEMAND_MW[:KNOWN_H] + [0.9] * (len(PEAKS) - KNOWN_H)
        towns.write_files(wrong, case_files(rules, flat_mw) | {"actual.csv": series(DEMAND_MW)})
        surprised, plan = studied(wrong, day_ahead=True, real_time_minutes=minutes)
        found = studied(right, commitment=True)[0], surprised, by_gateway(wrong, plan, minutes)
        return dict(zip(WAYS, found, strict=True))

    return by_way


@pytest.mark.slow
@pytest.mark.parametrize("name", LAWS)
def test_a_rule_holds_where_it_binds(courses, name):
    law = LAWS[name]
    free, ruled = courses(law.other), courses((*law.other, (name, law.value)))
    for way in law.ways:
        assert not law.holds(free[way]), f"{way}: the rule does not bind"
        assert law.holds(ruled[way]), way


@pytest.mark.slow
def test_each_market_rounds_a_minimum_time_up_to_its_own_intervals(courses):
    found = courses((("min_down_h", 1.5),), minutes=15)
    assert [min(found[way].spells_h(False)) for way in WAYS] == [2, 1.5, 1.5]


def test_each_rule_has_a_law_and_each_number_a_scale():
    assert ["id", *LAWS] == [*UnitRules._fields]
    assert not {float, float | None} & {*get_type_hints(UnitRules, include_extras=True).values()}


def test_rules_follow_the_length_of_intervals_and_the_size_of_the_unit():
    rules = UnitRules("gas", 1, 2, 10, 20, 30, 40, 5, 6, True, 7, True, 3, 50, ((4, 100),), False)
    longer = UnitRules("gas", 2, 4, 5, 10, 30, 40, 10, 6, True, 7, True, 6, 50, ((8, 200),), False)
    larger = UnitRules("gas", 1, 2, 30, 60, 90, 120, 15, 18, True, 21, True, 3, 150, ((4, 300),), False)
    assert (rules.scaled(time=2), rules.scaled(size=3)) == (longer, larger)
