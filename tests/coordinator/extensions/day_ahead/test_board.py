"""The hub's rounds for day-ahead messages on a real ledger: order, deadlines, and bounds."""

from __future__ import annotations

from coordinator.extensions.day_ahead.board import (
    DAY_AHEAD_HUB,
    DAYS_MAX,
    LEAVE,
    POST,
    PREFIX,
    Board,
    Leave,
    Post,
    Rounds,
)
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.handlers import CORE
from tests.coordinator.interval.interval_chain import IntervalChain

DAY = Interval(0, 86_400)
OPERATORS = {"A": "alice", "B": "bob", "C": "carol"}


def hub(wait_s: int = 3600) -> IntervalChain:
    operators = [{"region": region, "operator": name} for region, name in OPERATORS.items()]
    section = {"operators": operators, "join_s": wait_s, "round_s": wait_s}
    return IntervalChain(modules=(CORE, DAY_AHEAD_HUB), name="hub", sections={"day_ahead_hub": section})


def post(chain: IntervalChain, regions: str, number: int, day: Interval = DAY) -> list[str]:
    """Let these regions speak in one block. Return the codes of the receipts."""
    posts = [(OPERATORS[one], (POST, Post(day, one, number, one.encode()).encode())) for one in regions]
    return [receipt.code for receipt in chain.grow(posts).applied.receipts[:-1]]


def rounds(chain: IntervalChain) -> Rounds | None:
    return Board.of(chain.state.view).days().get(DAY)


def after_deadline(chain: IntervalChain) -> Rounds | None:
    before = rounds(chain)
    for _ in range(100):
        chain.block()
        if rounds(chain) != before:
            break
    return rounds(chain)


def test_each_region_speaks_once_in_a_round_and_the_day_is_deleted_when_all_have_left() -> None:
    chain = hub()
    assert chain.block((POST, Post(DAY, "A", 0).encode()), signer="bob") == ["not_operator"]
    assert post(chain, "AB", 0) + post(chain, "A", 1) == ["", "", "not_awaited"]
    assert post(chain, "C", 0) + post(chain, "AAB", 1) == ["", "", "not_awaited", ""]
    assert post(chain, "A", 2) + post(chain, "C", 1) + post(chain, "A", 2) == ["not_awaited", "", ""]
    assert Board.of(chain.state.view).messages(DAY, 1) == {"A": b"A", "B": b"B", "C": b"C"}
    chain.grow([(name, (LEAVE, Leave(DAY, region).encode())) for region, name in OPERATORS.items()])
    assert [key for key, _ in chain.state.view.items(PREFIX)] == [PREFIX + b"rules"]


def test_the_others_go_on_without_a_silent_region() -> None:
    chain = hub(wait_s=3)
    post(chain, "AB", 0)
    begun = after_deadline(chain)
    assert begun is not None
    assert (begun.round, begun.present) == (1, ("A", "B"))
    assert post(chain, "AC", 1) == ["", "not_awaited"]
    alone = after_deadline(chain)
    assert alone is not None
    assert (alone.round, alone.present) == (2, ("A",))
    assert after_deadline(chain) is None


def test_one_region_can_neither_use_up_a_day_nor_fill_the_board() -> None:
    chain = hub(wait_s=3)
    post(chain, "A", 0)
    assert after_deadline(chain) is None
    assert post(chain, "BC", 0) == ["", ""]
    chain = hub()
    codes = [post(chain, "A", 0, Interval(start_s, 1))[0] for start_s in range(DAYS_MAX + 1)]
    assert codes == [""] * DAYS_MAX + ["too_many"]
