"""A changed message from or to a group never leads to an agreement."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any

import numpy as np
import pytest

from benchmarks.books import split_book
from coordinator.market.errors import CertificateError, TreeMessageError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.market.tree.proof import verify_tree
from coordinator.market.tree.session import TreeOutcome, TreeSession
from protos.gridaccord.v1 import coupling_pb2 as pb
from protos.gridaccord.v1 import tree_pb2
from tests.support.coupling import MW, generator, interval, small_market

MARKET = small_market(
    [(0, 1, 0.1), (1, 2, 0.1), (2, 3, 0.1), (3, 4, 0.1), (4, 0, 0.1)],
    "ABBCD",
    [generator("a", 0, (90 * MW, 20)), generator("b", 2, (90 * MW, 22)), generator("c", 3, (5 * MW, 21))],
    {1: 40 * MW, 2: 10 * MW, 3: 10 * MW, 4: 10 * MW},
    limits_mw={0: 25},
    links=[(0, 3, -1, 1)],
)
CUT, GROUP, PER_MWH = MARKET.cut(), "group 1", MICRO << PRICE_BITS
STEPS = split_book(CUT, MARKET.tabulated().book, MARKET.rules)
Change = Callable[[Any], object]


class Tampered(TreeSession):
    """Changes every message of one kind between two parties, if the message has the changed field."""

    def __init__(self, kind: str = "", route: tuple[str, str] = ("", ""), change: Change = str) -> None:
        self._tampered, self._change = (kind, *route), change
        super().__init__(CUT, MARKET.rules, [["A", "B"], ["C", "D"]])

    def send(self, kind: str, sender: str, receiver: str, data: bytes) -> bytes:
        if data and (kind, sender, receiver) == self._tampered:
            message = (getattr(tree_pb2, kind, None) or getattr(pb, kind)).FromString(data)
            try:
                self._change(message)
            except IndexError:
                return data
            data = message.SerializeToString()
        return super().send(kind, sender, receiver, data)


def add(path: str, amount: int) -> Change:
    """Return a change that adds to a number, or to the first one of a list."""

    def change(message: Any) -> None:
        *outer, name = path.split(".")
        for part in outer:
            message = message[0] if part == "0" else getattr(message, part)
        if isinstance(value := getattr(message, name), int | str):
            setattr(message, name, type(value)(int(value) + amount))
        else:
            value[0] += amount

    return change


def halve_factors(message: tree_pb2.MemberSubmission) -> None:
    message.factors = (np.frombuffer(message.factors, "<i8") // 2).tobytes()


def double_laplacian(message: pb.BoundaryEquivalent) -> None:
    message.laplacian_fine[:] = [2 * entry for entry in message.laplacian_fine]


UP, DOWN, INSIDE = (GROUP, "hub"), ("hub", GROUP), (GROUP, "A")
NAMED = "hub refuses a message from group 1: .*"


@pytest.mark.parametrize(
    ("kind", "route", "change", "problem"),
    [
        ("BoundaryEquivalent", UP, add("laplacian_fine", 1 << 30), NAMED + "do not sum to zero"),
        ("BoundaryEquivalent", UP, double_laplacian, r"\(bus\)"),
        ("OfferCommitment", UP, add("intervals.0.interval.start_s", 1), NAMED + "another interval"),
        ("MemberSubmission", UP, add("scope.region", 1), NAMED + "sender"),
        ("MemberSubmission", UP, add("steps.round", 1), NAMED + "round"),
        ("MemberSubmission", UP, add("steps.base_w", MW), NAMED + "miss its fixed injection"),
        ("MemberSubmission", UP, add("steps.price_micro_per_mwh", 1 << 60), NAMED + "out of range"),
        ("MemberSubmission", UP, add("steps.price_micro_per_mwh", MICRO), r"\(gap\)"),
        ("MemberSubmission", UP, halve_factors, NAMED + "do not sum to one"),
        ("MemberSubmission", UP, lambda message: message.ClearField("factors"), NAMED + "one factor for each"),
        ("MemberSubmission", UP, add("flowgates.0.flow_max_w", -MW), r"\(gap\)"),
        ("MemberSubmission", UP, add("flowgates.0.flow_max_w", MW), r"\(limit\)"),
        ("MemberSubmission", UP, add("flowgates.0.region", 1), NAMED + "another member"),
        ("MemberSubmission", UP, lambda message: message.flowgates.append(message.flowgates[0]), NAMED + "active"),
        ("MemberSubmission", ("A", GROUP), add("steps.width_w", 1), "from A: .*offers root"),
        ("MemberResult", DOWN, add("round", 1), "group 1 refuses a message from hub: .*round"),
        ("MemberResult", DOWN, add("accepted_w", 100 * MW), "more of a step than was offered"),
        ("MemberResult", DOWN, lambda message: message.angle.pop(), "does not cover"),
        ("MemberResult", DOWN, add("angle", 1), "another result"),
        ("MemberResult", INSIDE, add("price", PER_MWH), r"\(price\)"),
        ("MemberResult", INSIDE, add("link_w", -1), "from A: .*another result"),
        ("MemberCertificate", UP, add("objective_exact", -1), "does not follow from those of its members"),
        ("MemberCertificate", UP, add("gap_exact", -1), "does not follow from those of its members"),
        ("MemberCertificate", UP, add("gap_exact", -(10**30)), NAMED + "negative"),
        ("MemberCertificate", UP, add("export_w", 1), r"\(balance\)"),
        ("MemberCertificate", UP, add("link_end_price", 9 * PER_MWH), r"\(gap\)"),
        ("MemberCertificate", UP, lambda message: message.ClearField("members_root"), "does not follow"),
    ],
)
def test_a_changed_message_is_refused(kind: str, route: tuple[str, str], change: Change, problem: str) -> None:
    with pytest.raises((TreeMessageError, CertificateError), match=problem):
        Tampered(kind, route, change).couple(interval(), STEPS)


@cache
def honest() -> tuple[TreeSession, TreeOutcome]:
    session = Tampered()
    return session, session.couple(interval(), STEPS)


@pytest.mark.parametrize("field", ["angle", "price", "tie_shadow_price", "tie_violation_w", "link_w"])
@pytest.mark.parametrize("name", ["A", GROUP])
def test_a_proof_needs_the_same_numbers_on_both_sides(field: str, name: str) -> None:
    session, outcome = honest()
    groups, exchange = [hub.network for hub in session.hubs], outcome.proof[name]
    assert verify_tree(groups, outcome.proof, MARKET.rules).objective == outcome.agreement.objective
    result = tree_pb2.MemberResult.FromString(exchange.result)
    add(field, 1)(result)
    with pytest.raises(CertificateError, match=f"group 1: .* differ in `{field}`"):
        verify_tree(groups, outcome.proof | {name: exchange._replace(result=result.SerializeToString())}, MARKET.rules)


def test_a_proof_needs_every_region() -> None:
    session, outcome = honest()
    proof = {name: exchange for name, exchange in outcome.proof.items() if name != "D"}
    with pytest.raises(CertificateError, match="group 2: the proof lacks 'D'"):
        verify_tree([hub.network for hub in session.hubs], proof, MARKET.rules)
