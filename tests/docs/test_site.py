"""The manual is short, its site builds without a warning, and every link leads somewhere."""

from __future__ import annotations

import re
import subprocess
import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote

import pytest

from gridaccord_base.release import VERSION
from tests.docs.pages import DOCS, ROOT
from tests.docs.test_tables import PLACE

LINK = re.compile(r"\]\(([^)#\s]+)?(?:#([\w-]+))?\)")
CODE = (
    "actors",
    "benchmarks",
    "coordinator",
    "examples",
    "gridaccord",
    "gridaccord_base",
    "protos",
    "spec",
    "tests",
    "tools",
    "topology",
)
MANUAL = sorted(DOCS.rglob("*.md"))
OUTSIDE = [*sorted(ROOT.glob("*.md")), *sorted(page for folder in CODE for page in (ROOT / folder).rglob("*.md"))]
"""Pages that are no part of the site, such as those beside the code."""
FIELD_WORDS = (
    "dynamic operating envelope",
    "uplift",
    "make-whole payment",
    "security-constrained dispatch",
    "SCED",
    "SCOPF",
    "two-settlement",
    "fast-start unit",
    "PTDF",
    "LODF",
    "GSK",
    "RAM",
    "NTC",
    "water value",
    "headroom",
    "time-of-use",
    "collective self-consumption",
    "allocation key",
    "blockchain",
    "smart contract",
    "prosumer",
)
"""Words that readers of the field search for."""
HISTORY = re.compile(
    rf"(?<!ASSUME )(?<![\d.])(?!{re.escape(VERSION)})0\.\d+\.0\b(?!\.\d)"
    r"|\b(?:protocol|before|since|until|from|needs) version \d+\b(?!\.\d)"
    r"|(?<!all )\b(?:earlier|older) releases\b",
    re.IGNORECASE,
)
"""Words that compare the product with an earlier release. Such sentences belong in the changelog, or in `spec/`."""


class Anchors(HTMLParser):
    """The ids and the links of an HTML page."""

    def __init__(self, page: Path) -> None:
        super().__init__()
        self.ids: set[str] = set()
        self.links: set[str] = set()
        self.feed(page.read_text(encoding="utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        """Collect both."""
        given = dict(attrs)
        self.ids |= {given["id"] or ""} if "id" in given else set()
        target = given.get("href") if tag == "a" else given.get("src") if tag == "img" else None
        self.links |= {target} if target else set()


def prose(page: Path) -> str:
    """Return a page without its blocks of code."""
    return re.sub(r"```[\s\S]*?```", "", page.read_text(encoding="utf-8"))


def slugs(page: Path) -> set[str]:
    """Return the anchors of a page's headings."""
    headings = re.findall(r"^#+ (.*)", prose(page), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def built(folder: Path) -> Path:
    """Build the site as `make docs` does."""
    options = ["--fail-on-warning", "--keep-going", "--nitpicky", "--quiet", "--doctree-dir", str(folder / "trees")]
    command = [sys.executable, "-m", "sphinx", *options, str(DOCS), str(folder / "html")]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert not done.returncode, done.stderr
    return folder / "html"


@pytest.mark.slow
def test_the_site_builds_and_every_link_leads_somewhere(tmp_path: Path) -> None:
    site = built(tmp_path)
    pages = {page: Anchors(page) for page in site.rglob("*.html")}
    broken = []
    for page, found in pages.items():
        for link in found.links:
            path, _, anchor = unquote(link).partition("#")
            target = (page.parent / path).resolve() if path else page
            if re.match(r"[a-z]+:", link) or (target.exists() and (not anchor or anchor in pages[target].ids)):
                continue
            broken.append(f"{page.relative_to(site)}: {link}")
    assert broken == []


@pytest.mark.parametrize("page", [*MANUAL, *OUTSIDE], ids=lambda page: page.relative_to(ROOT).as_posix())
def test_links_lead_somewhere_in_a_checkout(page: Path) -> None:
    broken = []
    for path, anchor in LINK.findall(prose(page)):
        target = (page.parent / path).resolve() if path else page
        if not re.match(r"[a-z]+:", path) and not (target.exists() and (not anchor or anchor in slugs(target))):
            broken.append(f"{path}#{anchor}")
    assert broken == []


def test_the_manual_is_short() -> None:
    """Words are counted as `wc -w` does, outside the generated tables."""
    words = {page: len(PLACE.sub("", page.read_text(encoding="utf-8")).split()) for page in MANUAL}
    assert len(MANUAL) <= 40
    assert sum(words.values()) < 75_000, words


def test_the_manual_tells_no_history_of_releases() -> None:
    found = {page: HISTORY.findall(" ".join(prose(page).split())) for page in MANUAL}
    assert {page: words for page, words in found.items() if words} == {}


@pytest.mark.parametrize(
    ("text", "is_history"),
    [
        ("Runs before 0.6.0 lack the table.", True),
        ("This needs protocol version 9.", True),
        ("Earlier releases rounded it.", True),
        (f"Release {VERSION} listens on 127.0.0.1, or on 0.0.0.0.", False),
        ("The node signals the next protocol version.", False),
        ("Each release opens the data of all earlier releases.", False),
    ],
)
def test_history_is_recognized(text: str, is_history: bool) -> None:
    assert bool(HISTORY.search(text)) == is_history


def test_the_glossary_has_the_words_of_the_field() -> None:
    text = " ".join(prose(DOCS / "glossary.md").split())
    assert [word for word in FIELD_WORDS if not re.search(rf"\b{word}\b", text)] == []


@pytest.mark.slow
def test_pages_that_the_code_names_exist() -> None:
    files = [path for folder in CODE for path in (ROOT / folder).rglob("*.*") if path.suffix in (".py", ".proto")]
    files += [*(ROOT / "examples").rglob("*.yaml"), *(ROOT / "examples").rglob("*.ipynb"), ROOT / "cluster.yaml"]
    named = {(path, name) for path in files for name in re.findall(r"\bdocs/[\w/-]+\.md", path.read_text("utf-8"))}
    gone = [f"{path.relative_to(ROOT)}: {name}" for path, name in sorted(named) if not (ROOT / name).is_file()]
    assert gone == []
