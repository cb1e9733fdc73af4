"""The command `gridaccord openadr`."""

from __future__ import annotations

import logging
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated

import typer

from coordinator.ledger.storage.files import require_posix
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import suits_strict_clients
from gridaccord.audit.run_ledgers import LEDGER, is_region
from gridaccord.locking import locked_folder
from gridaccord.member import codes
from gridaccord.member.openadr.clients import Client, Tokens, read_clients, token_key
from gridaccord.member.openadr.prices import Program
from gridaccord.member.openadr.server import Server, is_local
from gridaccord.member.openadr.vtn import Vtn
from gridaccord.member.serving.server import listening_address
from gridaccord.terminal import echo, show_diagnostics
from gridaccord_base.errors import ConfigurationError

_URL = re.compile(r"https?://([\w.-]+|\[[0-9a-fA-F:]+\])(:\d+)?(/[^\s?#]*)?")


def openadr(
    home: Annotated[Path, typer.Argument(metavar="HOME", help="The folder of a node that validates a region.")],
    listen: Annotated[str, typer.Option(metavar="HOST:PORT", help="Address of the server.")] = "127.0.0.1:7300",
    key_file: Annotated[
        Path | None, typer.Option(help="YAML file of the clients and their secrets. Default: HOME/openadr/clients.yaml")
    ] = None,
    last: Annotated[int, typer.Option(min=1, help="Number of recent intervals to show.")] = 24,
    tls: Annotated[bool, typer.Option("--tls", help="Use HTTPS with the node's certificate.")] = False,
    public_url: Annotated[
        str, typer.Option(metavar="URL", help="The address at which clients reach a proxy in front of the server.")
    ] = "",
) -> None:
    """Run an OpenADR 3.1 server, where devices read prices and report their usage. It runs beside the node."""
    logging.basicConfig(format="%(asctime)s %(message)s")
    logging.getLogger("uvicorn.access").setLevel(logging.INFO)
    with opened_server(home, listen, key_file, last, tls=tls, public_url=public_url) as server:
        echo(f"OpenADR 3.1 at {'https' if tls else 'http'}://{listen}", err=True)
        server.serve_forever()


@contextmanager
def opened_server(
    home: Path, listen: str, key_file: Path | None, last: int, *, tls: bool, public_url: str = ""
) -> Iterator[Server]:
    """Open a server that listens but does not reply yet. Raises ConfigurationError."""
    folder, address = home / "openadr", listening_address(listen, tls=tls)
    if public_url and not (_URL.fullmatch(public_url) and (public_url.startswith("https") or is_local(public_url))):
        problem = "clients send their secrets there, so it needs HTTPS, a host, and no query"
        raise ConfigurationError(f"--public-url {public_url}: {problem}; write it like https://vtn.example.org/openadr")
    clients = read_clients(key_file or folder / "clients.yaml")
    programs = _programs(home, clients)
    if tls:
        _check_certificates(Home(home))
    require_posix()
    with locked_folder(folder, create=True):
        vtn, tokens = Vtn.of(programs, folder, last), Tokens(token_key(folder / "token.key"), clients)
        try:
            server = Server(address, vtn, clients, home / "tls" if tls else None, tokens, public_url)
        except OSError as error:
            raise ConfigurationError(f"--listen {listen}: {error.strerror}; choose another address") from None
        with server:
            yield server


def _check_certificates(home: Home) -> None:
    """Warn of certificates that strict clients reject. Raises ConfigurationError if other users can read the key."""
    credentials = home.credentials()
    for file, certificate, remedy in (
        (
            "authority.pem",
            credentials.authority,
            "run `gridaccord tls extend`, and give nodes and clients the file",
        ),
        ("node.pem", credentials.certificate, "renew it, beginning with `gridaccord tls request`"),
    ):
        if not suits_strict_clients(certificate):
            problem = "strict clients, such as Python 3.13, reject this certificate of an earlier release"
            show_diagnostics([codes.OUTDATED_CERTIFICATE(f"{home.path / 'tls' / file}: {problem}", [file], remedy)])


def _programs(home: Path, clients: Mapping[str, Client]) -> list[Program]:
    """Return an OpenADR program for each of the node's regions. Check that the clients' buses and resources exist."""
    programs = [Program(ledger) for ledger in sorted(home.glob(f"chains/*/{LEDGER}")) if is_region(ledger)]
    if not programs:
        problem = "there is no ledger of a region; start a node that validates a region, and give its folder"
        raise ConfigurationError(f"{home}: {problem}")
    for name, client in clients.items():
        if not any(program.has(client.bus) for program in programs):
            raise ConfigurationError(f"clients.{name}.bus: no region of {home} has a resource at bus {client.bus}")
        for resource in client.resources:
            if not any(program.has_resource(resource) for program in programs):
                raise ConfigurationError(
                    f"clients.{name}.resources: no region of {home} has a resource named {resource}; correct the name"
                )
    return programs
