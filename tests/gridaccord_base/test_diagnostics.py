"""A diagnostic keeps its code wherever it travels, and many diagnostics give few lines."""

import copy
import json
import pickle

import pytest
import yaml

from gridaccord.studies.merging import merged
from gridaccord_base.diagnostics import Code, Kind, restored
from gridaccord_base.verdicts import StrictError, Strictness, caution, diagnostic_lines
from tests.support.diagnostics import raised

FREE = Code("free", Kind.SUSPECT_INPUT, "a unit is free", "give a cost", ("prices", "costs"))
ROUGH = Code("rough", Kind.INEXACT_RESULT, "a flow is rough", "check it", ("flows",))
SHED = Code("shed", Kind.EVENT, "demand is shed", "add units")
FULL = Code("full", Kind.EVENT, "a line is full", "add lines")


def test_a_diagnostic_survives_copies_and_files_and_is_a_safe_string():
    diagnostic = FREE("gas\x1b is free", "gas", "write 0").at("units.csv")
    assert diagnostic == yaml.safe_load(yaml.safe_dump(diagnostic)) == "units.csv: gas? is free; write 0"
    assert (diagnostic.subjects, diagnostic.remedy) == (("gas",), "write 0")
    (sent,) = pickle.loads(pickle.dumps(StrictError([diagnostic]))).diagnostics
    for twin in (sent, copy.deepcopy(diagnostic), restored(json.loads(json.dumps(diagnostic.record())))):
        assert twin.record() == diagnostic.record()


def test_a_warning_without_a_code_casts_doubt():
    assert raised("unclassified", [restored("the CO2 limit is left out")]).kind.casts_doubt


@pytest.mark.parametrize(
    ("accept", "refused"),
    [
        ([], ["free", "rough"]),
        (["free"], ["rough"]),
        (["free:gas", "rough:"], ["free", "rough"]),
        (["free:gas", "free:oil", "rough"], []),
    ],
)
def test_a_doubt_passes_only_if_its_code_or_each_subject_is_accepted(accept, refused):
    diagnostics = [SHED("shed"), FREE.counted("free", ["gas", "oil"]), ROUGH("rough")]
    assert [diagnostic.code for diagnostic in Strictness(True, accept).refused(diagnostics)] == refused
    assert Strictness(False, accept).refused(diagnostics) == []


def test_doubts_come_first_and_events_take_few_lines():
    events = [*(SHED(f"{hour} MWh") for hour in range(50)), FULL("tie")]
    diagnostics = [*events, ROUGH("line 1"), FREE("gas"), FREE("oil")]
    assert caution(events) == ""
    assert (
        caution(diagnostics) == "costs, prices and flows may be wrong, because of 2 suspect inputs and 1 inexact result"
    )
    lines = [*diagnostic_lines(diagnostics)]
    assert lines[0] == "warning: gas; give a cost [suspect input: free]"
    assert lines[6:] == ["warning: tie [event: full]", "warning: and 47 more; --json lists all [event: shed]"]
    assert len([*diagnostic_lines(diagnostics, in_full=True)]) == len(diagnostics)


def test_merging_keeps_each_code_and_subject():
    by_row = {f"row {row}": [FULL("common"), FREE(f"unit {row}", [str(row)])] for row in range(100)}
    by_row["row 99"].append(ROUGH("rare"))
    few = merged(by_row)
    assert few == [
        "common",
        "unit 0 (row 0)",
        "unit 1 (row 1)",
        "unit 2 (row 2), and 97 more like this",
        "rare (row 99)",
    ]
    assert [subject for diagnostic in few for subject in diagnostic.subjects] == [*map(str, range(100))]
