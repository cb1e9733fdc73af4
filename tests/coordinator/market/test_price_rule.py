"""A public rule selects one of several optimal prices, and the check rejects all others."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from itertools import permutations
from typing import Any

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from coordinator.market.certificate import price_tolerance
from coordinator.market.component_balance import ComponentBalance
from coordinator.market.coupling import proof_before_v7
from coordinator.market.coupling.price_rule import check_price_rule
from coordinator.market.coupling.round_problem import ExactProblem
from coordinator.market.coupling.wire import HUB
from coordinator.market.errors import CertificateError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.flowgate_prices import solve_flowgates
from coordinator.market.flowgate_program import FlowgateProgram, Optimum
from coordinator.market.last_mw import EASING
from coordinator.market.offers import MICRO, MarketRules, Offer
from coordinator.market.prices_before_v7 import displacements_w
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.support.coupling import MW, MessageByMessage, couple, generator, open_session, small_market
from tests.support.random_grids import Market, Recipe, integers, make_market, recipes

ONE = 1 << PRICE_BITS
"""A micro-unit per MWh in committed prices."""


def boundary_market(regions: str = "AABB", offers: tuple[Offer, ...] = ()) -> Market:
    """Demand ends exactly between the step at 20 and the step at 30, so that any price between them is optimal."""
    lines = [(0, 1, 0.1), (1, 2, 0.1), (2, 3, 0.1)]
    limits = {0: 200.0, 1: 200.0, 2: 200.0}
    return small_market(lines, regions, offers or STEPS, {3: 50 * MW}, limits_mw=limits)


STEPS = (generator("g", 0, (50 * MW, 20), (50 * MW, 30)),)
EQUAL = tuple(generator(f"g{bus}{n}", bus, (10 * MW, 20)) for bus in range(4) for n in range(2))
"""Eight equal offers, of which five are needed."""
TIED = (generator("a", 0, (50 * MW, 20)), generator("b", 1, (25 * MW, 30)), generator("c", 2, (25 * MW, 30)))


def drawing(market: Market) -> Market:
    """Return the market under the rule of chains before version 6."""
    return replace(market, rules=MarketRules(draws_prices=True))


def of_version_6(market: Market) -> Market:
    return replace(market, rules=MarketRules(ignores_rounding=False))


def prices(market: Market, number: int, seed: int = 0) -> list[int]:
    found: list[int] = couple(open_session(market, seed), market, number).clearing.price.tolist()
    return found


@pytest.mark.heavy(keep=["1-tied"])
@pytest.mark.parametrize("offers", [EQUAL[:5], TIED], ids=["equal", "tied"])
@pytest.mark.parametrize("number", range(3))
def test_prices_do_not_depend_on_the_order_of_offers(offers: tuple[Offer, ...], number: int) -> None:
    expected = prices(boundary_market(offers=offers), number)
    for order in list(permutations(offers))[1::7]:
        assert prices(boundary_market(offers=order), number) == expected


@pytest.mark.slow
def test_prices_do_not_depend_on_pseudonyms_and_salts() -> None:
    for number in range(4):
        expected = prices(boundary_market(), number)
        for seed in (1, 2, 3):
            assert prices(boundary_market(), number, seed) == pytest.approx(expected, abs=ONE // 16)


@pytest.mark.slow
@pytest.mark.parametrize("number", range(4))
def test_prices_do_not_depend_on_where_the_regions_are_cut(number: int) -> None:
    expected = prices(boundary_market("AAAA"), number)
    for regions in ("AABB", "ABBB", "ABCD", "ABAB"):
        assert prices(boundary_market(regions), number) == pytest.approx(expected, abs=ONE // 16)


@pytest.mark.slow
def test_the_old_rule_selects_both_ends_over_many_intervals() -> None:
    assert {prices(drawing(boundary_market()), number)[0] // ONE // MICRO for number in range(16)} == {20, 30}


@pytest.mark.slow
def test_prices_do_not_depend_on_what_was_published() -> None:
    """A warm interval publishes fewer steps. It must still select the same optimal price as a cold interval."""
    session, market = open_session(boundary_market()), boundary_market()
    warm = [couple(session, market, number).clearing.price.tolist() for number in range(8)]
    assert warm == [prices(market, number) for number in range(8)]


def single_component(columns: int) -> ComponentBalance:
    nothing = np.zeros(0, dtype=np.int64)
    return ComponentBalance.of(1, np.zeros(columns, dtype=np.int64), nothing, nothing)


def degenerate_program(random: np.random.Generator) -> FlowgateProgram:
    """Equal offers, and two flowgates whose limits equal the flows of the cheapest dispatch to the watt."""
    columns = 24
    factors = np.round(random.uniform(-1.0, 1.0, (2, columns)), 3)
    width = np.full(columns, 10.0 * MW)
    price = np.repeat([20.0, 30.0, 40.0], 8) * MICRO
    cheapest = np.where(price < 25 * MICRO, width, 0.0)
    flow = factors @ cheapest
    return FlowgateProgram(
        price_micro_per_mwh=price,
        lower_w=np.zeros(columns),
        upper_w=width,
        balance=single_component(columns),
        factors=factors,
        base_w=np.array([-80.0 * MW]),
        gate_base_w=np.zeros(2),
        gate_min_w=-np.abs(flow),
        gate_max_w=np.abs(flow),
        row_names=["balance/0", "0/a", "0/b"],
        line_violation_micro_per_mwh=100_000 * MICRO,
        unpublished_more_w=np.zeros(1, dtype=np.int64),
        unpublished_less_w=np.zeros(1, dtype=np.int64),
    )


def permuted(program: FlowgateProgram, order: np.ndarray) -> FlowgateProgram:
    return replace(
        program,
        price_micro_per_mwh=program.price_micro_per_mwh[order],
        lower_w=program.lower_w[order],
        upper_w=program.upper_w[order],
        factors=program.factors[:, order],
    )


@pytest.mark.parametrize("rules", [MarketRules(draws_prices=True), MarketRules()], ids=["drawn", "last MW"])
@pytest.mark.parametrize("seed", range(10))
def test_duals_do_not_depend_on_where_the_solver_starts(seed: int, rules: MarketRules) -> None:
    random = np.random.default_rng(seed)
    program = replace(degenerate_program(random), rules=rules, seed=b"seed")
    first: Optimum = solve_flowgates(program)
    for _ in range(4):
        other = solve_flowgates(permuted(program, random.permutation(24)))
        assert other.energy_price == pytest.approx(first.energy_price, abs=1 / 16)
        assert other.shadow_price == pytest.approx(first.shadow_price, abs=1 / 16)


def test_displacements_are_public_and_small_and_widen_limits() -> None:
    """Balances move either way. Limits move outwards and further, so that the grid behind them can balance."""
    names = [f"row {number}" for number in range(400)]
    amounts = displacements_w(b"seed", names, 200).tolist()
    balances, limits = amounts[:200], amounts[200:]
    assert all(16 <= abs(amount) <= 63 for amount in balances)
    assert {amount > 0 for amount in balances} == {True, False}
    assert all(63 < amount <= 111 for amount in limits)
    assert amounts == displacements_w(b"seed", names, 200).tolist()
    assert amounts != displacements_w(b"other", names, 200).tolist()


class Announced:
    """The public problem and the hub's result in the last round of an interval."""

    def __init__(self, market: Market, number: int = 0) -> None:
        theatre = MessageByMessage(market)
        assert theatre.play(number)
        assert theatre.problem
        self.problem: ExactProblem = theatre.problem
        last = max(turn for kind, _, turn in theatre.sent if kind == "CouplingResult")
        self.result = pb.CouplingResult.FromString(theatre.sent["CouplingResult", HUB, last]).intervals[0]

    def with_change(self, change: Callable[[Any], object]) -> pb.IntervalResult:
        result = pb.IntervalResult()
        result.CopyFrom(self.result)
        change(result)
        return result

    def assert_rejects(self, change: Callable[[Any], object]) -> None:
        with pytest.raises(CertificateError, match="price rule"):
            check_price_rule(self.problem, self.with_change(change))


def energy_higher(by: int) -> Callable[[Any], None]:
    return lambda result: result.energy_price.__setitem__(0, result.energy_price[0] + by)


def energy(price: float) -> Callable[[Any], None]:
    return lambda result: result.energy_price.__setitem__(0, round(price * MICRO * ONE))


@pytest.mark.parametrize("number", range(4))
@pytest.mark.parametrize("market", [boundary_market(), drawing(boundary_market())], ids=["last MW", "drawn"])
def test_another_optimal_price_is_rejected(market: Market, number: int) -> None:
    announced = Announced(market, number)
    check_price_rule(announced.problem, announced.result)
    chosen = announced.result.energy_price[0] / ONE / MICRO
    for price in (20.0, 20.001, 25.0, 29.999, 30.0):
        if abs(price - chosen) > 1e-6:
            announced.assert_rejects(energy(price))
    announced.assert_rejects(energy(chosen + 1e-6))
    announced.assert_rejects(energy(chosen - 1e-6))


@pytest.mark.parametrize("change_w", [-4, 0])
def test_no_witness_proves_the_price_of_the_next_mw(change_w: int) -> None:
    """Four full steps that each give way by the tolerance would together cover the easing."""
    steps = [(10 * MW, 17), (10 * MW, 18), (10 * MW, 19), (20 * MW, 20), (50 * MW, 30)]
    announced = Announced(of_version_6(boundary_market(offers=(generator("g", 0, *steps),))))

    def claim_30(result: Any) -> None:
        energy(30)(result)
        result.acceptances[0].moved[:] = range(4)
        result.acceptances[0].witness_fine[:] = [(width_w + change_w) << 10 for width_w, _ in steps[:4]]

    announced.assert_rejects(claim_30)


def test_demand_cannot_rise_while_an_offer_can_go_down() -> None:
    def claim_30(result: Any) -> None:
        energy(30)(result)
        result.balance_sign[0] = 1
        result.acceptances[0].moved[:] = [1]
        result.acceptances[0].witness_fine[:] = [16 << 10]

    Announced(of_version_6(boundary_market())).assert_rejects(claim_30)


def congested_market() -> Market:
    return small_market(
        [(0, 1, 0.1), (1, 2, 0.1), (0, 2, 0.1)],
        "AAB",
        [
            generator("cheap", 0, (200 * MW, 20)),
            generator("mid", 1, (200 * MW, 33)),
            generator("dear", 2, (200 * MW, 50)),
        ],
        {1: 60 * MW, 2: 80 * MW},
        limits_mw={0: 20.0, 2: 40.0},
    )


def test_a_congested_market_has_provably_one_price() -> None:
    announced = Announced(congested_market())
    assert announced.result.priced_flowgate
    assert check_price_rule(announced.problem, announced.result)


RESULTS: dict[str, Callable[[Any], object]] = {
    "a shadow price": lambda r: r.shadow_price.__setitem__(0, r.shadow_price[0] + ONE),
    "the sign of a shadow price": lambda r: r.shadow_price.__setitem__(0, -r.shadow_price[0]),
    "a shadow price left out": lambda r: (r.priced_flowgate.pop(0), r.shadow_price.pop(0)),
    "a shadow price beyond the violation price": lambda r: r.shadow_price.__setitem__(0, -(10**11 + 1) * ONE),
    "the energy price": energy_higher(ONE),
}


@pytest.mark.parametrize("name", RESULTS)
def test_other_duals_are_rejected(name: str) -> None:
    Announced(congested_market()).assert_rejects(RESULTS[name])


def move_witness(change_fine: int) -> Callable[[Any], None]:
    def change(result: Any) -> None:
        acceptance = next(a for a in result.acceptances if a.moved)
        acceptance.witness_fine[0] += change_fine

    return change


def test_a_witness_within_its_tolerance_is_accepted() -> None:
    announced = Announced(of_version_6(congested_market()))
    check_price_rule(announced.problem, announced.with_change(move_witness(1 << 10)))


@pytest.mark.parametrize("change_w", [-30 * MW, -100, -10, 10, 100, 10**12])
def test_a_changed_witness_is_rejected(change_w: int) -> None:
    Announced(of_version_6(congested_market())).assert_rejects(move_witness(change_w << 10))


def test_the_dispatch_itself_is_rejected_as_witness() -> None:
    def undo(result: Any) -> None:
        for acceptance in result.acceptances:
            acceptance.ClearField("moved")
            acceptance.ClearField("witness_fine")

    Announced(of_version_6(congested_market())).assert_rejects(undo)


def test_the_witness_of_another_interval_is_rejected() -> None:
    """Under the old rule, every interval has other displacements, so a proof is valid for one interval only."""
    first, second = (Announced(drawing(congested_market()), number) for number in range(2))
    with pytest.raises(CertificateError, match="price rule"):
        check_price_rule(first.problem, second.result)


def test_another_displacement_of_a_binding_row_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    announced = Announced(of_version_6(congested_market()))
    binding = [0, *(1 + gate for gate in announced.result.priced_flowgate)]
    due_w = proof_before_v7._displacement_w(announced.problem)
    for row in binding:
        displaced = due_w.copy()
        displaced[row] += 40 if displaced[row] > 0 else -40
        monkeypatch.setattr(proof_before_v7, "_displacement_w", lambda _problem, displaced=displaced: displaced)
        with pytest.raises(CertificateError, match="price rule"):
            check_price_rule(announced.problem, announced.result)


@pytest.mark.heavy
@given(recipes(gentle=True, most_buses=10), st.integers(1, 2**20))
@settings(max_examples=25)
def test_a_unique_energy_price_is_the_only_one_accepted(recipe: Recipe, size: int) -> None:
    announced = Announced(make_market(replace(recipe, islands=1)))
    if not check_price_rule(announced.problem, announced.result):
        return
    stated = price_tolerance(integers(announced.result.energy_price), integers(announced.result.shadow_price))
    beyond = size * ONE + 2 * stated
    for change in (beyond, -beyond):
        announced.assert_rejects(energy_higher(change))


@pytest.mark.parametrize("number", range(4))
@pytest.mark.parametrize("draws", [False, True])
def test_linked_components_with_room_of_their_own_cannot_omit_the_displacement(draws: bool, number: int) -> None:
    offers = (*STEPS, generator("h", 2, (50 * MW, 20), (50 * MW, 30)))
    lines, demand_w = [(0, 1, 0.1), (2, 3, 0.1)], {1: 40 * MW, 3: 60 * MW}
    market = small_market(lines, "AABB", offers, demand_w, links=[(1, 2, -50.0, 50.0)])
    announced = Announced(drawing(market) if draws else market, number)
    check_price_rule(announced.problem, announced.result)

    def choose_a_price(result: Any) -> None:
        result.balance_sign[:], result.energy_price[:] = [0, 0], [25 * MICRO * ONE] * 2
        result.link_witness_fine[0] = result.link_w[0] << 10
        for acceptance in result.acceptances:
            acceptance.ClearField("moved")
            acceptance.ClearField("witness_fine")

    announced.assert_rejects(choose_a_price)


@pytest.mark.parametrize(
    "moves", [[], [{}], [{1: EASING}], [{1: -EASING}], [{0: -EASING}], [{0: -2 * EASING, 1: EASING}]]
)
def test_no_moves_prove_the_price_of_the_next_mw(moves):
    def claim_30(result):
        energy(30)(result)
        del result.moves[:]
        result.moves.extend(pb.Moves(column=move, move_fine=[size << 10 for size in move.values()]) for move in moves)

    Announced(boundary_market()).assert_rejects(claim_30)


@pytest.mark.parametrize("easing", [0, 1])
def test_the_moves_of_each_easing_are_checked_within_their_tolerance(easing):
    announced = Announced(congested_market())

    def moved_by(size):
        def change(result):
            result.moves[easing].move_fine[0] += size << 10

        return change

    assert check_price_rule(announced.problem, announced.with_change(moved_by(1)))
    for size in (-10, 10, 10**12):
        announced.assert_rejects(moved_by(size))
