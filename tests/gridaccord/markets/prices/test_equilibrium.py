"""Two laws of prices, by every way in. A right cost proves neither."""

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.store_markets import lane_market, lost_profits, store_market

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
SEEDS = range(300)
WAYS = ("hub", "tree", "day_ahead")
CENT = 0.01
LARGEST_FACTOR = 20
"""The reactances of a loop differ ninefold, so a price can move ten times as far as each of two marginal offers."""


class CentMore(ga.Strategy):
    def offer(self, unit):
        return [(power_mw, price + CENT) for power_mw, price in unit.cost]


def stages(market, way, folder, strategies=None):
    """Return the prices and the power of each stage of the market."""
    if way == "chains":
        study = market.with_keys(organizations=1, devices={"flexible_share": 0, "meters": 30}).study()
        run = study.run(strategies, output=folder, in_process=True)
        assert run.verified, run.verification.failures
        return [(run.prices, run.dispatch)]
    study = market.with_keys(day_ahead=way == "day_ahead").study()
    result = study.simulate(strategies, coupled=way == "hub", groups=2 if way == "tree" else None)
    ahead = [(result.day_ahead_prices, result.positions)] if way == "day_ahead" else []
    return [*ahead, (result.prices, result.dispatch)]


def check_equilibrium(market, honest, allowed_per_mwh=0.002):
    # A few dozen watts at the dearest offer, and a fifth of a cent for each MWh of the largest store.
    allowed = 0.005 + allowed_per_mwh * market.tables["stores"].max_mwh.max()
    for prices, dispatch in honest:
        lost = lost_profits(market, prices, dispatch)
        assert {name: money for name, money in lost.items() if money > allowed} == {}


def check_small_moves(honest, marked_up):
    for (prices, _), (moved, _) in zip(honest, marked_up, strict=True):
        assert (moved - prices).abs().max().max() <= LARGEST_FACTOR * CENT


def bidders(seed, market):
    """Return who asks a cent more: one store, all stores, or a unit."""
    stores = [f"storage-{name}" for name in market.tables["stores"].index]
    return dict.fromkeys((stores[:1], stores, stores[-1:], ["coal"], ["oil_c"])[seed % 5], CentMore)


def check_laws(seed, way, folder):
    market = store_market(seed, for_tree=way == "tree")
    honest = stages(market, way, folder / "honest")
    check_equilibrium(market, honest)
    check_small_moves(honest, stages(market, way, folder / "marked", bidders(seed, market)))


@pytest.mark.heavy(keep=["16"])
@pytest.mark.sample(1, keep=[6, 16])
@pytest.mark.parametrize("seed", SEEDS)
def test_nobody_regrets_the_prices_and_a_cent_moves_them_little(seed, tmp_path):
    check_laws(seed, "central", tmp_path)
    check_laws(seed, WAYS[seed % len(WAYS)], tmp_path)


@pytest.mark.heavy(keep=["a coupling leaves no regret", "a feeder's anchor of an earlier round"])
@pytest.mark.parametrize(
    ("seed", "way"),
    [
        pytest.param(7, "day_ahead", id="equal lines in a row"),
        pytest.param(15, "day_ahead", id="a strategy buys more than its line allows"),
        pytest.param(32, "hub", id="a coupling leaves no regret"),
        pytest.param(35, "day_ahead", id="real time plans again"),
        pytest.param(47, "tree", id="a feeder's anchor of an earlier round"),
    ],
)
def test_the_laws_hold_in_rare_ties(seed, way, tmp_path):
    check_laws(seed, way, tmp_path)


def check_laws_with_losses(seed, way, folder):
    """Lines lose 2 % at the size of the market. Prices converge within a cent, so a store may regret that much."""
    market = store_market(seed)
    size_mw = market.tables["units"].max_mw["wind"]
    market = market.with_tables(branches=market.tables["branches"].assign(resistance_pu=2 / size_mw))
    market = market.with_keys(losses=True)
    honest = stages(market, way, folder / "honest")
    check_equilibrium(market, honest, CENT)
    check_small_moves(honest, stages(market, way, folder / "marked", bidders(seed, market)))


@pytest.mark.heavy(keep=["4"])
@pytest.mark.sample(1, keep=[4, 31])
@pytest.mark.parametrize("seed", SEEDS[:100])
def test_the_laws_hold_with_losses(seed, tmp_path):
    check_laws_with_losses(seed, "hub", tmp_path)


@pytest.mark.heavy
@pytest.mark.parametrize("seed", [4, 17])
def test_the_laws_hold_with_losses_on_chains(seed, tmp_path):
    check_laws_with_losses(seed, "chains", tmp_path)


LANES_WITH_REGRET = {12, 20, 43}
"""Two stores share a limit here, or a price misses the plan by more than their slack (see `limits.md`)."""


def check_lane(seed, way, folder, **keys):
    """A market may miss a voltage limit by 0.1 % of its flow. A store regrets that share of a spread of 180."""
    market = lane_market(seed).with_keys(voltage=True, **keys)
    check_equilibrium(market, stages(market, way, folder), 0.18)


@pytest.mark.heavy(keep=["4", "30"])
@pytest.mark.sample(1, keep=[0, 3, 4, 8, 19])
@pytest.mark.parametrize("seed", [seed for seed in SEEDS[:100] if seed not in LANES_WITH_REGRET])
def test_nobody_regrets_the_prices_with_voltage(seed, tmp_path):
    check_lane(seed, "central", tmp_path)
    check_lane(seed, "hub", tmp_path)


@pytest.mark.heavy(keep=["a corner of an offer lies beside the limit"])
@pytest.mark.parametrize(
    ("seed", "keys"),
    [
        pytest.param(11, {"losses": True}, id="a feeder has its AC losses"),
        pytest.param(18, {"bid_in_parent": ["village"]}, id="a corner of an offer lies beside the limit"),
    ],
)
def test_nobody_regrets_the_prices_with_voltage_and_another_key(seed, keys, tmp_path):
    check_lane(seed, "central", tmp_path, **keys)


@pytest.mark.heavy(keep=["16"])
@pytest.mark.sample(1, keep=[16])
@pytest.mark.parametrize("seed", SEEDS[16::25])
def test_the_laws_hold_on_chains(seed, tmp_path):
    check_laws(seed, "chains", tmp_path)
