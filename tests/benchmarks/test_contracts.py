"""The benchmark of contracts builds a state that today's rules accept."""

from benchmarks.contracts import blocks, region


def test_two_blocks_pay_300_contracts() -> None:
    assert len(list(blocks(region(300)))) == 2
