"""Finds or creates the ledger of an invoice folder, and sends transactions to it.

`ledger/` in the folder is a consortium of one organization, as `gridaccord init` writes it. If a consortium's node
keeps the ledger instead, `ledger.yaml` names that node's folder and the chain.
"""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, closing, contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

import yaml

from coordinator.consensus.header import decode_header
from coordinator.extensions.retail.books import SupplyBooks
from coordinator.extensions.retail.courses import Course, read_courses
from coordinator.extensions.retail.module import SKIP_NUMBERS, UsedNumbers
from coordinator.extensions.retail.records import DAY_S
from coordinator.ledger.formats.records import PROTOCOL, Protocol
from coordinator.ledger.machine.approvals import NEEDS_APPROVAL
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.versions import NEWEST_VERSION, in_force
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.database import open_database
from coordinator.ledger.storage.files import lock_file, replace_file
from coordinator.ledger.storage.reading_store import StoredReadings
from coordinator.node.network.client import Client
from coordinator.node.network.mirror_calls import await_mirror
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.setup.consortium import Consortium, ConsortiumChain, create_consortium, unfinished
from coordinator.node.setup.home import Home
from coordinator.node.setup.members import Organization
from coordinator.node.setup.mirror_files import read_note
from coordinator.node.setup.trading import check_trading
from gridaccord.audit.run_ledgers import LEDGER, open_view, reading, region_ledgers, stored_view
from gridaccord.retail.invoices.scratch import ScratchCalls, scratch_view
from gridaccord.retail.invoices.tariffs import TARIFFS
from gridaccord.retail.invoices.validator import OwnValidator, has_one_validator, own_validator, upgrade
from gridaccord_base.errors import GridAccordError
from gridaccord_base.settings import File, Strict, read_settings
from protos.gridaccord.v1 import service_pb2 as pb

OWN_LEDGER, ELSEWHERE, SUPPLIER, CHAIN = "ledger", "ledger.yaml", "supplier", "invoices"
RESTORED = "restored.txt"
"""Marks a folder that cannot know which invoices were sent after its backup."""
_YEAR_S = 366 * DAY_S
_LIMITS = {"late_limit_s": str(30 * _YEAR_S), "early_limit_s": str(10 * _YEAR_S)}
"""The folder keeps all readings. Its only clock is that of its keeper, so it refuses none for their time."""
_EPOCH_BLOCKS, _CERTIFICATE_DAYS = 600, 3650
_PAGE = re.compile(r"(\d{6,10})-[\w-]+\.(?:html|pdf)", re.ASCII)
_TABLE_ROW = re.compile(rb'^"?(\d{1,10})"?,"?(?:invoice|credit_note)\b', re.MULTILINE)
_LOCK_WAIT_S, _POLL_S = 10.0, 0.05


class InvoiceError(GridAccordError):
    """Invoices cannot be made. The message says why, and what to do."""


class ApprovalNeeded(InvoiceError):
    """The chain has queued a transaction for the supplier's approvers."""


class Place(Strict):
    """The content of `ledger.yaml`: a node's folder, relative to the invoice folder, and a chain that it validates."""

    node: File
    chain: str


@dataclass(frozen=True)
class Ledger:
    """An open ledger. `view` always shows its latest final state."""

    home: Path
    path: Path
    view: View
    calls: NodeCalls | OwnValidator | ScratchCalls

    @property
    def is_scratch(self) -> bool:
        return isinstance(self.calls, ScratchCalls)

    @contextmanager
    def scratch(self) -> Iterator[Ledger]:
        """Yield this ledger with a state whose changes are thrown away."""
        with scratch_view(self.view) as view:
            yield replace(self, view=view, calls=ScratchCalls(view, self.supplier, self.genesis))

    @property
    def supplier(self) -> str:
        return self.calls.organization

    @property
    def genesis(self) -> Genesis:
        return self.calls.genesis

    @property
    def books(self) -> SupplyBooks:
        return SupplyBooks.of(self.view)

    def last_block(self) -> tuple[int, int]:
        """Return the height and the time, in milliseconds, of the last block."""
        with reading(self.path) as connection:
            header = decode_header(connection.execute("SELECT header FROM blocks ORDER BY height DESC").fetchone()[0])
        return header.height, header.time_ms

    def course(self, device: str, from_s: int, until_s: int) -> Course:
        """Return the course of a register around a span, as of the last block."""
        height = self.last_block()[0]
        with reading(self.path) as connection:
            registers = StoredReadings(connection).registers_between
            ((_, _, course),) = read_courses(self.view, [device], from_s, until_s, height, registers)
        return course

    async def submit(self, requests: Sequence[tuple[str, bytes]]) -> None:
        """Send transactions, each a kind and a content, and wait until this ledger has them. Raises InvoiceError."""
        for request in requests:
            reply = await self.calls.send(*request)
            if reply.code:
                raise (ApprovalNeeded if reply.code == NEEDS_APPROVAL else InvoiceError)(reply.detail or reply.code)
            deadline = time.monotonic() + 6 * _LOCK_WAIT_S
            while self.last_block()[0] < reply.height:
                if time.monotonic() > deadline:
                    raise InvoiceError(
                        f"{self.home} lacks block {reply.height:,}; let its node catch up, and try again"
                    )
                await asyncio.sleep(_POLL_S)

    async def until_idle(self) -> None:
        """Wait until the validators have issued the invoices that were asked for, or the request has lapsed."""
        while self.books.open_run(max(self.last_block()[1], int(time.time() * 1000) - 60_000)):
            await asyncio.sleep(_POLL_S)
        await await_mirror(self.home, self.calls.genesis.name)


def is_invoice_folder(folder: Path) -> bool:
    return (folder / TARIFFS).is_file()


def place_of(folder: Path) -> tuple[Path, str]:
    """Return the folder of the node that keeps an invoice folder's ledger, and the name of the chain."""
    if not (folder / ELSEWHERE).exists():
        return folder / OWN_LEDGER / SUPPLIER, CHAIN
    place = read_settings(folder / ELSEWHERE, Place)
    return folder / place.node, place.chain


def ledger_path(folder: Path) -> Path:
    """Return the ledger's file, which may not exist yet."""
    home, chain = place_of(folder)
    return home / "chains" / chain / LEDGER


def supplier_of(folder: Path) -> str:
    """Return the participant who issues a folder's invoices. Raises ConfigurationError if it has no ledger yet."""
    return Home(place_of(folder)[0]).settings.organization


def use_node(folder: Path, node: Path, chain: str = "") -> None:
    """Let a folder remember that a consortium's node keeps its ledger. Raises InvoiceError, ConfigurationError."""
    home = Home(node)
    validated = [one.name for one in home.settings.chains]
    choices = [chain] if chain else [file.parent.name for file in region_ledgers(home)] or validated
    if len(choices) != 1 or choices[0] not in validated:
        raise InvoiceError(f"give --chain with one of the chains that {node} validates: {', '.join(validated)}")
    known, wanted = ledger_path(folder), home.chain_folder(choices[0]) / LEDGER
    if known.exists() and known.resolve() != wanted.resolve():
        raise InvoiceError(
            f"the invoices of {folder} are in {known}; leave out --node, or copy the files to a new folder"
        )
    if not known.exists():
        place = {"node": os.path.relpath(node.resolve(), folder.resolve()), "chain": choices[0]}
        replace_file(folder / ELSEWHERE, yaml.safe_dump(place, allow_unicode=True).encode())


@asynccontextmanager
async def open_ledger(
    folder: Path, after_number: int = 0, on_upgrade: Callable[[str], None] | None = None
) -> AsyncIterator[Ledger]:
    """Open a folder's ledger for writing, and create it if there is none. Raises InvoiceError, StoreError.

    New invoices get numbers above `after_number`. With `on_upgrade`, the folder's own chain gets the newest rules.
    """
    async with AsyncExitStack() as stack:
        stack.enter_context(await folder_lock(folder))
        home_path, chain = place_of(folder)
        _check_numbers(folder, after_number)
        if not (folder / ELSEWHERE).exists() and not (folder / OWN_LEDGER).exists():
            _create(folder)
        home = Home(home_path)
        path = ledger_path(folder)
        calls: NodeCalls | OwnValidator
        if _is_alone(folder):
            if on_upgrade and path.exists() and not _has_newest_rules(path):
                on_upgrade(
                    f"raising the ledger to protocol version {NEWEST_VERSION}, which earlier releases cannot read"
                )
                await upgrade(home, chain)
            calls = await stack.enter_async_context(own_validator(home, chain))
        else:
            calls = await stack.enter_async_context(node_calls(home, chain))
        view = stored_view(stack.enter_context(closing(open_database(path, read_only=True))))
        if isinstance(calls, NodeCalls):
            check_trading(view, chain)
        yield await _ready(Ledger(home_path, path, view, calls), after_number)


@asynccontextmanager
async def preview_ledger(folder: Path, after_number: int = 0) -> AsyncIterator[Ledger]:
    """Open a scratch copy of the state that `open_ledger` would give."""
    with await folder_lock(folder), ExitStack() as stack:
        home_path, chain = place_of(folder)
        _check_numbers(folder, after_number)
        if not (folder / ELSEWHERE).exists() and not ledger_path(folder).exists():
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            async with open_ledger(folder) as empty:
                home_path = empty.home
        home = Home(home_path)
        path = home.chain_folder(chain) / LEDGER
        view = stack.enter_context(scratch_view(stack.enter_context(open_view(path))))
        if _is_alone(folder):
            view.put(PROTOCOL, Protocol(NEWEST_VERSION, NEWEST_VERSION, NEWEST_VERSION).encode())
        check_trading(view, chain)
        calls = ScratchCalls(view, home.settings.organization, home.genesis(chain))
        yield await _ready(Ledger(home_path, path, view, calls), after_number)


async def _ready(ledger: Ledger, after_number: int) -> Ledger:
    if after_number > ledger.books.last_number(ledger.supplier):
        await ledger.until_idle()
        await ledger.submit([(SKIP_NUMBERS, UsedNumbers(after_number).encode())])
    return ledger


def _is_alone(folder: Path) -> bool:
    """Return whether the folder's own validator is the only one, has no mirror, and does not run as a node."""
    path = ledger_path(folder)
    home = place_of(folder)[0]
    if (folder / ELSEWHERE).exists() or Home(home).settings.peers or read_note(home).address:
        return False
    return not is_served(folder) and (not path.exists() or has_one_validator(path))


def _has_newest_rules(path: Path) -> bool:
    with open_view(path) as view:
        return in_force(view, NEWEST_VERSION)


def last_printed(folder: Path) -> int:
    """Return the highest number among the folder's pages, or 0."""
    names = (_PAGE.fullmatch(file.name) for file in folder.glob("invoices/*/*"))
    return max((int(name[1]) for name in names if name), default=0)


def _check_numbers(folder: Path, after_number: int) -> None:
    """Raise InvoiceError if the pages or the table for accounting have a number that the ledger would use again."""
    table = folder / "invoices" / "invoices.csv"
    listed = _TABLE_ROW.findall(table.read_bytes()) if table.is_file() else []
    used = max([last_printed(folder), *map(int, listed)])
    path = ledger_path(folder)
    issued = 0
    if path.exists():
        with open_view(path) as view:
            issued = SupplyBooks.of(view).last_number(supplier_of(folder))
    if used > max(issued, after_number):
        state = f"ends with number {issued}" if path.exists() else "is missing"
        problem = (
            f"{folder} has invoices up to number {used}, but its ledger {state}, so their numbers would be used again"
        )
        lost = f"If that is lost, give `gridaccord invoice` --after-number {used}, and invoice the lost months anew"
        raise InvoiceError(f"{problem}; restore the newest ledger. {lost}")


@asynccontextmanager
async def node_calls(home: Home, chain: str) -> AsyncIterator[NodeCalls]:
    """Open the calls for work that reads a node's ledger. Raises CallFailed at once if this node does not run."""
    async with Client(home.settings.listen, home.credentials("gateway")) as client:
        await client.call("GetStatus", pb.StatusRequest())
    calls = NodeCalls(home.path, chain)
    try:
        yield calls
    finally:
        await calls.close()


def _create(folder: Path) -> None:
    consortium = Consortium(
        name=CHAIN,
        organizations=(Organization(name=SUPPLIER, address="127.0.0.1:7101"),),
        chains=(ConsortiumChain(name=CHAIN, epoch_length=_EPOCH_BLOCKS, parameters=_LIMITS),),
        certificate_days=_CERTIFICATE_DAYS,
    )
    shutil.rmtree(unfinished(folder / OWN_LEDGER), ignore_errors=True)
    create_consortium(consortium, folder / OWN_LEDGER, datetime.now(UTC))


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    handle = os.open(path, os.O_RDONLY)
    try:
        lock_file(handle)
        yield
    finally:
        os.close(handle)


def is_served(folder: Path) -> bool:
    """Return whether the validator of a folder's ledger runs."""
    try:
        with _locked(ledger_path(folder).with_name("sign.guard")):
            return False
    except (BlockingIOError, FileNotFoundError) as error:
        return isinstance(error, BlockingIOError)


async def folder_lock(folder: Path) -> ExitStack:
    """Lock a folder against other commands. Wait a few seconds for one that runs."""
    if (folder / OWN_LEDGER / SUPPLIER / "node.yaml.needs-restore").exists():
        raise InvoiceError(f"{folder} is a backup; make a folder from it with `gridaccord restore`")
    deadline, stack = time.monotonic() + _LOCK_WAIT_S, ExitStack()
    while True:
        try:
            stack.enter_context(_locked(folder))
        except BlockingIOError:
            if time.monotonic() > deadline:
                raise InvoiceError(f"another command works on {folder}; wait until it has finished") from None
            await asyncio.sleep(_POLL_S)
        else:
            return stack
