"""The command `gridaccord openadr`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from ipaddress import ip_address
from pathlib import Path
from typing import Annotated

import typer

from coordinator.node.setup.errors import ConfigurationError
from coordinator.node.setup.home import Home
from gridaccord.openadr.clients import Client, read_clients
from gridaccord.openadr.prices import Program
from gridaccord.openadr.server import Server
from gridaccord.openadr.vtn import Vtn
from gridaccord.results.run_ledgers import LEDGER, is_region
from gridaccord.runner.locking import locked_folder


def openadr(
    home: Annotated[Path, typer.Argument(metavar="HOME", help="The folder of a node that validates a region.")],
    listen: Annotated[str, typer.Option(metavar="HOST:PORT", help="Address of the server.")] = "127.0.0.1:7300",
    key_file: Annotated[
        Path | None, typer.Option(help="YAML file of the clients and their secrets. Default: HOME/openadr/clients.yaml")
    ] = None,
    last: Annotated[int, typer.Option(min=1, help="Number of recent intervals to show.")] = 24,
    tls: Annotated[bool, typer.Option("--tls", help="Use HTTPS with the node's certificate.")] = False,
) -> None:
    """Run an OpenADR 3.1 server, where devices read prices and report their usage. It runs beside the node."""
    with opened_server(home, listen, key_file, last, tls=tls) as server:
        typer.echo(f"OpenADR 3.1 at {'https' if tls else 'http'}://{listen}", err=True)
        try:
            server.serve_forever()
        except KeyboardInterrupt:
            raise typer.Exit(130) from None


@contextmanager
def opened_server(home: Path, listen: str, key_file: Path | None, last: int, *, tls: bool) -> Iterator[Server]:
    """Open a server that listens but does not reply yet. Raises ConfigurationError."""
    folder, address = home / "openadr", _address(listen, tls=tls)
    clients = read_clients(key_file or folder / "clients.yaml")
    programs = _programs(home, clients)
    if tls:
        Home(home).credentials()  # This fails if other users can read the key.
    with locked_folder(folder, create=True):
        vtn = Vtn.of(programs, folder, last)
        try:
            server = Server(address, vtn, clients, home / "tls" if tls else None)
        except OSError as error:
            raise ConfigurationError(f"--listen {listen}: {error.strerror}; choose another address") from None
        with server:
            yield server


def _address(listen: str, *, tls: bool) -> tuple[str, int]:
    host, _, port = listen.rpartition(":")
    try:
        is_loopback, number = ip_address(host).is_loopback, int(port)
    except ValueError:
        is_loopback, number = False, -1
    if not 0 <= number < 2**16:
        raise ConfigurationError(f"--listen {listen} is not an address; write it like 127.0.0.1:7300")
    if not is_loopback and not tls:
        problem = "without encryption, others in the network can read the secrets"
        raise ConfigurationError(f"--listen {listen}: {problem}; add --tls, or use a loopback address")
    return host, number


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
