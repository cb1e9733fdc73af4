"""Cars, the batteries of houses and huge reservoirs get a plan, true prices and a certificate."""

from dataclasses import replace
from random import Random

import pytest

import gridaccord as ga
from coordinator.market.coupling.session import CouplingSession
from coordinator.market.offers import MarketRules, Offer, Step
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import Assets, CommitmentError, Store, Worth
from coordinator.scheduling.pricing.certificate import check_region
from coordinator.scheduling.pricing.result import with_positions
from coordinator.scheduling.reserves import Reserves
from coordinator.scheduling.whole_day import plan_day
from gridaccord.planning.market import market_of
from tests.coordinator.scheduling.markets import M, with_position
from tests.gridaccord.simulation.stages import two_areas

RULES = MarketRules()
TWH = 10**12


@pytest.fixture(scope="module")
def cut():
    frames = two_areas({"gas": ("north", 0, 1, 1)}, {"demand:north": [1, 1]}, rating_mw=None)
    frames["buses"]["area"] = "north"
    study = ga.Study(frames)
    market = market_of(study.scenario, study.case, on_chains=False)
    return market.cut_of(market.network_of(market.case.grid))


def sold(cut, stores, demand_w, supply, duration_s=3600, worth_of=None):
    """Return the assets and the certified result. `supply` has a step for each interval."""
    assets = Assets(len(demand_w), duration_s, (), tuple(replace(store, has_fine_energy=True) for store in stores))
    offers = [
        [Offer("load", "north", -load_w, ()), Offer("gas", "north", 0, (step,))]
        for load_w, step in zip(demand_w, supply, strict=True)
    ]
    sites = {store.name: "north" for store in stores}
    day = RegionDay("north", assets, sites, offers, [0] * assets.count, worth_of=worth_of or {}, reserves=Reserves())
    planned = plan_day([day], [CouplingSession(cut, RULES)] * assets.count, RULES).planned["north"]
    check_region(assets, planned.plan, planned.priced, RULES)
    return assets, planned


def random_store(draw, name, kind, count, duration_s):
    efficiencies = (draw.choice((M, 921_954, 600_000)), draw.choice((M, 921_954, 450_000)), draw.choice((M, 999_871)))
    if kind == "car":
        leaves = draw.randrange(count // 2, count)
        away = range(leaves, draw.choice((count, leaves + 1)))
        charge_w = tuple(0 if number in away else 11_000 for number in range(count))
        use_w = draw.randint(1000, 5000) * min(duration_s, 3600) // duration_s
        inflow_w = tuple(-use_w * (number in away) for number in range(count))
        return Store(name, 0, 90_000, 0, 0, charge_w, draw.choice((charge_w, (0,) * count)), inflow_w, *efficiencies)
    most_wh, power_w = {"house": (10_000, 5000), "battery": (40 * M, 20 * M), "reservoir": (100 * TWH, 30_000 * M)}[
        kind
    ]
    inflow_w = tuple(draw.randrange(power_w // 1000) * (kind == "reservoir") for _ in range(count))
    initial_wh = draw.choice((0, most_wh, draw.randrange(most_wh)))
    return Store(name, 0, most_wh, initial_wh, 0, (power_w,) * count, (power_w,) * count, inflow_w, *efficiencies)


@pytest.mark.sample(4, keep=[116, 129])
@pytest.mark.parametrize(
    "seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in (*range(20, 60), 116, 129))]
)
def test_rounding_and_exact_fits_set_no_price(cut, seed):
    """Stores value their energy above the price of gas, so they often take all that is left."""
    draw = Random(seed)
    count = draw.choice((4, 23, 25))
    duration_s = draw.choice((300, 900, 3600, 10_800))
    kinds = draw.choice((["car"] * 12, ["house"] * 30, ["battery"] * 3, ["reservoir"], ["car", "house", "reservoir"]))
    stores = [random_store(draw, f"{kind}{number}", kind, count, duration_s) for number, kind in enumerate(kinds)]
    demand_w = [draw.randrange(50 * M, 90 * M) for _ in range(count)]
    spare_w = (11_000 * kinds.count("car"), 11_000 * kinds.count("car") + draw.choice((0, 7001, 9 * M)))
    supply = [Step(load_w + draw.choice(spare_w), draw.randint(20, 60) * M) for load_w in demand_w]
    worth_of = {store.name: Worth(0, ((store.max_wh, draw.choice((1, 40, 150)) * M),), 45 * M) for store in stores}
    _, planned = sold(cut, stores, demand_w, supply, duration_s, worth_of)
    assert max(map(abs, dict(planned.priced.prices)["north"])) < 1000 * M


@pytest.mark.parametrize(
    ("cars", "count", "duration_s"), [(300, 2, 3600), pytest.param(5, 300, 300, marks=pytest.mark.heavy)]
)
def test_rounding_adds_up_neither_over_equal_cars_nor_over_a_long_day(cut, cars, count, duration_s):
    half = count // 2
    powers_w = ((11_000,) * half + (0,) * half, (0,) * count, (0,) * half + (-2003,) * half)
    stores = [Store(f"car{number}", 0, 90_000, 0, 0, *powers_w, 921_954, M, 999_990) for number in range(cars)]
    _, planned = sold(cut, stores, [M] * count, [Step(9 * M, 20 * M)] * count, duration_s)
    assert dict(planned.priced.prices)["north"] == (20 * M,) * count


@pytest.mark.parametrize(("water_value", "price"), [(0, 10), (5, 10), (60, 60), (9999, 10)])
def test_a_marginal_store_sets_the_price_at_its_water_value(cut, water_value, price):
    lake = Store("lake", 0, TWH, TWH, 0, (0,) * 3, (90 * M,) * 3, (0,) * 3)
    worth = Worth(0, ((TWH, 60 * M),), water_value * M)
    _, planned = sold(cut, [lake], [50 * M] * 3, [Step(30 * M, 10 * M)] * 3, worth_of={"lake": worth})
    assert dict(planned.priced.prices)["north"] == (price * M,) * 3


def test_the_size_of_a_store_does_not_blunt_its_certificate(cut):
    lake = Store("lake", 0, 100 * TWH, 50 * TWH, 50 * TWH - 10 * M, (0, 0), (10 * M,) * 2, (0, 0))
    assets, planned = sold(cut, [lake], [50 * M] * 2, [Step(90 * M, 20 * M), Step(90 * M, 21 * M)])
    assert planned.plan.stores == ((0, 10 * M),)
    early = with_position(planned.priced, "lake", power_w=(10 * M, 0))
    early = with_position(early, "gas", power_w=(40 * M, 50 * M))
    with pytest.raises(CommitmentError, match="lake: at these prices, it may earn more"):
        check_region(assets, with_positions(planned.plan, early.positions), early, RULES)
