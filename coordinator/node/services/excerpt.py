"""The part of a chain's state and readings that a node shows to its own gateway, which has no ledger."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping, Sequence

from coordinator.extensions.day_ahead import board
from coordinator.extensions.day_ahead import books as day_ahead
from coordinator.interval.chain import hub_books
from coordinator.interval.chain.region import INTERVAL_REGION, RegionIntervals
from coordinator.interval.chain.region.books import PERIOD_KEY, PREFIX, SCHEDULE_KEY
from coordinator.interval.chain.region.charges import Reason
from coordinator.interval.chain.region.sealing import SEALING
from coordinator.interval.conduct.meter_names import METER_OPERATOR
from coordinator.interval.statements.topics import INTERVAL_BYTES, Interval
from coordinator.ledger.formats.records import DEVICE, PARAMETER, PROTOCOL, Account
from coordinator.ledger.machine.meter_log import METER_LOG
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.store import Finalized
from coordinator.node.cross_chain.retention import Chain
from protos.gridaccord.v1 import service_pb2 as pb

DAY_S = 86_400
OF_HUB = (PROTOCOL, hub_books.PREFIX, board.PREFIX + board.DAY_KEY)
"""The entries of a hub that a plan needs."""
_OF_REGION = (PARAMETER, DEVICE, METER_LOG, METER_OPERATOR, PREFIX, SEALING.prefix, day_ahead.PREFIX)
_DATED = tuple(PREFIX + key for key in INTERVAL_REGION.dated)
_POSITIONS = PREFIX + SCHEDULE_KEY
_RECENT = (PREFIX + PERIOD_KEY, PREFIX + Reason.UNOPENED_OFFER.prefix)
"""These entries pile up with time, so a gateway gets only their last day. It also gets its resources' positions."""
_PART_BYTES = 2**17
_ENTRIES_BETWEEN_PAUSES = 1024


class Excerpt:
    """The entries for an organization's gateway. `history_s` says how far back it needs each resource's positions."""

    def __init__(self, organization: str, history_s: Mapping[str, int]) -> None:
        self._prefixes = (*OF_HUB, *_OF_REGION, Account.key(organization, ""))
        self._history_s = {name.encode(): span_s for name, span_s in history_s.items()}

    def covers(self, key: bytes) -> bool:
        """Return whether a gateway may rely on the entries of this kind."""
        return key.startswith(self._prefixes) and (key.startswith((_POSITIONS, *_RECENT)) or not key.startswith(_DATED))

    def _is_wanted(self, key: bytes) -> bool:
        if key.startswith(_POSITIONS):
            return key[len(_POSITIONS) + INTERVAL_BYTES :] in self._history_s
        return self.covers(key)

    def keys(self, view: View) -> Iterator[bytes]:
        """Yield the keys of the entries in a state. Some of them may have no value."""
        for prefix in self._prefixes:
            after = None
            while True:
                for key, _ in view.items(prefix, after):
                    if key.startswith(_DATED):
                        # No name or interval begins with these bytes, so this skips all entries of the kind.
                        after = next(filter(key.startswith, _DATED)) + b"\xff" * INTERVAL_BYTES
                        break
                    yield key
                else:
                    break
        region = RegionIntervals.of(view)
        if (gate := region.gate) is None:
            return

        def since(span_s: int) -> Interval:
            return Interval(max(0, gate.start_s - span_s - 2 * gate.duration_s), gate.duration_s)

        for prefix in _RECENT:
            yield from (key for key, _ in view.items(prefix, prefix + since(DAY_S).encode()[:-1]))
        first = since(max(self._history_s.values(), default=0))
        for interval in region.intervals_under(SCHEDULE_KEY, SCHEDULE_KEY + first.encode()):
            age_s = gate.start_s - interval.end_s
            prefix = _POSITIONS + interval.encode()
            yield from (prefix + name for name, span_s in self._history_s.items() if age_s <= span_s)

    async def parts(self, chain: Chain) -> AsyncGenerator[pb.ExcerptPart]:
        """Yield the entries of a chain's last final state, and then their changes with each block."""
        touched: dict[bytes, None] = {}

        def note(finalized: Sequence[Finalized]) -> None:
            changed = (key for final in finalized for key in final.applied.touched)
            touched.update(dict.fromkeys(filter(self._is_wanted, changed)))

        chain.followers.append(note)
        try:
            state = chain.durable_state
            keys: Iterable[bytes] = self.keys(state.view)
            while True:
                part = pb.ExcerptPart()
                size_bytes = 0
                for count, key in enumerate(keys, 1):
                    size_bytes += _add(part, key, state.tree.get(key))
                    if size_bytes >= _PART_BYTES or count % _ENTRIES_BETWEEN_PAUSES == 0:
                        yield part
                        part = pb.ExcerptPart()
                        size_bytes = 0
                part.header = state.header.encode()
                yield part
                while chain.durable_state is state:
                    await chain.new_block.wait()
                state = chain.durable_state
                keys = tuple(touched)
                touched.clear()
        finally:
            chain.followers.remove(note)


def _add(part: pb.ExcerptPart, key: bytes, value: bytes | None) -> int:
    """Add an entry or its absence to a part, and return its size."""
    if value is None:
        part.deleted_keys.append(key)
    else:
        part.keys.append(key)
        part.values.append(value)
    return len(key) + len(value or b"")
