"""Reads the hub's final blocks and collects the statements about the current interval. A node has one transcript."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from cachetools import FIFOCache

from coordinator.interval.statements.decisions import HubMessage, decode_hub_message
from coordinator.interval.statements.moment import Moment
from coordinator.interval.statements.signed import Statement, statements_in
from coordinator.interval.statements.topics import REGION_STEPS, Step, Topic
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.receipt import Receipt

_DIGESTS_KEPT = 4_096
"""Number of stored digests. This is enough for all blocks of an attempt."""
FinalBlock = tuple[Block, Sequence[Receipt]]
"""A block with its receipts."""


@dataclass
class Transcript:
    """Messages by topic. A new message replaces those that the same sender made in earlier attempts."""

    region_messages: dict[Topic, dict[bytes, bytes]] = field(default_factory=dict)
    """Each region's message on a topic, by its chain's id."""
    hub_messages: dict[Topic, HubMessage] = field(default_factory=dict)
    """Messages of the hub's validators."""
    digests: FIFOCache[int, bytes] = field(default_factory=lambda: FIFOCache(_DIGESTS_KEPT))
    """Digests of the last blocks' headers, by height. They include the block that closed the current gate."""
    now: Moment = field(default_factory=Moment)
    """The last block."""
    _hub_message_height: int = field(default=0, init=False)

    def add(self, blocks: Iterable[FinalBlock]) -> list[Statement]:
        """Add the next final blocks of the hub. Return their statements."""
        found = []
        for block, receipts in blocks:
            self.now = Moment(block.header.height, block.header.time_ms)
            self.digests[block.header.height] = block.header.digest
            for statement, _ in statements_in(block, receipts):
                found.append(statement)
                if statement.chain_id == block.header.chain_id and statement.topic.step is not Step.SHIPMENTS:
                    self._add_hub_message(statement.topic, statement.message)
                elif statement.topic.step in REGION_STEPS:
                    self._add_region_message(statement.topic, statement.chain_id, statement.message)
        return found

    def _add_hub_message(self, topic: Topic, message: bytes) -> None:
        if all(known.interval < topic.interval for known in self.hub_messages):
            # The hub couples one interval at a time, so this gate closed after the last message on an earlier interval.
            for height in [height for height in self.digests if height < self._hub_message_height]:
                del self.digests[height]
        self._hub_message_height = self.now.height
        for earlier in _earlier(self.hub_messages, topic):
            del self.hub_messages[earlier]
        self.hub_messages[topic] = decode_hub_message(message)

    def _add_region_message(self, topic: Topic, chain_id: bytes, message: bytes) -> None:
        for earlier in _earlier(self.region_messages, topic):
            self.region_messages[earlier].pop(chain_id, None)
            if not self.region_messages[earlier]:
                del self.region_messages[earlier]
        self.region_messages.setdefault(topic, {})[chain_id] = message


def _earlier(topics: Iterable[Topic], than: Topic) -> list[Topic]:
    """Return the topics of earlier intervals, and of earlier attempts in the same interval."""
    return [topic for topic in topics if (topic.interval, topic.attempt) < (than.interval, than.attempt)]
