"""The page of public names is true, and pages and examples use nothing else."""

from __future__ import annotations

import json
import re

import pytest

import gridaccord
from tests.docs.pages import PAGES, ROOT
from tests.docs.test_reference import rows
from tests.releases.surface import promised, public_sections, python_lines

PAGE = "reference/public"
TEXT = PAGES[PAGE].read_text(encoding="utf-8")
PLACES = [place.split(":") for place in public_sections()]
LISTED = {"protos.gridaccord.v1.*", *map(".".join, PLACES), *(module for module, _ in PLACES)}
OURS = "gridaccord_base|topology|coordinator|actors|gridaccord|protos|benchmarks|tests"
EXAMPLES = [file for file in (ROOT / "examples").rglob("*") if file.suffix in (".py", ".ipynb")]


def unlisted(text):
    """Return the names that a text imports from this project or takes from `ga`, and that the page lacks."""
    used = {f"gridaccord.{name}" for name in re.findall(r"\bga\.(\w+)", text)}
    used |= set(re.findall(rf"\bimport ((?:{OURS})\.[\w.]+)", text))
    for module, imported in re.findall(rf"\bfrom ((?:{OURS})[\w.]*) import (\([^)]*\)|[\w, *]+)", text):
        used |= {f"{module}.{part.split()[0]}" for part in imported.strip("()").split(",") if part.strip()}
    whole = tuple(name.removesuffix("*") for name in LISTED if name.endswith("*"))
    return {name for name in used - LISTED if not name.startswith(whole)}


def test_the_page_explains_every_exported_name() -> None:
    assert sorted(name for module, name in PLACES if module == "gridaccord") == sorted(gridaccord.__all__)
    assert all(getattr(gridaccord, name).__doc__ for name in gridaccord.__all__)


def test_a_signature_has_types_and_defaults() -> None:
    simulate = public_sections()["gridaccord:Study"].partition("simulate(\n")[2].partition(") -> StudyResult")[0]
    parameters = [line.strip(" ,") for line in simulate.splitlines() if line.strip() != "*,"]
    assert len(parameters) == 9
    assert {"coupled: bool = False", "workers: int | None = None"} <= set(parameters)


def test_the_page_promises_no_internal_member() -> None:
    lines = set(python_lines())
    assert "python gridaccord:Scenario.read_case" in lines
    assert "python gridaccord:Scenario.with_hashes_of_gone_feeders" not in lines


@pytest.mark.slow
def test_the_page_has_every_name_and_parameter_that_a_release_has_promised() -> None:
    def names_of(lines):
        for kind, place, *parameters in (re.findall(r"[\w.:]+", line) for line in lines):
            if kind in ("python", "field", "call") and not place.startswith("protos."):
                yield from ((place, name) for name in (kind == "call", *parameters))

    assert set(names_of(promised())) - set(names_of(python_lines())) == set()


def test_pages_and_examples_use_only_listed_names() -> None:
    found = {}
    for file in (*PAGES.values(), *EXAMPLES):
        text = file.read_text(encoding="utf-8")
        if file.suffix == ".ipynb":
            text = "\n".join("".join(cell["source"]) for cell in json.loads(text)["cells"])
        if missing := unlisted(text):
            found[file.relative_to(ROOT).as_posix()] = missing
    assert found == {}, "export the name from gridaccord, or add it to docs/generators/exports.py"


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("from gridaccord import Study, wrong as other", "gridaccord.wrong"),
        ("from topology.grid import (\n    Bus,\n    wrong,\n)", "topology.grid.wrong"),
        ("from gridaccord.api.studies import Study", "gridaccord.api.studies.Study"),
        ("python -c 'import actors.wrong'", "actors.wrong"),
        ("ga.run(ga.wrong())", "gridaccord.wrong"),
    ],
)
def test_an_unlisted_name_is_found(text: str, name: str) -> None:
    assert unlisted(text) == {name}


def test_the_page_has_the_routes_of_the_web_server() -> None:
    source = "".join(file.read_text(encoding="utf-8") for file in (ROOT / "gridaccord" / "web").rglob("*.py"))
    routes = re.findall(r'Route\(\s*"([^"]+)",\s*[\w.]+(?:,\s*methods=\["(\w+)"\])?', source)
    assert {f"`{method or 'GET'} {path}`" for path, method in routes} == {row[0] for row in rows(PAGE, "Route")}
