"""How far the total cost of a study, or the saving of one against another, can be from that of the optimum."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NotRequired, TypedDict

from gridaccord.scenario.scenario import WEEK_H
from gridaccord.studies import codes
from gridaccord_base.diagnostics import Diagnostic

SOURCES = {
    "plans": "gaps of the commitment plans",
    "horizon": "short sight of the commitment plans",
    "stores": "store planner",
    "pickup": "search for the pick-up of lost power",
    "feeders": "curves of the feeders",
    "losses": "tolerance of the losses",
    "seams": "seams between parts",
    "rounding": "rounding",
    "samples": "choice of weather years",
}
"""The label of each source of error."""
ROUNDING_SHARE = 1e-6
_NOTABLE_SHARE = 0.01
_NOTABLE_SHARE_OF_ERROR = 0.1
_NOTABLE_COST = 0.05
"""A study may cost nothing. Then even a cent is a notable share of its cost."""


class CostErrors(TypedDict):
    """Amounts of money, for the whole period."""

    plans: float
    """The cost of each day's commitment, less the bound that its search has proved."""
    horizon: float
    """The most that one commitment of all days could save beyond these gaps."""
    stores: float
    """What the stores could save at most if they planned all intervals together, with the same units running."""
    pickup: NotRequired[float]
    """Only studies of earlier releases have this, which searched for the pick-up of lost power."""
    feeders: NotRequired[float]
    """With `bid_in_parent`: what the feeders could have earned in addition, at the prices of their parents."""
    losses: NotRequired[float]
    """With `bid_in_parent` and `losses`: the worth of the losses that this market or one program may buy in error."""
    seams: float
    """The value of the energy that is lost at seams, and a start and a stop of each unit whose state jumps there."""
    rounding: float
    """A share of the cost, and the worth of the watts by which stores miss their plans with losses or voltages."""


def saving_errors(base: CostErrors, variant: CostErrors) -> dict[str, float]:
    """Return the error of a saving by its source. Their sum is the error of the saving.

    Losses, seams and rounding add up. The others can only make a study dearer than its optimum, so the larger counts.
    """
    gaps = [errors["pickup"] for errors in (base, variant) if "pickup" in errors]
    feeder_gaps = [errors["feeders"] for errors in (base, variant) if "feeders" in errors]
    doubts = [errors["losses"] for errors in (base, variant) if "losses" in errors]
    return {
        "plans": max(base["plans"], variant["plans"]),
        "horizon": max(base["horizon"], variant["horizon"]),
        "stores": max(base["stores"], variant["stores"]),
        **({"pickup": max(gaps)} if gaps else {}),
        **({"feeders": max(feeder_gaps)} if feeder_gaps else {}),
        **({"losses": sum(doubts)} if doubts else {}),
        "seams": base["seams"] + variant["seams"],
        "rounding": base["rounding"] + variant["rounding"],
    }


def doubt_about(saving: float, errors: Mapping[str, float], settings: Mapping[str, Any]) -> Diagnostic | None:
    """Return a diagnostic if a saving is within its error. `settings` are the keys of the studies."""
    error = sum(errors.values())
    if abs(saving) > error:
        return None
    source = max(errors, key=errors.__getitem__)
    if source == "rounding":
        return codes.NO_SAVING("the total cost does not change beyond rounding")
    problem = f"the saving of {saving:z,.0f} is within its error of {error:,.0f}, so it and the gains may be noise"
    remedy = f"most of that error is from the {SOURCES[source]}: {remedy_for(source, settings)}"
    return codes.SAVING_WITHIN_ERROR(problem, [source], remedy)


def distance_text(errors: Mapping[str, Any], total_cost: float, settings: Mapping[str, Any]) -> str:
    """Return how much cheaper the optimum of the whole period can be, or nothing if that is not notable."""
    error = sum(errors.values())
    if error <= max(_NOTABLE_SHARE * abs(total_cost), errors.get("rounding", 0), _NOTABLE_COST):
        return ""
    source = max(errors, key=errors.__getitem__)
    return f"may cost up to {error:,.0f} less, mainly because of the {SOURCES[source]}; {remedy_for(source, settings)}"


def distance_warnings(errors: CostErrors, total_cost: float, settings: Mapping[str, Any]) -> list[Diagnostic]:
    """Return the `distance_text` as a warning. A bound proves no error, so `strict` does not refuse it."""
    text = distance_text(errors, total_cost, settings)
    warnings = [codes.CHEAPER_OPTIMUM(f"the optimum {text}")] if text else []
    return warnings + window_warnings(errors["stores"], total_cost, settings)


def window_warnings(excess_cost: float, total_cost: float, settings: Mapping[str, Any]) -> list[Diagnostic]:
    """Return a warning if the plan of the stores may miss the optimum. Even a small excess can move many prices."""
    is_rounding = excess_cost <= max(ROUNDING_SHARE * abs(total_cost), _NOTABLE_COST)
    if is_rounding or settings.get("commitment") or settings.get("day_ahead"):
        return []
    problem = (
        f"no single program has planned the stores, so prices can be off, and the cost by {excess_cost:,.2f} at most"
    )
    return [codes.STORES_IN_WINDOWS(problem, remedy=remedy_for("stores", settings))]


def first_energy_warnings(saving: float, error: float, stored_value: float) -> list[Diagnostic]:
    """Return a warning if `stored_value`, the change of that figure, is a notable part of a saving."""
    if abs(stored_value) <= max(_NOTABLE_SHARE * abs(saving), error):
        return []
    problem = f"the saving has {stored_value:+,.0f} for the initial energy of stores, an estimate that its error omits"
    return [codes.FIRST_ENERGY_IN_SAVING(problem, remedy=codes.FIRST_ENERGY_IN_SAVING.remedy)]


def store_plan_warnings(errors: Mapping[str, float], settings: Mapping[str, Any]) -> list[Diagnostic]:
    """Return a warning if much of a saving's error is from the stores. Their plans move prices more than costs."""
    if errors["stores"] <= max(_NOTABLE_SHARE_OF_ERROR * sum(errors.values()), errors["rounding"]):
        return []
    problem = "the plans of the stores are only near the optimum, so a gain can err by many times the saving's error"
    return [codes.GAINS_FROM_STORE_PLANS(problem, remedy=remedy_for("stores", settings))]


def in_saving(diagnostic: Diagnostic) -> Diagnostic:
    """Return a diagnostic of one result as it applies to a saving, which is a difference of costs."""
    return diagnostic.changed(affects=(*diagnostic.affects, "savings")) if "costs" in diagnostic.affects else diagnostic


def remedy_for(source: str, settings: Mapping[str, Any]) -> str:
    """Return the setting that narrows an error."""
    if source == "plans":
        gap = settings.get("plan_gap")
        of_losses = "; a part remains, because plans choose units for fixed losses" if settings.get("losses") else ""
        if gap is None:
            return f"set `plan_gap: 0.0001`, and raise `plan_nodes`{of_losses}"
        return ("lower `plan_gap`, and raise `plan_nodes`" if gap else "raise `plan_nodes`") + of_losses
    if source == "pickup":
        return "repeat the study"
    if source in ("feeders", "losses"):
        return "give the `feeders` `bids: false`" if settings.get("feeders") else "leave out `bid_in_parent`"
    if source == "samples":
        return "give more weather years"
    if source == "rounding":
        return ""
    if source == "horizon":
        # The bound lets units begin each part in any state, and no look-ahead takes that freedom back.
        of_seams = "; seams widen this bound, so also raise `part_days`" if settings.get("part_days") else ""
        if settings.get("look_ahead_h") == WEEK_H:
            return f"set `commitment: false`{of_seams}"
        return f"raise `look_ahead_h` (up to {WEEK_H}), or set `commitment: false`{of_seams}"
    if source == "stores" and settings.get("feeders"):
        return "study fewer intervals, or give the `feeders` `bids: false`, so that one program plans all stores"
    if settings.get("part_days") and (source == "seams" or settings.get("commitment")):
        return "raise `part_days`, or leave it out"
    if settings.get("commitment"):
        return remedy_for("horizon", settings)
    remedy = "study fewer or longer intervals, so that one program plans them all"
    return f"leave out `part_days`, or {remedy}" if settings.get("part_days") else remedy
