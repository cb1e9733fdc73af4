"""The page of a report: one HTML file with its style, scripts and data. The page works offline."""

from __future__ import annotations

import json
from collections.abc import Mapping
from importlib.resources import files

from gridaccord.report.figures import Json

_PARTS = (
    "style.css",
    "values.js",
    "power.js",
    "charts.js",
    "sankey.js",
    "market.js",
    "network.js",
    "feeders.js",
    "carriers.js",
    "day_ahead.js",
    "stores.js",
    "agreement.js",
)


def page(figures: Json, title: str, facts: Mapping[str, str], places: object = None) -> str:
    """Return the HTML of a report.

    The page lists `facts` at the bottom. `places` maps the name of each area to its latitude and longitude.
    """
    here = files("gridaccord.report")
    text = here.joinpath("page.html").read_text(encoding="utf-8")
    parts = {part: here.joinpath(part).read_text(encoding="utf-8") for part in _PARTS}
    document = figures | {"title": title, "facts": dict(facts), "places": places}
    for part, content in (*parts.items(), ("figures.json", _embedded(document))):
        text = text.replace("{{" + part + "}}", content)
    return text


def _embedded(document: Json) -> str:
    """Return the data as JSON, escaped so that it cannot close the HTML element around it."""
    text = json.dumps(document, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
    return text.replace("<", "\\u003c").replace("\u2028", "\\u2028").replace("\u2029", "\\u2029")
