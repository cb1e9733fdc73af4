"""Contracts in a run: what they paid is in the tables, and the verification computes it again."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from coordinator.extensions.contracts.formula import FormulaError, evaluate
from coordinator.extensions.contracts.templates import TEMPLATES
from coordinator.extensions.contracts.terms import FACTS
from gridaccord.verification.contract_rules import due_micro, result, settled_intervals
from tests.coordinator.extensions.contracts.economy_support import history_of
from tests.coordinator.extensions.contracts.test_events import DAYS, event, noon, region_after, run_day
from tests.coordinator.ledger.support import MILLION


@pytest.mark.slow
@given(
    st.sampled_from(sorted(TEMPLATES)), st.lists(st.integers(-(10**9), 10**9), min_size=len(FACTS), max_size=len(FACTS))
)
def test_both_readers_of_formulas_agree(name: str, numbers: list[int]) -> None:
    template = TEMPLATES[name]
    values = {"day_s": 90_000, "day_elapsed_s": 7_200, **dict(zip(FACTS, numbers, strict=True)), **template.values}
    try:
        expected = evaluate(template.formula, values)
    except FormulaError:
        return
    assert result(template.formula, values) == expected


def test_the_other_reader_knows_every_operator() -> None:
    for formula in ("-7 / 2", "-7 % 2", "!(1 < 2) || 3 == 3 && 4 != 5 ? 6 : 7 / 0", "1 - 2 - 3 * 4", "false ? 1 : 2"):
        assert result(formula, {}) == evaluate(formula, {})


@pytest.mark.slow
@settings(max_examples=10, deadline=None)
@given(st.lists(st.integers(0, 9 * MILLION), min_size=DAYS + 4, max_size=DAYS + 4))
def test_the_verification_computes_the_same_response(used_wh: list[int]) -> None:
    region = region_after(*used_wh[:DAYS])
    for day, last in ((DAYS + 1, DAYS), (DAYS + 3, DAYS + 1)):
        assert region.agree(event(day, noticed_s=noon(last).end_s), parties=("alice", "bob")) == ["", ""]
        run_day(region, day, used_wh[day - 1])
    region.bill(noon(2), used_wh[-1], used_wh[-1], version=2)
    region.chain.block()
    history = history_of(region.chain)
    settled = settled_intervals(history)
    for number, contract in region.contracts.all().items():
        at = next(interval for interval in settled if contract.is_in_force(interval))
        due = due_micro(contract.terms, history, settled, at, region.contracts.events(contract.terms))
        assert due == region.contracts.payment(at, number)
