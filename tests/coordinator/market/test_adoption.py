"""Several nodes run the hub: one announces, the others check and adopt, and all keep the same state."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any

import numpy as np
import pytest
from hypothesis import given, settings

from coordinator.market import angle_program, central, flowgate_prices
from coordinator.market.central_solution import rounded_clearing
from coordinator.market.certificate import verify
from coordinator.market.coupling.hub import Decision, Hub
from coordinator.market.coupling.session import CouplingSession
from coordinator.market.errors import CertificateError, FixedPointRangeError, ProtocolError, SolverError
from coordinator.market.offers import MarketRules
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.coordinator.market.test_protocol import market, two_islands
from tests.support.coupling import MW, STANDARD_WINDOW, MessageByMessage, couple, generator, interval, small_market
from tests.support.families import in_batches
from tests.support.random_grids import Market, Recipe, make_market, recipes

ERRORS = (ProtocolError, CertificateError)


class HubPair(Hub):
    """Two hubs that take turns in announcing. After every step, both must continue in the same way."""

    def __init__(self, session: CouplingSession) -> None:
        self._pair = [Hub(session.public, session.rules), Hub(session.public, session.rules)]
        self._turn = 0

    def _roles(self) -> tuple[Hub, Hub]:
        return self._pair[self._turn], self._pair[1 - self._turn]

    @property
    def gates(self) -> Any:  # type: ignore[override]
        return self._pair[0].gates

    def start(self, *arguments: Any, **options: Any) -> None:
        for hub in self._pair:
            hub.start(*arguments, **options)

    def clear(self, submissions: Sequence[bytes]) -> bytes:
        leader, follower = self._roles()
        replica = follower.copy()
        result = leader.clear(submissions)
        assert replica.clear(submissions) == result
        follower.adopt(submissions, result)
        return result

    def boundary_state(self, injections: Sequence[bytes]) -> bytes:
        leader, follower = self._roles()
        state = leader.boundary_state(injections)
        follower.adopt_state(injections, state)
        return state

    def tally(self, votes: Sequence[bytes]) -> Decision:
        leader, follower = self._roles()
        decision = leader.tally(votes)
        assert follower.tally(votes) == decision
        self._turn = 1 - self._turn
        return decision

    def public_outcome(self) -> Any:
        return self._pair[0].public_outcome()


def couple_twice(wanted: Market, intervals: int) -> None:
    session = CouplingSession(wanted.cut(), wanted.rules)
    session.hub = HubPair(session)
    for number in range(intervals):
        try:
            couple(session, wanted.next_interval(number) if number else wanted, number)
        except SolverError, FixedPointRangeError:
            return
        except CertificateError as error:
            assert "minimum flows of controllable links" in str(error)
            return


@pytest.mark.heavy
@in_batches(6)
@given(recipes())
@settings(max_examples=60)
def test_an_adopting_hub_decides_like_the_announcing_one(recipe: Recipe) -> None:
    couple_twice(make_market(recipe), 3)


@pytest.mark.slow
@pytest.mark.parametrize("wanted", [market, two_islands])
def test_small_markets_with_objections_links_and_islands(wanted: Callable[[], Market]) -> None:
    couple_twice(wanted(), 2)


class Stage:
    """A market up to the last round of an interval: all messages sent, and a hub that is ready to adopt that round."""

    def __init__(self, wanted: Market) -> None:
        self.theatre = MessageByMessage(wanted)
        assert self.theatre.play()
        self.sent = self.theatre.sent
        self.last = max(number for kind, _, number in self.sent if kind == "Vote")
        self.hub = Hub(self.theatre.public, wanted.rules)
        self.hub.start(interval(), self.all("OfferCommitment", 1))
        for number in range(1, self.last):
            self.follow(number)

    def all(self, kind: str, number: int) -> list[bytes]:
        return [self.sent[kind, region.index, number] for region in self.theatre.regions]

    def follow(self, number: int) -> Decision:
        self.hub.adopt(self.all("Submission", number), self.sent["CouplingResult", -1, number])
        self.hub.adopt_state(self.all("BoundaryInjection", number), self.sent["BoundaryState", -1, number])
        decision = self.hub.tally(self.all("Vote", number))
        assert decision.opening == self.sent["RoundOpening", -1, number]
        return decision


def changes_of_every_field(message: Any) -> Iterator[tuple[str, Callable[[Any], None]]]:
    """Change every field of a message in turn: one entry more, one less, and every entry changed."""
    for field in message.DESCRIPTOR.fields:
        name = field.name
        value = getattr(message, name)
        if name in ("acceptances", "moves"):
            yield f"{name}: one less", _shorten(name)
            yield f"{name}: one more", lambda m, name=name: getattr(m, name).add()
            for place, part in enumerate(value):
                for label, change in changes_of_every_field(part):
                    yield f"{name} {place}: {label}", _within(name, place, change)
        elif name in ("shares", "dispatch_prices"):
            for label, change in changes_of_every_field(value):
                yield f"{name}: {label}", lambda m, name=name, change=change: change(getattr(m, name))
        elif name == "responders":
            yield "responders: one more", lambda m: m.responders.add()
        elif name == "interval":
            yield "interval", lambda m: m.interval.CopyFrom(interval(7))
        elif isinstance(value, bytes):
            for bit in range(8 * len(value)):
                yield f"{name} bit {bit}", _assign(name, _flipped(value, bit))
            yield f"{name} longer", _assign(name, value + b"\0")
        elif isinstance(value, int):
            yield name, _assign(name, value + 1)
        else:
            yield f"{name}: one more", _extend(name)
            if value:
                yield f"{name}: one less", _shorten(name)
            for place in range(len(value)):
                yield f"{name}[{place}]", _shift(name, place)


def _shorten(name: str) -> Callable[[Any], None]:
    return lambda message: getattr(message, name).pop()


def _within(name: str, place: int, change: Callable[[Any], None]) -> Callable[[Any], None]:
    return lambda message: change(getattr(message, name)[place])


def _assign(name: str, value: object) -> Callable[[Any], None]:
    return lambda message: setattr(message, name, value)


def _extend(name: str) -> Callable[[Any], None]:
    return lambda message: getattr(message, name).append(1)


def _shift(name: str, place: int) -> Callable[[Any], None]:
    step = {"balance_sign": -1, "partial": 1, "moved": 1, "priced_flowgate": 1, "violated_flowgate": 1}.get(
        name, 1 << 30
    )

    def change(message: Any) -> None:
        getattr(message, name)[place] += step

    return change


def _flipped(data: bytes, bit: int) -> bytes:
    changed = bytearray(data)
    changed[bit // 8] ^= 1 << bit % 8
    return bytes(changed)


def violated_market() -> Market:
    """A load behind a line that a phase shifter overloads in every dispatch, so that a violation is announced."""
    offers = [generator("g", 0, (50 * MW, 20)), generator("h", 2, (50 * MW, 30))]
    lines = [(0, 1, 0.1), (0, 1, 0.1), (1, 2, 0.1)]
    limits = {0: 20.0, 1: 20.0, 2: 5.0}
    return small_market(lines, "ABB", offers, {1: 10 * MW}, shifts_deg={0: 10.0}, limits_mw=limits)


@pytest.mark.slow
@pytest.mark.parametrize("wanted", [market, two_islands, violated_market])
def test_a_result_with_any_changed_field_is_rejected_and_the_true_one_is_adopted(
    wanted: Callable[[], Market],
) -> None:
    stage = Stage(wanted())
    submissions, genuine = stage.all("Submission", stage.last), stage.sent["CouplingResult", -1, stage.last]
    tried = 0
    for label, change in changes_of_every_field(pb.CouplingResult.FromString(genuine).intervals[0]):
        message = pb.CouplingResult.FromString(genuine)
        change(message.intervals[0])
        try:
            stage.hub.adopt(submissions, message.SerializeToString(deterministic=True))
        except ERRORS as error:
            assert str(error)
        else:
            pytest.fail(f"a change was adopted: {label}")
        tried += 1
    assert tried > 30
    assert stage.follow(stage.last).agreement


@pytest.mark.parametrize("wanted", [market, two_islands, violated_market])
def test_a_boundary_state_with_any_changed_number_is_rejected(wanted: Callable[[], Market]) -> None:
    stage = Stage(wanted())
    injections, genuine = stage.all("BoundaryInjection", stage.last), stage.sent["BoundaryState", -1, stage.last]
    stage.hub.adopt(stage.all("Submission", stage.last), stage.sent["CouplingResult", -1, stage.last])
    for label, change in changes_of_every_field(pb.BoundaryState.FromString(genuine).intervals[0]):
        message = pb.BoundaryState.FromString(genuine)
        change(message.intervals[0])
        try:
            stage.hub.adopt_state(injections, message.SerializeToString(deterministic=True))
        except ERRORS as error:
            assert str(error)
        else:
            pytest.fail(f"a change was adopted: {label}")
    stage.hub.adopt_state(injections, genuine)
    assert stage.hub.tally(stage.all("Vote", stage.last)).agreement


def test_announced_integers_replace_own_ones_that_differ_by_rounding() -> None:
    stage = Stage(market())
    stage.hub.adopt(stage.all("Submission", stage.last), stage.sent["CouplingResult", -1, stage.last])
    message = pb.BoundaryState.FromString(stage.sent["BoundaryState", -1, stage.last])
    message.intervals[0].angle[1] += 2
    message.intervals[0].price_difference[1] -= 2
    injections = stage.all("BoundaryInjection", stage.last)
    stage.hub.adopt_state(injections, message.SerializeToString(deterministic=True))
    votes = [region.vote(message.SerializeToString(deterministic=True)) for region in stage.theatre.regions]
    assert stage.hub.tally(votes).agreement
    assert stage.hub.public_outcome().boundary_angle.tolist() == list(message.intervals[0].angle)


@pytest.mark.parametrize("kind", ["CouplingResult", "BoundaryState"])
@pytest.mark.parametrize("data", [b"", b"\xff", bytes(range(64))], ids=["empty", "byte", "ramp"])
def test_invalid_bytes_raise_an_error_that_names_the_hub(kind: str, data: bytes) -> None:
    stage = Stage(market())
    submissions = stage.all("Submission", stage.last)
    with pytest.raises(ProtocolError, match="hub"):
        if kind == "CouplingResult":
            stage.hub.adopt(submissions, data)
        else:
            stage.hub.adopt(submissions, stage.sent["CouplingResult", -1, stage.last])
            stage.hub.adopt_state(stage.all("BoundaryInjection", stage.last), data)


def test_an_imbalance_that_published_steps_could_remove_is_rejected() -> None:
    """Accept no step and announce the imbalance that follows. The sums are consistent, but the round is wasted."""
    wanted = market()
    theatre = MessageByMessage(wanted)
    commitments = [
        region.commit(interval(), table, STANDARD_WINDOW)
        for region, table in zip(theatre.regions, theatre.tables, strict=True)
    ]
    hub = Hub(theatre.public, wanted.rules)
    hub.start(interval(), commitments)
    submissions = [region.submit() for region in theatre.regions]
    leader = hub.copy()
    message = pb.CouplingResult.FromString(leader.clear(submissions))
    result = message.intervals[0]
    for part in result.acceptances:
        part.CopyFrom(pb.RegionAcceptance(full=bytes(len(part.full))))
    result.link_w[:] = [0] * len(result.link_w)
    result.imbalance_w[:] = leader._problem.exact.base_w.tolist()
    assert any(result.imbalance_w)
    with pytest.raises(CertificateError):
        hub.adopt(submissions, message.SerializeToString(deterministic=True))
    result.energy_price[:] = [10 * wanted.rules.line_violation_micro_per_mwh << 20]
    with pytest.raises(CertificateError):
        hub.adopt(submissions, message.SerializeToString(deterministic=True))


def test_votes_before_a_boundary_state_are_rejected() -> None:
    stage = Stage(market())
    stage.hub.adopt(stage.all("Submission", stage.last), stage.sent["CouplingResult", -1, stage.last])
    with pytest.raises(ProtocolError, match="boundary state"):
        stage.hub.tally(stage.all("Vote", stage.last))


@pytest.mark.parametrize(("surplus_w", "allows_leftovers"), [(3, False), (49, True)])
def test_a_leftover_is_refused_without_its_rule_or_beyond_its_size(
    surplus_w: int, allows_leftovers: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    rules = MarketRules(allows_leftovers=allows_leftovers)
    offers = [generator("coal", 0, (200 * MW, 20))]
    fixed = small_market([], "ab", offers, {1: 100 * MW - surplus_w}, links=[(0, 1, 100, 100)], rules=rules)
    monkeypatch.setattr(flowgate_prices, "least_leftover_w", lambda *_: np.array([0.0, surplus_w]))
    session = CouplingSession(fixed.cut(), rules)
    session.hub = HubPair(session)
    with pytest.raises(CertificateError, match=f"its imbalance is {surplus_w} W, not 0 W"):
        couple(session, fixed)
    problem = fixed.problem()
    monkeypatch.setattr(angle_program, "least_leftover_w", lambda *_: np.array([0.0, surplus_w]))
    with pytest.raises(CertificateError, match=f"injections sum to {surplus_w} W, not 0"):
        verify(problem, rounded_clearing(problem, central.solve_central(problem)))
