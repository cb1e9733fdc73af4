"""The figures that a run prints as it goes are those of its tables."""

import re

import pandas as pd
import pytest

from tests.gridaccord.runs.support import scenario_file
from tests.gridaccord.support import gridaccord

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    """Two areas export over lines with losses. The cheapest fills its line, on which a plan keeps a margin."""
    folder = tmp_path_factory.mktemp("progress")
    keys = {"losses": True, "commitment": True, "organizations": 1, "batteries": []}
    scenario = scenario_file(folder, intervals=2, west=True, devices={"meters": 12, "flexible_share": 0}, **keys)
    branches = folder / "case" / "tie_lines.csv"
    pd.read_csv(branches).assign(resistance_pu=0.08).to_csv(branches, index=False)
    ran = gridaccord("run", scenario, "-o", folder / "run", "--in-process")
    assert ran.code == 0, ran.err
    return ran, folder / "run" / "tables"


def test_each_row_has_the_demand_the_trade_and_the_prices_of_the_tables(run):
    ran, tables = run
    rows = [line.partition("  (")[0].split() for line in ran.err.splitlines() if line.startswith("2035-")]
    assert len(rows) == 2
    for time, demand_mw, traded_mw, *prices in rows:
        then = [("interval", "==", pd.Timestamp(time))]
        regions, ties = (pd.read_parquet(tables / f"{name}.parquet", filters=then) for name in ("regions", "tie_lines"))
        sent_mw, received_mw = (ties.groupby(end).flow_mw.sum() for end in ("from_region", "to_region"))
        assert regions.loss_mw[0] > 0.9
        assert float(traded_mw) == round(sent_mw.sub(received_mw, fill_value=0).clip(lower=0).sum())
        assert float(demand_mw) == round(regions.demand_mw.sum())
        assert [*map(float, prices)] == regions.lmp_weighted_eur_per_mwh.round(2).tolist()


def test_the_bound_of_an_optimal_plan_with_losses_is_the_cost_of_its_market(run):
    ran, _ = run
    texts = re.findall(r"(?:best possible plan costs at least|total cost) +([\d,.]+)", ran.err + ran.out)
    bound, cost = (float(text.replace(",", "")) for text in texts)
    assert cost - 0.02 <= bound <= cost
