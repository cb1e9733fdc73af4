"""A store bids by the prices that it expects at its bus."""

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.runs.prepare import prepare
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.run_market import stored_market
from tests.gridaccord.markets.support.textbook_cases import BATTERY, BEHIND_LINE, folder_of, market, rows
from tests.gridaccord.support import gridaccord

pytestmark = pytest.mark.filterwarnings("error::gridaccord.api.studies.StudyWarning")


@pytest.mark.heavy
def test_a_store_plans_with_the_prices_of_its_bus():
    """PyPSA's optimum is 52,320. Without the battery, the cost is 81,600."""
    study = ga.Study(BEHIND_LINE, stores=[BATTERY])
    assert [study.simulate().totals["net_cost"], rows(study)[0]["net_cost"]] == pytest.approx([52_320] * 2, rel=0.001)


@pytest.mark.slow
def test_a_run_keeps_the_forecast_with_which_it_began(tmp_path):
    stores = [BATTERY.model_copy(update=update) for update in ({"plans_ahead": False}, {"name": "planned"})]
    scenario = ga.Study(folder_of(BEHIND_LINE, tmp_path), stores=stores, devices={"meters": 9}).scenario
    folder, file = RunFolder(tmp_path / "run"), tmp_path / "run" / "market.json"
    assert prepare(scenario, folder, resume=False).parts == prepare(scenario, folder, resume=True).parts
    assert set(stored_market(folder, scenario).expected_prices()["battery-b"]) == {20e6, 90e6}
    stored = file.read_text()
    file.write_text(stored.replace('"forecast"', '"unknown"'))
    assert set(stored_market(folder, scenario).expected_prices()["battery-b"]) == {20e6}
    file.write_text(stored)
    (tmp_path / "run" / "stores.json").unlink()
    with pytest.raises(ga.GridAccordError, match=r"stores\.json: .*; restore it"):
        prepare(scenario, folder, resume=True)


@pytest.mark.heavy
def test_couple_lets_the_stores_of_a_case_bid(tmp_path):
    store = pd.DataFrame({"bus": "south", "max_mwh": 160, "charge_mw": 40, "discharge_mw": 40}, ["lake"])
    folder = folder_of(BEHIND_LINE | {"stores": store}, tmp_path)
    (idle,), (bidding,) = (
        gridaccord("couple", folder, "--json", *more).json["scenarios"] for more in (("--idle-stores",), ())
    )
    assert (idle["production_cost"], len(idle["warnings"])) == (pytest.approx(81_600), 0)
    assert [bidding["production_cost"], ga.Study(folder).simulate().totals["production_cost"]] == pytest.approx(
        [48_000] * 2
    )


@pytest.mark.heavy(keep=["3"])
@pytest.mark.parametrize("seed", range(4))
def test_selling_the_initial_charge_is_no_profit(seed):
    battery = ga.Battery(name="b", bus="b", power_mw=50, energy_mwh=200)
    study = ga.Study(market({"b": 100}, {"gas": ("b", 0, 300, 0, 60)}), hours=48, seed=seed, stores=[battery])
    with pytest.warns(UserWarning, match="stored-value-estimate"):
        totals = study.simulate().totals
    assert totals[["store_profits", "net_cost"]].tolist() == pytest.approx([0, 288_000], abs=0.01)
