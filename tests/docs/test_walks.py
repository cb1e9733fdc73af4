"""The commands of each page run from top to bottom, and the page shows what comes out."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.docs.pages import WALKS, needs_processes, walk
from tests.examples.page_law import broken_laws
from tests.support.installed import Installed

pytestmark = pytest.mark.slow

MARKS = {"guides/faults": pytest.mark.heavy}  # Its commands repeat the simulations of the tests with other seeds.
CASES = [
    pytest.param(pages, marks=pytest.mark.processes if needs_processes(pages) else MARKS.get(pages[0], ()))
    for pages in WALKS
]


@pytest.mark.parametrize("pages", CASES, ids=lambda pages: pages[0])
def test_a_reader_gets_what_the_page_shows(
    pages: list[str], tmp_path: Path, installed: Installed, pytestconfig: pytest.Config
) -> None:
    walk(pages, tmp_path, installed, rewrite=pytestconfig.getoption("--rewrite"))
    if pages[0] == "guides/sizing":  # It makes the pages of the example `expansion`.
        assert broken_laws(tmp_path) == []
