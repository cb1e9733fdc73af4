"""The files of a case, and the user's choice of how to cut its grid into regions."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from topology.account import check_account
from topology.codes import UNUSED_FILE
from topology.composites import with_single_circuits
from topology.csv_folder.commitment import FOLDER, with_commitment
from topology.csv_folder.layout import ACTUAL, LAYOUTS, SERIES
from topology.csv_folder.reactive import FOLDER as AC_FOLDER
from topology.csv_folder.reactive import with_reactive, with_usable_reactive
from topology.csv_folder.reading import read_csv_folder, with_unread_tables
from topology.csv_folder.rows import csv_files
from topology.csv_folder.series import with_actual, with_series
from topology.dc import DcNetwork
from topology.errors import GridError
from topology.expansion import ExtendableSizes
from topology.grid import Case, Grid
from topology.imports.cgmes import cgmes_files, read_cgmes
from topology.imports.pandapower import read_pandapower
from topology.imports.pandapower_series import has_controlled_series
from topology.imports.pglib_uc import is_pglib_uc, read_pglib_uc
from topology.imports.powsybl_files import SUFFIXES, is_powsybl_file, read_powsybl_file
from topology.imports.psse import read_psse
from topology.imports.rts_gmlc import read_rts_gmlc, real_time_files, rts_gmlc_files, source_folder
from topology.matpower import read_matpower
from topology.plausibility import check_plausibility
from topology.pypsa.plan import Following
from topology.pypsa.reading import is_pypsa, read_pypsa, with_each_period
from topology.regions import regions_automatic, regions_by_area, regions_from_file
from topology.tables.text import LARGEST_BYTES, LARGEST_TEXT_BYTES

BY_AREA = "area"
_TEXT_FORMATS = (".m", ".raw", ".json")
_FORMATS = (
    "MATPOWER (.m) or its .mat, PyPSA (.nc), PSS/E (.raw, .rawx), pandapower or PGLib-UC (.json), CGMES (.zip), "
    "UCTE (.uct), IIDM (.xiidm, .jiidm, .biidm), PowerFactory (.dgs), IEEE CDF (.txt) or a folder of CSV files"
)
READ_ONLY_SUFFIXES = (*_TEXT_FORMATS, ".mat", ".zip", ".xml", *SUFFIXES)
"""The formats that GridAccord reads, but does not write."""


def read_case(
    path: Path,
    *,
    plan: Following = False,
    allow_unread: bool = False,
    can_import: bool = False,
    has_other_series: bool = False,
    sizes: ExtendableSizes = None,
    may_grow: bool = False,
) -> Case:
    """Read a case in any format. A format without time series may have a `series.csv` beside it.

    `plan` chooses the elements of a PyPSA network that follow PyPSA's results (see `topology.pypsa.plan`).
    With `allow_unread`, a file is read even if something that changes active power cannot be.
    `has_other_series` says that a scenario's own series replace those of pandapower's controllers.
    `can_import` is for the grid of one region, whose units need not cover its demand.
    With `sizes`, the extendable elements of a PyPSA network become candidates.
    `may_grow` says that a scenario may add capacity.
    Raise GridError with the name of the file.
    """
    _check_sizes(path)
    try:
        case = _read_case(path, plan, has_other_series, sizes)
    except MemoryError:
        raise GridError(str(path), "", "does not fit into the memory", "free some, or reduce the case") from None
    case = accepted(case, str(path), allow_unread=allow_unread, can_import=can_import, may_grow=may_grow)
    if has_controlled_series(case):
        # The file may be gone when a scenario replaces these series. Its saved values alone may be unusable.
        with suppress(GridError):
            saved = read_case(
                path, allow_unread=allow_unread, can_import=can_import, has_other_series=True, may_grow=may_grow
            )
            case = replace(case, readings=(case, saved))
    return case


def accepted(
    case: Case, source: str, *, allow_unread: bool = False, can_import: bool = False, may_grow: bool = False
) -> Case:
    """Return a case from any reader, checked and with a branch for each circuit. Raises GridError."""
    if not allow_unread:
        check_account(case.account, source)

    def checked(case: Case) -> Case:
        if may_grow or case.expansion:
            case = replace(case, may_grow=True)
        return check_plausibility(with_single_circuits(with_usable_reactive(case)), source, can_import=can_import)

    return with_each_period(case, checked)


def _check_sizes(path: Path) -> None:
    for file in filter(Path.is_file, (path, *case_files(path))):
        largest_bytes = LARGEST_TEXT_BYTES if file.suffix.lower() in _TEXT_FORMATS else LARGEST_BYTES
        if file.stat().st_size > largest_bytes:
            problem = f"is larger than {largest_bytes // 10**6:,} MB"
            raise GridError(str(file), "", problem, "save a smaller part of the grid, or a shorter time")


def _read_case(path: Path, plan: Following, has_other_series: bool, sizes: ExtendableSizes) -> Case:
    def completed(case: Case, folder: Path, *, with_own_series: bool = False) -> Case:
        case = with_actual(case if with_own_series else with_series(case, folder), folder)
        case = with_commitment(case, folder)
        return with_unread_tables(with_reactive(case, folder), folder)

    readers: dict[str, Callable[[Path], Case]] = {
        ".m": read_matpower,
        ".mat": read_matpower,
        ".raw": read_psse,
        ".json": partial(read_pandapower, has_other_series=has_other_series),
        **dict.fromkeys((".zip", ".xml"), read_cgmes),
    }
    if is_pglib_uc(path):
        return with_actual(read_pglib_uc(path), path.parent)
    if is_powsybl_file(path):
        return completed(read_powsybl_file(path), path.parent)
    if (read := readers.get(path.suffix.lower())) and not path.is_dir():
        return completed(read(path), path.parent)
    if is_pypsa(path):
        return with_each_period(read_pypsa(path, plan=plan, sizes=sizes), partial(_with_files_beside_pypsa, path))
    if not path.is_dir():
        problem = "has an unknown format" if path.exists() else "does not exist"
        raise GridError(str(path), "", problem, f"give {_FORMATS}")
    folders = scenario_folders(path)
    if folders != (path,):
        names = ", ".join(str(folder) for folder in folders)
        raise GridError(str(path), "", f"holds {len(folders)} cases", f"give one of {names}")
    if _is_foreign(path) and source_folder(path):
        return completed(read_rts_gmlc(path), path, with_own_series=True)
    if _is_foreign(path) and cgmes_files(path):
        return completed(read_cgmes(path), path)
    return read_csv_folder(path)


def _with_files_beside_pypsa(path: Path, case: Case) -> Case:
    folder = path if path.is_dir() else path.parent
    case = with_unread_tables(with_actual(with_reactive(case, folder), folder), folder)
    if unread := sorted(commitment_files(path)):
        remedy = "give these rules in the PyPSA network, or use a copy from `convert`"
        problem = "[file is|files are] not read beside a PyPSA network"
        case = replace(case, warnings=(*case.warnings, UNUSED_FILE.counted(problem, unread, remedy)))
    return case


def _is_foreign(folder: Path) -> bool:
    """Return whether a folder is neither in GridAccord's own format nor in PyPSA's."""
    return not {"system.csv", "buses.csv"} & csv_files(folder).keys()


def scenario_folders(path: Path) -> tuple[Path, ...]:
    """Return the subfolders of `path` that contain a case, sorted by name.

    If there are none, or if `path` is itself a case, return just `path`.
    """
    if not path.is_dir():
        return (path,)
    inside = tuple(sorted(child for child in path.iterdir() if (child / "system.csv").is_file()))
    if not (path / "buses.csv").is_file():
        inside = tuple(
            sorted(
                {*inside, *(file.parent for file in path.glob("*/units.csv") if file.with_name("buses.csv").is_file())}
            )
        )
    return (path,) if (path / "system.csv").is_file() or not inside else inside


def case_files(path: Path) -> tuple[Path, ...]:
    """Return the files that `read_case` reads, apart from `commitment_files`."""
    if path.is_dir():
        if _is_foreign(path) and source_folder(path):
            return rts_gmlc_files(path)
        tables = (file for name, file in csv_files(path).items() if file.suffix == ".csv" or name in LAYOUTS)
        return (*tables, *(cgmes_files(path) if _is_foreign(path) else ()))
    series = csv_files(path.parent).get(SERIES)
    return (path,) if series is None or is_pypsa(path) else (path, series)


def commitment_files(path: Path) -> dict[str, Path]:
    """Return the files of a case that only the day-ahead stage uses, by their paths within the case."""
    files = csv_files((path if path.is_dir() else path.parent) / FOLDER)
    return {f"{FOLDER}/{file.name}": file for file in files.values()}


def ac_files(path: Path) -> dict[str, Path]:
    """Return the files of a case about voltages and reactive power, by their paths within the case."""
    files = csv_files((path if path.is_dir() else path.parent) / AC_FOLDER)
    return {f"{AC_FOLDER}/{file.name}": file for file in files.values()}


def actual_files(path: Path) -> dict[str, Path]:
    """Return the files of a case that say what happens in real time, by their names."""
    if file := csv_files(path if path.is_dir() else path.parent).get(ACTUAL):
        return {file.name: file}
    is_rts = path.is_dir() and _is_foreign(path) and source_folder(path)
    return {file.name: file for file in real_time_files(path)} if is_rts else {}


def input_files(case: Path, regions: str) -> tuple[Path, ...]:
    """Return the files of a case. If `regions` is the path of a file, include that file too."""
    file = regions_file(regions)
    return case_files(case) if file is None else (*case_files(case), file)


def regions_file(choice: str) -> Path | None:
    """Return `choice` as the path of a regions file, or None if it is 'area' or a number."""
    return None if choice == BY_AREA or choice.isdecimal() else Path(choice)


def choose_regions(grid: Grid, network: DcNetwork, choice: str) -> tuple[str, ...]:
    """Return the region of each bus.

    `choice` is 'area', the number of regions to create automatically, or a CSV file with the columns bus,region.
    """
    file = regions_file(choice)
    if file is None:
        return regions_by_area(grid) if choice == BY_AREA else regions_automatic(network, int(choice))
    if not file.exists():
        remedy = f"give a number of regions, '{BY_AREA}', or a CSV file with columns bus,region"
        raise GridError(choice, "", "this file of regions does not exist", remedy)
    return regions_from_file(grid, file)
