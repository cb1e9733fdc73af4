"""Feeders bid in regions that couple in a tree. The mill does not bid, so it goes upward as the tree's own curve.

    hill --0.3 MW-- ash --- n --100 MW-- e --0.4 MW-- mill
                            |            | 60 MW
                            w ---------- s --- oak

Both rated lines of the ring are full. With equal reactances, `e` then imports 40 MW, and `s` 125 MW.
"""

from datetime import UTC, datetime

import pytest

from coordinator.node.setup.consortium import Consortium, create_consortium
from coordinator.node.setup.home import Home
from gridaccord_base.errors import ConfigurationError, GridAccordError
from tests.gridaccord.markets.support.markets import market_of
from tests.gridaccord.runs.test_bidding_feeders import assert_same, lossy, verified
from topology.csv_folder import write_csv_folder

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
GROUPS = [["north", "south"], ["east", "mill"], "west"]
PRICES = {"n": 20, "e": 50, "s": 90, "w": 55, "ash": 20, "hill": 2, "oak": 90, "mill": 10}
DISPATCH_MW = {"coal": 234.8, "gas": 79.6, "oil": 35.1, "hydro": 30, "wind": 0.35, "biogas": 0.1, "chp": 0.5}
CONTRACT = {
    "name": "sun",
    "payer": "home-001",
    "payer_region": "oak",
    "payee": "roof-001",
    "resources": ["load-roof-001"],
    "begins": "2030-01-01T00:00:00Z",
    "ends": "2031-01-01T00:00:00Z",
    "covers_percent": 100,
    "pays": "injected_wh * (strike - price)",
    "values": {"strike": "120 EUR/MWh"},
}
HOUSEHOLDS = [
    {"name": "roof", "count": 1, "buses": ["ash"], "solar_kw": 50, "flexible_share": 0},
    {"name": "home", "count": 1, "buses": ["oak"], "flexible_share": 0},
]


def ring(**keys):
    areas = {"n": "north", "e": "east", "s": "south", "w": "west"}
    areas |= {"ash": "ash", "hill": "ash", "oak": "oak", "mill": "mill"}
    units = {
        "coal": ("n", "coal", 0, 400, 0, 20),
        "gas": ("e", "gas", 0, 200, 0, 50),
        "oil": ("s", "oil", 0, 200, 0, 90),
        "hydro": ("w", "hydro", 0, 30, 0, 5),
        "wind": ("hill", "wind", 0, 0.8, 0, 2),
        "biogas": ("oak", "gas", 0, 0.1, 0, 30),
        "chp": ("mill", "gas", 0, 1, 0, 10),
    }
    demand_mw = {"n": 40, "e": 120, "s": 160, "w": 60, "ash": 0.1, "hill": 0.05, "oak": 0.2, "mill": 0.1}
    lines = {ends: (*ends, 0.1, rating_mw) for ends, rating_mw in {"ne": 100, "es": 60, "sw": 200, "wn": 200}.items()}
    lines |= {
        "to-ash": ("n", "ash", 0.8, 1),
        "cable": ("ash", "hill", 0.8, 0.3),
        "to-oak": ("s", "oak", 0.8, 1),
        "to-mill": ("e", "mill", 0.8, 0.4),
    }
    market = market_of(areas, units, {f"demand:{bus}": [mw, mw] for bus, mw in demand_mw.items()}, lines)
    usual = {"groups": GROUPS, "bid_in_parent": ["ash", "oak"], "intervals": 1, "devices": {"flexible_share": 0}}
    return market.with_keys(**usual | keys)


def assert_by_hand(result):
    assert result.prices.iloc[0][[*PRICES]].to_dict() == pytest.approx(PRICES, abs=1e-3)
    assert result.dispatch.iloc[0][[*DISPATCH_MW]].to_dict() == pytest.approx(DISPATCH_MW, abs=1e-4)


@pytest.mark.parametrize("groups", [None, 2, 10, GROUPS], ids=["hub", "pairs", "one group", "named"])
def test_a_study_has_the_result_of_one_hub(groups):
    assert_by_hand(ring(groups=groups).study().simulate(coupled=True))


@pytest.mark.heavy
@pytest.mark.parametrize("groups", [2, 10, GROUPS], ids=["pairs", "one group", "named"])
def test_a_run_has_the_result_of_one_hub_and_a_feeder_can_lose_a_line(tmp_path, groups):
    fault = {"kind": "line_outage", "interval": 1, "region": "ash", "line": "cable"}
    run = ring(groups=groups, intervals=2, faults=[fault]).run(tmp_path)
    assert_by_hand(run)
    assert run.dispatch.iloc[1][["wind", "coal"]].tolist() == pytest.approx([0.05, 234.8 + 0.3], abs=1e-4)
    assert "feeder-offers-disclosed" not in [diagnostic.code for diagnostic in run.diagnostics]


@pytest.mark.heavy
def test_with_losses_a_run_equals_its_study_and_one_hub(tmp_path):
    market = ring(losses=True)
    branches = market.tables["branches"]
    market = market.with_tables(branches=branches.assign(resistance_pu=branches.reactance_pu / 10))
    study = market.study().simulate()
    hub = market.with_keys(groups=None).study().simulate(coupled=True)
    assert study.dispatch.sum().sum() == pytest.approx(hub.dispatch.sum().sum(), rel=0.01)
    assert study.dispatch.sum().sum() == pytest.approx(0.01 * (100**2 + 60**2 + 66**2 + 96**2) / 100, rel=0.03)
    assert study.prices.to_numpy() == pytest.approx(hub.prices.to_numpy(), abs=0.05)
    assert_same(market.run(tmp_path), study)


@pytest.mark.heavy(keep=["oak"])
@pytest.mark.parametrize("address", ["oak", "south/oak"])
def test_a_household_buys_the_sun_of_a_roof_in_another_feeder_of_its_group(tmp_path, address):
    run = ring(households=HOUSEHOLDS, contracts=[CONTRACT | {"payer_region": address}]).run(tmp_path)
    sold_mwh = run.tables["bills"].to_pandas().set_index("resource").metered_mwh["load-roof-001"]
    (payment,) = run.tables["contracts"].to_pandas().itertuples()
    assert sold_mwh > 0.001
    assert (payment.payer, payment.payee) == ("home-001", "roof-001")
    assert payment.paid_eur == pytest.approx((120 - 20) * sold_mwh, abs=1e-4)


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        (
            {"groups": [["north", "west"], ["south", "east", "mill"]], "households": HOUSEHOLDS},
            "regions ash and oak are in different groups",
        ),
        (
            {"faults": [{"kind": "line_outage", "interval": 1, "region": "east", "line": "to-mill"}]},
            r"`groups` does not work with `faults\[0\]`",
        ),
    ],
)
def test_a_run_refuses_what_the_tree_cannot_do(tmp_path, keys, problem):
    with pytest.raises(ConfigurationError, match=problem):
        ring(contracts=[CONTRACT] if "households" in keys else [], intervals=2, **keys).run(tmp_path)
    assert not (tmp_path / "run").exists()


def test_a_feeder_that_bids_belongs_to_no_group(tmp_path):
    market = ring(groups=[["north", "ash", "south"], ["east", "mill"], "west"])
    for start in (lambda: market.study().simulate(), lambda: market.run(tmp_path)):
        with pytest.raises(GridAccordError, match=r"ash is a feeder that bids in north, so it belongs to no group"):
            start()


def test_init_founds_a_feeder_below_a_region_of_a_group(tmp_path):
    write_csv_folder(ring().study().case, tmp_path / "grid")
    chains = {
        "hub": {"role": "hub"},
        "upland": {"role": "group"},
        **{name: {"role": "region", "group": "upland"} for name in ("north", "south")},
        **{name: {"role": "region"} for name in ("east", "west", "mill")},
        "ash": {"role": "region", "parent": "north", "validators": ["coop"]},
        "oak": {"role": "region", "parent": "south"},
    }
    common = {"validators": ["alpha"], "assets": [{"name": "EUR", "issuer": "alpha"}]}
    content = {
        "name": "ring",
        "organizations": [
            {"name": "alpha", "address": "127.0.0.1:7001"},
            {"name": "coop", "address": "127.0.0.1:7002"},
        ],
        "chains": [{"name": name, **common, **own} for name, own in chains.items()],
        "intervals": {"grid": "grid", "opens": "2030-01-07T07:00:00Z", "duration_s": 3600},
    }
    create_consortium(Consortium.model_validate(content), tmp_path / "out", datetime.now(UTC), tmp_path)
    assert [chain.name for chain in (tmp_path / "out/coop/chains").iterdir()] == ["ash"]
    alpha = Home(tmp_path / "out/alpha")
    assert b"feeder-ash" in alpha.genesis("north").encoded
    assert b'"ash"' not in alpha.genesis("upland").encoded + alpha.genesis("hub").encoded


@pytest.mark.heavy
@pytest.mark.real_time  # The product simulates this run itself.
@pytest.mark.parametrize(
    ("groups", "bidding"),
    [([["north"], "south"], ["hamlet", "village"]), (["north", ["south", "village"]], ["hamlet"])],
    ids=["bidding", "curve of the tree"],
)
def test_both_kinds_of_feeders_keep_their_voltages(tmp_path, groups, bidding):
    market = lossy().with_keys(bid_in_parent=bidding, batteries=[])
    wind_mw = market.study().simulate().dispatch["wind"].tolist()
    assert max(wind_mw) < 0.45
    assert verified(market.with_keys(groups=groups), tmp_path).dispatch["wind"].tolist() == pytest.approx(
        wind_mw, abs=1e-3
    )
