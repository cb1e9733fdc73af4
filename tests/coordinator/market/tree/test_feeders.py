"""A region that hangs on one bus goes upward as one offer curve, and the tree still finds and proves the optimum."""

from dataclasses import replace
from random import Random

import numpy as np
import pytest

from coordinator.market import clearing as clearing_module
from coordinator.market.central import solve_central
from coordinator.market.certificate import verify
from coordinator.market.clearing import Problem
from coordinator.market.coupling.session import combined_clearing
from coordinator.market.errors import TreeMessageError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO, MarketRules, Offer, Step
from coordinator.market.tree import feeder
from coordinator.market.tree.session import TreeSession
from protos.gridaccord.v1 import tree_pb2
from tests.coordinator.market.test_kinds_of_limits import Derated, with_sums
from tests.coordinator.market.test_never_refused import direct, flat
from tests.coordinator.market.test_outages_and_losses import operated
from tests.coordinator.market.tree.test_optimum import checked, random_tree, steps_of
from tests.support.coupling import demand_bid, generator, interval, small_market
from tests.support.feeders import case33bw, feeder_market, sunny_lane
from topology.errors import GridError
from topology.units import UNLIMITED_W

KW = 1_000


class Overheard(TreeSession):
    """Keeps the messages of region F, and can change them."""

    change = staticmethod(lambda _sender, message: message)

    def send(self, kind, sender, receiver, data):
        if kind == "MemberSubmission" and data:
            data = self.change(sender, tree_pb2.MemberSubmission.FromString(data)).SerializeToString()
            vars(self).setdefault(f"from_{sender}", []).append(tree_pb2.MemberSubmission.FromString(data))
        return super().send(kind, sender, receiver, data)


def village(roofs_kw=(30, 30, 20), lane_kw=50, plant=100):
    """Return a ring of the regions A, B and C. Region F hangs on it, with a lane of roofs and a battery at 60."""
    lane = [(4 + k, 5 + k, 0.1) for k in range(len(roofs_kw))]
    offers = [generator(f"roof-{k}", 5 + k, (kw * KW, 0)) for k, kw in enumerate(roofs_kw)]
    offers += [generator("battery", 3, (15 * KW, 60)), generator("plant", 0, (900 * KW, plant))]
    lines = [(0, 1, 0.1), (1, 2, 0.1), (2, 0, 0.1), (2, 3, 0.1), (3, 4, 0.1), *lane]
    regions = "ABCFF" + "F" * len(roofs_kw)
    return small_market(lines, regions, offers, {1: 500 * KW, 3: 8 * KW}, limits_mw={4: lane_kw / KW})


def lmp(clearing):
    return clearing.price / (MICRO << PRICE_BITS)


@pytest.mark.slow
def test_the_messages_upward_hold_no_row_and_no_household():
    sent = []
    for roofs_kw in ((30, 30, 20), (9,) * 11):
        market = village(roofs_kw)
        session = Overheard(market.cut(), market.rules, 4)
        outcome = checked(session, steps_of(market))
        assert outcome.clearings[3].shadow_price[0] == 100 * MICRO << PRICE_BITS, "the lane is full"
        assert not outcome.public.flowgates
        assert not session.regions[3].lines_to_watch().size
        sent.append([{one.name: value for one, value in message.ListFields()} for message in session.from_F])
        for message in sent[-1]:
            assert {*message} == {"scope", "steps", "factors", "is_curve"}
            del message["scope"]
    assert sent[0] == sent[1], "the hub cannot tell 3 roofs from 11"
    (message,) = sent[0]
    steps = message["steps"]
    assert (steps.base_w, steps.width_w) == ([-8 * KW], [50 * KW, 15 * KW])
    assert (steps.price_micro_per_mwh, steps.bus) == ([0, 60 * MICRO], [0, 0])
    assert not any((steps.leaf, steps.salt_seed, steps.proof))
    assert message["factors"] == (1 << 40).to_bytes(8, "little")


def test_chains_before_version_3_get_rows_and_offers(monkeypatch):
    monkeypatch.setattr("coordinator.market.tree.feeder.is_feeder", lambda *_: False)
    market = replace(village(), rules=MarketRules(is_exact=False))
    session = Overheard(market.cut(), market.rules, 4)
    assert [one.branch for one in checked(session, steps_of(market)).public.flowgates] == ["L4"]
    assert not any(one.is_curve for one in session.from_F)
    session.change = lambda _sender, message: setattr(message, "is_curve", True) or message
    checked(session, steps_of(market), 1)


def test_a_region_with_two_connections_cannot_hide_its_offers_in_a_curve():
    market = village()
    session = Overheard(market.cut(), market.rules, 4)
    session.change = lambda _sender, message: setattr(message, "is_curve", True) or message
    with pytest.raises(TreeMessageError, match="only a region that hangs on one bus can send a curve"):
        session.couple(interval(), steps_of(market))


def test_a_feeder_makes_its_curve_exact_where_the_price_falls(monkeypatch):
    monkeypatch.setattr(feeder, "FIRST_SOLVES", 2)
    market = village(plant=77)
    batteries = [generator(f"battery {price}", 3, (KW, price)) for price in range(2, 200, 4)]
    market = replace(market, offers=(*market.offers, *batteries))
    session = Overheard(market.cut(), market.rules, 4)
    assert checked(session, steps_of(market)).rounds > 1
    assert len(session.from_F[-1].steps.width_w) < 15, "the steps far from the price stay merged"


@pytest.mark.slow
def test_a_feeder_whose_line_is_in_a_public_sum_sends_rows():
    on_tie, on_lane = (with_sums(village(), ({line: 1}, -30 * KW, UNLIMITED_W)) for line in ("L3", "L4"))
    for market, feeders in ((on_tie, ["F"]), (on_lane, [])):
        session = TreeSession(market.cut(), market.rules, 2)
        assert checked(session, steps_of(market)).public.sum_price.any()
        assert session.feeders == feeders


def test_a_new_kind_of_limit_needs_only_its_class(monkeypatch):
    class InFeeder(Derated):
        @classmethod
        def first(cls, network):
            return super().first(network) if "L4" in network.branch_ids else None

    market = village((0.001,), lane_kw=40)
    market = replace(market, offers=market.offers[1:], demand_w={"5": 30 * KW})
    monkeypatch.setattr(clearing_module, "KINDS", [*clearing_module.KINDS, InFeeder])
    outcome = TreeSession(market.cut(), market.rules, 4).couple(interval(), steps_of(market))
    assert outcome.certificates[3].shed_w == {"5": 10 * KW}
    assert outcome.agreement.objective_micro_per_h == round(solve_central(market.problem()).objective_micro_per_h)
    with pytest.raises(GridError, match=r"region C: .*only a region that hangs on one bus"):
        TreeSession(replace(market, region_of_bus=tuple("ABCCCC")).cut(), market.rules, 4)


def with_feeders(seed):
    """Return a ring with radial and meshed feeders of 1 kW to 100 MW, some of which cannot keep their limits."""
    random = Random(seed)
    scale_w = 10 ** random.randint(3, 8)
    lines, regions, limits, shifts, demand_w = [(0, 1, 0.1), (1, 2, 0.1), (2, 0, 0.2)], "ABC", {}, {}, {1: 6 * scale_w}
    offers = [
        generator(f"plant {k}", k, (random.randint(2, 9) * scale_w, random.choice([0, 20, 45]))) for k in range(3)
    ]

    def power_w():
        return random.randint(1, scale_w)

    for name in "FGHI"[: random.randint(1, 4)]:
        first, size, above = len(regions), random.randint(2, 9), random.randrange(3)
        own = [random.sample([above, first], 2) for _ in range(random.choice([1, 1, 2]))]
        own += [(first + random.randrange(bus), first + bus) for bus in range(1, size)]
        own += [random.sample(range(first, first + size), 2) for _ in range(random.choice([0, 0, 2]))]
        for ends in own:
            if random.random() < 0.5:
                limits[len(lines)] = (power_w() + power_w() // 2) / 1e6
            if random.random() < 0.1:
                shifts[len(lines)] = power_w() / 1e7
            lines.append((*ends, random.uniform(0.05, 0.3)))
        regions += name * size
        for bus in range(first, first + size):
            demand_w[bus] = power_w() // 3
            offers += random.sample(
                [
                    generator(f"roof {bus}", bus, (power_w(), 0)),
                    generator(f"fixed {bus}", bus, fixed_w=power_w() // 3),
                    Offer(f"battery {bus}", str(bus), 0, (Step(power_w(), random.randint(0, 90 * MICRO)),)),
                    demand_bid(f"car {bus}", bus, power_w(), random.randint(10, 300)),
                ],
                2,
            )
    return small_market(lines, regions, offers, demand_w, limits_mw=limits, shifts_deg=shifts)


def check_feeders(seed):
    market = with_feeders(seed)
    cut, directly = market.cut(), direct(market)[1]
    session = TreeSession(cut, market.rules, random_tree(Random(seed), [*cut.interconnection.region_names]))
    assert session.feeders == [*cut.interconnection.region_names[3:]]
    for number in range(2):
        outcome = checked(session, steps_of(market), number)
        if directly.is_unique:
            assert lmp(combined_clearing(cut, outcome, steps_of(market))[1]) == pytest.approx(directly.lmp, abs=1e-3)
    return outcome.rounds


def check_losses(seed):
    market = with_feeders(seed)
    market = operated(market, losses=True, resistance_pu=1e6 / market.demand_w["1"])
    cut, steps = market.cut(), steps_of(market)
    outcome = TreeSession(cut, market.rules, 3).couple(interval(), steps)
    table, clearing = combined_clearing(cut, outcome, steps)
    problem = Problem(cut.network, table, market.rules, clearing.losses)
    objective = verify(problem, clearing).objective_micro_per_h
    dearest = np.abs(np.append(clearing.price, clearing.shadow_price)).max() / (MICRO << PRICE_BITS)
    watts = dearest * (len(outcome.congested) + len(steps) + 1)
    assert objective == pytest.approx(solve_central(problem).objective_micro_per_h, rel=1e-8, abs=1 + watts)
    return outcome.rounds


@pytest.mark.heavy(keep=["0"])
@pytest.mark.parametrize("seed", range(2))
def test_random_feeders_give_the_central_optimum(seed):
    check_feeders(seed)


@pytest.mark.slow
def test_the_losses_of_a_feeder_and_of_its_tie_line_stay_in_its_curve():
    market = operated(village(lane_kw=500), losses=True, resistance_pu=10.0)
    session = Overheard(market.cut(), market.rules, 4)
    outcome, (cost, clearing) = session.couple(interval(), steps_of(market)), flat(market)
    assert not any(one.loss_rows for one in session.from_F)
    assert outcome.agreement.objective_micro_per_h == pytest.approx(cost, rel=1e-5)
    assert lmp(outcome.clearings[3]) == pytest.approx(lmp(clearing)[3:], abs=0.01)
    assert lmp(clearing)[3] < lmp(clearing)[2] - 1


@pytest.mark.heavy(keep=["8"])
@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(2, 22))
def test_many_random_feeders(seed):
    check_feeders(seed)
    check_losses(seed)


def with_voltages(market):
    """Return the tree's outcome and its whole clearing, which the certificate of one network has accepted."""
    cut, steps = market.cut(), steps_of(market)
    session = Overheard(cut, market.rules, 2)
    outcome = session.couple(interval(), steps)
    table, clearing = combined_clearing(cut, outcome, steps)
    assert verify(Problem(cut.network, table, market.rules), clearing).objective == outcome.agreement.objective
    assert not outcome.public.flowgates or market.network.resistance is not None
    return outcome, clearing


@pytest.mark.parametrize(
    ("losses", "cost", "prices"), [(False, 12.2488, [100, 77.80, 43.27, 0]), (True, 12.5136, [100, 76.28, 41.34, 0])]
)
def test_voltage_limits_stay_in_the_curve_and_give_the_ac_optimum(losses, cost, prices):
    """The values come from an AC optimal power flow. The first cable is the tie-line, and the rows count its flow."""
    outcome, clearing = with_voltages(feeder_market(sunny_lane(losses=losses)))
    assert outcome.agreement.objective.per_h == pytest.approx(cost, abs=0.01)
    assert lmp(clearing) == pytest.approx(prices, abs=0.5)
    assert clearing.voltages.voltage_pu(4)[3] == pytest.approx(1.05, abs=1e-4)
    assert losses or outcome.rounds == 1, "the feeder has made its passes before it sent the curve"


@pytest.mark.heavy(keep=["0.4-0.2-False"])
@pytest.mark.parametrize(
    ("load", "sun", "meshed"), [(0.4, 1, False), (0.4, 1, True), (1, 0.1, False), (0.4, 0.2, False)]
)
def test_a_feeder_with_voltage_limits_costs_what_it_costs_with_one_hub(load, sun, meshed):
    market = feeder_market(case33bw(load, sun, meshed=meshed))
    assert with_voltages(market)[0].agreement.objective_micro_per_h == pytest.approx(flat(market)[0], rel=1e-5)


def check_voltages(seed):
    """Vary the sun, the load and the prices. With little demand above it, the feeder's curve sets the price."""
    random = Random(seed)
    if seed % 2:
        grid = case33bw(random.uniform(0.2, 1.1), random.choice([0.05, 0.5, 1]), meshed=random.random() < 0.3)
    else:
        grid = sunny_lane(random.uniform(0.97, 1.045), random.choice([0.05, 0.18]), random.uniform(0.01, 0.08))
    head, *others = grid.buses
    head = replace(head, demand_mw=head.demand_mw * random.choice([1, 0.1]))
    market = feeder_market(replace(grid, buses=(head, *others), losses=random.random() < 0.3))
    prices = random.choice([[0], [0, 0, 30, 120], range(-5, 110)])
    offers = [generator(one.id, one.bus, (one.steps[0].width_w, random.choice(prices))) for one in market.offers[1:]]
    market = replace(market, offers=(market.offers[0], *offers))
    outcome, cost = with_voltages(market)[0], flat(market)[0]
    # Losses are exact only within 1.5 %, and voltages within 0.0001 pu.
    allowed = 100 * sum(market.demand_w.values()) * 1e-3
    assert outcome.agreement.objective_micro_per_h == pytest.approx(cost, rel=1e-3, abs=allowed), seed
    return outcome.rounds


@pytest.mark.heavy(keep=["0"])
@pytest.mark.parametrize("seed", range(3))
def test_many_rivals_in_a_feeder_with_voltage_limits_have_the_prices_of_one_hub(seed):
    """The roofs ask about as much as the grid above, so their marginal losses decide. The curve hides all rows."""
    random = Random(seed)
    market = feeder_market(replace(case33bw(0.4, 0.5, meshed=seed == 2), losses=True))
    roofs = [generator(one.id, one.bus, (one.steps[0].width_w, random.randint(97, 101))) for one in market.offers[1:]]
    market = replace(market, offers=(market.offers[0], *roofs))
    outcome, clearing = with_voltages(market)
    cost, with_one_hub = flat(market)
    assert outcome.agreement.objective_micro_per_h == pytest.approx(cost, rel=2e-5)
    assert lmp(clearing) == pytest.approx(lmp(with_one_hub), abs=0.01)
    assert outcome.rounds <= 8


@pytest.mark.heavy
def test_random_feeders_with_voltage_limits():
    for seed in range(8):
        check_voltages(seed)
