"""The findings of the AC check, from its tables, for the terminal and the page."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pyarrow.compute as pc

from gridaccord.report.figures import Tables
from gridaccord.results.tables import FOLDER, read_tables

_NO_VERDICT = "no verdict, because data is missing"


def read_ac_summary(run: Path) -> dict[str, Any] | None:
    """Return the `ac_summary` of the run in this folder."""
    return ac_summary(read_tables(run / FOLDER)) if (run / FOLDER / "ac_intervals.parquet").is_file() else None


def ac_summary(tables: Tables) -> dict[str, Any] | None:
    """Return the totals of the intervals that converged, and the findings in words. None if there was no AC check."""
    if "ac_intervals" not in tables:
        return None
    checked = tables["ac_intervals"]
    hours = {row["interval"]: row["duration_s"] / 3600 for row in tables["intervals"].to_pylist()}
    solved = [row for row in checked.to_pylist() if row["converged"] and row["interval"] in hours]
    failed = [row for row in checked.to_pylist() if not row["converged"]]
    loss_mwh = sum(row["loss_mw"] * hours[row["interval"]] for row in solved) if solved else None
    low, high = pc.min(checked["lowest_voltage_pu"]).as_py(), pc.max(checked["highest_voltage_pu"]).as_py()
    loading = pc.max(checked["highest_loading"]).as_py()
    outside, overloaded = (sum(row[name] > 0 for row in solved) for name in ("violated_buses", "violated_branches"))
    findings = [f"the power flow converged in {len(solved)} of {len(hours)} intervals"]
    if failed:
        findings.append(
            f"it did NOT converge in {len(failed)}, first at {failed[0]['interval']:%Y-%m-%d %H:%M} UTC"
            f" ({failed[0]['problem']}): the grid may be unable to carry this dispatch, or reactive data is wrong"
        )
    if len(hours) > checked.num_rows:
        findings.append(f"not checked in {len(hours) - checked.num_rows}; repeat `report --ac` when the run has ended")
    if low is not None:
        findings.append(f"voltages of {low:.3f} to {high:.3f} pu; outside their limits in {outside} of {len(solved)}")
    if loading is not None:
        findings.append(f"loadings up to {100 * loading:.1f} %; above a rating in {overloaded} of {len(solved)}")
    if solved:
        findings.append(f"losses of {loss_mwh:z,.3f} MWh{' in the intervals that converged' if failed else ''}")
    # Earlier releases did not tell guesses from other assumptions.
    guesses = [row["assumption"] for row in tables["ac_assumptions"].to_pylist() if row.get("is_guess", True)]
    is_clean = 0 < len(solved) == len(hours) and not outside and not overloaded
    return {
        "within_limits": is_clean and not guesses,
        "verdict": _NO_VERDICT if is_clean and guesses else "within all limits" if is_clean else "NOT passed",
        "guesses": guesses,
        "converged": len(solved),
        "not_converged": len(failed),
        "loss_mwh": loss_mwh,
        "lowest_voltage_pu": low,
        "highest_voltage_pu": high,
        "highest_loading": loading,
        "findings": findings,
        "assumptions": tables["ac_assumptions"]["assumption"].to_pylist(),
    }
