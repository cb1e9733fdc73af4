"""A case of any format comes back from its archive with the same types and values."""

from collections.abc import Mapping
from dataclasses import fields, is_dataclass, replace
from pathlib import Path

import numpy as np
import pytest

from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.errors import GridAccordError
from tests.gridaccord.support import JANUARY, ROOT, pglib
from tests.topology.pypsa.support import WITHOUT_ADVICE
from tests.topology.pypsa.test_reading import NETWORKS, saved
from topology import case_archive as module
from topology import codes
from topology.case_archive import case_archive, read_case_archive
from topology.case_files import read_case
from topology.grid import Case, UnitStore
from topology.series import Actual, Series, SeriesRow

IMPORTS = Path(__file__).with_name("imports")
TIME = "2030-01-01T00:00+05:30"
WARNING = codes.UNUSED_COLUMN("a warning", ["colour"], "a remedy")


def exactly(value):
    """Return a value with all its types and fields, also those that `==` ignores."""
    if isinstance(value, Actual):
        return value.name, exactly(value.content)
    if isinstance(value, Diagnostic):
        return value.record()
    if is_dataclass(value):
        return type(value), [exactly(getattr(value, field.name)) for field in fields(value)]
    if isinstance(value, np.ndarray):
        return value.dtype, value.shape, value.tobytes()
    if isinstance(value, Mapping):
        return [exactly(item) for item in value.items()]
    if isinstance(value, set | frozenset):
        return type(value), value
    if isinstance(value, tuple | list):
        return type(value), [exactly(item) for item in value]
    return repr(value.item() if isinstance(value, np.generic) else value)


def restored(case, folder, with_actual=True):
    (folder / "case.npz").write_bytes(case_archive(case, with_actual=with_actual))
    return read_case_archive(folder / "case.npz")


@pytest.fixture
def case():
    actual = Actual("actual.csv", lambda: (Series((TIME,), {("demand", "2"): np.array([np.nan])}), [WARNING]))
    stores = (UnitStore("hill", "2", 10, 1, float("inf")),)
    return Case(
        read_case(pglib("5_pjm")).grid, (), (SeriesRow(TIME, "demand", "2", 0.1),), (WARNING,), stores, actual=actual
    )


def test_rows_subclasses_and_actual_values_come_back(case, tmp_path):
    assert exactly(restored(case, tmp_path)) == exactly(case)


def test_the_plain_warnings_of_format_1_come_back_unclassified(case, tmp_path, monkeypatch):
    with monkeypatch.context() as earlier:
        earlier.setattr(module, "_FORMAT", replace(module._FORMAT, number=1))
        (tmp_path / "case.npz").write_bytes(case_archive(replace(case, warnings=("old",)), with_actual=True))
    (warning,) = read_case_archive(tmp_path / "case.npz").warnings
    assert (warning, warning.code) == ("old", "unclassified")


def test_unused_actual_values_are_not_read_and_keep_their_name(case, tmp_path):
    unreadable = replace(case, actual=Actual("actual.csv", pytest.fail))
    assert restored(unreadable, tmp_path, with_actual=False).actual.name == "actual.csv"


@pytest.mark.slow
def test_cases_of_all_examples_and_foreign_formats_come_back(tmp_path):
    folders = [file.parent for file in ROOT.glob("examples/*/*/system.csv") if "rts_gmlc" not in file.parts]
    files = [*IMPORTS.glob("*.json"), *IMPORTS.glob("small/*.json"), IMPORTS / "two_buses.raw", pglib("14_ieee")]
    assert len(folders) > 3
    for path in (*folders, JANUARY, *files):
        case = read_case(path, allow_unread=True)
        assert exactly(restored(case, tmp_path)) == exactly(case), path


@pytest.mark.heavy(keep=["reservoir"])
@WITHOUT_ADVICE
@pytest.mark.sample(3, of="name")
@pytest.mark.parametrize("name", NETWORKS)
def test_a_pypsa_network_comes_back(name, tmp_path):
    case = read_case(saved(tmp_path, name), allow_unread=True)
    assert exactly(restored(case, tmp_path)) == exactly(case)


def test_a_damaged_missing_or_later_archive_is_refused(case, tmp_path, monkeypatch):
    file = tmp_path / "case.npz"
    with pytest.raises(GridAccordError, match="missing or damaged; restore it"):
        read_case_archive(file)
    content = case_archive(case, with_actual=True)
    for damaged in (b"", content[:-30], content[:200] + bytes(10) + content[210:]):
        file.write_bytes(damaged)
        with pytest.raises(GridAccordError, match="missing or damaged; restore it"):
            read_case_archive(file)
    with monkeypatch.context() as later:
        later.setattr(module, "_FORMAT", replace(module._FORMAT, number=99))
        file.write_bytes(case_archive(case, with_actual=True))
    with pytest.raises(GridAccordError, match="upgrade GridAccord"):
        read_case_archive(file)
