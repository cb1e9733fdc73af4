"""Keeps the part of the region's state that a gateway needs, as its own node sends it over gRPC.

The gateway takes instructions only with their proofs. This copy has none, and serves for offers and for checking
readings. While the node is away, the copy stays as it is. A file keeps it for a start without the node.
"""

from __future__ import annotations

import asyncio
import os
import time
from bisect import bisect_left
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import AbstractContextManager, aclosing, contextmanager, nullcontext, suppress
from pathlib import Path

from google.protobuf.message import DecodeError

from actors.fleet.plan import UNIT
from coordinator.consensus.header import Header, decode_header
from coordinator.interval.chain.region import NAME
from coordinator.interval.chain.region.ceilings import MarketMeters
from coordinator.ledger.errors import StoreError
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.formats.column import Column, Reading
from coordinator.ledger.formats.state_tree import StateTree, tree_of
from coordinator.ledger.machine.readings import ReadingIndex
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.files import install_replacement, write_replacement
from coordinator.node.network.node_calls import OwnNode
from coordinator.node.network.waiting import Notice, first_of
from coordinator.node.services.excerpt import DAY_S, Excerpt
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.home import Home
from coordinator.node.setup.log import Log
from gridaccord.audit.meter_keys import state_folder
from gridaccord.audit.node_ledger import RegionLedger, check_validates
from gridaccord.audit.run_ledgers import LEDGER
from gridaccord.member.gateway.settings import GatewaySettings
from gridaccord_base.errors import ConfigurationError
from protos.gridaccord.v1 import service_pb2 as pb

_FILE = "region.copy"
_UNIT_HISTORY_S = 7 * DAY_S
"""The costs of a start depend on how long a unit has been off. Other bidders look back for a day."""
_FRESH_S = 6 * 3600
"""After this time, the gateway asks for a new copy, which lacks the positions that have become too old."""
_ANSWER_S = 15.0
_CATCH_UP_S = 2.0
_SUCCESSOR_S = 10.0


class _Entries(StateTree):
    """The entries of an excerpt. An entry that no node would have sent must not pass as absent."""

    __slots__ = ("_excerpt", "_tree")

    def __init__(self, tree: StateTree, excerpt: Excerpt) -> None:
        super().__init__()
        self._tree = tree
        self._excerpt = excerpt

    def _covered(self, key: bytes) -> bytes:
        if not self._excerpt.covers(key):
            raise StoreError(f"a gateway's copy of the region lacks the entries {key[:40]!r}; report this error")
        return key

    def get(self, key: bytes) -> bytes | None:
        return self._tree.get(self._covered(key))

    def items(self, prefix: bytes = b"", after: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        return self._tree.items(self._covered(prefix), after)


class _Readings(dict[str, list[Reading]]):
    """Some final readings of each device, in the order of time. Implements `ReadingIndex`."""

    def between(self, device: str, start_s: int, end_s: int) -> Sequence[Reading]:
        known = self.get(device, [])
        return known[bisect_left(known, start_s, key=_start_s) : bisect_left(known, end_s, key=_start_s)]

    def before(self, device: str, start_s: int) -> Reading | None:
        return next(reversed(self.between(device, 0, start_s)), None)

    def after(self, device: str, start_s: int) -> Reading | None:
        return next(iter(self.between(device, start_s, INT64_MAX)), None)


def _start_s(reading: Reading) -> int:
    return reading.start_s


class RegionCopy(RegionLedger):
    """Answers like the node's ledger. `folder` contains the gateway's configuration file."""

    def __init__(self, settings: GatewaySettings, folder: Path) -> None:
        """Begin with the saved copy, if there is one. Raises ConfigurationError, StoreError."""
        home = Home(folder / settings.home)
        check_validates(home, settings.chain)
        genesis = home.genesis(settings.chain)
        self.has_market = genesis.has_module(NAME)
        if not self.has_market:
            raise ConfigurationError(
                f"{home.path}: the chain {settings.chain} is not a region; choose a region's chain"
            )
        self.node = OwnNode(home, settings.nodes)
        self._chain_id = genesis.chain_id
        self._file = state_folder(home.path, settings.chain) / _FILE
        bidders = (name for name, device in settings.devices.items() if device.bids)
        history_s = {name: _UNIT_HISTORY_S if name.startswith(UNIT) else DAY_S for name in bidders}
        self._request = pb.ExcerptRequest(chain_id=genesis.chain_id, history_s=history_s)
        self._excerpt = Excerpt(home.settings.organization, history_s)
        self._tree = tree_of(())
        self._last = pb.ExcerptPart()
        """The last part with a header, without its entries."""
        self._header: Header | None = None
        self._readings = _Readings()
        self._changed = Notice()
        self._failures: dict[str, str] = {}
        self._stay: asyncio.Timeout
        """Ends `follow`."""
        self.is_connected = False
        self.rewound = asyncio.Event()
        """Is set when a node answers that may lack blocks which the gateway has seen."""
        self._load()
        self.is_beside_node = not settings.nodes and (home.chain_folder(settings.chain) / LEDGER).exists()
        if self.is_beside_node:
            self._take_first_state(RegionLedger(home, settings.chain))

    def _take_first_state(self, ledger: RegionLedger) -> None:
        """In the node's own folder, a check and a start need neither a running node nor an earlier copy."""
        with ledger.view() as view:
            entries = ((key, view.get(key)) for key in self._excerpt.keys(view))
            self._tree = tree_of(sorted({key: value for key, value in entries if value is not None}.items()))
        self._header = ledger.last_header()
        self._last = pb.ExcerptPart(header=self._header.encode(), first_height=ledger.oldest_height())

    def _load(self) -> None:
        with suppress(FileNotFoundError, DecodeError, ValueError):  # The node sends a new copy.
            saved = pb.ExcerptPart.FromString(self._file.read_bytes())
            if decode_header(saved.header).chain_id == self._chain_id:
                self._take(_changed(tree_of(()), saved), saved)

    def save(self) -> None:
        """Write the copy to the gateway's folder. Raises OSError."""
        saved = pb.ExcerptPart()
        saved.CopyFrom(self._last)
        for key, value in self._tree.items():
            saved.keys.append(key)
            saved.values.append(value)
        self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        os.close(write_replacement(self._file, saved.SerializeToString()))
        install_replacement(self._file)

    def _take(self, tree: StateTree, part: pb.ExcerptPart) -> None:
        header = decode_header(part.header)
        if self._header and (
            header.height < self._header.height or self._last.public_key not in (b"", part.public_key)
        ):
            self._readings.clear()
            self.rewound.set()
        self._tree = tree
        self._header = header
        if part.public_key != self._last.public_key:  # The old machine must not displace its successor's key.
            self.node.pin(part.public_key)
        self._last = pb.ExcerptPart(header=part.header, first_height=part.first_height, public_key=part.public_key)
        self._changed.set()
        self._changed = Notice()

    async def _states(self) -> AsyncGenerator[None]:
        """Yield each time that the node has sent the entries of another block. Raises CallFailed."""
        tree = tree_of(())
        has_all = False
        try:
            async with self.node.client() as client, aclosing(client.replies("StreamExcerpt", self._request)) as parts:
                while True:
                    async with asyncio.timeout(None if has_all else _ANSWER_S):
                        part = await anext(parts)
                    tree = _changed(tree, part)
                    if part.header:
                        has_all = True
                        self._take(tree, part)
                        yield
        except TimeoutError, StopAsyncIteration:
            raise CallFailed(f"{self.node.address}: the node sends no state; see its log", is_transient=True) from None

    async def fetch(self) -> None:
        """Get the present state from the first node that has it. Raises CallFailed with the reason of each node."""
        for address in self.node.addresses:
            try:
                async with aclosing(self._states()) as states:
                    return await anext(states)
            except CallFailed as error:
                failure = self._failed(error)
                if address == self.node.addresses[-1]:
                    raise failure from None

    def _failed(self, error: CallFailed) -> CallFailed:
        """Turn to the next node. Return an error about all that have failed, so that the log has it only once."""
        self._failures[self.node.address] = str(error)
        self.node.try_next()
        return CallFailed(". ".join(self._failures.values()), is_transient=error.is_transient)

    async def follow(self, log: Log) -> None:
        """Take the node's changes for some hours. Raises CallFailed, and then tries the next node."""
        address = self.node.address
        stamp = self.node.stamp
        try:
            async with asyncio.timeout(_FRESH_S) as self._stay, aclosing(self._states()) as states:
                async for _ in states:
                    if self.node.stamp != stamp:
                        return
                    if not self.is_connected:
                        self.is_connected = True
                        self._failures.clear()
                        log.info("region read", node=address, height=self.height)
                        with suppress(OSError):  # A full disk has an alert of its own, and must not stop the offers.
                            self.save()
        except TimeoutError:
            return
        except CallFailed as error:
            if self.node.address == address:
                raise self._failed(error) from None
        finally:
            self.is_connected = False

    async def watch_successor(self, log: Log) -> None:
        """Leave a node that still answers, although its mirror has taken over."""
        await asyncio.sleep(_SUCCESSOR_S)
        if await self.node.find_successor():
            log.warning("mirror has taken over", node=self.node.address)
            if self.is_connected and not self._stay.expired():
                self._stay.reschedule(0)  # An old machine that the others refuse may never send another block.

    async def reach(self, height: int) -> None:
        """Wait a moment for the changes of a block of which the gateway has heard in another way."""
        until_s = time.monotonic() + _CATCH_UP_S
        while self.is_connected and self.height < height and (left_s := until_s - time.monotonic()) > 0:
            await first_of([self._changed], left_s)

    async def fetch_readings(self, new: Sequence[Column]) -> None:
        """Get the final readings around new ones. Without the node, earlier ones serve, and the chain checks more."""
        request = pb.ReadingsRequest(
            chain_id=self._chain_id,
            devices=[column.device for column in new],
            starts_s=[column.start_s for column in new],
            registers_wh=[column.registers_wh[0] for column in new],
        )
        if self.is_connected:
            async with self.node.client() as client:
                reply: pb.ReadingsReply = await client.call("ListReadings", request)
            self._readings |= {device: [] for device in request.devices}
            for column in map(Column.decode, reply.columns):
                self._readings.setdefault(column.device, []).extend(column.readings())

    # The methods of a ledger.

    @property
    def has_state(self) -> bool:
        return self._header is not None

    def view(self) -> AbstractContextManager[View]:
        self.last_header()
        return nullcontext(View(_Entries(self._tree, self._excerpt)))

    def last_header(self) -> Header:
        if self._header is None:
            raise ConfigurationError(f"{self.node.address}: this node has not answered yet; start it")
        return self._header

    def oldest_height(self) -> int:
        return self._last.first_height

    @contextmanager
    def meters(self) -> Iterator[tuple[ReadingIndex, MarketMeters]]:  # type: ignore[override]
        with self.view() as view:
            yield self._readings, MarketMeters(view)


def _changed(tree: StateTree, part: pb.ExcerptPart) -> StateTree:
    for key, value in zip(part.keys, part.values, strict=True):
        tree = tree.set(key, value)
    for key in part.deleted_keys:
        tree = tree.delete(key)
    return tree
