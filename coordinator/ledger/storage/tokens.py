"""Ed25519 keys that never leave a PKCS#11 token, such as a hardware security module.

A URI (RFC 7512) names the token. The URI of a key adds its public key, so only signing needs the module.
"""

from __future__ import annotations

import os
import re
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote, unquote

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.errors import KeyFileError
from coordinator.ledger.storage.files import is_private
from gridaccord_base.time_limit import Hangs, TimeLimit

SCHEME = "pkcs11:"
PROBED_BYTES = 2**20
"""The longest message that a probe tries. Only the plans of a day can be longer."""
_FORM = SCHEME + "token={}?module-path={}&pin-source=file:{}"
_SELECTORS = {"manufacturer": "manufacturer_id", "model": "model", "serial": "serial"}
"""The further attributes of a URI that choose a token, with their names in the library."""
_SHORT_BYTES = 1_024
_KEY_URI = re.compile(r"(.+)&x-public-key=([0-9a-f]{64})")
_ED25519_OID = bytes.fromhex("06032b6570")
_lock = threading.Lock()
"""The library starts modules without their own locks, so threads take turns."""
_sessions: dict[tuple[str, bytes], Any] = {}
"""The session for each module and token's serial number. A process can log in to a token only once."""
_refused_pins: set[tuple[Token, str]] = set()
"""A token locks itself after a few wrong PINs, so a process tries each only once."""
SIGNING = TimeLimit(86_400.0)
"""A command may wait for a slow token. A node lowers this limit, because it signs in its event loop."""


class TokenAway(KeyFileError):
    """A token cannot sign now, but may do so later."""


@dataclass(frozen=True, slots=True)
class Token:
    """The label of a token, the library of its module, and the file with its user's PIN."""

    label: str
    module: str
    pin_file: str
    selectors: tuple[tuple[str, str], ...] = ()
    """The manufacturer, model or serial number that the token must have."""

    @staticmethod
    def parse(uri: str, place: object) -> Token:
        """Read a URI. Raises KeyFileError, which never repeats the URI, because that might hold a PIN."""
        path, _, query = uri.removeprefix(SCHEME).partition("?")
        pairs = [attribute.partition("=") for attribute in (*path.split(";"), *query.split("&"))]
        attributes = {name: unquote(value) for name, _, value in pairs}
        is_unique = len(attributes) == len(pairs)
        label = attributes.pop("token", "")
        module = attributes.pop("module-path", "")
        pin_file = attributes.pop("pin-source", "").removeprefix("file:")
        is_complete = label and module.startswith("/") and pin_file.startswith("/")
        if not (uri.startswith(SCHEME) and is_unique and is_complete and attributes.keys() <= _SELECTORS.keys()):
            form = _FORM.format("LABEL", "/PATH/MODULE.so", "/PATH/PIN")
            raise KeyFileError(f"{place}: write the token as {form}; you may add only {', '.join(_SELECTORS)}")
        return Token(label, module, pin_file, tuple(sorted(attributes.items())))

    def create_key(self) -> str:
        """Create a key that cannot be exported, and return its URI. Raises KeyFileError."""
        path = quote(self.label) + "".join(f";{name}={quote(value)}" for name, value in self.selectors)
        uri = _FORM.format(path, quote(self.module), quote(self.pin_file))
        return f"{uri}&x-public-key={self.call(_generate).hex()}"

    def call(self, work: Callable[[Any, Any], bytes]) -> bytes:
        """Call a function with the library and a session. Raises KeyFileError."""
        try:
            import pkcs11
        except ModuleNotFoundError:
            raise KeyFileError("a key in a token needs python-pkcs11; run `pip install 'gridaccord[keys]'`") from None
        with _lock:
            for _ in range(2):  # The first attempt may only find that the session has expired.
                try:
                    return work(pkcs11, self._session(pkcs11))
                except (pkcs11.PKCS11Error, OSError) as error:
                    reason = f"{type(error).__name__} {error}".strip()
                # Many modules look for tokens only when they start. Their end closes all their sessions.
                for name in [name for name in _sessions if name[0] == self.module]:
                    del _sessions[name]
                with suppress(pkcs11.PKCS11Error):
                    pkcs11.lib(self.module).finalize()
        raise TokenAway(f"the PKCS#11 token {self.label} cannot sign ({reason}); check {self.module} and its device")

    def _session(self, pkcs11: Any) -> Any:
        for (module, _), session in _sessions.items():
            if module == self.module and self._matches(session.token):
                return session
        if not is_private(Path(self.pin_file).stat()):
            raise TokenAway(f"{self.pin_file}: other users can read the PIN; run chmod 600")
        try:
            pin = Path(self.pin_file).read_text("utf-8-sig").rstrip("\r\n")
        except UnicodeDecodeError:
            raise TokenAway(f"{self.pin_file}: the PIN is not UTF-8; save the file as UTF-8") from None
        if (self, pin) not in _refused_pins:
            tokens = [*filter(self._matches, pkcs11.lib(self.module).get_tokens(token_label=self.label))]
            if len(tokens) != 1:
                raise pkcs11.MultipleTokensReturned if tokens else pkcs11.NoSuchToken
            with suppress(pkcs11.PinIncorrect, pkcs11.PinLenRange):
                return _sessions.setdefault((self.module, tokens[0].serial), tokens[0].open(rw=True, user_pin=pin))
        _refused_pins.add((self, pin))
        raise TokenAway(f"{self.pin_file}: the PKCS#11 token {self.label} refuses this PIN; correct the file")

    def _matches(self, token: Any) -> bool:
        stated = ((getattr(token, _SELECTORS[name]), value) for name, value in self.selectors)
        return token.label == self.label and all(os.fsdecode(actual).strip() == value for actual, value in stated)


def _generate(pkcs11: Any, session: Any) -> bytes:
    attribute = pkcs11.Attribute
    public, private = session.generate_keypair(
        pkcs11.KeyType.EC_EDWARDS,
        label="gridaccord",
        store=True,
        public_template={attribute.EC_PARAMS: _ED25519_OID},
        private_template={attribute.SENSITIVE: True, attribute.EXTRACTABLE: False},
    )
    public_key: bytes = public[attribute.EC_POINT][-32:]  # Some modules put a DER header before the point.
    for key in (public, private):
        key[attribute.ID] = public_key
    return public_key


class TokenSigner:
    """Signs with the private key whose CKA_ID is its public key."""

    def __init__(self, uri: str, file: Path) -> None:
        if (match := _KEY_URI.fullmatch(uri)) is None:
            raise KeyFileError(f"{file}: the URI does not end with its x-public-key; restore the file from a copy")
        self.token = Token.parse(match[1], file)
        self.public_key = bytes.fromhex(match[2])

    def sign(self, message: bytes) -> bytes:
        """Return a checked signature, because a node counts its own votes without a check. Raises KeyFileError."""

        def work(pkcs11: Any, session: Any) -> bytes:
            key = session.get_key(pkcs11.ObjectClass.PRIVATE_KEY, id=self.public_key)
            return bytes(key.sign(message, mechanism=pkcs11.Mechanism.EDDSA))

        try:
            signature = SIGNING.call(partial(self.token.call, work))
        except Hangs:
            problem = f"the PKCS#11 token {self.token.label} has not answered for {SIGNING.limit_s:.0f} s"
            raise TokenAway(f"{problem}; check {self.token.module} and its device") from None
        if not Ed25519Scheme().verify(self.public_key, message, signature):
            raise TokenAway(f"the PKCS#11 token {self.token.label} signs wrongly; restore its keys")
        return signature

    def longest_message_bytes(self) -> int:
        """Return the size of the longest message that the token signs, as a power of two up to `PROBED_BYTES`.

        Ed25519 needs the whole message, and some tokens have a buffer of only a few kB. Raises KeyFileError.
        """
        size_bytes = PROBED_BYTES
        while True:
            try:
                self.sign(b"gridaccord/probe".ljust(size_bytes))
            except TokenAway:
                if size_bytes <= _SHORT_BYTES:
                    raise
                size_bytes //= 2
            else:
                return size_bytes
