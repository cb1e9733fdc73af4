"""Compares the messages of two validators in a tree, like `validator.rounding` does without groups."""

from __future__ import annotations

from dataclasses import replace

import numpy as np

from coordinator.interval.statements.decisions import Computed, decode_hub_message
from coordinator.interval.statements.groups import Results, Submitted, decode_member_message
from coordinator.interval.statements.topics import Step
from coordinator.interval.validator.rounding import (
    FLOW_UNITS,
    GAP_UNITS,
    UNITS,
    Split,
    are_alike,
    encoded,
    is_same,
    whole_number,
)
from coordinator.market.coupling.wire import HUB, parse
from coordinator.market.tree.messages import FACTOR_TYPE
from protos.gridaccord.v1 import coupling_pb2 as pb
from protos.gridaccord.v1 import tree_pb2


def is_same_in_tree(step: Step, own: bytes, other: bytes) -> bool:
    """Return True if a validator that computed the message `own` can sign the message `other`."""
    split = {Step.SUBMIT: _of_member, Step.VOTE: _of_member, Step.DECISION: _decision}.get(step)
    return is_same(step, own, other) if split is None else own == other or are_alike(split, own, other)


def _of_member(message: bytes) -> Split:
    said = decode_member_message(message)
    if isinstance(said, Submitted):
        exact, numbers = _submission(said.message)
        return (replace(said, message=b""), exact), numbers
    exact, numbers = _certificate(said.certificate) if said.certificate else (None, [])
    return (replace(said, certificate=b""), exact), numbers


def _submission(message: bytes) -> Split:
    parsed = parse(tree_pb2.MemberSubmission, message, HUB)
    numbers = [[*parsed.steps.flowgate_loading_fine], np.frombuffer(parsed.factors, FACTOR_TYPE).tolist()]
    parsed.steps.ClearField("flowgate_loading_fine")
    parsed.ClearField("factors")
    # The row of a region's flowgate is part of its proof. A group computes its rows.
    computed: list[pb.Flowgate | pb.LossRow | pb.CostRows] = [one for one in parsed.flowgates if not one.salt]
    computed += parsed.loss_rows
    computed += (row.cost_rows for row in parsed.loss_rows if row.HasField("cost_rows"))
    for gate in computed:
        numbers.append([*gate.row_fine])
        gate.ClearField("row_fine")
    return encoded(parsed), [(UNITS, one) for one in numbers]


def _certificate(message: bytes) -> Split:
    parsed = parse(tree_pb2.MemberCertificate, message, HUB)
    gap, prices = whole_number(parsed.gap_exact), [*parsed.link_end_price]
    if gap < 0:
        raise ValueError("the gap is negative; the hub would exclude the member for it")
    numbers = [(GAP_UNITS, [gap]), (UNITS, prices), (UNITS, [parsed.highest_price_micro_per_mwh])]
    numbers.append((FLOW_UNITS, [*parsed.sum_flow_fine]))
    for name in ("gap_exact", "link_end_price", "highest_price_micro_per_mwh", "sum_flow_fine"):
        parsed.ClearField(name)
    return encoded(parsed), numbers


def _decision(message: bytes) -> Split:
    decided = decode_hub_message(message)
    if not isinstance(decided, Computed):
        return decided, []
    results, exact, angles, prices = Results.decode(decided.message), [], list[int](), list[int]()
    for parsed in (parse(tree_pb2.MemberResult, data, HUB) for data in results.members):
        angles += parsed.angle
        prices += parsed.price
        sizes = len(parsed.angle), len(parsed.price)
        parsed.ClearField("angle")
        parsed.ClearField("price")
        exact.append((encoded(parsed), sizes))
    return (results.excluded, results.ties, results.received, exact), [(UNITS, angles), (UNITS, prices)]
