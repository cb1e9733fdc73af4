"""The pages whose commands start runs, sweeps or nodes: they run from top to bottom and show what comes out."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.docs.pages import LONG_WALKS, walk

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("pages", LONG_WALKS, ids=lambda pages: pages[0])
def test_a_reader_gets_what_the_page_shows(pages: list[str], tmp_path: Path, pytestconfig: pytest.Config) -> None:
    walk(pages, tmp_path, rewrite=pytestconfig.getoption("--rewrite"))
