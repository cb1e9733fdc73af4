"""Drops the blocks that are older than `retain_days`, once per UTC day. No rule of a chain depends on this."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from coordinator.escrow.chain.finalized import hub_books, region_books
from coordinator.escrow.chain.missing import missing
from coordinator.escrow.chain.registration import is_hub, member_section
from coordinator.escrow.protocol import guards
from coordinator.interval.chain.hub_books import NAME as MARKET
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.database import empty_log
from coordinator.ledger.storage.files import remove_abandoned_copies
from coordinator.ledger.storage.snapshot import drop_blocks, first_height_from
from coordinator.ledger.storage.store import Store
from coordinator.node.cross_chain.followed_ledger import FollowedLedger
from coordinator.node.cross_chain.following import FollowedChain
from coordinator.node.hosting.host import ChainHost, readings_kept_s
from coordinator.node.hosting.writer import Writer
from coordinator.node.setup.log import Log
from coordinator.runtime import runtime
from gridaccord_base.errors import ConfigurationError

Chain = ChainHost | FollowedChain
_DAY_S = 86_400
_LOOK_S = 5.0
_RETRY_S = 600.0
_TURN_S = 600
_REPORT_FILES = ("tables/*.parquet", "report.html", "diagnostics/results.json")
"""The files in a node's folder into which `gridaccord report` copies offers, schedules and bills."""


def writer_of(chain: Chain) -> Writer | FollowedLedger:
    """Return the owner of a chain's store and of the thread that writes to the store."""
    return chain.writer if isinstance(chain, ChainHost) else chain.ledger


def lowest_days(chain: Chain) -> int:
    """Return the shortest retention. It covers the readings from which a bill or an invoice can still be corrected."""
    return max(1, -(-readings_kept_s(chain.genesis, chain.durable_state.view) // _DAY_S))


def check_retention(days: int | None, chains: Sequence[Chain]) -> None:
    """Raise ConfigurationError if a chain needs its blocks for longer."""
    chain = max(chains, key=lowest_days, default=None)
    if days is not None and chain is not None and days < lowest_days(chain):
        problem = f"retain_days is {days}, but corrections on chain {chain.genesis.name} need older blocks"
        raise ConfigurationError(f"node.yaml: {problem}; give at least {lowest_days(chain)}")


def limit_ms(days: int, now_s: float) -> int:
    """Return the start of the oldest UTC day to keep."""
    return max(0, int(now_s) // _DAY_S - days) * _DAY_S * 1000


def turn_s(chain: Chain) -> int:
    """Return the time after midnight for this node's erasure. Validators take turns, because it stops voting."""
    if not isinstance(chain, ChainHost):
        return 0
    seats = chain.durable_state.epoch_configs()[0].validators.public_keys
    seat = next((number for number, key in enumerate(seats) if chain.has_key(key)), 0)
    return seat * min(_TURN_S, _DAY_S // len(seats))


def hub_heights(genesis: Genesis, view: View) -> Iterator[int]:
    """Yield the blocks of a hub from which on a node reads, to take part in the current interval and in settlements."""
    if is_hub(genesis):
        books = HubIntervals.of(view)
        records = filter(None, map(books.escrow.record, books.escrow.unclosed()))
        yield from (record.sid.height for record in records if not all(record.applied))
        if genesis.has_module(MARKET):
            yield books.recall_height


def needed_heights(chain: Chain, chains: Sequence[Chain]) -> Iterator[int]:
    """Yield the heights from which on open settlements and relays need a chain's blocks, however old these are."""
    state = chain.durable_state
    yield from hub_heights(chain.genesis, state.view)
    for member in chains if is_hub(chain.genesis) else ():
        if (section := member_section(member.genesis)) and section.hub_chain_id == chain.genesis.chain_id:
            items = missing(hub_books(state), region_books(member.durable_state))
            yield from (item.sid.height for item in items if item.sid is not None)
    if section := member_section(chain.genesis):
        hubs = [hub.durable_state for hub in chains if hub.genesis.chain_id == section.hub_chain_id]
        yield from _unconfirmed_heights(state, hubs)


def _unconfirmed_heights(region: LedgerState, hubs: Sequence[LedgerState]) -> Iterator[int]:
    """Yield a height before a region's first event in each settlement whose end the hub has not confirmed."""
    books = region_books(region)
    for record in filter(None, map(books.record, books.sids())):
        on_hub = filter(None, (hub_books(hub).record(record.sid) for hub in hubs))
        confirmed = (name for one in on_hub for name, done in zip(one.participants, one.applied, strict=True) if done)
        if not (guards.is_applied(record) and books.region in confirmed):
            yield (record.applied_epoch if record.verdict is None else record.epoch) * region.epoch_length


def _misses_region(chain: Chain) -> bool:
    """Return whether a hub trades without a region. That region may still need a decision that the hub has closed."""
    books = HubIntervals.of(chain.durable_state.view)
    return books.ended is not None and bool({*books.absent} - {*books.departed(books.ended.interval.start_s)})


async def retain(chain: Chain, chains: Sequence[Chain], days: int, is_restoring: Callable[[], bool], log: Log) -> None:
    """Keep a chain's ledger short until cancelled. `chains` are all chains of the node. Raises StoreError."""
    ledger = writer_of(chain)
    log = log.bind(chain=chain.genesis.name)
    done_ms = 0
    retry_s = 0.0
    while True:
        await asyncio.sleep(_LOOK_S)
        now_s = runtime().time_s()
        # Neither a wrong clock nor a longer window for corrections may cost blocks.
        from_ms = limit_ms(max(days, lowest_days(chain)), min(now_s, chain.durable_state.header.time_ms / 1000))
        # A restored region reads its lost settlements from the hub's old blocks.
        if from_ms <= done_ms or now_s < retry_s or is_restoring() or chain.fault:
            continue
        # A node that has just started, or has missed a day, is late already.
        if from_ms - done_ms == 1000 * _DAY_S and now_s % _DAY_S < turn_s(chain):
            continue
        needed_height = 0 if _misses_region(chain) else min(needed_heights(chain, chains), default=None)
        if await asyncio.wrap_future(ledger.submit(_forget, ledger, from_ms, needed_height, log)):
            done_ms = from_ms
        else:
            log.warning("old blocks kept", reason="an open interval or settlement, or an absent region, needs them")
            retry_s = now_s + _RETRY_S
        for file in filter(Path.exists, (ledger.store.path, ledger.store.path.with_name("batches.sqlite"))):
            while not await asyncio.wrap_future(ledger.submit(_empty_log, ledger.store, file)):
                await asyncio.sleep(_LOOK_S)
                if now_s + _RETRY_S < runtime().time_s():
                    now_s = runtime().time_s()
                    log.warning("old blocks kept", reason=f"another program keeps reading {file.name}")


def _forget(ledger: Writer | FollowedLedger, from_ms: int, needed_height: int | None, log: Log) -> bool:
    """Erase the blocks before a time, in the thread that writes the ledger. Return False if some are still needed."""
    store = ledger.store
    store.prune_readings(readings_kept_s(store.genesis, store.state.view))
    wanted_height = first_height_from(store, from_ms)
    kept_height = wanted_height if needed_height is None else max(store.first_height, min(needed_height, wanted_height))
    with store.own_write():
        has_dropped = drop_blocks(store, kept_height)
    if has_dropped:
        log.info("blocks dropped", first_height=store.first_height)
        _remove_copies(store.path.parent, log)
    if isinstance(ledger, Writer):
        ledger.index.drop_before(store.first_height)
        ledger.journal.demand_rewrite()
    return kept_height == wanted_height


def _empty_log(store: Store, file: Path) -> bool:
    with store.own_write():
        return empty_log(file)


def _remove_copies(chain_folder: Path, log: Log) -> None:
    """Remove the copies of erased data that commands have left in the node's folder."""
    home = chain_folder.parents[1]
    for folder in (chain_folder, *home.glob("gateway/*")):
        remove_abandoned_copies(folder)
    for file in [file for pattern in _REPORT_FILES for file in home.glob(pattern)]:
        try:
            file.unlink(missing_ok=True)
        except OSError as error:
            log.warning("old blocks kept", reason=f"{file} has their data, and cannot be removed: {error.strerror}")
