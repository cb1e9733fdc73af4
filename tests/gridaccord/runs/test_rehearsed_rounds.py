"""The nodes of a run rehearse the passes for losses over their streams, and the chain needs one round."""

import pytest

import gridaccord as ga
from tests.gridaccord.runs.test_silent_regions import run

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


@pytest.mark.heavy(keep=["many"])
@pytest.mark.parametrize("seats", [{"organizations": 1}, {"organizations": 13, "committee": 4}], ids=["one", "many"])
def test_a_run_with_losses_agrees_in_one_round_on_the_optimum(tmp_path, seats):
    """The tie-line ab is full in the second hour, and the price rises beyond the first window."""
    units = {"coal": ("a", 200, 30), "gas": ("b", 100, 50), "diesel": ("c", 100, 90)}
    demands_mw = {"b": [10, 30], "c": [40, 90]}
    result = run(tmp_path, {"ab": 80, "bc": 200}, units, demands_mw, {}, faults=[], losses=True, **seats)
    intervals = result.tables["intervals"].to_pandas()
    assert intervals[["attempts", "rounds"]].values.tolist() == [[1, 1], [1, 1]]
    studied = ga.Study(tmp_path / "grid", losses=True).simulate()
    assert result.totals["total_cost_eur"] == pytest.approx(studied.totals["total_cost"], rel=1e-5)
