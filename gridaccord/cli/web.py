"""The command `gridaccord web`."""

from __future__ import annotations

import logging
import os
import re
import secrets
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from ssl import SSLContext
from typing import Annotated

import typer

from coordinator.ledger.storage.files import create_private, is_private
from gridaccord.member.serving.server import HttpServer, listening_address
from gridaccord.member.serving.tls import renewing_context
from gridaccord.terminal import echo
from gridaccord.web.application import LIMITS, Site
from gridaccord.web.ledgers import Folder
from gridaccord_base.errors import ConfigurationError

_NICENESS = 10


def web(
    folder: Annotated[Path, typer.Argument(metavar="HOME_OR_RUN", help="The folder of a node, a run, or invoices.")],
    listen: Annotated[str, typer.Option(metavar="HOST:PORT", help="Address of the server.")] = "127.0.0.1:7400",
    tls: Annotated[Path | None, typer.Option(metavar="FILE", help="Use HTTPS with this PEM certificate.")] = None,
    tls_key: Annotated[
        Path | None, typer.Option(metavar="FILE", help="The certificate's key. Default: in the same file.")
    ] = None,
    name: Annotated[
        list[str] | None, typer.Option(metavar="HOST", help="A public name that a proxy on this machine passes on.")
    ] = None,
    token_file: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Keep the operator's token here. Default: print a new one at each start."),
    ] = None,
) -> None:
    """Serve pages with prices and blocks for everybody, bills for customers, and health for the operator.

    It also works while the node or the run goes on. It writes only the consent of customers, in a folder of invoices.
    """
    logging.basicConfig(format="%(asctime)s %(message)s")
    if tls_key and not tls:
        raise ConfigurationError("--tls-key needs a certificate; add --tls FILE")
    context = None if tls is None else renewing_context(tls, tls_key or tls)
    token = secrets.token_urlsafe(24) if token_file is None else _stored_token(token_file)
    with opened_server(folder, listen, token, context, name or ()) as server:
        url = f"{'https' if tls else 'http'}://{listen.rpartition(':')[0]}:{server.server_address[1]}"
        echo(f"everybody  {url}/\ncustomers  {url}/customer")
        echo(f"operator   {url}/operator" + (f" (token in {token_file})" if token_file else f"#{token}"))
        os.nice(_NICENESS)  # On a busy machine, the node comes first.
        server.serve_forever()


@contextmanager
def opened_server(
    folder: Path, listen: str, token: str, tls: SSLContext | None = None, names: Sequence[str] = ()
) -> Iterator[HttpServer]:
    """Open a server that listens but does not reply yet. Raises ConfigurationError, RunError."""
    address = listening_address(listen, tls=tls is not None)
    hosts = () if tls else ("localhost", listen.rpartition(":")[0], *names)
    with closing(Site(Folder(folder), token, hosts)) as site:
        try:
            server = HttpServer(address, site, tls, LIMITS)
        except OSError as error:
            raise ConfigurationError(f"--listen {listen}: {error.strerror}; choose another address") from None
        with server:
            yield server


def _stored_token(file: Path) -> str:
    """Return the token in a file. A missing file is created."""
    if not file.exists():
        create_private(file, secrets.token_urlsafe(24).encode() + b"\n")
    if not is_private(file.stat()):
        raise ConfigurationError(f"{file}: other users can read the token; run chmod 600, and consider a new token")
    try:
        token = file.read_text("utf-8-sig").strip()
    except UnicodeDecodeError:
        raise ConfigurationError(f"{file}: the token is not UTF-8; delete the file for a new one") from None
    if not re.fullmatch(r"[!-~]{20,200}", token):
        raise ConfigurationError(f"{file}: a token has 20 to 200 characters; delete the file for a new one")
    return token
