"""A stored run ignores the tables of later releases, and names that look alike are reported."""

import pytest

from topology.case_files import read_case
from topology.errors import GridError

FILES = {
    "system.csv": "key,value\nbase_mva,100\n",
    "buses.csv": "id\na\nb\n",
    "branches.csv": "id,from_bus,to_bus,resistance_pu,reactance_pu\none,a,b,0,0.1\ntwo,a,b,0,0.1\n",
    "units.csv": "id,bus,min_mw,max_mw\ngas,a,0,300\n",
}


def case_with(folder, files):
    for name, text in (FILES | files).items():
        (folder / name).write_text(text, encoding="utf-8")
    return folder


@pytest.mark.parametrize(
    "files",
    [
        *(
            {f"{table}.csv": "topic,text\nnorth,to do\n"}
            for table in ("interfaces", "contingencies", "shift_keys", "borders")
        ),
        *(
            {"units.csv": f"id,bus,min_mw,max_mw,{column}\ngas,a,0,300,unknown\n"}
            for column in ("saved_mw", "slack", "co2_t_per_mwh")
        ),
    ],
)
def test_notes_under_the_name_of_a_table_or_column_are_refused(tmp_path, files):
    with pytest.raises(GridError):
        read_case(case_with(tmp_path, files))


@pytest.mark.parametrize(("space", "count"), [(" ", 0), ("-", 0), ("\xa0", 1), ("  ", 1), (" \u200b", 1)])
@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("interfaces.csv", "id,branch,max_mw\nwest gate,one,100\nwest{}gate,two,100\n"),
        ("contingencies.csv", "id,kind,element\nwest gate,branch,one\nwest{}gate,branch,two\n"),
        ("buses.csv", "id,area\na,west gate\nb,west{}gate\n"),
    ],
)
def test_names_that_look_alike_get_a_warning(tmp_path, file, text, space, count):
    warnings = read_case(case_with(tmp_path, {file: text.format(space)})).warnings
    assert sum(f"{file}: line 3" in warning and "'west gate' in line 2" in warning for warning in warnings) == count
