"""Files outside this folder that the site shows: some as pages of their own, and the source files that pages link to.

A link such as `../../cluster.yaml` leads to the file itself wherever the plain pages are read. On the site it leads to
a copy of the file as a page, so that a browser shows it instead of saving it.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING

from docutils import nodes
from sphinx import addnodes

if TYPE_CHECKING:
    from sphinx.application import Sphinx

ROOT = Path(__file__).resolve().parents[2]
FOLDER = "source"
PAGES = {"CONTRIBUTING.md": "docs/contributing.md"}
"""The files that the site shows in place of an empty page."""
_RELATIVE_LINK = re.compile(r"(?<=\]\()[\w./-]+(?=[#)])")
_BEFORE_SPHINX = 100
"""Sphinx copies the target of each download; this comes first."""
_PAGE = """<!doctype html>
<meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>{name}</title>
<style>:root {{ color-scheme: light dark }} body {{ margin: 2rem }} pre {{ tab-size: 4; font-size: .85rem }}</style>
<h1>{name}</h1>
<pre>{text}</pre>
"""


def register(app: Sphinx) -> None:
    """Connect to Sphinx."""
    app.connect("source-read", _include)
    app.connect("doctree-read", _link, priority=_BEFORE_SPHINX)


def _include(_app: Sphinx, page: str, source: list[str]) -> None:
    """Fill the pages that stand for a file, and let links to such a file lead to its page."""
    place = f"docs/{page}.md"
    origin = next((file for file, shown in PAGES.items() if shown == place), place)
    if origin != place:
        source[0] = (ROOT / origin).read_text(encoding="utf-8")

    def moved(link: re.Match[str]) -> str:
        target = posixpath.normpath(posixpath.join(posixpath.dirname(origin), link[0]))
        return posixpath.relpath(PAGES.get(target, target), posixpath.dirname(place))

    source[0] = _RELATIVE_LINK.sub(moved, source[0])


def _outside(tree: nodes.document) -> Iterator[tuple[nodes.Element, str]]:
    """Yield each link to a file outside the site. MyST takes a Markdown file there for a page with an absolute name."""
    for download in tree.findall(addnodes.download_reference):
        yield download, download["reftarget"]
    for link in tree.findall(addnodes.pending_xref):
        if link.get("refdomain") == "doc" and Path(link["reftarget"]).is_absolute():
            yield link, f"{link['reftarget']}.md"


def _link(app: Sphinx, tree: nodes.document) -> None:
    """Turn links to source files into links to their pages, and write these pages."""
    page = app.env.docname
    for node, path in list(_outside(tree)):
        file = (Path(app.srcdir, page).parent / path).resolve()
        if not file.is_relative_to(ROOT):
            continue
        name = file.relative_to(ROOT).as_posix()
        target = Path(app.outdir, FOLDER, f"{name}.html")
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(_PAGE.format(name=name, text=escape(file.read_text(encoding="utf-8"))), encoding="utf-8")
        uri = f"{'../' * page.count('/')}{FOLDER}/{name}.html"
        node.replace_self(nodes.reference("", "", *node.children, refuri=uri, internal=True))
