"""The law of settlement: whatever happens in whatever order, each account ends as the final data say."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

import pytest

from coordinator.interval.chain.sheets import settling
from coordinator.market.tree.layout import TOP
from tests.coordinator.interval.sheets.bench import CENT
from tests.coordinator.interval.sheets.mishaps import Mishaps, final_hours
from tests.coordinator.interval.sheets.separate import in_proportion

pytestmark = pytest.mark.slow


def check_amounts(bench):
    amounts = bench.amounts()
    right = Counter(dict.fromkeys(amounts, 0))
    for _, final in final_hours(bench):
        right.update(final.amounts(TOP))
    assert amounts == pytest.approx(dict(right), abs=CENT)


def check_deficits(bench):
    """Check that the owners have covered each deficit, by their final energy in its interval."""
    amounts = bench.amounts()
    for region in bench.regions:
        deficits = bench.deficits(region)
        for interval, shares in deficits.items():
            own = {name: abs(mwh) for name in bench.grid.sites(region) if (mwh := bench.billed[interval, name][0])}
            assert shares == pytest.approx(dict(in_proportion(sum(shares.values()), own)), abs=CENT)
        covered = -sum(sum(shares.values()) for shares in deficits.values())
        assert covered + amounts[f"neutral-{region}"] > -CENT


@pytest.mark.heavy(keep=["30"])
@pytest.mark.sample(3)
@pytest.mark.parametrize("seed", range(300))
def test_every_account_has_the_amount_of_the_separate_program(seed):
    bench = Mishaps(seed).bench
    check_amounts(bench)
    check_deficits(bench)
    assert (bench.unsettled(), bench.failures()) == ({}, [])


def test_the_law_fails_if_the_hub_ignores_corrections(monkeypatch):
    def first_only(books, number, batch):
        new = (one for one in batch.shipments if one.declaration and one.declaration.version == 1)
        add_declarations(books, number, replace(batch, shipments=tuple(new)))

    add_declarations = settling.add_declarations
    monkeypatch.setattr(settling, "add_declarations", first_only)
    bench = Mishaps(1).bench
    with pytest.raises(AssertionError, match="Mismatched elements"):
        check_amounts(bench)
