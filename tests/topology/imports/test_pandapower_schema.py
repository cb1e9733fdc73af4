"""Each input column of pandapower is judged. `list_pandapower_columns.py` has listed those of version 3.5.6."""

from pathlib import Path

import pytest

from tests.support.diagnostics import raised
from tests.topology.imports.pandapower_files import frame
from tests.topology.imports.test_account import pandapower
from topology.case_files import read_case
from topology.imports.pandapower_columns import OTHERS, TABLES

LINES = Path(__file__).with_name("pandapower_columns.txt").read_text().splitlines()
SCHEMA = {kind: columns for kind, *columns in map(str.split, LINES)}


@pytest.mark.parametrize("kind", SCHEMA)
def test_each_column_is_judged(kind):
    if kind == "controller":
        # The reader judges each object. All controllers act together, whatever their level and order.
        assert SCHEMA[kind] == ["in_service", "initial_run", "level", "object", "order", "recycle"]
    elif kind in TABLES:
        assert [column for column in SCHEMA[kind] if TABLES[kind].use_of(column) is None] == []
        assert TABLES[kind].use_of("new_limit_mw") is None
    else:
        assert OTHERS.use_of(kind) is not None


def test_a_generator_narrows_the_limits_of_its_bus(tmp_path):
    gen = frame(bus=[0], p_mw=[5], min_vm_pu=[0.98], max_vm_pu=[1.1])
    assert read_case(pandapower(tmp_path, gen=gen)).reactive.bus("0")[2:] == (0.98, 1.08)


def test_limits_that_runpp_ignores_are_named(tmp_path):
    gen = frame(bus=[1, 1], p_mw=[5, 5], max_q_mvar=[3, None])
    named = raised("format-convention", read_case(pandapower(tmp_path, gen=gen)).reactive.warnings)
    assert named.subjects == ("gen_0",)
    assert not read_case(pandapower(tmp_path, gen=gen, user_pf_options={"enforce_q_lims": True})).reactive.warnings


def test_a_shunt_follows_its_table(tmp_path):
    shunt = frame(bus=[1], q_mvar=[-5], step=[2], step_dependency_table=[True], id_characteristic_table=[7])
    steps = frame(id_characteristic=[7, 7], step=[1, 2], p_mw=[0.1, 0.3], q_mvar=[-5, -12])
    path = pandapower(tmp_path, shunt=shunt, shunt_characteristic_table=steps)
    case = read_case(path)
    assert (case.grid.buses[1].shunt_mw, case.reactive.bus("1").shunt_mvar) == (0.3, 12)
    assert not case.reactive.unmodelled
