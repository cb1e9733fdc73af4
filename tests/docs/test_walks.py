"""The commands of each page run from top to bottom, and the page shows what comes out."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.docs.pages import WALKS, needs_processes, walk
from tests.docs.pictures import check_plots
from tests.examples.page_law import broken_laws
from tests.examples.support import text_of
from tests.examples.surprises import surprises_in, unannounced
from tests.support.installed import Installed

pytestmark = pytest.mark.slow

MARKS = {"gridaccord/fault_injection/README": pytest.mark.heavy}  # It repeats the tests' simulations with other seeds.
ANNOUNCED = {
    "guides/grid": {
        "shed-demand": "The market sheds demand, and warns of it",
        "no emergency rating": "a warning says that the normal ratings apply",
        "covers only branches": "Another warning says that `n-1` leaves out the outages of units",
        "reactive-data-guessed": "the check warns that it has guessed",
    },
    "guides/units": {},
    "guides/investments": {"series-replaced": "They replace the case's series of `breeze`"},
    "guides/feeders": {},
    "guides/python": {r"trust\.py.*stored-value-estimate": "an inexact result gives a `StudyWarning`"},
    "guides/clusters": {"unused-actual-values": "leaves the example's `actual.csv` unused"},
    "examples/expansion/README": {"n-1-only-branches|no-emergency-rating": "Two warnings say"},
    "examples/tie_line/README": {r"rest on only \d+ samples": "With only 50 samples, the commands warn"},
}
"""For each page on studies, the patterns of its warnings, with the words that announce them."""
CASES = [
    pytest.param(pages, marks=pytest.mark.processes if needs_processes(pages) else MARKS.get(pages[0], ()))
    for pages in WALKS
]


@pytest.mark.parametrize("pages", CASES, ids=lambda pages: pages[0])
def test_a_reader_gets_what_the_page_shows(
    pages: list[str], tmp_path: Path, installed: Installed, pytestconfig: pytest.Config
) -> None:
    rewrite = pytestconfig.getoption("--rewrite")
    walk(pages, tmp_path, installed, rewrite=rewrite)
    check_plots(text_of(*pages), tmp_path, rewrite=rewrite)
    if pages[0] in ANNOUNCED:
        assert unannounced(surprises_in(tmp_path), ANNOUNCED[pages[0]], text_of(*pages)) == []
    if pages[0] in ANNOUNCED and any(tmp_path.glob("results/**/*.html")):
        assert broken_laws(tmp_path) == []
