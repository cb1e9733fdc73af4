"""The grid of each interval of a plan, with the changes that operators have announced.

The hub learns of a change only just before it takes effect. So regions that plan tell each other their summaries.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from coordinator.consensus.errors import DecodeError
from coordinator.interval.statements.grids import AS_AT_GENESIS, GridSummary, Summaries
from coordinator.interval.validator.changed_public import changed_public
from coordinator.interval.validator.own_grid import Version
from coordinator.interval.validator.region_party import RegionKnowledge
from coordinator.ledger.formats.codec import Long, Record, Uint32
from coordinator.scheduling.turn import MessageError


@dataclass(frozen=True, slots=True)
class ComingGrids(Record):
    """A region's different summaries, and the place of each interval's summary among them."""

    MAGIC = b"grids"
    summaries: tuple[Long, ...]
    places: tuple[Uint32, ...]

    def check(self) -> None:
        for summary in self.summaries:
            GridSummary.decode(summary)
        if any(place >= len(self.summaries) for place in self.places):
            raise DecodeError("an interval has no summary of its grid")


class DayGrids(NamedTuple):
    """The region's grid in each interval. The summaries `on_hub` serve for absent regions, until new terms begin."""

    versions: Sequence[Version]
    on_hub: Summaries

    def message(self, count: int) -> ComingGrids:
        """Return the region's message about the first `count` intervals."""
        summaries = [version.summary for version in self.versions[:count]]
        different = tuple(dict.fromkeys(summaries))
        return ComingGrids(different, tuple(map(different.index, summaries)))

    def joined(self, messages: Mapping[str, ComingGrids], count: int) -> list[RegionKnowledge]:
        """Return the region's knowledge in each interval. Equal grids share an object. Raises MessageError."""
        first = self.versions[0].known.public
        names = first.interconnection.region_names
        for name, message in messages.items():
            if len(message.places) != count:
                raise MessageError(name, f"it has grids for {len(message.places)} intervals, not {count}")
        knowledge_of: dict[tuple[int, Summaries], RegionKnowledge] = {}
        knowledge = []
        for number, version in enumerate(self.versions[:count]):
            stated = {names.index(name): grids.summaries[grids.places[number]] for name, grids in messages.items()}
            agreed = version.known.public
            merged = dict(self.on_hub if agreed is first else ()) | stated
            summaries = tuple(sorted(entry for entry in merged.items() if entry[1] != AS_AT_GENESIS))
            key = id(agreed), summaries
            if key not in knowledge_of:
                public = changed_public(agreed, summaries)
                for region in sorted(stated.keys() & public.unusable.keys()):
                    raise MessageError(names[region], public.unusable[region])
                knowledge_of[key] = replace(version.known, public=public.network)
            knowledge.append(knowledge_of[key])
        return knowledge
