"""One region's side of the day-ahead stage, as rounds in which every present region sends a message and hears all.

The region needs only its own grid. To rehearse the day, the regions couple all its intervals side by side. The first
present region does the hub's calculations, and the others check them. If a region falls silent or sends an invalid
message, the others begin again without it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from copy import copy
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from coordinator.consensus.errors import DecodeError
from coordinator.extensions.day_ahead.day_grids import ComingGrids, DayGrids
from coordinator.extensions.day_ahead.stand_ins import Expectation, StandIns, Trade, borders
from coordinator.interval.validator.changed_grid import with_feeders
from coordinator.interval.validator.region_party import RegionKnowledge
from coordinator.ledger.formats.codec import Long, Record, Uint32
from coordinator.market.coupling.excluded_region import ExcludedRegion
from coordinator.market.coupling.hub import Hub
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.coupling.session import DEFAULT_ROUND_LIMIT
from coordinator.market.errors import CertificateError, ProtocolError, RoundLimitError
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.pricing.blocks import TOLERANCE_W
from coordinator.scheduling.programs.shares import stated_shares
from coordinator.scheduling.rehearsal import Rehearsal, Rehearsed, step_table
from coordinator.scheduling.stage import Planned, Say, quiet, region_stage
from coordinator.scheduling.turn import MessageError
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.feeder_model import Feeder

Heard = Mapping[str, bytes]


class Outcome(NamedTuple):
    """A region's plan, and for each region that the plan leaves out, the reason."""

    planned: Planned
    left_out: dict[str, str]
    day: RegionDay
    """The day with the look-ahead on which the regions agreed."""
    ignores_trade: bool
    """Whether lines lead to regions that are left out, and nothing stands in for these."""
    expects_trade: bool
    """Whether offers stand in for regions that are left out."""


Looking = Callable[[int], RegionDay]
"""Returns a region's day with a look-ahead of this many intervals."""


def talk(
    known: RegionKnowledge,
    day: RegionDay,
    ties_out: Sequence[tuple[str, ...]],
    joined: Collection[str],
    looking: Looking,
    grids: DayGrids,
    *,
    expect: Callable[[], Sequence[Trade]] | None = None,
    say: Say = quiet,
) -> Generator[bytes, Heard, Outcome]:
    """Yield the region's message in each round, and receive those of all regions that spoke. Alone, it needs no round.

    `ties_out` has the tie-lines that are out of service in each interval, also in those after the day that the region
    can foresee. Regions look as far ahead as all of them can. `grids` has the region's grid in each interval.
    `expect` returns the region's usual trade, from which absent regions get stand-ins.
    Raises CommitmentError, SolverError.
    """
    names = known.public.interconnection.region_names
    left_out = {name: "it did not join in time" for name in names if name not in joined and name != day.region}
    while True:
        present = [name for name in names if name not in left_out]
        attempt = _attempt(known, day, ties_out, present, looking, grids, expect, say)
        try:
            said = next(attempt)
            while True:
                heard = (yield said) if len(present) > 1 else {day.region: said}
                if silent := [name for name in present if name not in heard]:
                    left_out |= dict.fromkeys(silent, "it fell silent, or no longer waits for this region")
                    break
                said = attempt.send({name: heard[name] for name in present})
        except StopIteration as end:
            outcome: Outcome = end.value
            return outcome._replace(left_out=left_out)
        except MessageError as error:
            if error.region == day.region or error.region not in present:
                raise
            left_out[error.region] = str(error)


def _attempt(
    known: RegionKnowledge,
    day: RegionDay,
    ties_out: Sequence[tuple[str, ...]],
    present: Sequence[str],
    looking: Looking,
    grids: DayGrids,
    expect: Callable[[], Sequence[Trade]] | None,
    say: Say,
) -> Generator[bytes, Heard, Outcome]:
    heard = yield _Foresight(len(ties_out) - day.assets.count).encode()
    day = looking(min(_decoded(_Foresight, name, data).intervals for name, data in heard.items()))
    heard = yield grids.message(day.horizon).encode()
    knowledge = grids.joined({name: _decoded(ComingGrids, name, data) for name, data in heard.items()}, day.horizon)
    networks = _without_ties(knowledge, ties_out)
    lines = [borders(network, present) for network in networks]
    # All regions must count the same networks, so feeders that only this one knows to differ are kept apart.
    feeders = [version.known.grid.network.feeders for version in grids.versions]
    candidates: list[RegionDay] = []
    if expect is not None and any(lines):
        heard = yield Expectation.of(day, expect()).encode()
        messages = {name: _decoded(Expectation, name, data) for name, data in heard.items()}
        candidates += StandIns(day, lines, messages, known.rules).days()
        # No balance has the far end of a link to an absent region, so its power would be free.
        pairs = zip(knowledge, ties_out, strict=False)
        idle = [tuple(sorted(_links_to_absent(network, present).union(ties))) for network, ties in pairs]
        networks = _without_ties(knowledge, idle)
    for candidate in candidates or [day]:
        planned = yield from _stage(candidate, networks, feeders, present, say)
        if planned.turn.missing_w <= TOLERANCE_W:
            break
    return Outcome(planned, {}, candidate, any(lines) and not candidates, bool(candidates))


def _links_to_absent(known: RegionKnowledge, present: Sequence[str]) -> set[str]:
    return {name for name, ends in known.public.interconnection.joining_links.items() if {*ends} - {*present}}


def _without_ties(knowledge: Sequence[RegionKnowledge], ties_out: Sequence[tuple[str, ...]]) -> list[RegionKnowledge]:
    """Return the network of each interval. The stage tells networks apart by the identity of their grid."""
    pairs = list(zip(knowledge, ties_out, strict=False))
    different = {(id(known), ties): known for known, ties in pairs}
    networks = {
        key: replace(known, grid=copy(known.grid), public=known.public.without_ties(key[1]))
        for key, known in different.items()
    }
    return [networks[id(known), ties] for known, ties in pairs]


def _stage(
    day: RegionDay,
    networks: Sequence[RegionKnowledge],
    feeders: Sequence[tuple[Feeder, ...]],
    present: Sequence[str],
    say: Say,
) -> Generator[bytes, Heard, Planned]:
    hours = [_Coupling(known, number, feeders[number], present) for number, known in enumerate(networks)]
    stage = region_stage(day, present, networks[0].rules, say)
    reply: Any = None
    while True:
        try:
            request = stage.send(reply)
        except StopIteration as end:
            planned: Planned = end.value
            return planned
        reply = (yield from _side_by_side(hours, request)) if isinstance(request, Rehearsal) else (yield request)


@dataclass(frozen=True, slots=True)
class _Foresight(Record):
    """The number of intervals after the day for which a region has a forecast."""

    MAGIC = b"foresight"
    intervals: Uint32


@dataclass(frozen=True, slots=True)
class _Bundle(Record):
    """A region's messages for the intervals whose coupling has not ended."""

    messages: tuple[Long, ...]


def _side_by_side(hours: Sequence[_Coupling], request: Rehearsal) -> Generator[bytes, Heard, list[Rehearsed]]:
    running = {number: hour.couple(request) for number, hour in enumerate(hours[: len(request.offers)])}
    said, found = {number: next(one) for number, one in running.items()}, {}
    while said:
        heard = yield _Bundle(tuple(said.values())).encode()
        parts = {name: _unbundled(name, data, len(said)) for name, data in heard.items()}
        for place, number in enumerate(list(said)):
            try:
                said[number] = running[number].send({name: own[place] for name, own in parts.items()})
            except StopIteration as end:
                found[number] = end.value
                del said[number]
    return [found[number] for number in running]


def _decoded[Message: Record](kind: type[Message], region: str, data: bytes) -> Message:
    try:
        return kind.decode(data)
    except DecodeError as error:
        raise MessageError(region, str(error)) from None


def _unbundled(region: str, data: bytes, count: int) -> tuple[bytes, ...]:
    messages = _decoded(_Bundle, region, data).messages
    if len(messages) != count:
        raise MessageError(region, f"it is about {len(messages)} intervals, not {count}")
    return messages


class _Coupling:
    """A region's part in the coupling of one interval. It keeps its flowgates from one rehearsal to the next."""

    def __init__(
        self, known: RegionKnowledge, number: int, feeders: tuple[Feeder, ...], present: Sequence[str]
    ) -> None:
        self._known = known
        self._number = number
        self._grid = known.grid
        self._public = public = known.public
        self._names = public.interconnection.region_names
        self._leader = present[0]
        self._absent = {
            name: ExcludedRegion(index, public, known.asset)
            for index, name in enumerate(self._names)
            if name not in present
        }
        self._agent = RegionAgent(with_feeders(known.grid, feeders), known.rules, known.secret, known.asset)
        self._agent.join(public)
        self._hub = Hub(public, known.rules, known.asset)
        self._rehearsals = 0

    def couple(self, request: Rehearsal) -> Generator[bytes, Heard, Rehearsed]:
        """Couple the interval. Raises MessageError, which names the region at fault, and RoundLimitError."""
        known, agent, hub, absent = self._known, self._agent, self._hub, self._absent.items()
        # No real interval has these times, so the salts of a rehearsal reveal nothing about real offers.
        self._rehearsals += 1
        interval = pb.Interval(start_s=self._number, duration_s=self._rehearsals)
        sites = {*self._grid.network.site_ids}
        connected = [offer for offer in request.offers[self._number] if offer.bus in sites]
        steps = step_table(connected, self._grid, known.rules)
        if shares := stated_shares(self._grid.network):
            agent.use_responders(request.responders(self._number, shares))
        with self._blaming():
            heard = yield agent.commit(interval, steps, replace(known.window, reveals_first=True))
            commitments = self._in_order(heard, {name: one.commit(interval) for name, one in absent})
            hub.start(interval, commitments, silent=[one.index for _, one in absent])
            agent.close_gate(dict(enumerate(commitments)))
            for number in range(1, DEFAULT_ROUND_LIMIT + 1):
                heard = yield agent.submit()
                stand_ins = {name: one.submit(interval, number, hub.gates) for name, one in absent}
                result = yield from self._result(self._in_order(heard, stand_ins))
                heard = yield agent.inject(result)
                injections = self._in_order(heard, {name: one.inject(interval) for name, one in absent})
                own_state = hub.copy().boundary_state(injections)
                state = (yield own_state if self._leads else b"")[self._leader]
                hub.adopt_state(injections, state)
                heard = yield agent.vote(state)
                decision = hub.tally(self._in_order(heard, {name: one.vote(result) for name, one in absent}))
                agent.open_round(decision.opening)
                if decision.agreement:
                    agent.close()
                    agent.expect_losses(agent.clearing.losses)
                    return replace(Rehearsed.of(self._grid, self._public, agent, agent.clearing), shares=shares)
            for name, vote in heard.items():
                if not pb.Vote.FromString(vote).intervals[0].accept:
                    raise MessageError(name, f"it still objects after {DEFAULT_ROUND_LIMIT} rounds")
        raise RoundLimitError(f"a tie-line is overloaded after {DEFAULT_ROUND_LIMIT} rounds; check its limits")

    @property
    def _leads(self) -> bool:
        return self._leader == self._grid.name

    def _result(self, submissions: Sequence[bytes]) -> Generator[bytes, Heard, bytes]:
        """Return the leader's result. All regions, the leader too, find an invalid submission after the same round."""
        try:
            proposed = self._hub.copy().clear(submissions) if self._leads else b""
        except ProtocolError, CertificateError:
            proposed = b""
        result = (yield proposed)[self._leader]
        self._hub.adopt(submissions, result)
        return result

    def _in_order(self, heard: Heard, stand_ins: Heard) -> list[bytes]:
        return [stand_ins[name] if name in stand_ins else heard[name] for name in self._names]

    @contextmanager
    def _blaming(self) -> Iterator[None]:
        try:
            yield
        except (ProtocolError, CertificateError) as error:
            region = self._names[error.region] if 0 <= error.region < len(self._names) else self._leader
            raise MessageError(region, str(error)) from None
