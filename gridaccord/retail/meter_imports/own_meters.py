"""An organization's meters in one region: their keys, and the calls to its node."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from itertools import batched
from pathlib import Path
from typing import Protocol

from coordinator.consensus.signing import Signer
from coordinator.extensions.retail.courses import Amendment
from coordinator.extensions.retail.module import AMEND, AT_ONCE, Amendments
from coordinator.ledger.formats.column import Column, sign_column
from coordinator.ledger.formats.merkle import SALT_SIZE
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.formats.records import Device, checked_name
from coordinator.ledger.formats.sizes import SMALL
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.meter_log import EVENTS_AT_ONCE, METER_EVENTS, MeterEvent, MeterEvents
from coordinator.ledger.machine.registry import participant_of
from coordinator.ledger.machine.state import allowance
from coordinator.node.network.node_calls import COLUMNS_PER_BATCH
from coordinator.node.setup.errors import CallFailed
from gridaccord.audit.meter_keys import key_path, key_transaction, known_key, meter_key, meter_secret
from gridaccord.audit.node_ledger import RegionLedger
from gridaccord_base.errors import GridAccordError
from protos.gridaccord.v1 import service_pb2 as pb

Progress = Callable[[str], None]
_REGISTERED_AT_ONCE = 250
_VALUES_AT_ONCE = 25_000
"""The validators check this many readings well within the time that a block may take."""
_AMENDED_BYTES = 2**19
_LEDGER_LAG_S, _POLL_S = 60, 0.1


class MeterError(GridAccordError):
    """A command about meters cannot be carried out. The message says why, and what to do."""


def time_text(at_s: int) -> str:
    """Return a time in the form that the commands accept."""
    return f"{datetime.fromtimestamp(at_s, UTC):%Y-%m-%dT%H:%M:%SZ}"


def kwh_text(energy_wh: int | None) -> str:
    return "" if energy_wh is None else f"{energy_wh / 1000:,.3f}"


class Calls(Protocol):
    """The way to a chain, such as `NodeCalls`."""

    organization: str
    genesis: Genesis

    async def send(self, kind: str, content: bytes) -> pb.SubmitReply: ...
    async def send_all(self, requests: Sequence[tuple[str, bytes]]) -> pb.SubmitReply: ...
    async def deliver(self, batch: MeterBatch) -> pb.SubmitReply: ...


class OwnMeters:
    """Signs and sends for one organization. `state` is the gateway's `state_folder`, so both use the same keys."""

    def __init__(self, ledger: RegionLedger, calls: Calls, state: Path) -> None:
        self.ledger = ledger
        self._calls = calls
        self.state = state
        self.values_at_once = _VALUES_AT_ONCE
        self.organization, self.chain_id = calls.organization, calls.genesis.chain_id
        self._secret = meter_secret(state.absolute().parents[1], self.chain_id)
        self._keys: dict[str, Signer] = {}
        self.listed: Collection[str] = ()
        """The connections in a folder of invoices, whose contracts the chain may not have yet."""

    def unregistered(self, devices: Collection[str]) -> list[str]:
        """Return the devices that the chain does not know. Raises MeterError if one belongs to somebody else."""
        known = self.ledger.devices(devices)
        for name, device in known.items():
            if device.owner != self.organization:
                raise MeterError(f"{name} belongs to {device.owner}; use the folder of that organization's node")
        return [name for name in devices if name not in known]

    def load_keys(self, devices: Collection[str]) -> None:
        """Load the keys of those devices that are registered. Raises MeterError if one is not here."""
        for name in self._without_keys(devices):
            place = key_path(self.state, name)
            remedy = f"put it into {place}. If it is lost, and is not the meter's own, import once with --new-keys"
            raise MeterError(f"{name} is registered with a key that is not here; {remedy}")

    def _without_keys(self, devices: Collection[str]) -> dict[str, Device]:
        """Load the keys that are here, and return the other registered devices."""
        missing = {}
        for name, device in self.ledger.devices(devices).items():
            key = known_key(self.state, name, self._secret)
            if key is None or key.public_key != device.public_key:
                missing[name] = device
            else:
                self._keys[name] = meter_key(self.state, name, secret=self._secret)
        return missing

    async def replace_lost_keys(self, devices: Collection[str]) -> None:
        """Give a new key to each registered device whose key is not here."""
        for name, device in self._without_keys(devices).items():
            key = meter_key(self.state, name, is_new=True)
            request = key_transaction(key, name, self.organization, self.chain_id, device)
            await self._confirm(await self._calls.send(*request))

    async def register(self, devices: Sequence[str], progress: Progress = lambda text: None) -> None:
        """Make keys for new devices, and register them."""
        self.ledger.check_meter_names([checked_name(name) for name in devices], self.organization)
        for first in range(0, len(devices), _REGISTERED_AT_ONCE):
            names = devices[first : first + _REGISTERED_AT_ONCE]
            keys = {name: meter_key(self.state, name, secret=self._secret) for name in names}
            requests = {name: key_transaction(keys[name], name, self.organization, self.chain_id) for name in names}
            await self._reach((await self._calls.send_all([*requests.values()])).height)
            for name in self.unregistered(keys):
                await self._confirm(await self._calls.send(*requests[name]))
            self._keys |= keys
            progress(f"registered {first + len(keys):,} of {len(devices):,} meters")

    async def record(self, events: Sequence[tuple[str, MeterEvent]]) -> int:
        """Add events to the logs of meters. Return the height of the last block with one."""
        height = 0
        for part in batched(events, EVENTS_AT_ONCE):
            height = await self._confirm(await self._calls.send(METER_EVENTS, MeterEvents(part).encode()))
        return height

    async def amend(self, amendments: Sequence[Amendment]) -> None:
        """Send amendments. Wait for new blocks whenever the organization's allowance of bytes runs low."""
        largest_bytes = max((len(amendment.marks) for amendment in amendments), default=0)
        count = min(AT_ONCE, max(1, _AMENDED_BYTES // (largest_bytes + 1)))
        for part in batched(amendments, count):
            while self._allowance_bytes() < SMALL.allowance_bytes // 2:
                await self._reach(self.ledger.height + 1)
            await self._confirm(await self._calls.send(AMEND, Amendments(part).encode()))

    def _allowance_bytes(self) -> int:
        with self.ledger.meters() as (_, facts):
            participant = participant_of(facts.view, self.organization)
            sizes = facts.view.sizes
        assert participant is not None, "it has registered meters"
        return allowance(participant, self.ledger.height, sizes)

    async def deliver(self, columns: Sequence[Column]) -> None:
        """Sign columns, and return once they are final."""
        signed = tuple(sign_column(self._keys[column.device], self.chain_id, column) for column in columns)
        for part in batched(signed, COLUMNS_PER_BATCH):
            await self._confirm(await self._calls.deliver(MeterBatch(os.urandom(SALT_SIZE), part)))

    async def report_held(self, column: Column) -> None:
        """Let the node refuse a held reading, so that it raises an alert."""
        with suppress(CallFailed):
            await self.deliver([column])

    async def _confirm(self, reply: pb.SubmitReply) -> int:
        if reply.code:
            raise MeterError(f"{reply.code}: {reply.detail}")
        await self._reach(reply.height)
        return reply.height

    async def _reach(self, height: int) -> None:
        """Wait until the organization's own ledger has a block. Another node may have answered the call."""
        deadline = time.monotonic() + _LEDGER_LAG_S
        while self.ledger.height < height:
            if time.monotonic() > deadline:
                raise MeterError(
                    f"your node lacks block {height:,}; wait until it has caught up, and repeat the command"
                )
            await asyncio.sleep(_POLL_S)
