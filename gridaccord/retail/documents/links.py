"""The link that opens a customer's page. Its token is a secret, from which the browser derives a key.

The token follows `#`, so browsers do not send it. The chain has only the public key. The supplier derives all tokens
from one secret file, so that it can print a link again.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
from collections.abc import Iterable
from itertools import batched
from pathlib import Path

import segno

from coordinator.consensus.signing import Ed25519Signer, Signer
from coordinator.extensions.retail.consent import LINKS, LINKS_AT_ONCE, NO_KEY, Consents, Holder, Link, Links
from coordinator.ledger.errors import KeyFileError
from coordinator.ledger.storage.keys import create_key, load_key
from gridaccord.retail.invoices.ledger import Ledger

SECRET, TOKEN = "links.key", r"[a-z2-7]{26}"


def token_of(secret: bytes) -> str:
    """Return the first 130 bits of a secret, in letters that are easy to type."""
    return base64.b32encode(secret).decode().lower()[:26]


def signer_of(token: str) -> Ed25519Signer:
    return Ed25519Signer(hashlib.sha256(f"gridaccord/link/{token}".encode()).digest())


def reader_token(token: str, note_hash: bytes) -> str:
    """Return a third party's token. It follows from the customer's token, so that the customer can get it again."""
    return token_of(hashlib.sha256(f"gridaccord/reader/{token}/{note_hash.hex()}".encode()).digest())


def customer_link(web_address: str, token: str) -> str:
    return f"{web_address.rstrip('/')}/account#{token}"


def code_of(link: str) -> segno.QRCode:
    # Any mask gives a valid code, and the search for the best one takes longer than the rest of a page.
    return segno.make_qr(link, error="m", mask=2)


def _secret_of(key: Signer, chain_id: bytes) -> bytes:
    return key.sign(b"gridaccord/links" + chain_id)


def _token(secret: bytes, customer: str, number: int) -> str:
    return token_of(hmac.digest(secret, number.to_bytes(4) + customer.encode(), "sha256"))


def _checked_token(file: Path, secret: bytes, customer: str, link: Link) -> str:
    token = _token(secret, customer, link.number)
    if signer_of(token).public_key != link.public_key:
        remedy = "restore the file, or replace all links with `gridaccord customer link FOLDER --all --replace`"
        raise KeyFileError(f"{file}: the link of {customer} was made with another secret; {remedy}")
    return token


def stored_token(folder: Path, chain_id: bytes, customer: str, link: Link) -> str:
    """Return the token of a link that the chain has. It writes nothing. Raises KeyFileError."""
    return _checked_token(folder / SECRET, _secret_of(load_key(folder / SECRET), chain_id), customer, link)


class Tokens:
    """The tokens of a supplier's customers."""

    def __init__(self, folder: Path, ledger: Ledger) -> None:
        """Raises KeyFileError."""
        self._file, self._ledger = folder / SECRET, ledger
        key = load_key(self._file) if self._file.exists() else create_key(self._file)
        self._secret = _secret_of(key, ledger.genesis.chain_id)

    def _link(self, customer: str) -> Link | None:
        return Consents.of(self._ledger.view).link(Holder(self._ledger.supplier, customer))

    def is_erased(self, customer: str) -> bool:
        return (link := self._link(customer)) is not None and link.public_key == NO_KEY

    async def current(self, customers: Iterable[str]) -> dict[str, str]:
        """Return the token of each customer who is not erased. New customers get one. Raises KeyFileError."""
        wanted, tokens = [one for one in dict.fromkeys(customers) if not self.is_erased(one)], {}
        await self.replace(one for one in wanted if self._link(one) is None)
        for customer in wanted:
            link = self._link(customer)
            assert link is not None, "it was just registered"
            tokens[customer] = _checked_token(self._file, self._secret, customer, link)
        return tokens

    async def replace(self, customers: Iterable[str], erase: bool = False) -> None:
        """End the links and permissions of customers. Unless they are erased, give them new links."""
        links = ((customer, self._next(customer, erase)) for customer in customers)
        await self._ledger.submit([(LINKS, Links(part).encode()) for part in batched(links, LINKS_AT_ONCE)])

    def _next(self, customer: str, erase: bool) -> Link:
        number = link.number + 1 if (link := self._link(customer)) else 1
        return Link(number, NO_KEY if erase else signer_of(_token(self._secret, customer, number)).public_key)
