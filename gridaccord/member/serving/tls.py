"""HTTPS with a certificate that can be renewed while the server runs."""

from __future__ import annotations

import logging
import ssl
from pathlib import Path

from gridaccord_base.errors import ConfigurationError


def renewing_context(certificate: Path, key: Path) -> ssl.SSLContext:
    """Return a server's TLS settings, which follow changes of these PEM files. Raises ConfigurationError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    current, loaded = context, b""

    def refresh() -> None:
        nonlocal current, loaded
        if (content := certificate.read_bytes()) != loaded or current is context:
            renewed = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            renewed.load_cert_chain(certificate, key)
            current, loaded = renewed, content

    def on_handshake(connection: ssl.SSLSocket | ssl.SSLObject, name: str | None, first: object) -> None:
        try:
            refresh()
        except OSError as error:  # A renewal replaces the two files one after the other.
            logging.getLogger(__name__).warning("%s: %s; still using the previous certificate", certificate, error)
        connection.context = current

    try:
        refresh()
    except OSError as error:
        raise ConfigurationError(f"{certificate}: {error.strerror}; give a PEM certificate for {key}") from None
    context.sni_callback = on_handshake
    return context
