"""`gridaccord tls`: the commands for TLS certificates."""

from __future__ import annotations

import datetime
from pathlib import Path
from typing import Annotated

import typer

from coordinator.ledger.storage.files import replace_file
from coordinator.node.setup import certificates
from coordinator.node.setup.home import Home, read_settings
from coordinator.node.setup.members import Member, certify_member
from gridaccord.cli.consortium.serve import HomePath
from gridaccord.terminal import echo

ConsortiumFolder = Annotated[
    Path, typer.Argument(metavar="DIR", help="The folder that `gridaccord init` created. It contains `authority`.")
]
Days = Annotated[int, typer.Option(min=1, max=3650, help="Days for which the new certificates are valid.")]
Output = Annotated[Path, typer.Option("-o", "--output", metavar="FILE", help="The file to write.")]


def tls() -> None:
    """Issue, install, renew and revoke the TLS certificates of nodes."""


commands = typer.Typer(callback=tls, no_args_is_help=True, add_completion=False)


@commands.command()
def renew(
    folder: ConsortiumFolder,
    organization: Annotated[str, typer.Argument(help="The organization that needs new certificates.")],
    days: Days = 398,
) -> None:
    """Create new TLS keys and certificates for an organization. A running node loads them automatically."""
    certificates.renew(folder, organization, datetime.datetime.now(datetime.UTC), days)
    echo(f"{folder / organization / 'tls'}: renewed for {days} days")


@commands.command()
def revoke(
    folder: ConsortiumFolder,
    file: Annotated[
        Path,
        typer.Argument(
            metavar="PEM",
            help="A certificate file. To revoke all of an organization's certificates: DIR/authority/issued/NAME.pem.",
        ),
    ],
) -> None:
    """Revoke certificates. Then copy the revocation list, `revoked.pem`, to every node's `tls` folder."""
    revoked = certificates.revoke(folder, file, datetime.datetime.now(datetime.UTC))
    echo(f"{revoked}: copy it to the folder tls of every node")


@commands.command()
def extend(folder: ConsortiumFolder, days: Days = certificates.AUTHORITY_DAYS) -> None:
    """Renew the certificate authority's own certificate. Then copy `authority.pem` to every node's `tls` folder."""
    path = certificates.extend(folder, datetime.datetime.now(datetime.UTC), days)
    echo(f"{path}: valid for {days} days; copy it to the folder tls of every node")


@commands.command()
def request(home: HomePath, output: Output = Path("requests.pem")) -> None:
    """Create new TLS keys for a node, and write certificate signing requests for them to a file.

    The file contains no secrets. Send it to the organization that has the certificate authority's key.
    """
    replace_file(output, certificates.request_all(Home(home)))
    echo(f"{output}: send it to the certificate authority")


@commands.command()
def certify(
    folder: ConsortiumFolder,
    requests: Annotated[
        Path,
        typer.Argument(metavar="REQUESTS", help="The file from `tls request`, or a new member's member.yaml."),
    ],
    output: Output = Path("certificates.pem"),
    days: Days = 398,
    accept_expired: Annotated[
        bool, typer.Option("--accept-expired", help="Also renew expired certificates, unless they are revoked.")
    ] = False,
) -> None:
    """Issue the requested TLS certificates, signed with the certificate authority's key.

    An existing member proves its identity with its current certificates, which `tls request` includes in the
    file. A new member has no certificates yet, so make sure that member.yaml really comes from that organization.
    """
    now = datetime.datetime.now(datetime.UTC)
    if requests.suffix == ".yaml":
        member = read_settings(requests, Member)
        by_holder = certify_member(certificates.authority_in(folder), member, now, days)
        signed, names = b"".join(by_holder.values()), [member.name]
        certificates.check_tls_keys(folder, member.name, signed, now)
        certificates.record_issued(folder, member.name, signed)
    else:
        signed, identities = certificates.certify_all(
            folder, requests.read_bytes(), now, days, accept_expired=accept_expired
        )
        names = [identity.name for identity in identities]
    replace_file(output, signed)
    echo(f"{output}: certificates of {', '.join(names)}, valid for {days} days; send the file back")


@commands.command()
def install(
    home: HomePath,
    file: Annotated[Path, typer.Argument(metavar="CERTIFICATES", help="The file that `gridaccord tls certify` wrote.")],
) -> None:
    """Install new certificates in a node's folder. A running node loads them automatically."""
    holders = certificates.install(Home(home), file.read_bytes())
    echo(f"{home / 'tls'}: new certificates for {', '.join(holders)}")
