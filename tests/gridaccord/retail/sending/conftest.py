from __future__ import annotations

import shutil
from pathlib import Path

import pytest

import gridaccord
from tests.gridaccord.retail.sending.support import pay, write_folder


@pytest.fixture(scope="session")
def january(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a folder with the invoices 1 to 4. D has paid 10.00 in advance. Tests must not change it."""
    folder = write_folder(tmp_path_factory.mktemp("january"))
    pay(folder, "D,2025-01-05,10.00,advance")
    gridaccord.invoice(folder, "2025-01")
    return folder


@pytest.fixture
def folder(january: Path, tmp_path: Path, known_schemas: None) -> Path:
    return shutil.copytree(january, tmp_path / "folder")
