"""The regions' secrets choose pseudonyms and salts. They change no price and no dispatch, not even in the last bit."""

from random import Random

import pytest

from coordinator.market.coupling.session import CouplingSession, combined_clearing
from coordinator.market.tree.session import TreeSession
from tests.coordinator.market.test_outages_and_losses import operated
from tests.coordinator.market.tree.test_optimum import random_tree, steps_of
from tests.support.coupling import interval
from tests.support.random_grids import Recipe, make_market


@pytest.mark.parametrize(
    ("seed", "has_groups", "losses"), [(9, False, True), (17, False, True), (7, True, False), (16, True, True)]
)
def test_other_secrets_give_the_same_clearing(seed, has_groups, losses):
    """In the order of the pseudonyms, the last market's prices would differ by 1.3 per MWh."""
    random = Random(seed)
    market = make_market(Recipe(seed=seed, buses=random.randint(12, 30), regions=random.randint(3, 5), links=seed % 2))
    if losses:
        market = operated(market, losses=True)
    cut = market.cut()
    groups = random_tree(random, [*cut.interconnection.region_names])
    steps = steps_of(market)
    results = []
    for secret in range(3):
        if has_groups:
            session = TreeSession(cut, market.rules, groups, seed=secret)
        else:
            session = CouplingSession(cut, market.rules, seed=secret)
        _, clearing = combined_clearing(cut, session.couple(interval(), steps), steps)
        results.append((clearing.price.tolist(), clearing.accepted_w.tolist()))
    assert results[0] == results[1] == results[2]
