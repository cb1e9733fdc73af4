"""The command ends with a comparison of the combinations."""

from __future__ import annotations

from datetime import UTC, datetime
from importlib import import_module
from pathlib import Path
from unittest.mock import Mock

import pytest
from typer import Exit

import gridaccord as ga
from gridaccord.api.examples import example_folder
from gridaccord.cli.sweep import comparison, sweep
from gridaccord.studies.sweep.sweeping import run_combination
from tests.gridaccord.markets.support.markets import market_of


def compared(*costs: float | None, shed_mwh: float = 0, column: str = "total_cost") -> list[str]:
    """Return the lines below the heading. A combination without a cost has failed."""
    rows = [
        {"combination": number, "seed": 1, "case": f"g{number}", column: cost, "shed_mwh": shed_mwh}
        | {"error": "no agreement" if cost is None else None}
        for number, cost in enumerate(costs)
    ]
    return [" ".join(line.split()) for line in comparison(["case"], rows)][1:]


def test_the_cheapest_row_is_first_and_savings_refer_to_row_0() -> None:
    assert compared(50, 70, None, 20) == ["3 20.00 30.00 0.00 g3", "0 50.00 0.00 0.00 g0", "1 70.00 -20.00 0.00 g1"]


def test_savings_are_unknown_if_row_0_failed() -> None:
    assert compared(None, 20) == ["1 20.00 unknown 0.00 g1"]
    assert compared(None) == []


def test_the_only_note_names_omitted_rows() -> None:
    assert compared(*range(30))[20:] == ["These are the 20 cheapest of 30 rows."]
    assert compared(50, shed_mwh=2) == ["0 50.00 0.00 2.00"]


def test_a_table_of_an_earlier_release_is_ranked_by_its_net_cost() -> None:
    *lines, note = compared(50, 20, shed_mwh=2, column="net_cost")
    assert lines == ["1 20.00 30.00 2.00 g1", "0 50.00 0.00 2.00 g0"]
    assert "does not include shed demand" in note


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore")
def test_shedding_demand_instead_of_burning_diesel_is_no_saving() -> None:
    """130 MWh of gas cost 60 each. The other 20 cost 150 from the diesel, and 10,000 if they are shed."""
    units = {"gas": ("a", "gas", 0, 80, 0, 60), "diesel": ("a", "oil", 0, 50, 0, 150)}
    study = market_of({"a": "A"}, units, {"demand:a": [50, 100]}).study()
    plan = ga.make_sweep("shed", study, {"changes": [[], [{"remove": "unit", "id": "diesel"}]]})
    rows = [
        run_combination(one, one.scenario.read_case()) | {"combination": number, "seed": 1, "error": None}
        for number, one in enumerate(plan.combinations)
    ]
    assert [line.split() for line in comparison([], rows)][1:] == [
        ["0", "10,800.00", "0.00", "0.00"],
        ["1", "207,800.00", "-197,000.00", "20.00"],
    ]


def test_two_sweeps_of_the_same_second_get_their_own_folders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("gridaccord.api.files.datetime", Mock(now=lambda _: datetime(2030, 1, 1, tzinfo=UTC)))
    interrupted = Mock(side_effect=KeyboardInterrupt)
    import_module("gridaccord.api.sweeping")  # A first import during the patch would keep the mock for later tests.
    monkeypatch.setattr("gridaccord.studies.sweep.sweeping.sweep", interrupted)
    Path("results/sweep-20300101T000000Z").mkdir(parents=True)
    with pytest.raises(Exit):
        sweep(example_folder("rts_gmlc") / "sweep.yaml")
    assert interrupted.call_args.args[1] == Path("results/sweep-20300101T000000Z-2")
