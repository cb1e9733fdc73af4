"""The score of each owner: the share of its energy that is delivered, measured and paid as agreed, in thousandths.

Each resource also has a score, so an owner can see which resources perform badly. Unpaid bills lower only the owner's
score. A resource with missing readings is billed by its schedule. A penalty is added if the resource or its owner has a
low score.

The score is a weighted mean over past days. A day's weight shrinks by 10% with each day that passes, so an owner can
regain a good score. The mean cannot be recomputed from bills, because old bills are deleted. The chain therefore keeps
a running total of the points that each owner has lost.

Key              entry
least_score      LeastScore
lost/<owner>     Lost; exists once the owner has a bill. For a resource, <owner> is `resource/<name>`
crossed/<owner>  Crossed; exists once the score has passed `least_score`, in either direction
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Height, Int64, Record, Uint32
from coordinator.ledger.machine.genesis_section import number_of
from coordinator.ledger.machine.registry import is_pseudonym, present_name
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Records

BEST = 1000
PPM = 10**6
CONVICTED_PPM = PPM // 2
"""If an owner's validator is convicted of misconduct, the owner's score drops to at most half of the best score."""
_TRUSTED = 900
"""At or above this score, the schedule replaces missing readings without a penalty."""
_DAY_S, _DAYS = 86_400, 10
_LEAST, _LOST, _CROSSED = b"least_score", b"lost/", b"crossed/"


def resource_entry(resource: str) -> str:
    """Return the name under which a resource has its score. No owner can have this name, because it has a slash."""
    return f"resource/{resource}"


@dataclass(frozen=True, slots=True)
class LeastScore(Record):
    """The minimum score that an owner needs to sell energy."""

    score: Uint32


@dataclass(frozen=True, slots=True)
class Lost(Record):
    """The share of its score that an owner has lost as of `day`, in millionths. Days count from 1970."""

    share_ppm: Int64
    day: Height

    def on(self, day: int) -> int:
        """Return what is left of the loss on a later day."""
        share = self.share_ppm
        for _ in range(day - self.day):
            if not share:
                break
            share -= -(-abs(share) // _DAYS) * (1 if share > 0 else -1)
        return share


@dataclass(frozen=True, slots=True)
class Crossed(Record):
    """Whether an owner could sell when the gate of the interval at `start_s` closed. That has changed since."""

    start_s: Height
    could_sell: bool


@dataclass(frozen=True, slots=True)
class RegionScores:
    """Entries of the module `interval_region`. Anyone may read them; only its handlers write them.

    `now_s` is the start of the last interval whose gate is closed. Before the first gate, `has_gate` is False.
    """

    records: Records
    now_s: int
    has_gate: bool = False

    @property
    def least(self) -> int:
        """The lowest score with which an owner can sell energy."""
        found = self.records.find(_LEAST, LeastScore)
        return 0 if found is None else found.score

    def knows(self, owner: str) -> bool:
        """Return whether an owner has ever been billed, or convicted of misconduct."""
        return self.records.get(_LOST + owner.encode()) is not None

    def score(self, owner: str) -> int:
        """Return the score of an owner, from 0 to 1000."""
        return BEST - min(self._lost_ppm(owner) * BEST // PPM, BEST)

    def can_sell(self, owner: str) -> bool:
        """Return whether an owner's score is high enough to sell energy."""
        return self.score(owner) >= self.least

    def could_sell_at_gate(self, owner: str) -> bool:
        """Return whether an owner's score was high enough to sell when the last gate closed."""
        crossed = self.records.find(self._crossed_key(owner), Crossed)
        return crossed.could_sell if crossed is not None and crossed.start_s == self.now_s else self.can_sell(owner)

    def _crossed_key(self, owner: str) -> bytes:
        return _CROSSED + present_name(self.records.view, owner).encode()

    def distrust_per_mille(self, owner: str, resource: str) -> int:
        """Return the penalty that applies when readings are missing, in thousandths of the scheduled power."""
        return max(0, _TRUSTED - min(self.score(owner), self.score(resource_entry(resource))))

    def lose(self, owner: str, share_ppm: int, interval: Interval) -> None:
        """Lower an owner's score for an interval.

        `share_ppm` is the share of the energy that was not delivered, measured or paid as agreed. A negative value
        gives points back after a bill is corrected.
        """
        if not share_ppm and self.knows(owner):
            return
        lost = Lost(share_ppm * interval.duration_s // (_DAY_S * _DAYS), interval.start_s // _DAY_S)
        self._put(owner, self._lost_ppm(owner) + lost.on(self._day))

    def convict(self, owner: str) -> None:
        """Lower the score of an owner whose validator broke the rules of consensus."""
        self._put(owner, max(self._lost_ppm(owner), CONVICTED_PPM))

    def hand_over(self, old: str, new: str) -> None:
        """Merge the scores of an old and a new pseudonym. Both names then share the lower of the two scores."""
        self._put(new, max(self._lost_ppm(old), self._lost_ppm(new)))
        self.records.delete(_LOST + old.encode())

    def initialize(self, section: Mapping[str, object], module: str) -> None:
        """Store `least_score`, an optional number in genesis. Raises GenesisError."""
        if "least_score" in section:
            self.records.put(_LEAST, LeastScore(number_of(section, "least_score", module, 0, BEST)).encode())

    @property
    def _day(self) -> int:
        return self.now_s // _DAY_S

    def _key(self, owner: str) -> bytes:
        """Return the key of a score.

        If a pseudonym has been replaced, its score is stored under the new pseudonym. Even so, this method tries the
        given name first. A client may hold only the proof of one score, and would then be unable to look up the new
        pseudonym.
        """
        own = _LOST + owner.encode()
        is_own = not is_pseudonym(owner) or self.records.get(own) is not None
        return own if is_own else _LOST + present_name(self.records.view, owner).encode()

    def _lost_ppm(self, owner: str) -> int:
        lost = self.records.find(self._key(owner), Lost)
        return 0 if lost is None else lost.on(self._day)

    def _put(self, owner: str, share_ppm: int) -> None:
        is_watched = self._is_watched(owner)
        could_sell = is_watched and self.could_sell_at_gate(owner)
        self.records.put(self._key(owner), Lost(max(share_ppm, 0), self._day).encode())
        if is_watched and self.can_sell(owner) != could_sell:
            self.records.put(self._crossed_key(owner), Crossed(self.now_s, could_sell).encode())

    def _is_watched(self, owner: str) -> bool:
        """Return whether the chain must remember if this score allowed selling at the last gate."""
        is_owner = not owner.startswith(resource_entry(""))
        return is_owner and self.has_gate and Rule.OFFERS_BIND_AT_GATE.applies(self.records.view)
