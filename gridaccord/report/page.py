"""The page of a report: one HTML file with its style, scripts and data. The page works offline."""

from __future__ import annotations

import re
from collections.abc import Container, Mapping
from importlib.resources import files

from gridaccord.report.figures import Json
from gridaccord_base.json_text import json_text

_INCLUDED = re.compile(r"\{\{(\w+\.(?:css|html|js))\}\}")
_COMMENT_LINE = re.compile(r"^ *// .*\n", re.MULTILINE)
"""The comments of scripts are for their maintainers, and would make each page some kilobytes larger."""
_OF_RUNS = (
    *("faults.js", "lines.js", "sankey.js", "feeders.js", "carriers.js"),
    *("day_ahead.js", "agreement.js", "performance.js"),
)
_OF_BIDDING = ("bidding.html", "bidding.js", "feeder_charts.js", "feeder_map.js")


def page(figures: Json, title: str, facts: Mapping[str, str], places: object = None) -> str:
    """Return the HTML of the report of a run, or of a study if `figures` has the key `study`.

    The page lists `facts` at the bottom. `places` maps the name of each area to its latitude and longitude.
    """
    document = figures | {"title": title, "facts": dict(facts), "places": places}
    left_out = [*(_OF_RUNS if "study" in figures else ("study.js",)), *(() if figures.get("bidding") else _OF_BIDDING)]
    text = filled("gridaccord.report", "page.html", document, left_out)
    return _without_sections(text, "run" if "study" in figures else "study")


def _without_sections(text: str, kind: str) -> str:
    """Return a page without the sections that only a `run` or only a `study` has, and without the links to them."""
    body, start_of_scripts, scripts = text.partition("<script")
    for section in re.finditer(f'<section class="card" id="([^"]+)" data-only="{kind}".*?</section>', body, re.DOTALL):
        body = re.sub(f'<a href="#{section[1]}">.*?</a>', "", body.replace(section[0], ""))
    return body + start_of_scripts + scripts


def filled(package: str, template: str, document: Json, left_out: Container[str] = ()) -> str:
    """Return a package's template with its data, and with the files of the report that it names."""

    def included(match: re.Match[str]) -> str:
        if match[1] in left_out:
            return ""
        return _COMMENT_LINE.sub("", files("gridaccord.report").joinpath(match[1]).read_text(encoding="utf-8"))

    text = _INCLUDED.sub(included, files(package).joinpath(template).read_text(encoding="utf-8"))
    return text.replace("{{figures.json}}", _embedded(document))


def _embedded(document: Json) -> str:
    """Return the data as JSON, escaped so that it cannot close the HTML element around it."""
    text = json_text(document, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
    return text.replace("<", "\\u003c").replace("\u2028", "\\u2028").replace("\u2029", "\\u2029")
