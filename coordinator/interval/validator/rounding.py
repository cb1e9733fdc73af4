"""Compares the messages of two validators in the same region. Their machines may round floats differently.

Discrete choices must be identical: published offers, accepted power, votes and flowgates. Results of linear algebra may
differ in their last digits. If that is the only difference, a validator signs the other validator's message, but keeps
its own numbers for the later steps of the interval.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace

from google.protobuf.message import Message

from coordinator.consensus.errors import DecodeError
from coordinator.interval.conduct.suspects import Suspects
from coordinator.interval.statements.decisions import Committed
from coordinator.interval.statements.letters import OwnCurve
from coordinator.interval.statements.schedules import Bill, Schedule
from coordinator.interval.statements.topics import Step
from coordinator.market.coupling.wire import HUB, only, parse
from coordinator.market.errors import ProtocolError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.ac.feeder_proof import VOLTAGE_UNITS

UNITS, _BITS = 2, 36
"""Two numbers match if they differ by at most `UNITS + largest / 2**_BITS`.

Each kind of number has its own `largest`. For prices, it is the largest absolute price in the message.
"""
GAP_UNITS = 10**8 << PRICE_BITS
"""Tolerance for the gap of an optimality certificate: the cost of 1 W at 100 EUR/MWh.

A relative tolerance would not work here, because the gap consists entirely of rounding errors.
"""
FLOW_UNITS = 1 << 13
"""Tolerance for a sum of flows, in 2**-10 W. The last digit of an angle moves up to 4 W over a bus coupler."""
_FACTOR_UNITS = 1 << 12
"""Tolerance for the factor of an outage, in 2**-40. It is far below the tolerance of the later checks."""
_SUSCEPTANCE_UNITS = 1 << 6
_SHARE_UNITS = 1 << 8
"""Tolerance for the flow of shares, in 2**-10. The largest share is 2**30."""
_LIMIT_BITS = 14
"""A connection's limits come from rounded slopes. If one of these rounds the other way, they move by about 2**-16."""
_BLOCKS = 16
"""A validator still signs a bill if the proposer was up to this many blocks behind (see `Bill.readings_height`)."""
Split = tuple[object, list[tuple[int, list[int]]]]
"""A message in two parts: the data that must match exactly, and lists of numbers, each with a tolerance."""
_Rows = pb.LossRow | pb.CostRows | pb.StatedRow


def is_same(step: Step, own: bytes, other: bytes) -> bool:
    """Return True if a validator that computed the message `own` can sign the message `other`."""
    if own == other:
        return True
    if step is not Step.METERED:
        return step in _SPLIT and are_alike(_SPLIT[step], own, other)
    try:
        return _is_same_bill(own, other)
    except DecodeError:
        return False


def are_alike(split: Callable[[bytes], Split], own: bytes, other: bytes) -> bool:
    """Return True if two messages have the same choices, and their numbers differ only by rounding."""
    try:
        (choices, numbers), (others, other_numbers) = split(own), split(other)
    except DecodeError, ProtocolError, ValueError:
        return False
    return choices == others and all(map(_are_close, numbers, other_numbers))


def _is_same_bill(own: bytes, other: bytes) -> bool:
    """Return True if both bills have the same energy, and `other` uses the readings of a recent block."""
    mine, theirs = Bill.decode(own), Bill.decode(other)
    is_recent = mine.readings_height - _BLOCKS <= theirs.readings_height <= mine.readings_height
    return is_recent and (theirs.rows, theirs.flows) == (mine.rows, mine.flows)


def _are_close(own: tuple[int, list[int]], other: tuple[int, list[int]]) -> bool:
    (units, numbers), (_, others) = own, other
    tolerance = units + (max(map(abs, numbers), default=0) >> _BITS)
    return len(numbers) == len(others) and all(abs(a - b) <= tolerance for a, b in zip(numbers, others, strict=True))


def _commitment(message: bytes) -> Split:
    committed = Committed.decode(message)
    parsed = parse(pb.OfferCommitment, committed.message, HUB)
    interval = only(parsed.intervals, HUB)
    numbers = [*_without_boundary_rows(_with_costs(interval.loss_rows)), (UNITS, [*interval.share_injection_fine])]
    interval.ClearField("share_injection_fine")
    return (committed.topology, encoded(parsed)), numbers


def _with_costs(rows: Iterable[pb.LossRow]) -> list[_Rows]:
    return [part for row in rows for part in ((row, row.cost_rows) if row.HasField("cost_rows") else (row,))]


def _without_boundary_rows(rows: Iterable[_Rows]) -> list[tuple[int, list[int]]]:
    """Take the only floating-point results out of these messages, and return them with their tolerance."""
    numbers = []
    for row in rows:
        numbers.append((UNITS, [*row.row_fine]))
        row.ClearField("row_fine")
    return numbers


def _submission(message: bytes) -> Split:
    parsed = parse(pb.Submission, message, HUB)
    interval = only(parsed.intervals, HUB)
    loading, factors = (
        [*interval.flowgate_loading_fine],
        [value for block in interval.factors for value in block.factor],
    )
    sizes = [len(interval.flowgate_loading_fine), *(len(block.factor) for block in interval.factors)]
    interval.ClearField("flowgate_loading_fine")
    for block in interval.factors:
        block.ClearField("factor")
    share_flows = [*interval.shares.flow_fine]
    if share_flows:
        interval.shares.ClearField("flow_fine")
    return (encoded(parsed), sizes), [(UNITS, loading), (UNITS, factors), (_SHARE_UNITS, share_flows)]


def _injection(message: bytes) -> Split:
    parsed = parse(pb.BoundaryInjection, message, HUB)
    interval = only(parsed.intervals, HUB)
    injection = [*interval.injection_fine]
    interval.ClearField("injection_fine")
    return encoded(parsed), [(UNITS, injection)]


def _vote(message: bytes) -> Split:
    parsed = parse(pb.Vote, message, HUB)
    interval = only(parsed.intervals, HUB)
    certificate = [[whole_number(text)] if text else [] for text in (interval.objective_exact, interval.gap_exact)]
    if any(gap < 0 for gap in certificate[1]):
        raise ValueError("the gap is negative; the hub would exclude the region for it")
    prices, computed = [*interval.link_end_price], [(FLOW_UNITS, [*interval.sum_flow_fine])]
    computed += [(UNITS, [*interval.sold_flow_w])]
    for name in ("objective_exact", "gap_exact", "link_end_price", "sum_flow_fine", "sold_flow_w"):
        interval.ClearField(name)
    if interval.HasField("sold_shares"):
        computed.append((_SHARE_UNITS, [*interval.sold_shares.flow_fine]))
        interval.sold_shares.ClearField("flow_fine")
    computed += [
        (_FACTOR_UNITS, [one for limit in interval.outage_limits for one in (limit.factor, *limit.more_factor)])
    ]
    computed += _without_boundary_rows([*_with_costs(interval.loss_rows), *interval.stated_rows])
    computed += [(_SUSCEPTANCE_UNITS, [gate.outage_susceptance_fine for gate in interval.flowgates])]
    for gate in interval.flowgates:
        gate.outage_susceptance_fine = int(gate.outage_susceptance_fine != 0)
    for infeed in (limit.lost_infeed for limit in interval.outage_limits if limit.HasField("lost_infeed")):
        computed.append((_FACTOR_UNITS, [infeed.centre_flow, infeed.centre_lost]))
        infeed.centre_flow = 0
        infeed.centre_lost = 0
    if interval.HasField("last_outages"):
        computed.append((UNITS, [*interval.last_outages.fall_w, *interval.last_outages.rise_w]))
        interval.last_outages.ClearField("fall_w")
        interval.last_outages.ClearField("rise_w")
    computed.append((UNITS, [limit.kept_w for limit in interval.outage_limits]))
    for limit in interval.outage_limits:
        limit.kept_w = int(limit.kept_w != 0)
        limit.factor, limit.more_factor[:] = 0, [0] * len(limit.more_factor)
    return encoded(parsed), [*zip((UNITS, GAP_UNITS), certificate, strict=True), (UNITS, prices), *computed]


def encoded(message: Message) -> bytes:
    """Encode the message together with its unknown fields, so that the comparison covers them too."""
    return message.SerializeToString(deterministic=True)


def whole_number(text: str) -> int:
    """Return an integer from its decimal form. Raises ValueError for any other form."""
    value = int(text)
    if str(value) != text:
        raise ValueError(f"{text[:60]!r} is not the decimal form of an integer")
    return value


def _suspects(message: bytes) -> Split:
    rows = Suspects.decode(message).rows
    return tuple(row.meter for row in rows), [(UNITS, [row.missing_per_mille for row in rows])]


def _schedule(message: bytes) -> Split:
    schedule = Schedule.decode(message)
    rows = (*schedule.rows, *schedule.unoffered)
    choices = schedule.transfer, schedule.for_positions, len(schedule.rows), [replace(row, price=0) for row in rows]
    exact: list[object] = [choices, schedule.suspension, schedule.borders, schedule.voltages and schedule.voltages.taps]
    numbers = [(UNITS, [row.price for row in rows])]
    exact.append(schedule.feeder_room)
    if division := schedule.division:
        exact.append((division.export_w, division.price))
        numbers.append((GAP_UNITS // (MICRO << PRICE_BITS), [division.gap_micro_per_h]))
    if losses := schedule.losses:
        exact.append((losses.around_w, losses.near_w, losses.passes, losses.loss_w, losses.shared_among))
        numbers += [(UNITS, [losses.surplus, losses.of_positions]), (UNITS, [*losses.shadow_price])]
        numbers.append((UNITS, [*losses.limit_w]))
    if limits := schedule.limits:
        exact.append((limits.rules, [(row.resources, row.is_below_floor) for row in limits.rows]))
        numbers += [
            (UNITS + (max(pair) >> _LIMIT_BITS), pair) for pair in ([r.export_w, r.import_w] for r in limits.rows)
        ]
    for feeder in schedule.voltages.feeders if schedule.voltages else ():
        priced = [replace(row, limit_w=0, shadow_price=0, violation_w=0) for row in feeder.rows]
        exact.append((feeder.bus, feeder.passes, feeder.notches, feeder.reactive_var, feeder.holds_losses, priced))
        numbers += [(UNITS, [power_w]) for row in feeder.rows for power_w in (row.limit_w, row.violation_w)]
        numbers.append((UNITS, [row.shadow_price for row in feeder.rows]))
        # Voltages get no relative tolerance: those of another validator must pass the same proof as one's own.
        voltage_pu = [*feeder.real_pu, *feeder.imaginary_pu]
        numbers.append((VOLTAGE_UNITS - (max(map(abs, voltage_pu)) >> _BITS), voltage_pu))
    return exact, numbers


def _curve(message: bytes) -> Split:
    signed = OwnCurve.decode(message)
    curve = signed.curve
    powers_w = [curve.fixed_w, *(step.width_w for step in curve.steps), *(signed.lost_w or ())]
    prices = [step.price_micro_per_mwh for step in curve.steps]
    cost_units = GAP_UNITS // (MICRO << PRICE_BITS)
    return (), [(UNITS, powers_w), (UNITS, prices), (cost_units, [curve.fixed_cost_micro_per_h])]


_SPLIT = {
    Step.COMMIT: _commitment,
    Step.CURVE: _curve,
    Step.SUBMIT: _submission,
    Step.INJECT: _injection,
    Step.VOTE: _vote,
    Step.SCHEDULE: _schedule,
    Step.SUSPECTS: _suspects,
}
