"""The ledger module on the hub's chain through which regions exchange their day-ahead messages.

The hub keeps the order and the deadlines. It does not read the messages.

In round 0, regions join a day. This round ends when all have joined, or `join_s` after the last one joined. In each
later round, every present region sends one message. A region that is silent for `round_s` is no longer present. The
day is deleted when no region is present, or if only one of several regions has joined. So one region cannot use up a
day before the others come.

Transactions, signed by the region's operator
day_ahead_message  `Post`
day_ahead_leave    `Leave`: the region has its plan, or gives up
day_ahead_result   `Result`: see `results`

Change (it needs a quorum of the validators)
day_ahead_rules    `BoardChange`

Key                           entry
rules                         BoardRules
day/<day>                     Rounds
message/<day><round><region>  Post; kept as long as the day, so that an interrupted operator can catch up
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

from coordinator.extensions.day_ahead.results import RESULT, Result, accept_result, check_fields
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.terms import TERMS_EVENT
from coordinator.interval.statements.changes import WAIT_MAX_S, MarketTerms
from coordinator.interval.statements.moment import Moment
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import GenesisError, Rejected
from coordinator.ledger.formats.codec import Long, Record, Uint32
from coordinator.ledger.machine.genesis_section import number_of, objects_of, text_of
from coordinator.ledger.machine.registry import participant_of
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.view import Context, Records, View

NAME = "day_ahead_hub"
PREFIX = NAME.encode() + b"/"
POST, LEAVE, RULES = "day_ahead_message", "day_ahead_leave", "day_ahead_rules"
RULES_KEY, DAY_KEY, _MESSAGE_KEY = b"rules", b"day/", b"message/"
ROUNDS_MAX = 1_000
DAYS_MAX = 4
"""The most days on the board that one region has joined."""
_REGIONS_TO_BEGIN = 2


@dataclass(frozen=True, slots=True)
class BoardRules(Record):
    """The hub's rules. `operators` has each region with the participant that speaks for it."""

    operators: tuple[tuple[str, str], ...]
    join_s: Uint32
    round_s: Uint32


@dataclass(frozen=True, slots=True)
class BoardChange(Record):
    """New deadlines, or a new `operator` for a `region`. What is left out stays as it is."""

    join_s: Uint32 | None = None
    round_s: Uint32 | None = None
    region: str | None = None
    operator: str | None = None


@dataclass(frozen=True, slots=True)
class Post(Record):
    """A region's message in a round. `day` spans all planned intervals."""

    day: Interval
    region: str
    round: Uint32
    message: Long = b""


@dataclass(frozen=True, slots=True)
class Leave(Record):
    """A region takes no further part in a day's rounds."""

    day: Interval
    region: str


@dataclass(frozen=True, slots=True)
class Rounds(Record):
    """The progress of a day. `heard` lists the regions that have spoken in the current round, which began `since`."""

    since: Moment
    round: Uint32 = 0
    joined: tuple[str, ...] = ()
    present: tuple[str, ...] = ()
    heard: tuple[str, ...] = ()


def round_key(day: Interval, number: int) -> bytes:
    """Return the prefix of the keys of a round's messages."""
    return _MESSAGE_KEY + day.encode() + number.to_bytes(4, "big")


@dataclass(frozen=True, slots=True)
class Board:
    """The entries of the module. Anyone may read them; only its handlers write them."""

    records: Records

    @staticmethod
    def of(view: View) -> Board:
        """Return the entries in a state."""
        return Board(Records(view, PREFIX))

    @property
    def rules(self) -> BoardRules:
        """The current rules."""
        rules = self.records.find(RULES_KEY, BoardRules)
        assert rules is not None, "genesis writes the rules"
        return rules

    def days(self) -> dict[Interval, Rounds]:
        """Return the progress of all days on the board."""
        entries = self.records.items(DAY_KEY)
        return {Interval.of_key(key[len(DAY_KEY) :]): Rounds.decode(value) for key, value in entries}

    def messages(self, day: Interval, number: int) -> dict[str, bytes]:
        """Return the messages of a round by region."""
        posts = (Post.decode(value) for _, value in self.records.items(round_key(day, number)))
        return {post.region: post.message for post in posts}


def _on_post(context: Context, content: bytes) -> None:
    board, post = Board(context.records), Post.decode(content)
    _check_operator(context, post.region)
    if post.region not in _regions_in(context, post.day):
        raise Rejected("not_awaited", f"region {post.region} does not trade under the terms of this day")
    most_bytes = context.view.sizes.day_ahead_message_bytes
    if len(post.message) > most_bytes or post.round > ROUNDS_MAX:
        raise Rejected("too_long", f"a day has at most {ROUNDS_MAX} rounds, and a message {most_bytes} bytes")
    days = board.days()
    rounds = days.get(post.day, Rounds(_now(context)))
    if post.round == rounds.round == 0 and post.region not in rounds.joined:
        if sum(post.region in other.joined for other in days.values()) >= DAYS_MAX:
            raise Rejected("too_many", f"region {post.region} has joined {DAYS_MAX} days; wait until one has ended")
        rounds = Rounds(_now(context), 0, (*rounds.joined, post.region), (*rounds.present, post.region), rounds.heard)
    if post.round != rounds.round or post.region not in rounds.present or post.region in rounds.heard:
        raise Rejected("not_awaited", f"the hub does not wait for region {post.region} in round {post.round}")
    board.records.put(round_key(post.day, post.round) + post.region.encode(), content)
    _put_day(context, post.day, replace(rounds, heard=(*rounds.heard, post.region)))


def _on_leave(context: Context, content: bytes) -> None:
    leave = Leave.decode(content)
    _check_operator(context, leave.region)
    rounds = Board(context.records).days().get(leave.day)
    if rounds is not None:
        _put_day(context, leave.day, _without(rounds, [leave.region]))


def _on_result(context: Context, content: bytes) -> None:
    result = Result.decode(content)
    check_fields(context.view, result.terms)
    _check_operator(context, result.region)
    accept_result(context, result)


def _check_operator(context: Context, region: str) -> None:
    if (region, context.signer) not in Board(context.records).rules.operators:
        raise Rejected("not_operator", f"{context.signer} is not the operator of a region named {region[:60]!r}")


def _regions_in(context: Context, day: Interval) -> list[str]:
    """Return the regions that have an operator, and trade at the start of a day."""
    terms = HubIntervals(context).terms(day.start_s)
    operators = Board(context.records).rules.operators
    return [region for region, _ in operators if terms is None or region in terms.members]


def _without(rounds: Rounds, regions: Collection[str]) -> Rounds:
    return replace(rounds, present=tuple(name for name in rounds.present if name not in regions))


def _put_day(context: Context, day: Interval, rounds: Rounds, is_overdue: bool = False) -> None:
    """Store the progress of a day. Begin the next round if this one is complete, or delete the day if it is over."""
    records = context.records
    if not rounds.present:
        records.delete(DAY_KEY + day.encode())
        for key, _ in records.items(_MESSAGE_KEY + day.encode()):
            records.delete(key)
        return
    awaited = rounds.present if rounds.round else _regions_in(context, day)
    if is_overdue or {*awaited} <= {*rounds.heard}:
        rounds = replace(rounds, since=_now(context), round=rounds.round + 1, heard=())
    records.put(DAY_KEY + day.encode(), rounds.encode())


def _end_of_block(context: Context) -> None:
    """Go on without the regions that have missed a deadline."""
    board = Board(context.records)
    for day, rounds in board.days().items():
        if _now(context).waited_ms(rounds.since) >= 1000 * (
            board.rules.round_s if rounds.round else board.rules.join_s
        ):
            is_lonely = not rounds.round and len(rounds.present) < _REGIONS_TO_BEGIN
            silent = [name for name in rounds.present if is_lonely or name not in rounds.heard]
            _put_day(context, day, _without(rounds, silent), is_overdue=True)


def _now(context: Context) -> Moment:
    return Moment(context.block.height, context.block.time_ms)


def _change_rules(context: Context, content: bytes) -> None:
    rules, change = Board(context.records).rules, BoardChange.decode(content)
    operators = dict(rules.operators)
    if change.region is not None or change.operator is not None:
        if change.region is None or change.region not in operators or change.operator is None:
            raise Rejected("bad_rules", f"give `operator` together with `region`, one of {', '.join(operators)}")
        operators[change.region] = change.operator
    join_s = rules.join_s if change.join_s is None else change.join_s
    round_s = rules.round_s if change.round_s is None else change.round_s
    _put_rules(context, BoardRules(tuple(operators.items()), join_s, round_s))


def _on_new_terms(context: Context, payload: bytes) -> None:
    """Add the operators of the regions that join."""
    rules = Board(context.records).rules
    operators = dict(rules.operators)
    for region, operator in MarketTerms.decode(payload).operators:
        operators.setdefault(region, operator)
    _put_rules(context, replace(rules, operators=tuple(operators.items())))


def _put_rules(context: Context, rules: BoardRules) -> None:
    if not all(1 <= seconds <= WAIT_MAX_S for seconds in (rules.join_s, rules.round_s)):
        raise Rejected("bad_rules", f"`join_s` and `round_s` must be from 1 to {WAIT_MAX_S}")
    for _, operator in rules.operators:
        if participant_of(context.view, operator) is None:
            raise Rejected("unknown_participant", f"operator {operator[:60]!r} is not registered on the hub")
    context.records.put(RULES_KEY, rules.encode())


def _genesis(context: Context, section: Mapping[str, object]) -> None:
    entries = objects_of(section, "operators", NAME, "region and operator")
    operators = tuple((text_of(one, "region", NAME), text_of(one, "operator", NAME)) for one in entries)
    if len(dict(operators)) < len(operators):
        raise GenesisError(f"{NAME}: a region is listed twice in `operators`; remove one")
    waits_s = (number_of(section, name, NAME, most=WAIT_MAX_S) for name in ("join_s", "round_s"))
    _put_rules(context, BoardRules(operators, *waits_s))


DAY_AHEAD_HUB = Module(
    name=NAME,
    handlers={POST: _on_post, LEAVE: _on_leave, RESULT: _on_result},
    changes={RULES: _change_rules},
    listeners={TERMS_EVENT: _on_new_terms},
    end_of_block=_end_of_block,
    genesis=_genesis,
)
"""The ledger module."""
