"""Proves the joint optimum from the ledgers of hubs. It needs no ledger, grid or offer of any region.

Each region's quorum signs its cost and its part of the duality gap, at the hub's boundary prices and angles. Tie-lines
and links add their parts. By weak duality, no dispatch of the same offers is cheaper by more than the sum of the parts.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.decisions import Agreed, decode_hub_message
from coordinator.interval.statements.letters import Gap
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.interval.validator.hub_duty import HubDuty
from coordinator.interval.validator.transcript import Transcript
from coordinator.interval.validator.tree.audit import HubAgreement, check_fit
from coordinator.interval.validator.tree.round import GroupKnowledge
from coordinator.interval.validator.tree.watch import TreeWatch
from coordinator.interval.validator.verdicts import Refutation
from coordinator.ledger.formats.block import Block
from coordinator.ledger.machine.file_digests import bound_digests
from coordinator.ledger.machine.state import Applied
from coordinator.ledger.machine.view import View
from coordinator.ledger.proofs.audit_report import Finding
from coordinator.market.errors import CertificateError, ProtocolError
from coordinator.market.offers import MICRO
from coordinator.node.setup.home import INTERCONNECTION
from coordinator.node.setup.interval_files import PublicFiles, group_name, hub_knowledge, read_terms, terms_folder
from gridaccord.audit.feeder_gaps import FeederGaps
from gridaccord_base.text import count_of, printable, some_of


class HubReplay:
    """Repeats the checks of a hub's validators on its final blocks, as the nodes of its members do."""

    def __init__(self, folder: Path, view: View) -> None:
        """`view` is any state of the hub. Raises ConfigurationError if a grid file is missing or has changed."""
        self.name = folder.name
        self.parameters = HubIntervals.of(view).parameters
        self._view = view
        self._folder = folder
        self._transcript = Transcript()
        public, self.tree = PublicFiles().read(self._folder, view)
        self.has_losses = bool(public.loss_zones)
        self.watch: HubDuty | TreeWatch
        if self.tree is None:
            terms = partial(read_terms, self._folder, view)
            self.watch = HubDuty(hub_knowledge(view, public), self._transcript, terms)
        else:
            self.name = group_name(self.tree, HubIntervals.of(view)) or self.name
            self.watch = TreeWatch(GroupKnowledge(self.tree, self.name), self._transcript, every_round=True)
        self.finding: Finding | None = None
        """The first false statement."""
        self.ended: set[Interval] = set()
        self.uncoupled: set[Interval] = set()
        self.gaps_micro_per_h: dict[Interval, int] = {}
        """The proven distance from the optimum, for each checked agreement."""
        self.excluded: dict[Interval, list[str]] = {}
        self.agreements: dict[Interval, HubAgreement] = {}
        """In a tree, the checked agreements."""
        self._first_height = 0

    def __getstate__(self) -> dict[str, object]:
        """Send only the results to another process. It must set `tree`, which all hubs share, and can add no block."""
        return {name: value for name, value in vars(self).items() if name not in ("watch", "_transcript", "tree")}

    @property
    def binds_ratings(self) -> bool:
        return INTERCONNECTION in bound_digests(self._view)

    def add(self, block: Block, applied: Applied) -> None:
        """Check the next block."""
        header = block.header
        self._view = applied.state.view
        books = HubIntervals.of(self._view)
        self._first_height = self._first_height or header.height
        statements = self._transcript.add([(block, applied.receipts)])
        if books.ended is not None and books.ended.height == header.height:
            self.ended.add(books.ended.interval)
            if not books.ended.coupled:
                self.uncoupled.add(books.ended.interval)
        if books.recall_height < self._first_height:
            return  # The ledger begins with a snapshot, and may lack messages of the first interval after it.
        self.watch.follow(applied.state.view)
        decisions = (one for one in statements if one.chain_id == header.chain_id and one.topic.step is Step.DECISION)
        for statement in decisions:
            if isinstance(agreed := decode_hub_message(statement.message), Agreed):
                self._add_agreement(books, statement.topic, agreed)
        if self.finding is None and (refuted := self.watch.verdicts.refuted):
            self.finding = Finding("blocks", header.height, "statement", printable(str(refuted)))

    def _add_agreement(self, books: HubIntervals, topic: Topic, agreed: Agreed) -> None:
        interval = topic.interval
        verdicts = self.watch.verdicts
        if verdicts.confirms(interval) and books.running is not None:
            self.gaps_micro_per_h[interval] = agreed.gap_micro_per_h
            self.excluded[interval] = [books.parameters.regions[number] for number in books.missing(books.running)]
            if isinstance(self.watch, TreeWatch) and self.watch.agreement is not None:
                self.agreements[interval] = self.watch.agreement
        elif not verdicts.refutes(interval) and terms_folder(self._folder, books.grid_files(interval.start_s)).is_dir():
            fault = self.watch.fault if isinstance(self.watch, HubDuty) else ""
            verdicts.refuted = Refutation(topic, fault or "the ledger lacks messages on which it rests")


@dataclass(frozen=True, slots=True)
class JointOptimum:
    """What the ledgers of some hubs prove. `claim` says it in one sentence, and names whom the proof trusts."""

    claim: str
    failures: tuple[str, ...] = ()
    """The first false statement of each hub. If there is one, nothing is proven."""
    proven_intervals: int = 0
    gap_micro_per_h: int = 0
    """The largest distance from the optimum."""
    unchecked_hubs: tuple[str, ...] = ()
    feeder_gap_micro_per_h: int = 0
    """The largest sum of the gaps of bidding feeders. `gap_micro_per_h` includes these sums."""
    unproven_feeders: int = 0
    """The most feeders that have proven no gap in one interval."""


def joint_optimum(replays: Sequence[HubReplay], regions: Sequence[FeederGaps] = ()) -> JointOptimum:
    """Return what one hub, or some hubs of one tree, prove together with the feeders' gaps in these `regions`."""
    failures = [f"{replay.name}: {replay.finding}" for replay in replays if replay.finding] or _misfits(replays)
    if failures:
        return JointOptimum("NOT proven: a hub has signed a false statement", tuple(failures))
    tree = replays[0].tree
    highest = max(replays, key=lambda replay: tree.levels(replay.name) if tree else 0)
    checked = {replay.name for replay in replays}
    unchecked = tuple(name for name in reversed([*tree.groups]) if name not in checked) if tree else ()
    if not highest.gaps_micro_per_h:
        return JointOptimum("not checked: the ledger has no whole coupled interval", unchecked_hubs=unchecked)
    parents = [region for region in regions if region.feeders]
    of_feeders = {interval: _sum(parents, interval) for interval in highest.gaps_micro_per_h}
    gap_micro_per_h = max(gap + of_feeders[at].micro_per_h for at, gap in highest.gaps_micro_per_h.items())
    parts = [f"{_optimum(highest, gap_micro_per_h)}{_exceptions(replays)}", _trust(replays, unchecked, parents)]
    if parents:
        parts.insert(1, f"this includes {_feeders(parents, [*of_feeders.values()])}")
        seen = {region.region for region in regions}
        names = tree.public.interconnection.region_names if tree else highest.parameters.regions
        if others := [name for name in names if name not in seen]:
            parts.append(f"any feeders of {some_of(others)} lie behind the offers of their regions")
    proven = len(highest.gaps_micro_per_h)
    return JointOptimum(
        printable("; ".join(parts)), (), proven, gap_micro_per_h, unchecked, *_largest(of_feeders.values())
    )


def feeder_optimum(feeders: Sequence[FeederGaps]) -> JointOptimum:
    """Return what the ledgers of feeders prove without those of their parents."""
    gaps = [_sum(feeders, interval) for interval in sorted({interval for feeder in feeders for interval in feeder.own})]
    if not gaps:
        return JointOptimum("not checked: the feeder's ledger has no schedule")
    gap_micro_per_h, unproven = _largest(gaps)
    parents = some_of([*dict.fromkeys(feeder.parent for feeder in feeders)])
    claim = (
        f"in {count_of(len(gaps), '[interval|intervals]')}, {some_of([feeder.region for feeder in feeders])} could have"
        f" earned at most {gap_text(gap_micro_per_h, feeders[0].asset)} more at the prices of {parents}"
        f"{_unproven(gaps)}; this trusts each feeder's quorum about its gap, and the quorum of {parents} about its"
        " prices, because the folder has no ledger of the market above"
    )
    proven = sum(not gap.unproven for gap in gaps)
    return JointOptimum(printable(claim), (), proven, gap_micro_per_h, (), gap_micro_per_h, unproven)


def _sum(regions: Sequence[FeederGaps], interval: Interval) -> Gap:
    gaps = [region.total(interval) for region in regions]
    return Gap(interval, sum(gap.micro_per_h for gap in gaps), sum(gap.unproven for gap in gaps))


def _largest(gaps: Collection[Gap]) -> tuple[int, int]:
    return max(gap.micro_per_h for gap in gaps), max(gap.unproven for gap in gaps)


def _feeders(parents: Sequence[FeederGaps], gaps: Sequence[Gap]) -> str:
    feeders = count_of(sum(len(region.feeders) for region in parents), "[feeder|feeders]")
    largest = gap_text(_largest(gaps)[0], parents[0].asset)
    return f"up to {largest} for the gaps of {feeders} in {some_of([one.region for one in parents])}{_unproven(gaps)}"


def _unproven(gaps: Sequence[Gap]) -> str:
    if not (counts := [gap.unproven for gap in gaps if gap.unproven]):
        return ""
    feeders = count_of(max(counts), "[feeder has|feeders have]")
    return f", but in {count_of(len(counts), '[interval|intervals]')}, up to {feeders} proven no gap"


def gap_text(micro_per_h: int, asset: str) -> str:
    """Round up to a cent, because the amount is a bound."""
    return f"{math.ceil(100 * micro_per_h / MICRO) / 100:,.2f} {asset}/h"


def _misfits(replays: Sequence[HubReplay]) -> list[str]:
    """Return the first interval in which a group has passed on something else than the hub above has decided."""
    tree = replays[0].tree
    if tree is None:
        return []
    for interval in sorted({interval for replay in replays for interval in replay.agreements}):
        of_hubs = {replay.name: replay.agreements[interval] for replay in replays if interval in replay.agreements}
        try:
            check_fit(tree, of_hubs, {*of_hubs, *(replay.name for replay in replays if interval in replay.uncoupled)})
        except (ProtocolError, CertificateError) as error:
            return [str(Refutation(Topic(interval, Step.DECISION), str(error)))]
    return []


def _optimum(hub: HubReplay, gap_micro_per_h: int) -> str:
    total = len(hub.ended.union(hub.gaps_micro_per_h))
    optimum = "the joint optimum of the regions' offers"
    if hub.tree is not None and hub.name != hub.tree.top:
        optimum = f"the optimum of {hub.name} at the prices from the hub above"
    if hub.has_losses:
        optimum += " with linear losses"
    return (
        f"in {len(hub.gaps_micro_per_h):,} of {total:,} interval{'s' * (total > 1)}, the agreed dispatch is within"
        f" {gap_text(max(1, gap_micro_per_h), hub.parameters.asset)} of {optimum},"
        " and the transfers follow from its prices"
    )


def _exceptions(replays: Sequence[HubReplay]) -> str:
    left_out = [(interval, name) for one in replays for interval, names in one.excluded.items() for name in names]
    names = sorted({name for _, name in left_out})
    return f" ({len(dict(left_out)):,} of them without {some_of(names)})" if names else ""


def _trust(replays: Sequence[HubReplay], unchecked: Sequence[str], parents: Sequence[FeederGaps]) -> str:
    trusted = "each region's quorum about its own part"
    if parents:
        trusted += ", and each feeder's about its gap"
    if not all(replay.binds_ratings for replay in replays):
        trusted += f", and the ratings in {INTERCONNECTION}, which this ledger does not bind"
    if unchecked:
        return f"this trusts {trusted}, and the hubs whose ledgers were not checked: {some_of(unchecked)}"
    return f"this trusts {trusted}, but no result of a hub"
