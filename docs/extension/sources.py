"""Files outside this folder that the site shows: CONTRIBUTING.md, and the source files that pages link to.

A link such as `../../cluster.yaml` leads to the file itself wherever the plain pages are read. On the site it leads to
a copy of the file as a page, so that a browser shows it instead of saving it.
"""

from __future__ import annotations

import re
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING

from docutils import nodes
from sphinx import addnodes

if TYPE_CHECKING:
    from sphinx.application import Sphinx

ROOT = Path(__file__).resolve().parents[2]
FOLDER = "source"
_BEFORE_SPHINX = 100
"""Sphinx copies the target of each download; this comes first."""
_PAGE = """<!doctype html>
<meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>{name}</title>
<style>:root {{ color-scheme: light dark }} body {{ margin: 2rem }} pre {{ tab-size: 4; font-size: .85rem }}</style>
<h1>{name}</h1>
<pre>{text}</pre>
"""


def contributing() -> str:
    """Return CONTRIBUTING.md as a page in this folder."""
    text = (ROOT / "CONTRIBUTING.md").read_text(encoding="utf-8")
    return re.sub(r"\]\((?=[\w.]+/)", "](../", text).replace("](../docs/", "](")


def register(app: Sphinx) -> None:
    """Connect to Sphinx."""
    app.connect("doctree-read", _link, priority=_BEFORE_SPHINX)


def _link(app: Sphinx, tree: nodes.document) -> None:
    """Turn downloads of source files into links to their pages, and write these pages."""
    page = app.env.docname
    for node in list(tree.findall(addnodes.download_reference)):
        file = (Path(app.srcdir, page).parent / node["reftarget"]).resolve()
        if not file.is_relative_to(ROOT):
            continue
        name = file.relative_to(ROOT).as_posix()
        target = Path(app.outdir, FOLDER, f"{name}.html")
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(_PAGE.format(name=name, text=escape(file.read_text(encoding="utf-8"))), encoding="utf-8")
        uri = f"{'../' * page.count('/')}{FOLDER}/{name}.html"
        node.replace_self(nodes.reference("", "", *node.children, refuri=uri, internal=True))
