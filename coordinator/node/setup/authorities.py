"""Changes the certificate authorities that a node trusts, and their revocation lists.

`tls/authority.pem` has at most one common authority. For each organization, it has at most one own authority, and one
of its company that this has endorsed. `tls/revoked.pem` has at most one list for each. A running node reloads both.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from coordinator.ledger.storage.files import replace_file
from coordinator.node.setup.credential_files import GATEWAY_KEY
from coordinator.node.setup.errors import PeerRefused
from coordinator.node.setup.identity import (
    certificate_pem,
    check_company_authority,
    has_issued,
    is_endorsed,
    is_own_authority,
    is_same_name,
    levels_below,
    pem_blocks,
    scope_of,
    signer_of,
)
from coordinator.runtime import runtime
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import printable, suggestion

TRUSTED = "tls/authority.pem"
REVOKED = "tls/revoked.pem"


def trusted_in(home: Path) -> dict[str, x509.Certificate]:
    """Return a folder's trusted authorities by organization, without those of companies. The common one has no name."""
    return {name: authority for name, authority in _all_trusted(home).items() if not is_endorsed(authority)}


def uses_company(home: Path, organization: str) -> bool:
    """Return whether an organization has endorsed its company's authority. A mirror's certificates may be older."""
    return any(is_endorsed(one) and scope_of(one) == organization for one in _all_trusted(home).values())


def _all_trusted(home: Path) -> dict[str, x509.Certificate]:
    path = home / TRUSTED
    try:
        return {_name(one): one for one in map(x509.load_pem_x509_certificate, _blocks_in(path))}
    except ValueError:
        raise ConfigurationError(f"{path}: is damaged; copy it from another member") from None


def _name(authority: x509.Certificate) -> str:
    return scope_of(authority) + "'s company" * is_endorsed(authority)


def _blocks_in(path: Path) -> list[bytes]:
    return pem_blocks(path.read_bytes()) if path.exists() else []


def trust(home: Path, authorities: Iterable[x509.Certificate]) -> None:
    """Trust these authorities too. Each replaces an earlier one of the same organization."""
    trusted = _all_trusted(home)
    for authority in authorities:
        known = trusted.get(_name(authority), authority)
        # An old member.yaml has a certificate of the same authority that would shut out the one of its company.
        if known.public_key() != authority.public_key() or levels_below(authority) != 0 or not levels_below(known):
            trusted[_name(authority)] = authority
    _store(home, trusted)


def distrust(home: Path, organization: str) -> None:
    """Stop trusting an organization's own authority, and thus all its certificates. Raises ConfigurationError."""
    trusted = trusted_in(home)
    if not organization or organization not in trusted:
        known = [name for name in trusted if name]
        remedy = suggestion(organization, known) if known else "; revoke its certificates with `gridaccord tls revoke`"
        raise ConfigurationError(f"{home / TRUSTED}: has no authority of {organization}{remedy}")
    _store(home, {name: one for name, one in _all_trusted(home).items() if scope_of(one) != organization})


def _store(home: Path, trusted: Mapping[str, x509.Certificate]) -> None:
    """Write the authorities in an order that is the same for all members. Drop the lists of former authorities."""
    trusted = {name: one for name, one in trusted.items() if not is_endorsed(one) or _is_backed(home, one, trusted)}
    lists = {}
    for revoked in map(x509.load_pem_x509_crl, _blocks_in(home / REVOKED)):
        with suppress(PeerRefused):
            lists[_name(signer_of(revoked, [*trusted.values()]))] = revoked
    if len(lists) < len(_blocks_in(home / REVOKED)):
        _store_lists(home, lists)
    replace_file(home / TRUSTED, b"".join(certificate_pem(trusted[name]) for name in sorted(trusted)))
    if (home / GATEWAY_KEY.parent).is_dir():
        replace_file(home / GATEWAY_KEY.with_name("authority.pem"), (home / TRUSTED).read_bytes())


def _is_backed(home: Path, company: x509.Certificate, trusted: Mapping[str, x509.Certificate]) -> bool:
    """Return whether a trusted own authority has endorsed a company's authority, and has not revoked that."""
    own = trusted.get(scope_of(company)) if scope_of(company) else None
    lists = map(x509.load_pem_x509_crl, _blocks_in(home / REVOKED))
    is_revoked = any(one.issuer == company.issuer and company.serial_number in serials_in(one) for one in lists)
    return own is not None and has_issued(own, company) and not is_revoked


def _store_lists(home: Path, lists: Mapping[str, x509.CertificateRevocationList]) -> None:
    if lists:
        replace_file(home / REVOKED, b"".join(lists[name].public_bytes(Encoding.PEM) for name in sorted(lists)))
    else:
        (home / REVOKED).unlink()


def add_revocations(home: Path, data: bytes) -> None:
    """Add PEM revocation lists. An older list never replaces a newer one. Raises PeerRefused and ValueError."""
    trusted = _all_trusted(home)
    lists: dict[str, x509.CertificateRevocationList] = {}
    for revoked in map(x509.load_pem_x509_crl, (*_blocks_in(home / REVOKED), *pem_blocks(data))):
        signer = signer_of(revoked, [*trusted.values()])
        name = _name(signer)
        known = lists.get(name, revoked)
        if is_endorsed(signer):
            # A company's list loses the certificates that have expired, so only its time tells which is newer.
            if any(isinstance(extension.value, x509.DeltaCRLIndicator) for extension in revoked.extensions):
                raise PeerRefused(f"this list of {name} has only the latest changes; ask for its complete list")
            lists[name] = max(revoked, known, key=lambda one: one.last_update_utc)
        elif serials_in(revoked) >= serials_in(known):
            lists[name] = revoked
        elif not serials_in(revoked) <= serials_in(known):
            problem = f"two lists of {name or 'the authority'} revoke different certificates"
            raise PeerRefused(f"{problem}; ask for a list that revokes all of them")
    if lists:
        _store_lists(home, lists)
    if not all(_is_backed(home, company, trusted) for company in filter(is_endorsed, trusted.values())):
        _store(home, trusted)


def serials_in(revoked: x509.CertificateRevocationList) -> set[int]:
    """Return the serial numbers on a revocation list."""
    return {entry.serial_number for entry in revoked}


def accept_extension(home: Path, authority: x509.Certificate) -> None:
    """Store the new certificate of an authority that is trusted with the same key. Raises PeerRefused."""
    name = scope_of(authority)
    known = trusted_in(home).get(name)
    is_same = known is not None and (known.subject, known.public_key()) == (authority.subject, authority.public_key())
    if not is_same or (name and not is_own_authority(authority, name)):
        problem = f"this node does not trust this authority of {printable(name) or 'the consortium'}"
        remedy = "new members and new keys need `gridaccord member admit`, and a company's authority `tls certify`"
        raise PeerRefused(f"{problem}; {remedy}")
    trust(home, [authority])


def accept_endorsement(home: Path, company: x509.Certificate) -> None:
    """Trust a company's authority for the organization that has endorsed it. Raises PeerRefused."""
    trusted = _all_trusted(home)
    if not _is_backed(home, company, trusted):
        remedy = "leave out the company's chain, or let its member endorse it with `gridaccord tls certify HOME FILE`"
        raise PeerRefused(f"no member's own authority endorses this authority; {remedy}")
    check_company_authority(company, runtime().utc_now())
    if not levels_below(trusted[scope_of(company)]):
        raise PeerRefused(f"the file lacks the own authority of {scope_of(company)}; ask for the whole file")
    for name, known in trusted.items():
        if name == _name(company):
            if company.not_valid_before_utc < known.not_valid_before_utc:
                raise PeerRefused(f"this node has a newer endorsement from {scope_of(company)}; ask for that file")
        # TLS finds an issuer by its name, and a list revokes by its key. Each must lead to one organization.
        elif is_same_name(known.subject, company.subject) or known.public_key() == company.public_key():
            raise PeerRefused(f"this is already the authority of {name or 'the consortium'}; each member needs its own")
    trust(home, [company])
