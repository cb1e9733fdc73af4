"""Traces a suspended market to its cause, so that one cause gives one alert.

A gateway that stops takes offers from the market. Its region then looks short, and the hub excludes healthy regions
with it. Each of these steps has an alert, but only the first has a remedy that works.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import NamedTuple

from google.protobuf.message import DecodeError

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import NAME as INTERVALS
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_books import parent_of
from coordinator.interval.chain.region.silence import silent_resources
from coordinator.interval.statements.decisions import SUSPENDED, Blamed, Committed
from coordinator.interval.statements.signed import Statement, statements_in
from coordinator.interval.statements.topics import ALONE, HUB_STEPS, MISSED, Interval, Step
from coordinator.ledger.storage.store import Finalized
from coordinator.node.hosting.host import ChainHost
from coordinator.node.services.alerts import Alert, Kind
from gridaccord_base.text import some_of
from protos.gridaccord.v1 import coupling_pb2 as pb

_KEPT_SUSPENSIONS = 4
"""A region's last schedule may be a little older than the hub's last interval."""


class Suspended(NamedTuple):
    """The regions whose missing offers have suspended the market, and those that were excluded without a fault."""

    lacking_offers: frozenset[str] = frozenset()
    bystanders: frozenset[str] = frozenset()
    awaited: frozenset[str] = frozenset()
    """The regions without whose offers the hub could not even begin the interval."""


class Causes:
    """Follows a hub, whose state does not tell why it has excluded a region. Where that is unknown, all alerts stay."""

    def __init__(self, organization: str) -> None:
        self._organization = organization
        self._commits: dict[bytes, Statement] = {}
        self._suspended: dict[Interval, Suspended] = {}
        self._undecided: dict[Interval, Suspended] = {}
        self._missed_gates: dict[str, Interval] = {}
        """The last gate of each chain that had closed while this node's gateway was away."""

    def follow(self, blocks: Sequence[Finalized]) -> None:
        """Note the suspensions in a hub's final blocks."""
        for final in blocks:
            for statement, _ in statements_in(final.block, final.applied.receipts):
                if statement.topic.step is Step.COMMIT:
                    self._commits[statement.chain_id] = statement
                    self._note_waiting(HubIntervals.of(final.applied.state.view), statement.topic.interval)
                elif statement.topic.step in HUB_STEPS and statement.message.startswith(Blamed.MAGIC):
                    hub = HubIntervals.of(final.applied.state.view)
                    self._note_blame(hub, statement.topic.interval, Blamed.decode(statement.message))
        while len(self._suspended) > _KEPT_SUSPENSIONS:
            del self._suspended[next(iter(self._suspended))]
        if blocks and self._suspended:
            self._undecided = self._still_suspended(HubIntervals.of(blocks[-1].applied.state.view))

    def _still_suspended(self, hub: HubIntervals) -> dict[Interval, Suspended]:
        """Carry a lasting cause over to the running interval. Regions may clear alone before a slow hub decides."""
        running = hub.running
        ended = hub.ended
        if running is None or ended is None:
            return {}
        before = self._suspended.get(ended.interval, Suspended())
        if not before.lacking_offers:
            return {}
        chain_ids = dict(zip(hub.parameters.regions, hub.chains(), strict=True))
        lacking = {name for name in before.lacking_offers if self._lacks_offers(chain_ids[name], running.interval)}
        return {running.interval: before} if lacking == before.lacking_offers else {}

    def _note_waiting(self, hub: HubIntervals, interval: Interval) -> None:
        names = hub.parameters.regions
        if waiting := frozenset(names[number] for number, ready in hub.ready().items() if ready.interval == interval):
            members = frozenset(names[number] for number in hub.members(interval.start_s))
            self._suspended[interval] = Suspended(bystanders=waiting, awaited=members - waiting)
        else:
            self._suspended.pop(interval, None)

    def _note_blame(self, hub: HubIntervals, interval: Interval, blamed: Blamed) -> None:
        ended = hub.ended
        if ended is None or ended.interval != interval or not blamed.reason.endswith(SUSPENDED):
            return
        names = hub.parameters.regions
        remaining = frozenset(names[number] for number in blamed.regions)
        chain_ids = dict(zip(names, hub.chains(), strict=True))
        if {*ended.excluded} - {*blamed.regions}:  # A region that was excluded before is the cause.
            self._suspended[interval] = Suspended(bystanders=remaining)
        elif lacking := frozenset(name for name in remaining if self._lacks_offers(chain_ids[name], interval)):
            self._suspended[interval] = Suspended(lacking, remaining - lacking)

    def _lacks_offers(self, chain_id: bytes, interval: Interval) -> bool:
        commit = self._commits.get(chain_id)
        if commit is None or commit.topic.interval != interval:
            return False
        try:
            offers = pb.OfferCommitment.FromString(Committed.decode(commit.message).message)
        except DecodeError:  # The hub's chain accepts any bytes here.
            return False
        return bool(offers.silent_supply_w or offers.silent_demand_w)

    def suspended(self, interval: Interval) -> Suspended:
        """Return the roles of the regions in a recent interval."""
        return (self._undecided | self._suspended).get(interval, Suspended())

    def without_consequences(self, alerts: list[Alert], hosts: Iterable[ChainHost]) -> list[Alert]:
        """Return a node's alerts, with their cause in the place of those that only follow from it."""
        for host in hosts:
            chain = host.genesis.name
            kinds = {alert.kind for alert in alerts if alert.subject == chain}
            if kinds and host.genesis.has_module(INTERVALS):
                causes, consequences = self._trace(chain, RegionIntervals.of(host.durable_state.view), kinds)
                alerts = [alert for alert in alerts if alert.subject != chain or alert.kind not in consequences]
                alerts += causes
        for main in [alert for alert in alerts if alert.includes]:
            group = [alert for alert in alerts if alert is main or (alert.kind, alert.subject) in main.includes]
            cause = next((alert for alert in group if alert.kind is Kind.PEER), main)
            merged = replace(cause, text=". Also, ".join(alert.text for alert in group))
            alerts = [merged if alert is cause else alert for alert in alerts if alert is cause or alert not in group]
        return alerts

    def _trace(self, chain: str, region: RegionIntervals, kinds: set[Kind]) -> tuple[list[Alert], set[Kind]]:
        """Take the kinds of a region's alerts. Return any cause that they lack, and the kinds that only follow."""
        if Kind.GATEWAY in kinds and region.gate is not None:
            self._missed_gates[chain] = region.gate
        last = region.scheduled_topic
        if last is None:
            return [], set()
        suspended = self.suspended(last.interval)
        if suspended.awaited and chain in suspended.bystanders and Kind.EXCLUDED in kinds:
            text = (
                f"chain {chain} cleared its last interval without the other regions, because the hub got no offers"
                f" from {some_of(sorted(suspended.awaited))}: ask the operators there to check their nodes and gateways"
            )
            return [Alert(Kind.EXCLUDED, text, chain)], {Kind.EXCLUDED}
        # Any other bystander learns the cause from the alert about the other region.
        consequences = {Kind.EXCLUDED} if chain in suspended.bystanders else set()
        silent = silent_resources(region)
        if not silent or (last.attempt, last.round) == (ALONE, MISSED):  # Offers also lapse while the node is off.
            return [], consequences
        supply_w = sum(power.supply_w for power in silent.values())
        demand_w = sum(power.demand_w for power in silent.values())
        # A region without any offer stays away from the hub.
        is_uncoupled = last.attempt == ALONE and parent_of(region) is None
        is_cause = is_uncoupled and (
            chain in suspended.lacking_offers
            or not any(row.is_promise for row in region.positions(last.interval).values())
        )
        if is_cause:
            consequences |= {Kind.EXCLUDED, Kind.OFFERS}
            if region.shed_w <= supply_w:
                consequences.add(Kind.SHORTAGE)
        resources = [resource for name in silent if (resource := region.resource(name))]
        if all(resource.obeys(self._organization) for resource in resources):
            if Kind.GATEWAY in kinds:
                return [], consequences | {Kind.OFFERS}
            was_away = chain in self._missed_gates and last.interval <= self._missed_gates[chain]
            if was_away and (is_cause or Kind.OFFERS in kinds):
                return [_missed_gate_alert(chain, silent, is_cause)], consequences | {Kind.OFFERS}
        if not is_cause:
            return [], consequences
        bidders = sorted({resource.agent or resource.owner for resource in resources})
        text = (
            f"chain {chain} has no offer for {some_of(sorted(silent))}, so it is not coupled, and lacks about"
            f" {supply_w / 1000:,.1f} kW of supply and {demand_w / 1000:,.1f} kW of demand; lines may be overloaded:"
            f" check the gateway of {some_of(bidders)}; a resource that is off should offer 0 W"
        )
        return [Alert(Kind.OFFERS, text, chain)], consequences


def _missed_gate_alert(chain: str, silent: Iterable[str], is_uncoupled: bool) -> Alert:
    effect = "it is not coupled, and lines may be overloaded" if is_uncoupled else "lines may be overloaded"
    problem = f"chain {chain} has no offer for {some_of(sorted(silent))}, so {effect}"
    remedy = "keep the gateway running, and wait for the next schedule"
    return Alert(Kind.OFFERS, f"{problem}; that gate closed while the gateway was away: {remedy}", chain)
