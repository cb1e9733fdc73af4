"""`timing: auto` derives the deadlines of a market, and files without it keep their meaning."""

import pytest
from pydantic import ValidationError

from coordinator.node.setup.founding.terms import Consortium, shared_terms
from coordinator.node.setup.interval_settings import IntervalSettings
from tests.docs.pages import PAGES
from tests.support.diagnostics import raised

KEYS = ("gate_closure_s", "opening_s", "step_s", "absent_s", "billing_delay_s")


def market(**keys):
    return IntervalSettings(opens="2030-01-01T00:00Z", **keys)


def times_s(settings):
    return tuple(getattr(settings, key) for key in KEYS)


def test_the_deadlines_are_those_of_the_manual():
    lines = PAGES["reference/node"].read_text().partition("### Deadlines")[2].splitlines()
    rows = {key: next(line for line in lines if line.startswith(f"| `{key}`")).split("|")[3:7] for key in KEYS}
    for column, duration_s in enumerate((30, 300, 900, 3600)):
        settings = market(timing="auto", duration_s=duration_s, tie_meters={})
        assert times_s(settings) == tuple(int(rows[key][column]) for key in KEYS)
        assert settings.tie_meters.patience_s == settings.billing_delay_s


def test_a_file_without_the_key_keeps_its_defaults():
    settings = market(duration_s=900, tie_meters={})
    assert (*times_s(settings), settings.tie_meters.patience_s) == (0, 30, 60, 20, 3600, 600)


def test_given_deadlines_count_also_under_their_former_names():
    settings = market(timing="auto", duration_s="1_800", gate_closure_s=100, step_blocks=7, tie_meters={"blocks": 5})
    assert (*times_s(settings), settings.tie_meters.patience_s) == (100, 20, 7, 30, 600, 5)


@pytest.mark.parametrize(
    ("keys", "problem"),
    [({"duration_s": 29}, "at least 30"), ({"gate_closure_s": 0}, "of 20"), ({"duration_s": "long"}, "duration_s\n")],
)
def test_impossible_times_are_refused(keys, problem):
    with pytest.raises(ValidationError, match=problem):
        market(timing="auto", **keys)


@pytest.mark.parametrize(
    ("keys", "is_late"),
    [({}, True), ({"timing": "auto"}, False), ({"gate_closure_s": 0}, False), ({"stepper": "a"}, False)],
)
def test_members_are_warned_if_schedules_would_come_late(keys, is_late):
    chains = [{"name": "hub", "validators": [*"abcd"]}]
    terms = shared_terms(Consortium(name="x", chains=chains, intervals=market(**keys)))
    assert ["add `timing: auto`" in warning for warning in terms.warnings] == [True] * is_late
    assert not is_late or raised("late-gate-closure", terms.warnings)
