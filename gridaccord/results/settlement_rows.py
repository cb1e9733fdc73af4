"""The payments of each interval: what regions owe each other and why, how they paid it, and the owners' bills."""

from __future__ import annotations

from bisect import bisect
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence

from coordinator.escrow.protocol.renetting import collateral_account
from coordinator.escrow.protocol.types import HUB, Outcome
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_debts import debts_micro
from coordinator.interval.chain.sheets.books import Occasion, Posted
from coordinator.interval.statements.schedules import credit
from coordinator.interval.statements.topics import Interval
from coordinator.market.coupling.congestion_rent import InterregionalSettlement, settle
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.offers import MICRO
from gridaccord.results.hub_history import Agreement, EndedInterval, HubHistory, Netting, Purpose
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.tables import Row
from gridaccord_base.grouping import grouped
from topology.units import W_PER_MW

INTERCONNECTION, NETTING, NEUTRAL, ROUNDING = "interconnection", "netting", "neutral", "rounding"
OF_TRANSFER = ("energy", "loop_flow", "interface_share", "links", "room_transfer", "positions")
"""The reasons of a region's transfer, which is version 0 of an interval's settlement."""
FOR_DEVIATIONS = ("deviation", "deviation_rent")
POSTED = (*FOR_DEVIATIONS, "losses", "uplift", "reserve")
"""The reasons of the later versions."""
OWED = "owed"
_NO_VERSION = (None,) * 6
_OUTCOMES = {None: "open", Outcome.COMMIT: "commit", Outcome.ABORT: "abort"}


def settled(public: PublicNetwork, ended: EndedInterval) -> InterregionalSettlement | None:
    """Return what the regions owe each other for an interval, or None if the interval was not coupled."""
    if ended.agreement is None:
        return None
    network = ended.public(public).without_ties(ended.ties_out)
    return settle(network, ended.agreement.outcome, ended.interval.duration_s)


def tie_rents(public: PublicNetwork, ended: EndedInterval) -> dict[str, int]:
    """Return the congestion rent of each tie-line in micro-units, or nothing if the interval was not coupled."""
    found = settled(public, ended)
    return {} if found is None else found.tie_rent


def settlement_rows(public: PublicNetwork, hub: HubHistory, regions: Sequence[RegionHistory]) -> Iterator[Row]:
    """Yield the rows of the table `settlements`, interval by interval."""
    names = hub.parameters.regions
    nettings = grouped((one.interval, (name, one)) for name, part in hub.hubs.items() for one in part.nettings.values())
    versions = _versions_by_row(hub)
    # Only with sheets do a region's rows add up to what it has got, so only then is there a rest that is owed.
    has_sheets = any(part.view and HubIntervals.of(part.view).sheets_from_s is not None for part in hub.hubs.values())
    for place, ended in enumerate(hub.ended):
        interval = ended.interval
        found = settled(public, ended)
        if found is not None and ended.agreement is not None:
            yield from _transfer_rows(interval, found, ended.agreement)
        for item in ended.agreement.agreed.regions if ended.agreement else ():
            if more := item.for_positions:
                yield _transfer_row(interval, "positions", item.name, item.name, more.amount)
        for exchange in hub.exchanges:
            if exchange.interval == interval:
                for name, amount in hub.by_region(exchange.amounts).items():
                    yield _row(interval, "exchange", (name, name, INTERCONNECTION), amount)
        for name, posted in versions.get(place, ()):
            yield from _posted_rows(posted, name, names)
        for name, netting in nettings.get(interval, ()):
            if has_sheets:
                yield from _shipment_rows(netting, names)
            yield from _leg_rows(netting, name)
        for region in regions:
            yield from _owner_rows(interval, region)
    shown = (netting for ended in hub.ended for _, netting in nettings.get(ended.interval, ()))
    for name, amount in _owed_micro(hub, shown).items() if has_sheets and hub.ended else ():
        yield _row(hub.ended[-1].interval, OWED, (name, name, NETTING), amount)


def _versions_by_row(hub: HubHistory) -> dict[int, list[tuple[str, Posted]]]:
    """Return each version with its hub, by the place of the last interval that had begun at its start."""
    starts_s = [ended.interval.start_s for ended in hub.ended]
    versions = ((name, one.posted) for name, part in hub.hubs.items() for one in part.posted)
    return grouped((bisect(starts_s, posted.interval.start_s) - 1, (name, posted)) for name, posted in versions)


def _posted_rows(posted: Posted, hub: str, regions: Collection[str]) -> Iterator[Row]:
    """Yield the parts that a version has changed. A group has no row, because it passes all on to its regions."""
    version = (posted.version, posted.occasion.text, posted.declared_by or None, hub, posted.interval.duration_s)
    for one in (one for one in posted.postings if one.member in regions):
        amounts = (one.energy_micro, one.rent_micro, one.losses_micro, one.uplift_micro, one.reserve_micro)
        for reason, amount in zip(POSTED, amounts, strict=True):
            energy_mwh = one.deviation_wh / W_PER_MW if reason == "deviation" else None
            if amount or energy_mwh:
                where = (one.member, one.member, INTERCONNECTION)
                yield _row(posted.interval, reason, where, amount, version=(*version, energy_mwh))


def _shipment_rows(netting: Netting, regions: Collection[str]) -> Iterator[Row]:
    """Yield the money that the parties of each region have got from those of others since the last netting."""
    if netting.purpose is Purpose.SHIPMENTS and netting.outcome is not Outcome.ABORT:
        amounts = {leg.account: leg.amount for leg in netting.legs}
        for name in (name for name in regions if collateral_account(name) in amounts):
            yield _row(netting.interval, "shipments", (name, name, INTERCONNECTION), amounts[collateral_account(name)])


def _owed_micro(hub: HubHistory, nettings: Iterable[Netting]) -> dict[str, int]:
    """Return the money that has not reached each region's chain: debts, its collateral account, and open legs."""
    owed = Counter[str]()
    for part in hub.hubs.values():
        for (debtor, creditor), amount in debts_micro(HubIntervals.of(part.view)).items() if part.view else ():
            # The number after the last member stands for the larger group.
            members = (*part.parameters.regions, HUB)
            owed[members[debtor]] -= amount
            owed[members[creditor]] += amount
    holders = {collateral_account(name): name for name in hub.parameters.regions}
    for netting in (netting for netting in nettings if netting.outcome is not Outcome.ABORT):
        for leg in netting.legs:
            if leg.region == HUB and leg.account in holders:
                owed[holders[leg.account]] += leg.amount
            elif netting.outcome is None:
                owed[leg.region] += leg.amount
    return {name: owed[name] for name in hub.parameters.regions if owed[name]}


def _transfer_rows(interval: Interval, found: InterregionalSettlement, agreement: Agreement) -> Iterator[Row]:
    for item in (item for item in found.transfers if agreement.covers(item.region)):
        reasons = {
            "energy": item.energy,
            "loop_flow": item.loop_flow,
            "interface_share": item.interface_share,
            "links": item.links,
        } | ({"room_transfer": item.room} if item.room else {})
        for reason, amount in reasons.items():
            yield _transfer_row(interval, reason, item.region, item.region, amount)
    if agreement.known is not None:
        return
    for owner, amount in found.link_receipts.items():
        yield _transfer_row(interval, "links", owner, HUB, amount)
    yield _transfer_row(interval, "rounding", ROUNDING, HUB, found.rounding)


def _transfer_row(interval: Interval, reason: str, party: str, region: str, amount: int) -> Row:
    version = (0, Occasion.AGREEMENT.text, None, None, interval.duration_s, None)
    return _row(interval, reason, (party, region, INTERCONNECTION), amount, version=version)


def _leg_rows(netting: Netting, hub: str) -> Iterator[Row]:
    """Yield a row for each leg. Each hub of a tree numbers its own settlements, so a group's also have its name."""
    settlement = str(netting.sid) if hub == HUB else f"{hub}: {netting.sid}"
    # Both purposes settle shipments between collateral accounts, and programs know only one of them.
    purpose = Purpose.SHIPMENTS if netting.purpose is Purpose.SUSPENSION else netting.purpose
    for leg in netting.legs:
        account = leg.account.decode()
        party = leg.region if account == NEUTRAL else account
        where = (party, hub if leg.region == HUB else leg.region, NETTING)
        reason = f"{purpose}_leg"
        yield _row(netting.interval, reason, where, leg.amount, settlement, _OUTCOMES[netting.outcome])


def _owner_rows(interval: Interval, region: RegionHistory) -> Iterator[Row]:
    """Yield a row with each owner's total credit, by the latest version of each bill, and for positions and room."""
    day_ahead = {line.resource: line.total - line.room for line in region.settled_positions(interval)}
    room = region.room_payments_micro(interval) if region.bills_of(interval) else {}
    for reason, amounts in (("bills", credits(region, interval)), ("day_ahead", day_ahead), ("room", room)):
        by_owner = grouped((region.resources[name].owner, amount) for name, amount in amounts.items())
        for owner, own in sorted(by_owner.items()):
            # A feeder pays this money on to its own owners, so a sum of all bills must not have it.
            is_feeder = owner in region.feeder_gaps.feeders
            yield _row(interval, "feeder" if is_feeder else reason, (owner, region.name, NEUTRAL), sum(own))


def credits(region: RegionHistory, interval: Interval) -> dict[str, int]:
    """Return the credit of each resource in micro-units, from the latest version of its bill."""
    latest = {row.resource: row for bill in region.bills_of(interval) for row in bill.rows}
    if not latest:
        return {}
    spread, found = region.schedules[interval].imbalance_spread, {}
    for plan in region.schedules[interval].schedule.rows:
        if plan.resource in latest:
            energy = latest[plan.resource].energy_wh
            found[plan.resource] = credit(plan.power_w, plan.price, energy, interval.duration_s, spread)
    return found


def _row(
    interval: Interval,
    reason: str,
    where: tuple[str, str, str],
    amount: int,
    settlement: str | None = None,
    outcome: str | None = None,
    version: Row = _NO_VERSION,
) -> Row:
    """Return a row. `where` has the party, the region on whose chain the money moves, and the counterparty."""
    return (interval.start_s * 1000, reason, *where, amount, amount / MICRO, settlement, outcome, *version)
