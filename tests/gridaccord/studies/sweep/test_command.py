"""The command ends with a comparison of the combinations."""

from __future__ import annotations

from gridaccord.cli.sweep import comparison


def compared(*costs: float | None, shed_mwh: float = 0) -> list[str]:
    """Return the lines below the heading. A combination without a cost has failed."""
    rows = [
        {"combination": number, "seed": 1, "case": f"g{number}", "net_cost": cost, "shed_mwh": shed_mwh}
        | {"error": "no agreement" if cost is None else None}
        for number, cost in enumerate(costs)
    ]
    return [" ".join(line.split()) for line in comparison(["case"], rows)][1:]


def test_the_cheapest_row_is_first_and_savings_refer_to_row_0() -> None:
    assert compared(50, 70, None, 20) == ["3 20.00 30.00 0.00 g3", "0 50.00 0.00 0.00 g0", "1 70.00 -20.00 0.00 g1"]


def test_savings_are_unknown_if_row_0_failed() -> None:
    assert compared(None, 20) == ["1 20.00 unknown 0.00 g1"]
    assert compared(None) == []


def test_notes_name_omitted_rows_and_shed_demand() -> None:
    assert compared(*range(30))[20:] == ["These are the 20 cheapest of 30 rows."]
    assert "does not include shed demand" in compared(50, shed_mwh=2)[-1]
