"""Answers the holder of a link: a supplier's customer, or a third party with a customer's permission.

`coordinator.extensions.retail.consent` decides which meter and period a holder may read. A third party gets readings
only after the chain has recorded its request. Names, notes and pages of invoices come from the supplier's folder.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import pairwise
from pathlib import Path

from starlette.exceptions import HTTPException

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.extensions.retail import consent
from coordinator.extensions.retail.books import CONNECTION, Receivables, SupplyBooks
from coordinator.extensions.retail.consent import Act, Consents, Grant, Holder
from coordinator.extensions.retail.records import DAY_S, Connection
from coordinator.interval.conduct.meter_names import parse_register_name
from coordinator.ledger.formats.codec import Height, Record, Uint32
from coordinator.ledger.formats.records import DEVICE, Device
from coordinator.ledger.machine.meter_log import log_of
from coordinator.ledger.machine.readings import DURATION_MAX_S
from coordinator.ledger.proofs.proof_file import proof_of_receipt
from coordinator.node.parties.series import ranges_of
from gridaccord.retail.documents.notes import checked_note, note_file, store_note
from gridaccord.retail.documents.page import with_current_link
from gridaccord.retail.documents.writing import page_file
from gridaccord.retail.invoices.customers import read_addresses
from gridaccord.retail.invoices.ledger import open_ledger
from gridaccord.retail.invoices.tariffs import read_tariffs
from gridaccord.web.ledgers import Json, OpenLedger
from gridaccord.web.owing import open_items
from gridaccord.web.price_history import dated_terms
from gridaccord_base.errors import GridAccordError
from topology.errors import GridError

_READ_LASTS_S, _PAGE_S, _PAGE_SPAN_S = 3600, 0.2, 40 * DAY_S


@dataclass(frozen=True, slots=True)
class Series(Record):
    """A request for the readings of a meter. Each answer names the `part` and `start_s` at which the next begins."""

    meter: str
    from_s: Height
    until_s: Height
    part: Uint32 = 0
    start_s: Height = 0


@dataclass(frozen=True, slots=True)
class Deed(Record):
    """A request to record an act. A grant comes with the text of its note."""

    note: str
    act: Act


@dataclass(frozen=True, slots=True)
class Visit:
    """A request of a holder. `folder` is the folder of its supplier, or None if this server does not have it."""

    holder: Holder
    ledger: OpenLedger
    folder: Path | None
    now_s: int

    @property
    def _consents(self) -> Consents:
        return Consents.of(self.ledger.state.view)

    def about(self, content: bytes) -> Json:
        """Return what has no proof. The entry of a connection cannot be shown, because it names the other tenants."""
        holder, books = self.holder, SupplyBooks.of(self.ledger.state.view)
        prices, notes = books.price_list(holder.supplier), {}
        for number, permission in self._consents.permissions(holder).items():
            file = self.folder and note_file(self.folder, holder.customer, permission.grant.note)
            if holder.permission in (0, number) and file and file.exists():
                notes[number] = file.read_text("utf-8")
        found: Json = {"notes": notes, "can_record": bool(self.folder), "zone": prices.time_zone if prices else "UTC"}
        if holder.permission:
            return found
        address, settings = None, None
        with suppress(GridError):  # A mistake in the table must not keep a customer from revoking a permission.
            address = read_addresses(self.folder).get(holder.customer) if self.folder else None
        with suppress(GridAccordError):
            settings = read_tariffs(self.folder) if self.folder else None
        contracts = [
            {
                **{"meter": meter, "from_s": one.from_s, "until_s": one.until_s, "tariff": one.tariff},
                "terms": dated_terms(books, one, settings, self.now_s),
            }
            for meter in self._meters()
            for one in self._consents.supplies(holder, meter)
        ]
        found |= {"name": address.name if address else "", "contracts": contracts}
        return found | open_items(Receivables(books, holder.supplier).of(holder.customer), address, settings)

    def _meters(self) -> list[str]:
        """Return the meters that may be the customer's. Only connections that contain its id are worth decoding."""
        connections = SupplyBooks.of(self.ledger.state.view).records.items(CONNECTION)
        return [Connection.decode(value).meter for _, value in connections if self.holder.customer.encode() in value]

    def page(self, content: bytes) -> Json:
        """Return the page of the invoice whose number is the content."""
        holder, number = self.holder, int.from_bytes(content[:4])
        invoice = SupplyBooks.of(self.ledger.state.view).invoice(holder.supplier, holder.customer, number)
        if holder.permission or not (invoice and self.folder and (file := page_file(self.folder, invoice)).exists()):
            raise HTTPException(404, "this server has no such page for you; ask your supplier for the invoice")
        link, chain_id = self._consents.link(holder), self.ledger.genesis.chain_id
        assert link is not None, "the customer has signed with it"
        return {"page": with_current_link(file.read_text("utf-8"), self.folder, chain_id, holder.customer, link)}

    def series(self, content: bytes) -> Json:
        """Return some proofs of readings, without their statements, and the intervals next to events."""
        wanted, store = Series.decode(content), self.ledger
        if self.holder.permission:
            read = self._consents.read(self.holder, self._consents.permission(self.holder).reads)
            is_recorded = read and (read.from_s, read.until_s) == (wanted.from_s, wanted.until_s)
            if not (read and is_recorded and self.now_s < read.at_s + _READ_LASTS_S):
                raise HTTPException(403, "the chain has no recent record of this request; ask for the readings again")
        parts, proofs = list(self._parts(wanted)), list[object]()
        if wanted.part >= len(parts):
            return {"proofs": proofs, "events": [], "next": None}
        device, from_s, until_s = parts[wanted.part]
        first = store.readings.after(device, min(max(wanted.start_s, from_s - DURATION_MAX_S), until_s))
        following = replace(wanted, part=wanted.part + 1, start_s=0)
        if first is not None and first.start_s < until_s:
            end_s = min(first.start_s + _PAGE_SPAN_S, until_s)
            # The register at the first and the last moment is shared with the tenants before and after.
            near = store.readings.between(device, first.start_s, end_s)
            readings = [one for one in near if from_s <= one.end_s <= until_s]
            following = replace(wanted, start_s=end_s)
            for found, done in ranges_of(store, readings, _PAGE_S):
                proofs.append(json.loads(proof_of_receipt(store, "readings", (), found).to_json()))
                following = replace(wanted, start_s=readings[done].start_s if done < len(readings) else end_s)
        events = list(self._eventful(device, from_s, until_s)) if following.part > wanted.part else []
        return {"proofs": proofs, "events": events, "next": following.encode().hex()}

    def _eventful(self, device: str, from_s: int, until_s: int) -> Iterator[tuple[str, int, int, int | None, str]]:
        """Yield start, end, energy and event wherever an event in the log decides the energy between two readings.

        The log cannot be shown with its proof, because it also has the registers of other tenants.
        """
        life = log_of(self.ledger.state.view, device).life
        events, registers_wh = [one for one in life.events if from_s <= one.at_s <= until_s], dict[int, int]()
        for at_s in (one.at_s + step for one in events for step in (-1, 0, 1)):
            registers_wh |= self.ledger.readings.around_wh([device], at_s).get(device, {})
        for earlier, later in pairwise(one for one in life.marks(registers_wh) if from_s <= one.at_s <= until_s):
            if event := next((one for one in events if earlier.at_s <= one.at_s <= later.at_s), None):
                yield device, earlier.at_s, later.at_s, life.increase_wh(earlier, later), event.kind.text

    def _parts(self, wanted: Series) -> Iterator[tuple[str, int, int]]:
        """Yield each register that the holder may read, with the first and the last time."""
        for supply in self._consents.supplies(self.holder, wanted.meter):
            for key, value in list(self.ledger.state.view.items(DEVICE + wanted.meter.encode() + b".")):
                device = key.removeprefix(DEVICE).decode()
                is_of_meter = (parse_register_name(device) or ("",))[0] == wanted.meter
                if (
                    is_of_meter
                    and Device.owner_in(value) == supply.operator
                    and supply.overlaps(wanted.from_s, wanted.until_s)
                ):
                    yield device, max(supply.from_s, wanted.from_s), min(supply.until_s, wanted.until_s)

    def checked(self, public_key: bytes, content: bytes) -> Recording:
        """Check a deed, so that only a possible one causes a block. Raises Rejected, DecodeError, HTTPException."""
        deed = Deed.decode(content)
        if self.folder is None or deed.act.public_key != public_key:
            raise HTTPException(403, "this server cannot record this; use the server of your supplier's link")
        self._consents.outcome(deed.act, self.ledger.genesis.chain_id, self.now_s, Ed25519Scheme())
        if isinstance(wish := deed.act.wish, Grant):
            checked_note(deed.note, wish.note)
        return Recording(self.folder, self.holder.customer, deed)


@dataclass(frozen=True, slots=True)
class Recording:
    """A checked deed, on its way to the chain."""

    folder: Path
    customer: str
    deed: Deed

    def record(self) -> None:
        """Return when the act is final. This blocks, so it needs a thread of its own."""
        asyncio.run(self._record())

    async def _record(self) -> None:
        async with open_ledger(self.folder) as ledger:
            await ledger.submit([(consent.NAME, self.deed.act.encode())])
            if isinstance(wish := self.deed.act.wish, Grant):
                store_note(note_file(self.folder, self.customer, wish.note), self.deed.note)
