from contextlib import ExitStack, closing

import pytest

from tests.gridaccord.retail.meter_imports.utility import Utility


@pytest.fixture
def utility(tmp_path, monkeypatch):
    """A function that makes the test's `Utility`."""
    with ExitStack() as stack:
        yield lambda **options: stack.enter_context(closing(Utility(tmp_path, monkeypatch, **options)))
