"""Says what a recovery that drops blocks does to a chain's money. `gridaccord recover` shows this before it signs."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator

from coordinator.escrow.chain.finalized import hub_books, registered
from coordinator.escrow.chain.registration import is_hub, member_section
from coordinator.extensions.treasury.balances import balances_micro
from coordinator.extensions.treasury.bank import recorded_payments
from coordinator.interval.chain.hub import INTERVAL_HUB
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_shipments import remitted
from coordinator.interval.chain.region import INTERVAL_REGION, RegionIntervals
from coordinator.interval.chain.region.feeder_books import parent_of
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.storage.store import Store
from coordinator.market.offers import MICRO
from coordinator.node.setup.home import Home
from gridaccord.audit.reconciliation import compared_settlements, hub_ledger
from gridaccord.backup.report_files import Filed
from gridaccord_base.text import utc_text

_APPLIED_AGAIN = "the nodes apply them again"
_OF_MIRROR = (
    "this mirror has every order that the node has confirmed, unless the node went on without it;"
    " repeat only the commands that were not confirmed, each with its --key"
)
_IN_SUSPENSE = "settle the payments that `gridaccord bank statement` then lists in the suspense account"


def settled_micro(hub: LedgerState) -> dict[str, dict[str, int]]:
    """Return the sum that the hub's settlements have moved to each region's chain, by region and asset."""
    books = hub_books(hub)
    sums = Counter(books.positions())
    for region, asset in {*sums, *books.limits()}:
        sums[region, asset] += books.claim(region, asset)
    for payment in (entry.payment for entry in recorded_payments(hub.view)):
        sums[payment.payer, payment.asset] -= payment.amount
        sums[payment.payee, payment.asset] += payment.amount
    regions = {entry.name for entry in registered(books)}
    found: defaultdict[str, dict[str, int]] = defaultdict(dict)
    for (region, asset), amount in sorted(sums.items()):
        if region in regions:
            found[region][asset] = amount
    return dict(found)


def remitted_micro(hub: LedgerState) -> dict[str, dict[str, int]]:
    """Return the payments of contracts that each region has sent to others, and received from them."""
    if not any(hub.view.items(INTERVAL_HUB.prefix)):
        return {}
    books = HubIntervals.of(hub.view)
    sums = {name: remitted(books, name) for name in books.parameters.regions}
    return {name: {"sent": one.sent_micro, "received": one.received_micro} for name, one in sums.items()}


def describe_loss(home: Home, store: Store, reports: Collection[Filed]) -> tuple[str, ...]:
    """Return a line about each consequence of going on from a node's ledger. `reports` are those of all chains."""
    header = store.state.header
    lines = [f"this ledger ends at {utc_text(header.time_ms // 1000)}, with block {header.height}"]
    if home.settings.mirror_of:
        lines.append(_OF_MIRROR)
    elif is_hub(store.genesis):
        lines.append(
            "not restored: the settlements and bank payments in later blocks, which no answering follower has;"
            " record those bank payments again"
        )
    else:
        lines.append(
            "not restored: the transfers, bank payments, contracts, invoices and readings in dropped blocks;"
            " record again each payment that the bank shows for that time"
        )
    if not is_hub(store.genesis):
        if parent := parent_of(RegionIntervals.of(store.state.view)):
            problem = f"not restored: the schedules of the lost intervals, and the payments to and from {parent.name}"
            return (*lines, f"{problem}; {_IN_SUSPENSE}", *_balances(store.state))
        if store.genesis.has_module(INTERVAL_REGION.name):
            lines.append(
                "not restored: the prices and positions of the lost intervals; they are billed at the suspension price,"
                " and the owners get the rest of the hub's settlements as `(adjustment)` in `gridaccord bills`,"
                " so the congestion rent of that time does not reach the surplus"
            )
        lines += _balances(store.state)
    return (*lines, *_settlements(home, store, reports))


def _balances(state: LedgerState) -> Iterator[str]:
    held_micro = Counter[str]()
    owed_micro = Counter[str]()
    for (_, asset), amount in balances_micro(state.view).items():
        (held_micro if amount > 0 else owed_micro)[asset] += abs(amount)
    for asset in sorted({*held_micro, *owed_micro}):
        held = f"{held_micro[asset] / MICRO:,.2f} {asset}"
        yield f"in this ledger, the owners hold {held} and owe {owed_micro[asset] / MICRO:,.2f} {asset}"


def _settlements(home: Home, store: Store, reports: Collection[Filed]) -> Iterator[str]:
    section = member_section(store.genesis)
    if section is None:
        return
    unknown = (
        f"the amount of the hub's settlements since then is unknown, but {_APPLIED_AGAIN};"
        " they do not restore the payments of contracts across regions;"
        " to see it first, let a validator of the hub run this command with the same folder"
    )
    path = hub_ledger(home.path / "chains", store.genesis)
    if path is None:
        yield unknown
        return
    amounts_micro = Counter[str]()
    contracts: list[str] = []
    with Store.open(path, read_only=True) as hub:
        for settled in compared_settlements(hub, store).unapplied:
            for leg in settled.committed.legs:
                amounts_micro[leg.asset] += leg.amount
        own = hub.state
        of_hub = [one for one in reports if one.report.final.chain_id == section.hub_chain_id]
        intact = [one for one in of_hub if one.report.loss is None and one.settled_micro is not None]
        newest = max(intact, key=lambda one: one.report.final.height, default=None)
        if newest is None:
            yield unknown
            return
        if newest.report.final.height > own.header.height:
            amounts_micro.update((newest.settled_micro or {}).get(section.region, {}))
            amounts_micro.subtract(settled_micro(own).get(section.region, {}))
            contracts += _contracts(own, newest, section.region)
    for asset in sorted({*section.limits, *amounts_micro}):
        amount_micro = amounts_micro[asset]
        amount = f"{abs(amount_micro) / MICRO:,.2f} {asset}"
        direction = "received" if amount_micro > 0 else "paid"
        yield f"since then, the region has {direction} {amount} in the hub's settlements; {_APPLIED_AGAIN}"
    yield from contracts


def _contracts(own: LedgerState, newest: Filed, region: str) -> Iterator[str]:
    """Name the payments of contracts that the hub has forwarded since the node's own ledger of it ended."""
    sums_micro = Counter((newest.remitted_micro or {}).get(region, {}))
    sums_micro.subtract(remitted_micro(own).get(region, {}))
    if not +sums_micro:
        return
    asset = HubIntervals.of(own.view).parameters.asset
    sent, received = (f"{sums_micro[key] / MICRO:,.2f} {asset}" for key in ("sent", "received"))
    yield (
        f"not restored: since then, contracts have sent {sent} to other regions, and received {received};"
        " the region's suspense account takes the place of their parties,"
        f" and new bills pay these contracts again; {_IN_SUSPENSE}"
    )
