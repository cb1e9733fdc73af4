"""Conditions that an operator must act on. `status`, the log and the metrics show them."""

from __future__ import annotations

import datetime
import enum
import shutil
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path

from cryptography import x509

from coordinator.escrow.chain.registration import member_section
from coordinator.extensions.day_ahead.books import DayAhead
from coordinator.extensions.day_ahead.settling import have_lapsed
from coordinator.interval.chain.hub import INTERVAL_HUB
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import NAME as INTERVALS
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_books import feeder_with_account, parent_of
from coordinator.interval.chain.region.sheet_books import last_borders
from coordinator.interval.chain.region.silence import silent_loads_w
from coordinator.interval.statements.topics import ALONE, Interval
from coordinator.ledger.machine.meter_log import log_of
from coordinator.ledger.machine.registry import protocol
from coordinator.ledger.machine.versions import is_too_old
from coordinator.ledger.machine.view import View
from coordinator.market.offers import MarketRules
from coordinator.node.cross_chain.differences import Difference
from coordinator.node.cross_chain.following import FollowedChain
from coordinator.node.hosting.host import ChainHost
from coordinator.node.services.money import money_of
from coordinator.node.setup.identity import Credentials, is_endorsed, issuer_of, scope_of
from coordinator.node.setup.log import Log
from coordinator.node.setup.metrics import NodeMetrics
from coordinator.runtime import runtime
from gridaccord_base.text import some_of
from protos.gridaccord.v1 import service_pb2 as pb

_CERTIFICATE_DAYS = 60
_URGENT_DAYS = 14
_CLOCK_S = 5.0
"""The node warns if its clock is off by more than this. At an offset of 10 s, validators refuse each other's blocks."""
BLOCKED_BLOCKS = 100
"""A transaction that waits for more than this many blocks counts as blocked."""
_CURRENT_S = 120
"""A node whose last block is older may be catching up. Old blocks cannot include the transactions that wait now."""
_CLEARING_S = 60
"""A schedule is overdue if it is still missing this many seconds after the start of its interval."""
_UNPLANNED_S = 7 * 86_400
"""A region without a plan for this long has given up planning."""
FREE_BYTES = 2 * 2**30
"""With less free space, the node warns that the disk is almost full."""


class Kind(enum.StrEnum):
    """The values of the label `kind` of the metric `gridaccord_alerts`. The manual shows their docstrings."""

    CERTIFICATE = "certificate"
    """The node's certificate expires within 60 days. Remedy: Renew it with `gridaccord tls`."""
    CERTIFICATE_URGENT = "certificate_urgent"
    """The node's certificate expires within 14 days. Remedy: Renew it with `gridaccord tls`."""
    AUTHORITY = "authority"
    """The certificate authority expires within 60 days. Remedy: Its holder runs `gridaccord tls extend`."""
    AUTHORITY_URGENT = "authority_urgent"
    """The certificate authority expires within 14 days. Remedy: Its holder runs `gridaccord tls extend`."""
    FILE = "file"
    """The node cannot reload `node.yaml` or `tls/`, and keeps their last version. Or it lacks the grid of new terms.
    Remedy: Correct or add the file."""
    DISK = "disk"
    """Less than 2 GiB are free. Remedy: Make room, because a full disk stops the node."""
    CLOCK = "clock"
    """The clock differs from the other validators' by over 5 s. A chain's only validator allows 30 s. A gateway allows
    a minute behind the last block. Remedy: Synchronize the clock by NTP."""
    VERSION = "version"
    """A chain will switch to a protocol version that this release lacks, or a region stays behind its hub. Or no peer
    has the refusals of an old block. Remedy: Install the new release, or signal the hub's version."""
    BLOCKED = "blocked"
    """A transaction has waited for over 100 blocks. Remedy: Its signer checks its sequence numbers, readings and
    allowance of bytes."""
    STATEMENTS = "statements"
    """The node cannot sign statements about intervals. Remedy: Remove the cause that the alert names."""
    NO_SCHEDULE = "no_schedule"
    """A region has no schedule 60 s after an interval's start, or new terms leave it out. Remedy: Check that owners
    make offers, and that the hub has new blocks."""
    EXCLUDED = "excluded"
    """The last interval excluded a region of this node. Remedy: Check each region's connection to the hub, its offers
    and its free collateral."""
    READINGS = "readings"
    """The node has held back readings in the last day. Remedy: See `gridaccord readings show`, and record the exchange,
    rollover or correction."""
    PEER = "peer"
    """A peer has had no connection for 30 s, or a connected validator is silent for 15 s beyond its chain's pace.
    Remedy: Ask its operator to check `gridaccord status`."""
    UNCOUPLED = "uncoupled"
    """The last interval excluded another region, or its day-ahead positions have lapsed. Remedy: Ask that region's
    operator to check its nodes, gateways and collateral."""
    CONVICTED = "convicted"
    """A node has signed conflicting votes. The alert stays for three epochs, and while that node has no seat. Remedy:
    Its organization stops any second copy of the node, and makes new keys."""
    HALTED = "halted"
    """The node has stopped a chain, because its ledger is damaged, has lost blocks, or contradicts the chain. Remedy:
    Keep a copy of the ledger, and recover as the alert says."""
    FROZEN = "frozen"
    """The hub has frozen a region whose chain has two histories. Remedy: Its validators agree on one, and the hub's
    validators signal `thaw`."""
    COLLATERAL_LOW = "collateral_low"
    """A region owes half of its usable limit, or one interval could use it up. Remedy: Pay the debt, or raise the
    limit."""
    COLLATERAL_USED_UP = "collateral_used_up"
    """A region has too little collateral to be coupled. Remedy: Pay the debt, or raise the limit."""
    FUNDS_LOW = "funds_low"
    """An owner's money lasts less than three days, or a neutral account has used three quarters of its credit. Remedy:
    Refill the account."""
    UNPAID_BILLS = "unpaid_bills"
    """An owner or a neutral account could not pay a bill. Remedy: Refill the account."""
    GATEWAY = "gateway"
    """A gateway has stopped, has been silent for two minutes, or is cut off from its node. Remedy: Start it, or set its
    devices to their safe states by hand."""
    METER = "meter"
    """A meter cannot be read, its register is stuck, or its readings do not reach the chain. Or the two meters of a
    tie-line have disagreed in the last day. Remedy: Repair the meter, or record its exchange."""
    FORECAST = "forecast"
    """A gateway lacks a plausible forecast. Remedy: Write a current one, and check its sign and unit."""
    LEVEL = "level"
    """A gateway lacks the level of a store. Remedy: Check the connection to the store."""
    UNIT = "unit"
    """A gateway's unit has failed, cannot follow its set point, or has no costs to offer. Remedy: Repair the unit, or
    correct its keys."""
    STRATEGY = "strategy"
    """A gateway's strategy has failed, so its unit offers at cost. Remedy: Correct it, and restart the gateway."""
    OFFERS = "offers"
    """An owner's last offers were not made, opened or accepted. Or the last schedule lacks a load that has offered
    before. Remedy: The owner checks its gateway. A load that is off should offer 0 W."""
    PLANNING = "planning"
    """A gateway could not plan a day, or its plan lacks a region or misses demand. Remedy: Check the forecast, and the
    gateways of the other operators."""
    MISSED_PLAN = "missed_plan"
    """A gate has closed without a plan, in a region that had one within seven days. Or the operator's gateway had to
    skip a part of a day. Remedy: Check that gateway, or run `gridaccord plan` for the rest of the day."""
    SHORTAGE = "shortage"
    """A region's last schedule sheds demand. A chain with a `stepper` has no such alert. Remedy: Offer more supply,
    restore failed units and lines, or reduce demand."""
    SILENT = "silent"
    """The node has a seat, but has not voted for 30 s. It may have lost records of its votes. Remedy: Wait until it has
    caught up, and see `gridaccord status`."""
    SETTLEMENTS = "settlements"
    """A region's books and the hub have had different payments for a minute. Remedy: Keep the nodes running, or recover
    as the alert says."""
    UNMATCHED = "unmatched"
    """The hub has not settled a region's metered exchange. Remedy: The named regions start their nodes, and deliver
    their readings."""
    UNBILLED = "unbilled"
    """A region's readings have lacked their bill for a minute. Remedy: Check that a quorum of its validators runs, and
    reaches the hub."""
    FALSE_HUB = "false_hub"
    """A hub has signed a false statement. Remedy: Show `gridaccord audit` to the other members. Delete `dispute.txt`
    once the dispute is settled."""
    TOKEN = "token"
    """The PKCS#11 token with the validator's key cannot sign. Remedy: Check the token and its PIN."""
    PARENT = "parent"
    """A bidding feeder has not reached its parent for 30 s, or has left it. Or its last curve or instruction was
    refused. Remedy: Check `parent_nodes` in `node.yaml`, and ask the parent's operator."""
    FEEDER = "feeder"
    """A feeder of this region has no valid curve or no meter, refuses its instruction, or leaves payments open. Or the
    chain has stray money. Remedy: Ask the feeder's operator. `gridaccord bank statement` lists stray money."""
    MIRROR = "mirror"
    """The mirror may lack a block that is 30 s old, lacks a key, or has blocks that the node has lost. Remedy: See
    `gridaccord status` on the mirror."""
    BACKUP = "backup"
    """The node validates a chain alone, and has neither a mirror nor a backup of the last two days. Remedy: Run
    `gridaccord backup` daily."""
    HUNG = "hung"
    """The node or its disk has been stuck for 20 s. Only the log, the metrics and `/healthz` may show this. Remedy:
    Check the disk and its mount."""


CRITICAL, WARNING = "critical", "warning"
_CRITICAL_KINDS = frozenset(
    (
        *(Kind.HUNG, Kind.TOKEN, Kind.CLOCK, Kind.SILENT, Kind.HALTED, Kind.STATEMENTS, Kind.GATEWAY, Kind.UNIT),
        *(Kind.NO_SCHEDULE, Kind.EXCLUDED, Kind.SHORTAGE, Kind.OFFERS, Kind.PARENT),
        *(Kind.COLLATERAL_USED_UP, Kind.FROZEN, Kind.FALSE_HUB, Kind.CONVICTED),
    )
)
"""With these, a node, a plant or the market has stopped, or a member has cheated. The others can wait for the day."""


def rank_of(kind: Kind) -> str:
    """Return how urgent an alert is, as a `severity` of Prometheus."""
    return CRITICAL if kind in _CRITICAL_KINDS else WARNING


@dataclass(frozen=True, slots=True)
class Alert:
    """A problem and its remedy. `subject` names the chain or file, and is empty if the whole node has the problem."""

    kind: Kind
    text: str
    subject: str = ""
    amount_micro: int | None = None
    """For a difference in the books, the money that the region lacks. It is negative if the region has too much."""
    parties: tuple[str, ...] = ()
    includes: tuple[tuple[Kind, str], ...] = ()
    """The kinds and subjects of other alerts about the same event. The node shows them all as one alert."""


class AlertReporter:
    """Counts alerts in the metrics, and logs each alert once, even if numbers in its text change."""

    def __init__(self, metrics: NodeMetrics, log: Log) -> None:
        self._metrics = metrics
        self._log = log
        self._since_s: dict[tuple[Kind, str], float] = {}

    def report(self, current: Collection[Alert]) -> None:
        """Update the metrics, and log the new alerts. If a problem goes away and comes back, it is logged again."""
        for alert in current:
            if (alert.kind, alert.subject) not in self._since_s:
                facts: dict[str, int | str] = {}
                if alert.amount_micro is not None:
                    facts = {"amount_micro": alert.amount_micro, "parties": ", ".join(alert.parties)}
                rank = rank_of(alert.kind)
                self._log.warning(
                    "alert", kind=alert.kind, subject=alert.subject, reason=alert.text, rank=rank, **facts
                )
        self._since_s = {(alert.kind, alert.subject): self._began_s(alert) for alert in current}
        for kind in Kind:
            self._metrics.alerts.labels(kind).set(sum(alert.kind is kind for alert in current))

    def details(self, alert: Alert) -> pb.AlertDetails:
        """Return an alert's rank and time, for the status."""
        since_ms = round(1000 * self._began_s(alert))
        return pb.AlertDetails(kind=alert.kind, subject=alert.subject, rank=rank_of(alert.kind), since_ms=since_ms)

    def _began_s(self, alert: Alert) -> float:
        return self._since_s.get((alert.kind, alert.subject), runtime().time_s())


@lru_cache(64)
def _with_issuer(certificate: bytes, authorities: bytes) -> tuple[x509.Certificate, x509.Certificate]:
    """Return a certificate and its authority. A node asks at every watch, and each answer costs a signature check."""
    parsed = x509.load_pem_x509_certificate(certificate)
    return parsed, issuer_of(parsed, authorities)


def certificate_alerts(own: Credentials, now: datetime.datetime) -> Iterator[Alert]:
    """Yield alerts if the certificate of the node or of the authority expires soon."""
    request = "run `gridaccord tls request`, and send the file to the certificate authority"
    extend = "ask the holder of its key to run `gridaccord tls extend`; then copy authority.pem to the tls folder"
    mine, authority = _with_issuer(own.certificate, own.authority)
    if is_endorsed(authority):
        extend = "run `gridaccord tls certify HOME FILE` with its new certificate, and send the result to all members"
    elif scope_of(authority):
        request = "run `gridaccord tls renew HOME`"
        extend = "run `gridaccord tls extend HOME`, and send the file to the other members"
    for name, certificate, early, urgent, remedy in (
        ("the certificate", mine, Kind.CERTIFICATE, Kind.CERTIFICATE_URGENT, request),
        ("the certificate authority", authority, Kind.AUTHORITY, Kind.AUTHORITY_URGENT, extend),
    ):
        end = certificate.not_valid_after_utc
        days = (end - now).days
        if days < _CERTIFICATE_DAYS:
            when = f"expired on {end:%Y-%m-%d}" if days < 0 else f"expires on {end:%Y-%m-%d}, in {days} days"
            yield Alert(urgent if days < _URGENT_DAYS else early, f"{name} {when}: {remedy}")


def alerts(
    hosts: Collection[ChainHost],
    followed: Collection[FollowedChain],
    now: datetime.datetime,
    folder: Path,
    market_fault: str,
) -> Iterator[Alert]:
    """Yield the alerts about the disk, the clock and the chains.

    `folder` is the node's folder. `market_fault` says why the node cannot sign statements about market intervals, and
    is empty if there is no such problem.
    """
    free_bytes = shutil.disk_usage(folder).free
    if free_bytes < FREE_BYTES:
        problem = f"the disk has only {free_bytes / 2**30:.1f} GiB left"
        yield Alert(Kind.DISK, f"{problem}: make room, because a full disk stops the node")
    ahead_s = max((host.clock_ahead_s for host in hosts), key=abs, default=0.0)
    if abs(ahead_s) > _CLOCK_S:
        offset = f"{abs(ahead_s):,.0f} s {'ahead of' if ahead_s > 0 else 'behind'}"
        yield Alert(Kind.CLOCK, f"the clock is {offset} the other validators' clocks: synchronise it by NTP")
    if market_fault:
        yield Alert(Kind.STATEMENTS, f"the node cannot sign statements about market intervals: {market_fault}")
    departed = _departed_regions([*hosts, *followed], now)
    by_chain = {host.genesis.name: _of_chain(host, now, departed) for host in hosts}
    by_chain |= {chain.genesis.name: _of_version(chain) for chain in followed}
    for name, problems in by_chain.items():
        yield from (Alert(kind, f"chain {name} {text}", name) for kind, text in problems)
    yield from _lagging_versions(hosts, [*hosts, *followed])


def _lagging_versions(hosts: Collection[ChainHost], chains: Collection[ChainHost | FollowedChain]) -> Iterator[Alert]:
    """Yield an alert for each own chain whose validators have not chosen the version that its hub has in force."""
    versions = {chain.genesis.chain_id: protocol(chain.durable_state.view) for chain in chains}
    for genesis in (host.genesis for host in hosts if not is_too_old(host.durable_state.view)):
        section = member_section(genesis)
        own = versions[genesis.chain_id].pending_version
        if section and (hub := versions.get(section.hub_chain_id)) and own < hub.version:
            problem = f"chain {genesis.name} stays at protocol version {own}, but its hub has {hub.version}"
            remedy = f"""run `gridaccord signal HOME version '{{"version": {own + 1}}}' --chain {genesis.name}`"""
            yield Alert(Kind.VERSION, f"{problem}, so it settles by older rules: {remedy}", genesis.name)


def money_alerts(chains: Collection[ChainHost | FollowedChain]) -> Iterator[Alert]:
    """Yield the alerts about debts, and about limits that are near."""
    for money in map(money_of, chains):
        yield from (Alert(Kind(kind), text, subject) for kind, text, subject in money.warnings())


def difference_alerts(differences: Collection[Difference]) -> Iterator[Alert]:
    """Yield an alert for each lasting difference in the books of a region."""
    for one in differences:
        yield Alert(Kind(one.cause), one.text, f"{one.region}/{one.topic}".rstrip("/"), one.amount_micro, one.parties)


def meter_alerts(host: ChainHost, held: Mapping[str, tuple[int, str]]) -> Iterator[Alert]:
    """Yield an alert about meters with held readings (`BatchIntake.held`), unless their logs have grown since."""
    view, chain = host.durable_state.view, host.genesis.name
    meters = [
        f"{device} ({code})"
        for device, (height, code) in sorted(held.items())
        if all(entry.height <= height for entry in log_of(view, device).entries)
    ]
    if meters:
        problem = f"chain {chain} has held back readings of {some_of(meters)}"
        remedy = "see `gridaccord readings show`, then record the exchange, rollover or correction"
        yield Alert(Kind.READINGS, f"{problem}: {remedy}", chain)


def _of_version(chain: ChainHost | FollowedChain) -> Iterator[tuple[Kind, str]]:
    coming = protocol(chain.durable_state.view).pending_version
    if coming not in chain.machine.versions:
        remedy = "install a release that supports this version"
        yield Kind.VERSION, f"will soon switch to protocol version {coming}: {remedy}"


def _departed_regions(chains: Collection[ChainHost | FollowedChain], now: datetime.datetime) -> set[str]:
    """Return the regions that the hub's present terms leave out."""
    hubs = (HubIntervals.of(one.durable_state.view) for one in chains if one.genesis.has_module(INTERVAL_HUB.name))
    return {region for hub in hubs if (terms := hub.terms(int(now.timestamp()))) for region in terms.departed}


def _of_chain(host: ChainHost, now: datetime.datetime, departed: Collection[str]) -> Iterator[tuple[Kind, str]]:
    yield from _of_version(host)
    if missing := host.effects.missing:
        remedy = "upgrade a validator that has this block; if none has it, first let that release run for a minute"
        yield Kind.VERSION, f"waits, because {missing}: {remedy}"
    if host.loss:
        yield Kind.HALTED, host.loss.removeprefix(f"chain {host.genesis.name} ")
    elif host.fault:
        remedy = "keep a copy of its ledger, and agree with the other validators on the history that counts"
        yield Kind.HALTED, f"has halted on this node ({host.fault}): {remedy}"
    state = host.durable_state
    signer, since = host.mempool.oldest or ("", state.header.height)
    is_current = now.timestamp() - state.header.time_ms / 1000 < _CURRENT_S
    if is_current and state.header.height - since > BLOCKED_BLOCKS:
        remedy = f"ask {signer} to check for a skipped sequence number, invalid readings or a used-up byte allowance"
        yield Kind.BLOCKED, f"has not included a transaction that arrived at height {since:,}: {remedy}"
    if host.genesis.name in departed:
        remedy = "stop its gateways after their last readings, and its nodes once its bills and debts are settled"
        yield Kind.NO_SCHEDULE, f"gets no more schedules, because the market's terms leave it out: {remedy}"
    elif host.genesis.has_module(INTERVALS):
        yield from _of_market(RegionIntervals.of(state.view), now)
        yield from _of_shortage(RegionIntervals.of(state.view))
        yield from _of_silent_loads(RegionIntervals.of(state.view))
        yield from _of_positions(state.view)
        yield from _of_plans(DayAhead.of(state.view).days(), RegionIntervals.of(state.view).gate)


def _of_shortage(region: RegionIntervals) -> Iterator[tuple[Kind, str]]:
    """Yield an alert if the last schedule sheds demand."""
    last = region.scheduled_topic
    shed_w = region.shed_w
    if last is not None and shed_w > MarketRules().tolerance_w:
        remedy = "offer more supply, restore failed units and lines, or reduce demand"
        if last.attempt == ALONE and parent_of(region) is None:
            remedy += "; to stay coupled, free collateral must cover the imports at the value of lost load"
        yield Kind.SHORTAGE, f"sheds {shed_w / 1000:,.1f} kW of demand in its last schedule: {remedy}"


def _of_silent_loads(region: RegionIntervals) -> Iterator[tuple[Kind, str]]:
    """Yield an alert if loads have made no offer for the last schedule, although their power probably flows on."""
    # A silent feeder has an alert of its own.
    loads_w = {name: load_w for name, load_w in silent_loads_w(region).items() if not feeder_with_account(region, name)}
    if loads_w:
        names = sorted(loads_w, key=loads_w.__getitem__, reverse=True)
        problem = (
            f"has no offer for {some_of(names)}, so it knows only their last demand of"
            f" {sum(loads_w.values()) / 1000:,.1f} kW; prices may be off, and lines overloaded"
        )
        yield Kind.OFFERS, f"{problem}: ask the owners to check their gateways; a load that is off should offer 0 W"


def _of_positions(view: View) -> Iterator[tuple[Kind, str]]:
    """Yield an alert if the day-ahead positions of the last schedule have lapsed."""
    last = RegionIntervals.of(view).scheduled_topic
    if last is not None and have_lapsed(view, last.interval):
        problem = "pays no day-ahead positions or reserves in its last interval, so all energy has the real-time price"
        yield Kind.UNCOUPLED, f"{problem}: check that every region of the plan has signed it, and is coupled"


def _of_plans(days: Collection[Interval], gate: Interval | None) -> Iterator[tuple[Kind, str]]:
    """Yield an alert if the last closed gate has no plan, although the region has planned in the week before."""
    ends_s = [day.end_s for day in days if gate and day.start_s <= gate.start_s]
    if gate and ends_s and 0 <= gate.start_s - max(ends_s) < _UNPLANNED_S:
        since = datetime.datetime.fromtimestamp(max(ends_s), datetime.UTC).isoformat()
        remedy = "check the operator's gateway and its forecast, or run `gridaccord plan` for the rest of the day"
        yield Kind.MISSED_PLAN, f"has had no day-ahead plan since {since}: {remedy}"


def _of_market(region: RegionIntervals, now: datetime.datetime) -> Iterator[tuple[Kind, str]]:
    """Yield an alert if a region has no schedule or is not coupled.

    Normally the clock closes the gates. If a participant (the stepper) closes them by hand, no schedule is overdue.
    """
    last, parameters = region.scheduled_topic, region.parameters
    until_s = parameters.opens_s if last is None else last.interval.end_s
    parent = parent_of(region)
    if not parameters.stepper and now.timestamp() > until_s + _CLEARING_S:
        since = datetime.datetime.fromtimestamp(until_s, datetime.UTC).isoformat()
        remedy = "check that owners make offers, and that the hub has new blocks"
        if parent is not None:
            remedy = f"check that {parent.name} has admitted it, and has schedules"
        yield Kind.NO_SCHEDULE, f"has had no schedule since {since}: {remedy}"
    elif last is not None and last.attempt == ALONE and parent is None:
        borders = last_borders(region)
        missing = "the hub" if borders is not None and not borders.carriers else "the other regions"
        remedy = "check that every region has a connection to the hub, enough offers, and free collateral"
        yield Kind.EXCLUDED, f"cleared its last interval without {missing}: {remedy}"
