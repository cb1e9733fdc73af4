"""The report of a study's folder. A study has no ledgers, so its report shows results and verifies nothing."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from typing import Any

import numpy as np
import pandas as pd

from gridaccord.figures.tables import LEAST_CONGESTION_PER_MWH
from gridaccord.report.areas import MOST_DETAILED, overview_by_area
from gridaccord.report.diagnostics import page_diagnostics
from gridaccord.report.figures import Json
from gridaccord.report.links import both_ways
from gridaccord.report.network import drawing
from gridaccord.report.page import page
from gridaccord.report.ranking import ranked_feeders
from gridaccord.report.security import page_security
from gridaccord.report.steps import MOST_STEPS, Steps, shortened
from gridaccord.report.study_feeders import feeder_frames
from gridaccord.report.study_limits import dearest_limits
from gridaccord.report.totals import page_totals, total_texts, totals_json
from gridaccord.studies import codes
from gridaccord.studies.adequacy.folder import adequacy_with_warnings
from gridaccord.studies.study_folder.overview import StoredStudy
from gridaccord_base.diagnostics import (
    diagnostics_json,
    note_texts,
    restored,
)
from gridaccord_base.errors import GridAccordError

_MOST_DRAWN = 12
_MOST_GRID_VALUES = 200_000
"""With more buses and lines times steps, the page shows only areas and tie-lines."""
_PRINTED = ("production_cost", "total_cost", "lmp_weighted", "shed_mwh", "curtailed_mwh")


def study_summary(study: StoredStudy) -> dict[str, Any]:
    """Return the results as `report --json` prints them."""
    warnings = [codes.UNFINISHED_STUDY(f"{study.progress}; all figures cover only these")] if study.progress else []
    try:
        adequacy, doubts = adequacy_with_warnings(study.folder.path)
    except GridAccordError as error:
        adequacy = None
        doubts = [codes.UNREADABLE_ADEQUACY(f"adequacy is left out: {error}")]
    diagnostics = [*warnings, *doubts, *study.folder.diagnostics()]
    return {
        "verified": False,
        "complete": not study.progress,
        "parts": len(study.numbers),
        **totals_json(study.overview),
        "notes": note_texts(diagnostics),
        "seams": [seam._asdict() for seam in study.folder.seams()],
        "security": study.folder.security_summary(study.numbers),
        "adequacy": adequacy.summary() if adequacy else None,
        **diagnostics_json(diagnostics),
    }


def study_lines(study: StoredStudy, summary: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield a label and a text for each line in the terminal."""
    yield "length", f"{study.overview.hours.sum():,.2f} h"
    yield from total_texts(study.overview.totals, study.overview.currency, (*_PRINTED, "co2_t")).items()
    if adequacy := summary["adequacy"]:
        yield "LOLE", f"{adequacy['lole_h']:,.2f} ± {adequacy['lole_h_error']:,.2f} h"
        yield "EENS", f"{adequacy['eens_mwh']:,.2f} ± {adequacy['eens_mwh_error']:,.2f} MWh"
    yield "not verified", "this is a simulation, and no chain has verified it"
    if summary["complete"] and summary["parts"] > 1:
        broken = len({seam["start_s"] for seam in summary["seams"]})
        yield (
            "seams",
            f"{broken} of {summary['parts'] - 1} do not join; the report lists them" if broken else "all join",
        )


def study_page(study: StoredStudy, summary: Mapping[str, Any]) -> str:
    """Return the HTML of the report, with the data of a run's page in steps. A long study hardly makes it larger."""
    manifest = study.folder.manifest()
    starts = study.intervals.index
    steps = Steps(starts, study.case_times)
    end = datetime.fromtimestamp(starts[-1].timestamp() + study.intervals["duration_s"].iloc[-1], UTC)
    outline = study.folder.notes(study.numbers[0]).get("outline") or {}
    lmp = study.table("lmp")[list(outline.get("regions", ()))]
    frames = feeder_frames(study, outline, lmp)
    area_of = frames.area_of if frames else {}
    outline = _outline_by_area(outline, area_of)
    overview = overview_by_area(study.overview, area_of)
    prices = overview.by_region("lmp_weighted")
    demand_mw = overview.by_region("demand_mwh").div(overview.hours, axis=0)
    mix_mw = study.table("mix")
    if area_of:
        mix_mw = mix_mw.rename(columns=area_of, level="region").T.groupby(level=[0, 1], sort=False).sum().T
    areas = {}
    for region in prices:
        own = lmp[[bus for bus in lmp if outline["regions"][bus] == region]] if outline else prices[[region]]
        areas[region] = {
            "lmp_weighted_eur_per_mwh": steps.values(prices[region]),
            "lmp_min_eur_per_mwh": steps.values(own.min(axis=1), "min"),
            "lmp_max_eur_per_mwh": steps.values(own.max(axis=1), "max"),
            "demand_mw": steps.values(demand_mw[region]),
        }
    lost_mwh = {name: overview.by_region(f"{name}_mwh").sum(axis=1) for name in ("curtailed", "shed")}
    seams = [
        seam | {"time": steps.local(datetime.fromtimestamp(seam["start_s"], UTC)).isoformat()}
        for seam in summary["seams"]
    ]
    if security := page_security(summary["security"]):
        security["violations"] = [
            row | {"interval": steps.local(datetime.fromisoformat(row["interval"])).isoformat()}
            for row in security["violations"]
        ]
    document = {
        **steps.document,
        **page_totals(overview),
        **_grid(study, steps, outline, lmp),
        "study": {key: summary[key] for key in ("complete", "parts", "adequacy")} | {"seams": seams},
        **page_diagnostics(map(restored, summary["diagnostics"])),
        "security": security,
        "period": steps.period(starts[0], end),
        "names": outline.get("names", {}),
        "regions": list(prices),
        "areas": areas,
        "durations": {
            "prices": {region: _duration_curve(prices[region], overview.hours) for region in prices},
            "demand": {region: _duration_curve(demand_mw[region], overview.hours) for region in prices},
            "all_demand": _duration_curve(demand_mw.sum(axis=1), overview.hours),
        },
        "mix": {
            region: {kind: steps.values(power_mw) for kind, power_mw in mix_mw[region].items()}
            for region in mix_mw.columns.unique("region")
        },
        "lost": {name: steps.values(energy_mwh / overview.hours) for name, energy_mwh in lost_mwh.items()},
        "bidding": {"feeders": ranked_feeders(frames, steps.values)} if frames else None,
        "stores": _stores(study, steps),
        "binding_limits": dearest_limits(study, outline.get("lines", ()), steps),
    }
    return page(document, manifest["name"], manifest["versions"], outline.get("places"))


def _outline_by_area(outline: Mapping[str, Any], area_of: Mapping[str, str]) -> Mapping[str, Any]:
    """Return the outline with the buses of feeders in their areas. If feeders are many, the drawing leaves them out."""
    if not area_of:
        return outline
    region_of = outline["regions"]
    hidden = {bus for bus, region in region_of.items() if region in area_of and len(area_of) > MOST_DETAILED}
    return {
        **outline,
        "regions": {bus: area_of.get(region, region) for bus, region in region_of.items()},
        "hidden": hidden,
        "lines": [line for line in outline["lines"] if hidden.isdisjoint((line["from_bus"], line["to_bus"]))],
    }


def _grid(study: StoredStudy, steps: Steps, outline: Mapping[str, Any], lmp: pd.DataFrame) -> Json:
    """Return the data of the maps. A study of an earlier release has no `outline`, and so gets none."""
    if not outline:
        return {"buses": [], "ties": [], "network": None}
    region_of = {bus: region for bus, region in outline["regions"].items() if bus not in outline.get("hidden", ())}
    is_small = (len(region_of) + len(outline["lines"])) * steps.count <= _MOST_GRID_VALUES
    flows_mw = study.table("flows")
    lines = []
    for line in outline["lines"]:
        regions = {"from_region": region_of[line["from_bus"]], "to_region": region_of[line["to_bus"]]}
        if is_small or len({*regions.values()}) > 1:
            lines.append(line | regions | _flow(steps, line, flows_mw[line["branch"]], study))
    lines = [line for line in lines if not line["is_link"]] + both_ways([line for line in lines if line["is_link"]])
    ties = [line for line in lines if line["from_region"] != line["to_region"]]
    if not (is_small and region_of):
        return {"buses": [], "ties": ties, "network": None, "has_map": True}
    drawn = ("branch", "from_bus", "to_bus", "flow_mw", "limit_mw", "binding", "is_link")
    branches = [{key: line[key] for key in drawn} for line in lines]
    coordinates = {bus: (north, east) for bus, (north, east) in outline["coordinates"].items()}
    in_order = (bus for region in study.overview.region_totals for bus in region_of if region_of[bus] == region)
    return {
        "buses": [{"region": region_of[bus], "bus": bus, "lmp": steps.values(lmp[bus])} for bus in in_order],
        "ties": ties,
        "network": drawing(list(region_of), branches, coordinates),
        "has_map": True,
    }


def _flow(steps: Steps, line: Mapping[str, Any], flow_mw: pd.Series[float], study: StoredStudy) -> Json:
    """A line binds in a step if it does so most of the time, in the intact grid or after an outage.

    In a study of a release before 0.7.0, a limit that varies is known only while it binds in the intact grid.
    """
    is_at_rating = study.shadow_prices[line["branch"]] >= LEAST_CONGESTION_PER_MWH
    shadow_price = study.line_shadow_prices[line["branch"]]
    binds = shadow_price >= LEAST_CONGESTION_PER_MWH
    forward_mw, reverse_mw = (np.nan if limit_mw is None else limit_mw for limit_mw in line["limits_mw"])
    limit_mw = pd.Series(np.where(flow_mw >= 0, forward_mw, reverse_mw), flow_mw.index)
    if line["branch"] in study.varying_limits_mw:
        limit_mw = study.varying_limits_mw[line["branch"]].fillna(limit_mw)
    return {
        "flow_mw": steps.values(flow_mw),
        "limit_mw": steps.values(limit_mw.fillna(flow_mw.abs().where(is_at_rating))),
        "binding": [int((share or 0) > 0.5) for share in steps.values(binds)],
        "shadow_price_eur_per_mwh": steps.values(shadow_price),
    }


def _stores(study: StoredStudy, steps: Steps) -> Json | None:
    """Return the course of the largest stores, with the range of the level within each step."""
    stored_mwh, spilled_mwh, values = (study.table(name) for name in ("stored", "spilled", "energy_values"))
    if not (names := _largest(stored_mwh.max())):
        return None
    drawn = [
        {
            "name": name,
            "stored_mwh": steps.values(stored_mwh[name]),
            "low": steps.values(stored_mwh[name], "min"),
            "high": steps.values(stored_mwh[name], "max"),
            "spilled_mwh": steps.values(spilled_mwh[name]),
            "energy_value_eur_per_mwh": steps.values(values[name]),
        }
        for name in names
    ]
    totals = {name: study.overview.totals[name] for name in ("spilled_mwh", "missing_mwh")}
    return {"count": len(stored_mwh.columns), "drawn": drawn, **totals}


def _largest(sizes: pd.Series[float]) -> list[str]:
    return list(sizes[sizes > 0].sort_values(ascending=False, kind="stable").index[:_MOST_DRAWN])


def _duration_curve(values: pd.Series[float], hours: pd.Series[float]) -> list[float | None]:
    """Return the values from the highest to the lowest, at equal shares of the time."""
    ordered = values.sort_values(ascending=False)
    passed_h = hours.reindex(ordered.index).cumsum().to_numpy()
    count = min(len(values), MOST_STEPS)
    return shortened(ordered.to_numpy()[np.searchsorted(passed_h, np.linspace(0, passed_h[-1], count))])
