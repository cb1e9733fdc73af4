"""The page of public names is true, and pages and examples use nothing else."""

from __future__ import annotations

import json
import pkgutil
import re
from importlib import import_module

import pytest

import gridaccord
from tests.docs.pages import PAGES, ROOT
from tests.docs.test_reference import names, rows

PAGE = "reference/public"
TEXT = PAGES[PAGE].read_text(encoding="utf-8")
EXPORTED = dict(re.findall(r"^- `(\w+)`: (.*)", TEXT.partition("exports -->")[2].split("\n\n")[1], re.MULTILINE))
LISTED = {f"gridaccord.{name}" for name in EXPORTED} | {
    f"{module.strip('`')}.{name}" for module, cell, _ in rows(PAGE, "Module") for name in names(cell) or ["*"]
}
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
    assert gridaccord.__all__ == list(EXPORTED)
    assert all(EXPORTED.values())


def test_no_other_row_looks_like_a_module_with_its_names() -> None:
    """The next release reads such rows to learn what this one has promised."""
    alike = re.findall(r"^\| (`[\w.]+`) \| (?:all \||[^|]*`\w+`)", TEXT, re.MULTILINE)
    assert alike == [module for module, _, _ in rows(PAGE, "Module")]


def test_every_listed_name_exists() -> None:
    for name in LISTED:
        module, _, last = name.rpartition(".")
        assert last == "*" or pkgutil.resolve_name(name), name
        import_module(module)


def test_pages_and_examples_use_only_listed_names() -> None:
    found = {}
    for file in (*PAGES.values(), *EXAMPLES):
        text = file.read_text(encoding="utf-8")
        if file.suffix == ".ipynb":
            text = "\n".join("".join(cell["source"]) for cell in json.loads(text)["cells"])
        if missing := unlisted(text):
            found[file.relative_to(ROOT).as_posix()] = missing
    assert found == {}, "export the name from gridaccord, or add it to docs/reference/public.md"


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
