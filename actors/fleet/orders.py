"""Dispatch instructions, and the rules that decide whether a device obeys them.

A region's chain emits one `dispatch` event for each interval, with the Merkle root of the instructions to all
resources. The gateway sends each fleet a dispatch order. The order contains the fleet's instructions, their Merkle
paths, and a proof that the event is final. The fleet verifies the proof once, and then each path.

A device accepts only one instruction per interval. The instruction must be for the next interval, and its power must be
within the device's offer.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Scheme
from coordinator.interval.chain.region import DISPATCH_EVENT
from coordinator.interval.statements.connection_limits import LimitOrder
from coordinator.interval.statements.schedules import Dispatch, Scheduled, Setpoint, setpoints
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import InvalidProof, OpeningError
from coordinator.ledger.formats.history import verify_inclusion
from coordinator.ledger.formats.merkle import MerkleTree, leaf_hash
from coordinator.ledger.machine.boundary import decode_boundary, follow
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.proofs.proofs import decode_event_proof, verify_event
from gridaccord_base.errors import GridAccordError


class Reason(StrEnum):
    """The reason why a device refuses an instruction."""

    NOT_FINAL = "not_final"
    """The proof is malformed, comes from another chain, or does not show a final dispatch event."""
    NOT_IN_ROOT = "not_in_root"
    """The instruction is not in the event's Merkle tree: it was altered, or belongs to another order."""
    REPLAYED = "replayed"
    """The device has already obeyed an instruction for this interval."""
    EXPIRED = "expired"
    """The interval is over."""
    EARLY = "early"
    """The instruction is too early: the device has another interval to run first."""
    BEYOND_OFFER = "beyond_offer"
    """The power is outside the device's offer."""
    UNKNOWN = "unknown"
    """The fleet has no such resource."""
    NOT_SCHEDULED = "not_scheduled"
    """The region has no schedule for the resource, because its sealed offer was not revealed in time."""


@dataclass(frozen=True, slots=True)
class Refusal:
    """A refused instruction. It does not cancel an earlier instruction that the resource accepted."""

    resource: str
    reason: Reason
    detail: str


@dataclass(frozen=True, slots=True)
class Instruction:
    """An instruction to a resource: a leaf of a Merkle tree whose root is in the dispatch event.

    `place` is the index of the leaf, and `path` is its Merkle proof.
    """

    resource: str
    place: int
    leaf: bytes
    path: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class DispatchOrder:
    """Instructions for an interval, and the encoded `EventProof` of their dispatch event.

    Devices know only the chain's first validators, from the genesis. `boundaries` proves how the validators
    have changed since then. It has one entry for each earlier epoch. An entry holds the header and certificate of the
    epoch's last block, and the keys of the next validators.
    """

    proof: bytes
    boundaries: tuple[bytes, ...]
    instructions: tuple[Instruction, ...]


class InstructionRefused(GridAccordError):
    """A device refuses an instruction."""

    def __init__(self, reason: Reason, detail: str) -> None:
        super().__init__(detail)
        self.reason = reason


def make_order(
    proof: bytes,
    boundaries: Sequence[bytes],
    interval: Interval,
    rows: Sequence[Scheduled],
    resources: Iterable[str],
    secret: bytes,
) -> DispatchOrder:
    """Build the dispatch order for the given resources. `rows` must be the whole schedule, as it was signed."""
    place_of = {row.resource: place for place, row in enumerate(rows)}
    return order_of_leaves(proof, boundaries, setpoints(interval, rows, secret), place_of, resources)


def order_of_leaves(
    proof: bytes,
    boundaries: Sequence[bytes],
    leaves: Sequence[bytes],
    place_of: Mapping[str, int],
    resources: Iterable[str],
) -> DispatchOrder:
    """Build the order for those of the resources that have a place among the leaves of an event's tree."""
    tree = MerkleTree([leaf_hash(leaf) for leaf in leaves])
    chosen = [(name, place_of[name]) for name in resources if name in place_of]
    found = (Instruction(name, place, leaves[place], tuple(tree.open([place]))) for name, place in chosen)
    return DispatchOrder(proof, tuple(boundaries), tuple(found))


def verified_dispatch(order: DispatchOrder, genesis: Genesis, scheme: Scheme, kind: str = DISPATCH_EVENT) -> Dispatch:
    """Verify the order's proof against the genesis, and return the dispatch event. Raises InstructionRefused."""
    try:
        client = follow(genesis, map(decode_boundary, order.boundaries), scheme)
        event = verify_event(decode_event_proof(order.proof), client.validators, scheme).event
        if event.kind != kind:
            raise InvalidProof(f"event {event.kind!r} is not a {kind} event")
        return Dispatch.decode(event.payload)
    except (InvalidProof, DecodeError) as error:
        raise InstructionRefused(Reason.NOT_FINAL, str(error)) from None


def _verified_leaf[Leaf: (Setpoint, LimitOrder)](
    kind: type[Leaf], instruction: Instruction, dispatch: Dispatch
) -> Leaf:
    try:
        verify_inclusion(dispatch.root, dispatch.count, instruction.place, instruction.leaf, instruction.path)
        return kind.decode(instruction.leaf)
    except (OpeningError, DecodeError) as error:
        raise InstructionRefused(Reason.NOT_IN_ROOT, str(error)) from None


def verified_limits(instruction: Instruction, event: Dispatch) -> LimitOrder:
    """Return the limits of a resource's connection. Raises InstructionRefused if they are not in the event's tree."""
    order = _verified_leaf(LimitOrder, instruction, event)
    if instruction.resource not in order.limit.resources:
        raise InstructionRefused(Reason.NOT_IN_ROOT, f"the limits are for {order.limit.name}")
    return order


def verified_setpoint(instruction: Instruction, dispatch: Dispatch) -> Setpoint:
    """Return the content of an instruction. Raises InstructionRefused if it is not in the event's Merkle tree."""
    setpoint = _verified_leaf(Setpoint, instruction, dispatch)
    if setpoint.interval != dispatch.interval or setpoint.resource != instruction.resource:
        other = f"{setpoint.resource} at {setpoint.interval.start_s} s"
        raise InstructionRefused(Reason.NOT_IN_ROOT, f"the instruction is for {other}")
    return setpoint


def check_due(interval: Interval, next_interval: Interval | None, obeyed_s: int) -> None:
    """Raise InstructionRefused unless this is the device's first instruction for its next interval.

    `next_interval` is None at the end of the plan. `obeyed_s` is the start of the last interval whose instruction the
    device obeyed.
    """
    if interval.start_s <= obeyed_s:
        raise InstructionRefused(
            Reason.REPLAYED, f"the device has already obeyed an instruction for the interval at {obeyed_s} s"
        )
    if next_interval is None or interval.start_s < next_interval.start_s:
        raise InstructionRefused(Reason.EXPIRED, f"the interval at {interval.start_s} s is over")
    if interval != next_interval:
        raise InstructionRefused(Reason.EARLY, f"the interval at {next_interval.start_s} s comes first")


def refusals(order: DispatchOrder, error: InstructionRefused) -> list[Refusal]:
    """Refuse a whole order: return one refusal for each of its instructions."""
    return [Refusal(row.resource, error.reason, str(error)) for row in order.instructions]
