"""`gridaccord tls`: the commands for TLS certificates."""

from __future__ import annotations

import datetime
from pathlib import Path
from typing import Annotated

import typer

from coordinator.ledger.storage.files import replace_file
from coordinator.node.setup import authorities, certificates
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import scope_of
from coordinator.node.setup.members import Member, certify_member
from gridaccord.cli.consortium.serve import Force, HomePath
from gridaccord.cli.consortium.trust_guard import check_distrust, check_handshake, check_installation, check_revocation
from gridaccord.terminal import echo
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import read_settings

ConsortiumFolder = Annotated[
    Path,
    typer.Argument(
        metavar="DIR",
        help="The folder that contains `authority`: your node's own, or the one that `gridaccord init` created.",
    ),
]
Days = Annotated[int, typer.Option(min=1, max=3650, help="Days for which the new certificates are valid.")]
Output = Annotated[Path, typer.Option("-o", "--output", metavar="FILE", help="The file to write.")]


def tls() -> None:
    """Issue, install, renew and revoke the TLS certificates of nodes."""


commands = typer.Typer(callback=tls, no_args_is_help=True, add_completion=False)


@commands.command()
def renew(
    folder: ConsortiumFolder,
    organization: Annotated[
        str,
        typer.Argument(help="The organization that needs new certificates. Leave it out if DIR is your node's own."),
    ] = "",
    days: Days = 398,
) -> None:
    """Create new TLS keys and certificates for an organization. Running programs load them automatically."""
    now = datetime.datetime.now(datetime.UTC)
    if organization:
        certificates.renew(folder, organization, now, days)
    else:
        certificates.renew_own(folder, now, days)
    echo(f"{folder / organization / 'tls'}: renewed for {days} days")
    if not organization and authorities.uses_company(folder, Home(folder).settings.organization):
        echo("your own authority has signed them; for your company's, run `gridaccord tls request` and `tls install`")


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
    force: Force = False,
) -> None:
    """Revoke certificates. A node that has the revocation list, `revoked.pem`, passes it on to all others."""
    if not force:
        check_revocation(folder, file.read_bytes())
    revoked = certificates.revoke(folder, file, datetime.datetime.now(datetime.UTC))
    if scope_of(certificates.authority_in(folder).certificate) and (folder / "node.yaml").exists():
        echo(f"{revoked}: your node passes it on to the other nodes")
    else:
        echo(f"{revoked}: give it to one running node with `gridaccord tls install HOME FILE`, which passes it on")


@commands.command()
def extend(folder: ConsortiumFolder, days: Days = certificates.AUTHORITY_DAYS) -> None:
    """Renew the certificate authority's own certificate. Every node then needs the new `authority.pem`."""
    path = certificates.extend(folder, datetime.datetime.now(datetime.UTC), days)
    echo(f"{path}: valid for {days} days; send it to every other member, who runs `gridaccord tls install HOME FILE`")


@commands.command()
def distrust(
    home: HomePath,
    organization: Annotated[str, typer.Argument(help="A former member, or one whose keys are stolen.")],
    force: Force = False,
) -> None:
    """Stop trusting an organization's own certificate authority. Your node then refuses all its certificates.

    Each member decides this for its own node. `gridaccord member admit` makes the node trust an organization again.
    """
    if organization == Home(home).settings.organization:
        raise ConfigurationError(f"{organization} is this node's own organization; name another one")
    if not force:
        check_distrust(Home(home), organization)
    authorities.distrust(home, organization)
    echo(f"{home / authorities.TRUSTED}: no longer trusts the authority of {organization}")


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
        typer.Argument(
            metavar="REQUESTS",
            help="The file from `tls request`, a new member's member.yaml, or your company's authority in PEM.",
        ),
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
    if certificates.is_authority(requests.read_bytes()):
        replace_file(output, certificates.endorse_company(folder, requests.read_bytes(), now))
        remedy = "you and every other member run `gridaccord tls install HOME FILE`"
        echo(f"{output}: endorses your company's authority until that expires, whatever --days says; {remedy}")
        return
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
    file: Annotated[
        Path, typer.Argument(metavar="CERTIFICATES", help="A file from `tls certify`, `revoke` or `extend`.")
    ],
    force: Force = False,
) -> None:
    """Install new certificates or a revocation list in a node's folder. Running programs load them automatically."""
    if not force:
        check_installation(Home(home), file.read_bytes(), datetime.datetime.now(datetime.UTC))
    holders = certificates.install(Home(home), file.read_bytes(), (lambda new: None) if force else check_handshake)
    if certificates.REVOCATIONS in holders:
        echo(f"{home / authorities.REVOKED}: has the revoked certificates")
    if renewed := [holder for holder in holders if holder != certificates.REVOCATIONS]:
        echo(f"{home / 'tls'}: new certificates for {', '.join(renewed)}")
