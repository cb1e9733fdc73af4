"""Draws markets of three buses that cross midnight, with four or five features at once.

Even seeds have round numbers, which cause ties. Odd seeds have decimals, which make the optimum unique.
"""

from dataclasses import replace
from random import Random

from tests.gridaccord.markets.support.planned_markets import (
    FEEDER_BUSES,
    HEAT_BUS,
    HeatPump,
    Line,
    Link,
    Market,
    Store,
    Unit,
)
from tests.gridaccord.markets.support.planned_reference import optimum_of

_ATTEMPTS = 50
_MISSING_ROOM_MWH = 1
"""A market that lacks more room cannot be secured at all, so the law says nothing about its awards."""


class Dice(Random):
    def __init__(self, seed):
        super().__init__(seed)
        self.is_round = seed % 2 == 0
        self.has_large_mark_up = seed % 3 != 0

    def number(self, *round_numbers, digits=2):
        """Return one of the round numbers, or a decimal in their range."""
        if self.is_round:
            return self.choice(round_numbers)
        return round(self.uniform(min(round_numbers), max(round_numbers)), digits)


def _plain_market(dice, hours_by_day):
    levels = [dice.number(0, 1, 2, 3, 4, digits=1) for _ in range(sum(hours_by_day))]
    demand_mw = {
        "a": [dice.number(0, 50)] * len(levels),
        "b": [round(50 + dice.number(20, 30) * level, 2) for level in levels],
        "c": [round(100 + 50 * level, 2) for level in levels],
    }
    lines = [
        Line(
            from_bus,
            to_bus,
            reactance_pu=dice.number(0.1, 0.1, 0.2, digits=3),
            resistance_pu=dice.number(0.005, 0.01, 0.02, digits=4),
            rating_mw=dice.choice([dice.number(100, 150, 200), dice.number(200, 300, 500)]),
        )
        for from_bus, to_bus in ("ab", "bc", "ac")
    ]
    units = [
        Unit("coal", "a", dice.number(200, 300, 400), dice.number(15, 20, 25)),
        Unit("lignite", "b", dice.number(50, 100), dice.number(24, 30)),
        Unit("gas", dice.choice("bc"), dice.number(100, 200), dice.number(40, 50)),
        Unit("turbine", dice.choice("abc"), 100, dice.number(45, 60)),
        # These two can serve their buses alone, so no demand is shed.
        Unit("oil_b", "b", 400, 90),
        Unit("oil_c", "c", 500, dice.number(80, 100)),
    ]
    return Market(24 - hours_by_day[0], demand_mw, lines, units)


def _with_unit(market, name, **changes):
    return replace(market, units=[replace(unit, **changes) if unit.name == name else unit for unit in market.units])


def _add_store(market, dice):
    store = Store(dice.choice("bc"), dice.number(100, 200), dice.number(50, 100), dice.number(0.8, 0.9, 1))
    return replace(market, store=store)


def _add_starts(market, dice):
    market = _with_unit(
        market, "gas", min_mw=dice.number(40, 60), start_cost=dice.number(500, 1000, 2000), min_up_h=dice.randint(1, 3)
    )
    return _with_unit(
        market, "turbine", min_mw=dice.number(20, 50), start_cost=dice.number(100, 300), min_up_h=dice.randint(1, 2)
    )


def _add_ramps(market, dice):
    market = _with_unit(market, "coal", ramp_mw_per_h=dice.number(60, 80, 100))
    return _with_unit(market, "lignite", ramp_mw_per_h=dice.number(20, 40))


def _add_reserve(market, dice):
    for name in ("coal", "lignite", "gas", "turbine"):
        market = _with_unit(market, name, holds_reserve=True)
    return replace(market, reserve_mw=dice.number(30, 60, 100))


def _add_heat_pump(market, dice):
    return replace(
        market,
        demand_mw=market.demand_mw | {HEAT_BUS: [dice.number(30, 60, 90) for _ in market.hours]},
        units=[*market.units, Unit("boiler", HEAT_BUS, 200, dice.number(15, 25))],
        heat_pump=HeatPump(dice.choice("bc"), dice.number(20, 40), dice.number(2, 3)),
    )


def _add_strategies(market, dice):
    bidder = dice.choice(["unit", "store", "both", "both"]) if market.store else "unit"
    if bidder != "unit":
        market = replace(market, store=replace(market.store, mark_up_per_mwh=3 if dice.has_large_mark_up else 0.01))
    if bidder != "store":
        market = _with_unit(market, dice.choice(["coal", "lignite"]), mark_up_per_mwh=dice.number(2, 5))
    return market


def _add_quadratic_cost(market, dice):
    # A strategy offers steps, whereas the reference would add the mark-up to a smooth cost.
    marked_up = market.mark_ups_per_mwh
    name = dice.choice(["coal", "lignite", "gas"])
    return _with_unit(market, "gas" if name in marked_up else name, quadratic_cost=dice.number(0.01, 0.02, digits=4))


def _add_phase_shifter(market, dice):
    shifter = replace(market.lines[-1], shift_range_deg=dice.number(2, 5, 10))
    return replace(market, lines=[*market.lines[:-1], shifter])


def _add_feeder(market, dice):
    """The sun can fill the inner line, and the battery can lie behind it. Each line can serve its demand."""
    near, far = FEEDER_BUSES
    lines = [
        Line("c", near, 0.1, dice.number(0.01, 0.02, digits=4), dice.number(40, 50, 60)),
        Line(near, far, 0.1, dice.number(0.01, 0.02, digits=4), dice.number(20, 30, 50)),
    ]
    demand_mw = {bus: [dice.number(5, 10, 15) for _ in market.hours] for bus in FEEDER_BUSES}
    battery = Store(
        dice.choice(FEEDER_BUSES), dice.number(20, 40, 60), dice.number(20, 40), dice.number(0.8, 0.9, 1), id="shed"
    )
    return replace(
        market,
        demand_mw=market.demand_mw | demand_mw,
        lines=[*market.lines, *lines],
        units=[*market.units, Unit("sun", far, dice.number(5, 10, 40), 1)],
        feeder_store=battery,
    )


def _add_engine(market, dice):
    engine = Unit(
        "engine",
        dice.choice(FEEDER_BUSES),
        max_mw=20,
        cost_per_mwh=dice.number(30, 35),
        min_mw=10,
        start_cost=dice.number(200, 400),
        min_up_h=2,
        holds_reserve=bool(market.reserve_mw),
    )
    return replace(market, units=[*market.units, engine])


def _add_infeed_outages(market, dice):
    link = Link("a", dice.choice("bc"), dice.number(20, 40, 80)) if dice.random() < 0.7 else None
    return replace(market, secures_infeeds=True, link=link)


def _add_awarded_shares(market, dice):
    """Idle oil units would have ample room, so they often need a start."""
    if dice.random() < 0.6:
        for name in ("oil_b", "oil_c"):
            market = _with_unit(market, name, min_mw=dice.number(10, 20), start_cost=dice.number(100, 400), min_up_h=1)
            market = _with_unit(market, name, holds_reserve=bool(market.reserve_mw))
    return _add_infeed_outages(market, dice)


def _add_stated_shares(market, dice):
    """Both oil units have a share, so that somebody replaces each unit."""
    market = _add_infeed_outages(market, dice)
    for unit in market.failing_units:
        has_share = unit.name.startswith("oil") or dice.random() < 0.6
        market = _with_unit(market, unit.name, pickup_share=dice.number(1, 2, 4) * has_share)
    return market


def _add_responders_with_starts(market, dice):
    """Gas and the turbine have large shares at different buses, so their starts move the flows after a loss."""
    for name, bus in zip(("gas", "turbine"), dice.sample("abc", 2), strict=True):
        starts = {"min_mw": dice.number(10, 20), "start_cost": dice.number(100, 300), "min_up_h": 1}
        market = _with_unit(market, name, bus=bus, pickup_share=dice.number(4, 8, 16), max_mw=300, **starts)
    return replace(market, lines=[replace(line, rating_mw=dice.number(60, 80, 120)) for line in market.lines])


FEATURES = {
    "store": _add_store,
    "losses": lambda market, _: replace(market, has_losses=True),
    "n-1": lambda market, _: replace(market, is_secured=True),
    "starts": _add_starts,
    "ramps": _add_ramps,
    "reserve": _add_reserve,
    "heat pump": _add_heat_pump,
    "strategies": _add_strategies,
    "coupled regions": lambda market, _: replace(market, has_two_regions=True, is_coupled=True),
    "quadratic cost": _add_quadratic_cost,
    "phase shifter": _add_phase_shifter,
}
_WIDER_FEATURES = {
    "feeder": _add_feeder,
    "engine in the feeder": _add_engine,
    "zones": lambda market, _: replace(market, has_two_regions=True, is_zonal=True),
    "consortium": lambda market, _: replace(market, has_two_regions=True),
    "gateways": lambda market, _: replace(market, has_two_regions=True),
    "stated shares": _add_stated_shares,
    "responders with starts": _add_responders_with_starts,
    "awarded shares": _add_awarded_shares,
    "three regions": lambda market, _: replace(market, has_three_regions=True),
}
_UNKNOWN_TO = {
    "zones": {"losses", "n-1", "phase shifter"},
    "consortium": {"quadratic cost", "phase shifter"},
    "gateways": {"quadratic cost", "phase shifter", "strategies"},
}
"""Zones trade without the grid. The offers of a consortium are steps, and its shifters keep their angles.

The plan of a live consortium does not know the strategies of its gateways.
"""
_NEED_A_PLAN = {"store", "starts", "ramps", "reserve"}


def _draw_features(dice, on_chains):
    while True:
        features = dice.sample(list(FEATURES), dice.choice([4, 5]))
        # By the market's rules, chains keep a shifter's angle, and no shifter turns to lower the losses.
        has_held_shifter = "phase shifter" in features and (on_chains or "losses" in features)
        if _NEED_A_PLAN.intersection(features) and not has_held_shifter:
            return [feature for feature in FEATURES if feature in features]


def draw_market(seed, on_chains=False, wider=()):
    """Return the features and the market of a seed. Each day has two hours on chains, and otherwise two or three.

    The `wider` features come on top. If the reference has no answer, the seed draws other numbers.
    """
    dice = Dice(seed)
    features = _draw_features(dice, on_chains)
    unknown = {feature for added in wider for feature in _UNKNOWN_TO.get(added, ())}
    features = [feature for feature in features if feature not in unknown]
    features += wider
    for _ in range(_ATTEMPTS):
        hours_by_day = (2, 2) if on_chains else (dice.choice([2, 3]), dice.choice([2, 3]))
        market = _plain_market(dice, hours_by_day)
        for feature in features:
            market = (FEATURES | _WIDER_FEATURES)[feature](market, dice)
        optimum = optimum_of(market)
        if optimum and not optimum.burns_power and optimum.missing_room_mwh < _MISSING_ROOM_MWH:
            return features, market
    raise AssertionError(f"the reference has no answer for {_ATTEMPTS} markets with {', '.join(features)}")
