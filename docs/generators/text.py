"""Markdown from the plain text of docstrings and comments."""

from __future__ import annotations

import ast
import inspect
import re
import textwrap
from collections.abc import Iterable, Sequence
from functools import cache
from itertools import pairwise

_CODE = re.compile(r"(`[^`]+`)")
_SPECIAL = re.compile(r"([<*$\[\]{}\\])")


def inline(text: str) -> str:
    """Return one line of text as Markdown: code in backticks stays code, everything else is literal."""
    parts = _CODE.split(" ".join(text.split()))
    return "".join(part if part.startswith("`") else _SPECIAL.sub(r"\\\1", part) for part in parts)


def code_list(names: Iterable[object]) -> str:
    """Return names as code, with commas between them."""
    return ", ".join(f"`{name}`" for name in names)


def code_paragraph(names: Iterable[object]) -> str:
    """Return names as code, in a paragraph whose lines all begin with one of them."""
    return textwrap.fill(f"{code_list(names)}.", 120, break_on_hyphens=False)


def table(heading: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a Markdown table. Cells are Markdown already."""
    first, *others = ("| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in (heading, *rows))
    return "\n".join([first, "|---" * len(heading) + "|", *others])


def sentence(text: str) -> str:
    """Return a text that begins with a capital letter and ends with a full stop, if it is one."""
    first = text[:1].upper() + text[1:] if re.match(r"[a-z]+\b(?![_.(:])", text) else text
    return first if not first or first.endswith((".", ":", "?")) else f"{first}."


def first_sentence(text: str | None) -> str:
    """Return the first sentence of a docstring or a help text."""
    return sentence(inline(text or "").partition(". ")[0])


@cache
def docstrings(kind: type) -> dict[str, str]:
    """Return the docstrings below the fields of a class, or below the members of an enumeration."""
    (found,) = ast.parse(textwrap.dedent(inspect.getsource(kind))).body
    assert isinstance(found, ast.ClassDef)
    texts = {}
    for field, after in pairwise(found.body):
        match field, after:
            case (
                ast.AnnAssign(target=ast.Name(id=name)) | ast.Assign(targets=[ast.Name(id=name)]),
                ast.Expr(value=ast.Constant(value=str(text))),
            ):
                texts[name] = inspect.cleandoc(text)
    return texts
