"""Opens a link without a browser: signs requests as `link.js` does, and checks the entries in the answers."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Annotated, Any, NamedTuple
from urllib.parse import urlsplit
from zoneinfo import ZoneInfo

from pydantic import BaseModel, Field, ValidationError

from coordinator.extensions.retail.consent import Act, Consents, Fetch, Grant, Holder, Permission, Revoke
from coordinator.extensions.retail.records import FOREVER_S
from coordinator.ledger.errors import InvalidProof
from coordinator.ledger.formats.state_tree import tree_of
from coordinator.ledger.machine.view import View
from coordinator.ledger.proofs.proof_file import ProofFile, decode_proof_file
from coordinator.ledger.proofs.trusted import TrustedCheckpoint
from coordinator.node.parties.requests import Page, sign_request
from gridaccord.audit.proofs import checked_evidence
from gridaccord.retail.documents.links import TOKEN, signer_of
from gridaccord.retail.documents.notes import Note, checked_note
from gridaccord.web.holders import Deed, Series
from gridaccord_base.errors import GridAccordError
from gridaccord_base.json_text import json_text

_TRIES, _TIMEOUT_S, _ANSWER_BYTES, _PAGES_MAX = 30, 120, 2**26, 100_000


class LinkError(GridAccordError):
    """A link cannot be opened, or its server refuses a request."""


class _Chain(BaseModel):
    id: str


class _Market(BaseModel):
    audience: str
    chains: list[_Chain]


class Contract(BaseModel):
    meter: str
    from_s: int
    until_s: int


class About(BaseModel):
    """What the server states without a proof."""

    zone: ZoneInfo
    notes: dict[int, str]
    contracts: list[Contract] = []


class Eventful(NamedTuple):
    """The energy between two times, if an event in the meter's log decides it. None means that it is unknown."""

    device: str
    start_s: Annotated[int, Field(ge=0, le=FOREVER_S)]
    end_s: Annotated[int, Field(ge=0, le=FOREVER_S)]
    energy_wh: int | None
    event: Annotated[str, Field(pattern="^[a-z ]+$")]


class _Answer(BaseModel):
    proof: object = None
    proofs: list[object] = []
    events: list[Eventful] = []
    next: str | None = None
    detail: str = ""


class Visitor:
    """The holder of a link. `consents` has its proven entries, as they were at the start. Methods raise LinkError."""

    def __init__(self, link: str, checkpoint: TrustedCheckpoint | None = None) -> None:
        found = re.fullmatch(rf"(https?://[^/#?\s]+(?:/[^#?\s]*)?)/\w+#({TOKEN})", link.strip(), re.ASCII)
        if found is None:
            raise LinkError("this is no link; give all of it, in quotes: it ends in # and 26 letters and digits")
        self.address, self._signer, self.checkpoint = found[1], signer_of(found[2]), checkpoint
        self.token = found[2]
        market = self._call(_Market, "market")
        refusal = LinkError(f"{self.address} does not know this link; check it, or ask for a new one")
        for chain in market.chains:
            self._audience, self.chain_id = _from_hex(market.audience), _from_hex(chain.id)
            try:
                self.about = self._ask(About, "about", b"")
                break
            except LinkError as error:
                refusal = refusal if str(error).startswith("no participant") else error
        else:
            raise refusal
        self.consents, self.holder = self._excerpt()

    def note(self, number: int, permission: Permission) -> Note | None:
        """Return the checked note of a permission, or None if the server lacks it. Raises DecodeError."""
        return checked_note(text, permission.grant.note) if (text := self.about.notes.get(number)) else None

    def act(self, wish: Grant | Revoke | Fetch, note: str = "") -> None:
        """Return when the server says that an act is final."""
        self._ask(_Answer, "consent", Deed(note, Act.signed(self._signer, self.chain_id, wish)).encode())

    def series(self, wanted: Series) -> Iterator[tuple[list[ProofFile], list[Eventful]]]:
        """Yield the evidence for readings, which the caller must verify, and the events of the meter."""
        for answer in self._pages("series", wanted.encode()):
            yield [self._evidence(one) for one in answer.proofs], answer.events

    def _excerpt(self) -> tuple[Consents, Holder]:
        pages = [self._evidence(answer.proof) for answer in self._pages("entries", Page(0).encode())]
        headers = {checked_evidence(page, self.checkpoint).header.digest for page in pages}
        entries = {entry.key: entry.value for page in pages for entry in page.entries}
        consents = Consents.of(View(tree_of(entries.items())))
        holder = consents.holder(self._signer.public_key, 0)
        if len(headers) != 1 or holder is None:
            raise InvalidProof("the answer is not one state of this link; try again, or tell your supplier")
        return consents, holder

    def _evidence(self, given: Any) -> ProofFile:
        proof = decode_proof_file(json_text(given).encode())
        if proof.chain.chain_id != self.chain_id:
            raise InvalidProof("the answer is about another chain; tell your supplier")
        return proof

    def _pages(self, subject: str, wanted: bytes) -> Iterator[_Answer]:
        for _ in range(_PAGES_MAX):
            yield (answer := self._ask(_Answer, subject, wanted))
            if not answer.next:
                return
            wanted = _from_hex(answer.next)
        raise LinkError(f"{self.address}: the answer has over {_PAGES_MAX:,} pages; ask for a shorter period")

    def _ask[A: BaseModel](self, kind: type[A], subject: str, content: bytes) -> A:
        signed = sign_request(self._signer, self.chain_id, self._audience, int(time.time()), content)
        return self._call(kind, f"chains/{self.chain_id.hex()}/own/{subject}", signed)

    def _call[A: BaseModel](self, kind: type[A], path: str, body: bytes | None = None, tries: int = _TRIES) -> A:
        try:
            url = urlsplit(f"{self.address}/api/{path}")
            connect = HTTPSConnection if url.scheme == "https" else HTTPConnection
            with closing(connect(url.netloc, timeout=_TIMEOUT_S)) as connection:
                connection.request("GET" if body is None else "POST", url.path, body)
                reply = connection.getresponse()
                content = reply.read(_ANSWER_BYTES)
            if reply.status == 200:
                return kind.model_validate_json(content)
            if not (reply.getheader("Retry-After") and tries > 1):
                detail = _Answer.model_validate_json(content).detail
                raise LinkError("".join(filter(str.isprintable, detail)) or f"{self.address}: status {reply.status}")
        except ValidationError:
            raise LinkError(f"{self.address} does not answer like `gridaccord web`; check the link") from None
        except (OSError, HTTPException, ValueError) as error:
            raise LinkError(f"{self.address}: {error}; check the link, and that `gridaccord web` runs") from None
        time.sleep(1)
        return self._call(kind, path, body, tries - 1)


def _from_hex(text: str) -> bytes:
    if not re.fullmatch("([0-9a-f]{2})+", text):
        raise LinkError("the server does not answer like `gridaccord web`; check the link")
    return bytes.fromhex(text)
