"""Limits on sums of flows hold by every way of clearing, and a new kind of limit needs only its class."""

from dataclasses import dataclass, replace
from random import Random

import numpy as np
import pytest

from coordinator.market import clearing as clearing_module
from coordinator.market.certificate import verify
from coordinator.market.clearing import limits_of
from coordinator.market.coupling.congestion_rent import settle
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.errors import CertificateError, ProtocolError
from coordinator.market.limits import LimitResult, Limits, Terms
from coordinator.market.offers import MICRO
from coordinator.market.tree.session import TreeSession
from gridaccord.verification.transfer_rules import transfers_micro
from tests.coordinator.interval.test_full_lines import flat_net, offer
from tests.coordinator.interval.tree.support import TreeNet
from tests.coordinator.interval.tree.test_agreement import TREE, check_paid, ring
from tests.coordinator.market.test_never_refused import alone, check_market, direct, flat, reference, tree
from tests.coordinator.market.test_outages_and_losses import operated, two_lines
from tests.coordinator.market.tree.test_optimum import checked, random_tree, steps_of
from tests.support.coupling import MW, couple, open_session
from tests.support.families import check_batch
from tests.support.random_grids import Recipe, make_market
from topology.dc import FlowSum
from topology.region_files import decode_interconnection, decode_region, encode_interconnection, encode_region
from topology.units import UNLIMITED_W


def with_sums(market, *sums):
    """Return the market with limits, each given as (weights by branch, lower limit, upper limit)."""
    stated = tuple(
        FlowSum("sum", str(number), (*weights,), tuple(round(one * 2**40) for one in weights.values()), low_w, high_w)
        for number, (weights, low_w, high_w) in enumerate(sums)
    )
    return replace(market, network=replace(market.network, sums=stated))


def with_binding_sums(market, random):
    """Add sums over random branches, which the market's optimum exceeds by a fifth."""
    flow_of, sums = dict(zip(market.network.branch_ids, reference(market)[1], strict=True)), []
    for _ in range(random.randint(1, 3)):
        weights = {line: random.choice([1, -1, 0.35, 2]) for line in random.sample([*flow_of], random.randint(1, 4))}
        limit_w = round(0.8 * sum(flow_of[line] * weight for line, weight in weights.items()))
        sums.append((weights, *((-UNLIMITED_W, limit_w) if limit_w > 0 else (limit_w, UNLIMITED_W))))
    return with_sums(market, *sums)


def check_sums(seed):
    random = Random(seed)
    recipe = Recipe(seed, shifters=seed % 3, links=seed % 2, regions=5, cut=random.choice(["connected", "scattered"]))
    market = with_binding_sums(make_market(replace(recipe, rated_share=0.2)), random)
    check_market(seed, market)
    session, names = open_session(market), [*market.cut().interconnection.region_names]
    one, other = couple(session, market).outcome, TreeSession(market.cut(), market.rules, random_tree(random, names))
    money = settle(session.public, one.public, 3600)
    assert abs(money.rounding) < MICRO, "the rent of the sums is paid out"
    assert transfers_micro(session.public, one.public, (), 3600)[0] == {k.region: k.total for k in money.transfers}
    checked(other, steps_of(market))
    return one.public.sum_price.any()


@pytest.mark.heavy
def test_random_sums_give_the_central_optimum_and_its_payments():
    assert [check_sums(seed) for seed in range(2)] == [True, True]


@pytest.mark.heavy
@pytest.mark.sample(1, of="first")
@pytest.mark.parametrize("first", range(2, 22, 2))
def test_many_random_sums(first):
    check_batch(check_sums, range(2, 22), first=first, count=2, binding_share=15 / 20)


def both_lines(limit_mw, regions="AB"):
    return with_sums(two_lines(regions), ({"L0": 1, "L1": 1}, -UNLIMITED_W, limit_mw * MW))


@pytest.mark.parametrize("regions", ["AB", "AA"])
def test_every_way_names_the_same_limit(regions):
    market = both_lines(120, regions)
    expected = (LimitResult("sum", "sum 0", 120 * MW, 120 * MW, pytest.approx(40), 0),)
    assert direct(market)[1].limits == expected
    for way in (flat, tree, alone):
        assert limits_of(market.network, way(market)[1]) == expected


def test_a_sum_that_cannot_be_kept_is_reported_as_an_overload():
    market = both_lines(-5)
    expected = (LimitResult("sum", "sum 0", 0, -5 * MW, pytest.approx(100_000), 5 * MW),)
    assert direct(market)[1].limits == expected
    for way in (flat, tree, alone):
        cost, clearing = way(market)
        assert (cost, limits_of(market.network, clearing)) == ((150 * 50 + 5 * 100_000) * MICRO, expected)


def test_direct_clearing_keeps_the_limits_after_outages():
    market = operated(two_lines(), ("L0",), emergency=1.2)
    cost, found = direct(market)
    assert cost == pytest.approx((120 * 10 + 30 * 50) * MICRO)
    name = "branch L1 after the outage of L0"
    assert found.limits == (LimitResult("outage", name, 120 * MW, 120 * MW, pytest.approx(40), 0),)
    assert limits_of(market.network, flat(market)[1]) == found.limits


def ring_with_a_sum(**operation):
    """The sum has a line inside A, and tie-lines on all levels of the tree."""
    weights = {"L0": 0.5, "L1": 1, "L3": 0.3, "L4": 0.2, "L7": -1}
    return with_sums(operated(ring(), **operation), (weights, -UNLIMITED_W, 70 * MW))


@pytest.mark.heavy
@pytest.mark.parametrize(("ways", "operation"), [((flat, tree), {"losses": True}), ((flat,), {"security": "n-1"})])
def test_sums_combine_with_losses_and_outages(ways, operation):
    market = ring_with_a_sum(**operation)
    costs = [way(market)[0] for way in (*ways, alone)]
    assert costs == pytest.approx([costs[0]] * len(costs), rel=2e-4)


def test_the_certificate_refuses_a_clearing_without_the_sum():
    market, free = both_lines(120), flat(both_lines(200))[1]
    kept = flat(market)[1]
    for clearing, check in (
        (free, "shape"),
        (replace(kept, others=()), "shape"),
        (replace(free, others=kept.others), "limit|price"),
        (replace(free, others=(kept.others[0].solved(*np.zeros((2, 1), np.int64)),)), "sum 0: carries more"),
    ):
        with pytest.raises(CertificateError, match=check):
            verify(market.problem(), clearing)


def test_the_hub_names_a_region_that_certifies_a_false_part(monkeypatch):
    honest = RegionAgent._sum_flow_fine
    monkeypatch.setattr(RegionAgent, "_sum_flow_fine", lambda self, one: honest(self, one) - (self.index == 1) * 10**6)
    with pytest.raises(ProtocolError, match="region 1: its part in a public sum"):
        flat(ring_with_a_sum())


def test_grid_files_keep_the_sums():
    cut = ring_with_a_sum().cut()
    assert decode_interconnection(encode_interconnection(cut.interconnection), "").sums == cut.network.sums
    assert decode_region(encode_region(cut.regions[0]), "").network.sums == cut.network.sums


@pytest.mark.heavy
def test_chains_keep_a_sum_with_one_hub_and_in_a_tree():
    market = ring_with_a_sum()
    cost, _, watts = reference(market)
    assert cost > 1.01 * reference(ring())[0]
    one, many = flat_net(market), TreeNet(market, TREE)
    one.run(offer(one, market, 0))
    whole = many.run()
    assert [one.agreements()[0].objective_micro_per_h, whole.agreed.objective_micro_per_h] == pytest.approx(
        [cost, cost], abs=watts
    )
    check_paid(many, [whole])
    many.stopped, one.unrelayed = {"group 1.1"}, {0, 1}
    one.run(offer(one, market, 1))
    without = many.run()
    assert without.excluded == (0, 1)
    assert one.agreements()[1].objective_micro_per_h == pytest.approx(without.agreed.objective_micro_per_h, abs=watts)


@dataclass(frozen=True)
class Derated(Limits):
    """The kind that CONTRIBUTING.md describes: no line may carry more than half of its rating forwards."""

    line: np.ndarray
    shadow_price: np.ndarray
    violation_w: np.ndarray

    @classmethod
    def first(cls, _network):
        return cls(*np.zeros((3, 0), np.int64))

    @classmethod
    def search(cls, network, rules):
        def more(known, flow_w):
            new = np.setdiff1d(np.flatnonzero(flow_w > network.flow_max_w // 2 + rules.overload_w()), known.line)
            lines = np.append(known.line, new)
            return cls(lines, 0 * lines, 0 * lines) if new.size else None

        return more

    @property
    def terms(self):
        return Terms(np.arange(len(self)), self.line, np.full(len(self), 1 << 40))

    def bounds_w(self, network):
        return np.full(len(self), -UNLIMITED_W), network.flow_max_w[self.line] // 2

    def name(self, row, network):
        return "derated", f"derated {network.branch_ids[self.line[row]]}"

    def verified_gap(self, network, flow_w, _price, rules):
        if self.search(network, replace(rules, is_exact=False))(self, flow_w):
            raise CertificateError("limit", "derated", "a row is missing")
        return self.gap_of_rows(flow_w, self.bounds_w(network), str, rules)


def test_a_new_kind_needs_only_its_class(monkeypatch):
    market = ring()
    ignoring = alone(market)[1]
    monkeypatch.setattr(clearing_module, "KINDS", [*clearing_module.KINDS, Derated])
    (cost, found), (certified, clearing) = direct(market), alone(market)
    halved = market.network.with_flow_limits(market.network.flow_min_w, market.network.flow_max_w // 2)
    assert [cost, certified] == pytest.approx([reference(replace(market, network=halved))[0]] * 2, abs=300)
    assert "derated L0" in [one.name for one in found.limits]
    assert [one.name for one in limits_of(market.network, clearing)] == [one.name for one in found.limits]
    with pytest.raises(CertificateError, match="a row is missing"):
        verify(market.problem(), ignoring)
