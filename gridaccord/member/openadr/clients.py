"""The clients of the server. Each exchanges its secret for an access token, which is valid for an hour."""

from __future__ import annotations

import hashlib
import hmac
import secrets
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated

from pydantic import Field, field_validator

from coordinator.ledger.storage.files import create_private, is_private
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import Name, Strict, read_settings

LIFETIME_S = 3600
_SHORTEST = 16
_KEY_SIZE = 32


class Client(Strict):
    """A client. It sees the price at its `bus`, or average prices if `bus` is empty.

    It also sees the demand response events and the limits for its `resources`.
    """

    secret: str
    """The secret with which it asks for a token."""
    bus: str = ""
    """The bus whose price it sees. Without this key, it sees average prices."""
    resources: tuple[str, ...] = ()
    """The resources whose demand response events and limits it sees."""
    setpoints: bool = True
    """Whether its demand response events have the wanted change, a negative number that strict clients reject."""

    @field_validator("secret")
    @classmethod
    def _check_length(cls, secret: str) -> str:
        if len(secret) < _SHORTEST:
            raise ValueError(f"is shorter than {_SHORTEST} characters; make one with `openssl rand -hex 16`")
        return secret


class Clients(Strict):
    """The content of the key file."""

    clients: Annotated[dict[Name, Client], Field(min_length=1)]


def read_clients(path: Path) -> Mapping[str, Client]:
    """Read the clients by name. Raises ConfigurationError if the file is invalid or other users can read it."""
    if not path.is_file():
        raise ConfigurationError(f"{path}: there is no such file; list the clients and their secrets in it")
    if not is_private(path.stat()):
        raise ConfigurationError(f"{path}: other users can read the secrets in this file; chmod 600 it")
    return read_settings(path, Clients).clients


def token_key(path: Path) -> bytes:
    """Read the key that signs access tokens. The first call creates it. Raises ConfigurationError."""
    if not path.exists():
        create_private(path, secrets.token_bytes(_KEY_SIZE))
    key = path.read_bytes()
    if len(key) != _KEY_SIZE or not is_private(path.stat()):
        problem = "the key is damaged, or other users can read it"
        raise ConfigurationError(f"{path}: {problem}; delete it, and clients will get new tokens")
    return key


class Tokens:
    """Issues and checks access tokens.

    A token holds the client's name and an expiry time. It works on a server with the same key, as long as the client's
    secret is unchanged.
    """

    def __init__(self, key: bytes | None = None, clients: Mapping[str, Client] | None = None) -> None:
        self._key = key or secrets.token_bytes(_KEY_SIZE)
        self._clients = clients or {}

    def issue(self, client: str, now_s: float) -> str:
        """Return a new token for a client."""
        content = f"{client}.{int(now_s) + LIFETIME_S}"
        return f"{content}.{self._sign(content)}"

    def client(self, token: str, now_s: float) -> str | None:
        """Return the name of the client that got a token, or None if the token is wrong or too old."""
        content, _, signature = token.rpartition(".")
        if not hmac.compare_digest(signature.encode(), self._sign(content).encode()):
            return None
        name, _, end_s = content.rpartition(".")
        return name if now_s < int(end_s) else None

    def _sign(self, content: str) -> str:
        client = self._clients.get(content.rpartition(".")[0])
        signed = f"{content}\n{client.secret if client else ''}"
        return hmac.new(self._key, signed.encode(), hashlib.sha256).hexdigest()
