"""What everybody may see: the average price of each region, and the hub's flows and settlements between regions.

Nothing here names a participant. Settlements are added up by region, and payments between accounts are left out.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import NamedTuple

from coordinator.escrow.chain.chains import ESCROW_EVENT
from coordinator.escrow.protocol.types import HUB, Decided, Kind, Opened, Outcome, SettlementId, decode_event
from coordinator.interval.chain.hub_agreement import END_EVENT
from coordinator.interval.chain.hub_books import Ended, HubIntervals, Parameters
from coordinator.interval.chain.hub_debts import suspension_nonce
from coordinator.interval.chain.hub_shipments import shipments_nonce
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.sheets.books import POSTED_EVENT, Posted
from coordinator.interval.statements.topics import Interval, claim_nonce, exchange_nonce, netting_nonce
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.market.offers import MICRO
from gridaccord.member.openadr.prices import price_per_mwh
from gridaccord.web.flows import borders, interconnection_of
from gridaccord.web.ledgers import Chain, Folder, Json, OpenLedger
from topology.regions import Interconnection
from topology.units import W_PER_MW

INTERVALS, _SETTLEMENTS = 168, 48
_VERSIONS = 200


class _Price(NamedTuple):
    """A region's average price in an interval. In a suspended market, a rule has set it."""

    per_mwh: float | None = None
    is_suspended: bool = False


@dataclass
class _Hub:
    """The hub's recent intervals and settlements, read up to the block at `height`."""

    grids: dict[bytes, Interconnection | None] = field(default_factory=dict)
    """The interconnection under each terms, by the digest of their files."""
    height: int = -1
    intervals: dict[Interval, Json] = field(default_factory=dict)
    settlements: dict[SettlementId, tuple[bytes, Json]] = field(default_factory=dict)
    """The nonce and the public data of each netting."""
    versions: list[Json] = field(default_factory=list)
    """The latest versions of the settlements between regions, in the order of their blocks."""
    _purposes: dict[bytes, tuple[int, str]] = field(default_factory=dict)
    _ended_height: int = 0

    def follow(self, ledger: OpenLedger) -> None:
        """Read the new blocks. The first call starts with the oldest interval that is shown."""
        execute, view = ledger.connection.execute, ledger.state.view
        if self.height < 0:
            query = "SELECT height FROM receipts WHERE instr(receipt, ?) ORDER BY height DESC LIMIT 1 OFFSET ?"
            (self.height,) = execute(query, (END_EVENT.encode(), INTERVALS)).fetchone() or (0,)
            self._ended_height = self.height
        parameters = HubIntervals.of(view).parameters
        has_event = "instr(receipt, ?) OR instr(receipt, ?) OR instr(receipt, ?)"
        query = f"SELECT receipt FROM receipts WHERE height > ? AND ({has_event})"
        marks = (self.height, END_EVENT.encode(), ESCROW_EVENT.encode(), POSTED_EVENT.encode())
        for (row,) in execute(query + " ORDER BY height, place", marks):
            receipt = Receipt.decode(row)
            for event in receipt.events:
                if event.kind == END_EVENT:
                    self._end(ledger, Ended.decode(event.payload), parameters)
                elif event.kind == ESCROW_EVENT:
                    self._settle(decode_event(event.payload), receipt.height)
                elif event.kind == POSTED_EVENT:
                    self.versions.append(_version(Posted.decode(event.payload), receipt.height))
        del self.versions[:-_VERSIONS]
        self.height = max(self.height, ledger.state.header.height)
        self.intervals = dict(list(self.intervals.items())[-INTERVALS:])
        self.settlements = dict(list(self.settlements.items())[-_SETTLEMENTS:])
        self._purposes = dict(list(self._purposes.items())[-(4 + len(parameters.regions)) * INTERVALS :])

    def _end(self, ledger: OpenLedger, ended: Ended, parameters: Parameters) -> None:
        interval, about = ended.interval, (ended.interval, parameters.topology, parameters.asset)
        self._purposes[netting_nonce(*about)] = interval.start_s, "scheduled trade"
        self._purposes[exchange_nonce(*about)] = interval.start_s, "metered difference"
        self._purposes[shipments_nonce(interval)] = interval.start_s, "contracts"
        self._purposes[suspension_nonce(interval)] = interval.start_s, "deviations and shared costs"
        self._purposes |= {claim_nonce(*about, name): (interval.start_s, "repayment") for name in parameters.regions}
        grid = self._grid(ledger, HubIntervals.of(ledger.state.view).grid_files(interval.start_s))
        self.intervals[interval] = {
            "coupled": ended.coupled,
            "excluded": [parameters.regions[number] for number in ended.excluded],
            "borders": borders(ledger, grid, ended, self._ended_height) if ended.coupled and grid else [],
            "height": ended.height,
        }
        self._ended_height = ended.height

    def _grid(self, ledger: OpenLedger, files: bytes) -> Interconnection | None:
        if self.grids.get(files) is None:
            self.grids[files] = interconnection_of(ledger, files)
        return self.grids[files]

    def _settle(self, event: object, height: int) -> None:
        if isinstance(event, Opened) and event.opening.open.kind is Kind.NETTING:
            amounts = Counter[str]()
            for leg in event.opening.open.legs:
                amounts["" if leg.region == HUB else leg.region] += leg.amount
            received = {region: amount / MICRO for region, amount in amounts.items()}
            nonce = event.opening.open.nonce
            self.settlements[event.sid] = nonce, {"received": received, "state": "open", "height": height}
        elif isinstance(event, Decided) and event.sid in self.settlements:
            state = "paid" if event.outcome is Outcome.COMMIT else "aborted"
            self.settlements[event.sid][1].update(state=state, height=height)

    def shown_settlements(self) -> list[Json]:
        """Return the settlements with their intervals and purposes, the newest first."""
        shown = []
        for nonce, rest in reversed(self.settlements.values()):
            start_s, purpose = self._purposes.get(nonce, (None, "other"))
            shown.append({"start_s": start_s, "purpose": purpose, **rest})
        return shown


class Market:
    """The public data of a folder. Intervals that were read once stay in memory."""

    def __init__(self, folder: Folder) -> None:
        self._folder = folder
        self._hubs: dict[Chain, _Hub] = {}
        self._prices: dict[Chain, dict[Interval, _Price]] = {}

    def document(self) -> Json:
        """Return the chains, the recent intervals, and the recent settlements of the first hub's `members`."""
        chains, hub, asset, regions = list[Json](), _Hub(), "", dict[str, None]()
        prices: dict[str, dict[Interval, _Price]] = {}
        members: tuple[str, ...] = ()
        for chain in self._folder.chains():
            with chain.opened() as ledger:
                chains.append(_described(chain, ledger))
                if chain.is_hub and not members:
                    hub, on_hub = self._hubs.setdefault(chain, _Hub()), HubIntervals.of(ledger.state.view)
                    hub.follow(ledger)
                    asset, members = on_hub.parameters.asset, on_hub.parameters.regions
                    regions = {name: None for k, name in enumerate(members) if not on_hub.member(k).levels}
                elif chain.is_region:
                    books = RegionIntervals.of(ledger.state.view)
                    prices[chain.name] = self._prices[chain] = _prices(books, self._prices.get(chain, {}))
                    asset, regions[chain.name] = books.parameters.asset, None
        intervals = sorted({*hub.intervals, *(interval for known in prices.values() for interval in known)})
        run = self._folder.run and self._folder.run.manifest()
        return {
            "title": run.get("scenario") if run else "Electricity market",
            "run": run.get("state") if run else None,
            "asset": asset,
            "chains": chains,
            "regions": list(regions),
            "members": list(members),
            "intervals": [
                {
                    "start_s": interval.start_s,
                    "duration_s": interval.duration_s,
                    "prices": {name: known.get(interval, _Price()).per_mwh for name, known in prices.items()},
                    "suspended": [name for name, known in prices.items() if known.get(interval, _Price()).is_suspended],
                    **hub.intervals.get(interval, {"coupled": None, "excluded": [], "borders": [], "height": None}),
                }
                for interval in intervals[-INTERVALS:]
            ],
            "settlements": hub.shown_settlements(),
            "versions": hub.versions[::-1],
        }


def _version(posted: Posted, height: int) -> Json:
    """Return a version with its cause, and the differences that it posts for each member."""
    postings = [
        {
            "member": one.member,
            "deviation_mwh": one.deviation_wh / W_PER_MW,
            "deviation": one.energy_micro / MICRO,
            "deviation_rent": one.rent_micro / MICRO,
            "losses": one.losses_micro / MICRO,
            "uplift": one.uplift_micro / MICRO,
            "reserve": one.reserve_micro / MICRO,
            "sum": one.amount_micro / MICRO,
        }
        for one in posted.postings
    ]
    return {
        "start_s": posted.interval.start_s,
        "duration_s": posted.interval.duration_s,
        "version": posted.version,
        "cause": posted.occasion.text,
        "declared_by": posted.declared_by,
        "height": height,
        "postings": postings,
    }


def _described(chain: Chain, ledger: OpenLedger) -> Json:
    header = ledger.state.header
    return {
        "name": chain.name,
        "id": chain.genesis.chain_id.hex(),
        "role": "group" if chain.is_group else "hub" if chain.is_hub else "region" if chain.is_region else "chain",
        "validators": len(committee(ledger.state.view, CURRENT).members),
        "height": header.height,
        "time_ms": header.time_ms,
        "digest": header.digest.hex(),
    }


def _prices(books: RegionIntervals, known: dict[Interval, _Price]) -> dict[Interval, _Price]:
    """Return the average prices of a region's last intervals. The price of an interval never changes."""
    if (topic := books.scheduled_topic) is None:
        return {}
    length_s, end_s = topic.interval.duration_s, topic.interval.end_s
    starts = range(end_s - length_s, max(books.parameters.opens_s, end_s - INTERVALS * length_s) - 1, -length_s)
    intervals = (Interval(start_s, length_s) for start_s in starts)
    return {one: known.get(one) or _Price(price_per_mwh(books, one, ""), books.is_suspended(one)) for one in intervals}
