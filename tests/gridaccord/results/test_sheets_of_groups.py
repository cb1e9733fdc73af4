"""The check `sheets` follows a deviation through a tree of hubs, and names the group whose line was changed."""

from __future__ import annotations

from copy import deepcopy
from dataclasses import replace

import pytest

from coordinator.interval.statements.groups import LARGER_GROUP
from coordinator.market.offers import MICRO
from gridaccord.results.hub_history import Purpose
from tests.gridaccord.results.test_sheets import checked
from tests.gridaccord.runs.test_real_power import country, deviation
from tests.support.run_records import read_run

pytestmark = [pytest.mark.slow, pytest.mark.heavy, pytest.mark.filterwarnings("ignore")]


@pytest.fixture(scope="module")
def honest(tmp_path_factory):
    """The load in C takes 4 MW too much in the first hour. The coal in A, outside of its group, delivers them."""
    folder = tmp_path_factory.mktemp("groups")
    country(deviation("load-c", 4, interval=0), groups=["A", ["B", "C"]]).run(folder)
    return read_run(folder / "run")


def with_copy_of_group(record):
    """Return a record, the name of its group, the group's history, and its first sheet. They may be changed."""
    name, group = next(pair for pair in record.hub.parts.items() if "C" in pair[1].parameters.regions)
    group = replace(group, sheets=deepcopy(group.sheets), nettings=dict(group.nettings))
    record = replace(record, hub=replace(record.hub, parts=record.hub.parts | {name: group}))
    return record, name, group, group.sheets.by_interval[min(group.sheets.by_interval)]


def test_an_honest_tree_passes_and_leaves_nothing_open(honest):
    record, _, _, sheet = with_copy_of_group(honest)
    assert sheet.from_above.due().energy_micro == pytest.approx(-4 * 30 * MICRO, rel=1e-4)
    money, failures = checked(record)
    assert (failures, money.unchecked) == (set(), [])


def test_a_group_that_declares_other_energy_than_its_members_fails(honest):
    record, name, _, sheet = with_copy_of_group(honest)
    sheet.sent_above = replace(sheet.sent_above, energies=(replace(sheet.sent_above.energy(), net_wh=0),))
    assert checked(record)[1] == {(name, "declaration of electricity"), (name, "declaration")}


def test_a_group_that_divides_another_result_than_it_got_fails(honest):
    record, name, _, sheet = with_copy_of_group(honest)
    sheet.from_above = replace(sheet.from_above, dues=(replace(sheet.from_above.due(), energy_micro=0),))
    assert checked(record)[1] >= {(name, "result"), ("C", "amount for electricity")}


def test_a_group_that_has_not_paid_the_larger_group_fails(honest):
    record, _, group, _ = with_copy_of_group(honest)
    group.nettings = {sid: one for sid, one in group.nettings.items() if one.purpose is not Purpose.SUSPENSION}
    assert checked(record)[1] >= {("C", "nettings and debts"), (LARGER_GROUP, "nettings and debts")}
