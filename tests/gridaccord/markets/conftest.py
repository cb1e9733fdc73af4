import tarfile
from pathlib import Path
from types import SimpleNamespace

import pytest

from gridaccord.report.command import create_report
from gridaccord.report.incidents import read_diagnostics
from gridaccord.results.overview import production_totals
from gridaccord_base.diagnostics import warning_texts


@pytest.fixture
def run_of_version_5(tmp_path):
    """Report a stored run, which has no tables. Release 0.10.0 made these on chains of protocol version 5."""

    def reported(name):
        with tarfile.open(Path(__file__).with_name("runs_of_version_5.tar.xz")) as archive:
            archive.extraction_filter = getattr(tarfile, "data_filter", None)  # Debian 12's Python has no filters.
            archive.extractall(tmp_path)
        assert create_report(tmp_path / name, print)[0].passed
        found = read_diagnostics(tmp_path / name)
        return SimpleNamespace(
            totals=production_totals(tmp_path / name), diagnostics=found, warnings=warning_texts(found)
        )

    return reported
