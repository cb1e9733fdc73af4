"""The messages of statements in a tree of groups. They wrap those of `protos/gridaccord/v1/tree.proto`."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, ClassVar

from coordinator.interval.statements.decisions import Numbers
from coordinator.ledger.formats.codec import Long, OneOf, Record, Rest, Size, check_ascending

LARGER_GROUP = "larger group"
"""In a group's agreement, the owner that pays what the group receives. Its account is on the group's chain."""
WATCHED_MAX = 4096


@dataclass(frozen=True, slots=True)
class Submitted(Record):
    """SUBMIT, or a VOTE that objects: a `MemberSubmission` with all flowgates of the member.

    `idle_links` are the controllable links that end in an excluded region of this member.
    """

    MAGIC: ClassVar[bytes] = b"\x00"
    idle_links: Numbers
    message: Rest


@dataclass(frozen=True, slots=True)
class Watched(Record):
    """The lines that are flowgates when the next interval begins: a region's own, or the inner tie-lines of a group."""

    lines: Numbers = ()


@dataclass(frozen=True, slots=True)
class Accepted(Record):
    """A VOTE that accepts a result, with the `MemberCertificate`. A result that is not balanced gets no certificate."""

    MAGIC: ClassVar[bytes] = b"\x01"
    watched: Watched
    certificate: Rest


decode_member_message = OneOf[Submitted | Accepted](Submitted, Accepted).decode
"""Decode the SUBMIT or VOTE message of a member. Raises DecodeError."""


@dataclass(frozen=True, slots=True)
class Results(Record):
    """A DECISION that opens a round: the `MemberResult` of each member, even of those that are `excluded`.

    `ties` are the inner tie-lines that are flowgates. `received` is the group's own result; the top group has none.
    """

    excluded: Numbers
    ties: Numbers
    members: Annotated[tuple[Long, ...], Size(1, 4096)]
    received: Rest = b""

    def check(self) -> None:
        """Raise DecodeError unless the excluded members are in ascending order."""
        check_ascending(self.excluded, "members")
