"""Changes the certificate authorities that a node trusts, and their revocation lists.

`tls/authority.pem` has at most one authority for each organization, and at most one common authority. `tls/revoked.pem`
has at most one list for each of them. A running node reloads both files.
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
from coordinator.node.setup.identity import certificate_pem, is_own_authority, pem_blocks, scope_of, signer_of
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.text import suggestion

TRUSTED = "tls/authority.pem"
REVOKED = "tls/revoked.pem"


def trusted_in(home: Path) -> dict[str, x509.Certificate]:
    """Return a folder's trusted authorities by organization. The common one has an empty name."""
    path = home / TRUSTED
    try:
        return {scope_of(one): one for one in map(x509.load_pem_x509_certificate, _blocks_in(path))}
    except ValueError:
        raise ConfigurationError(f"{path}: is damaged; copy it from another member") from None


def _blocks_in(path: Path) -> list[bytes]:
    return pem_blocks(path.read_bytes()) if path.exists() else []


def trust(home: Path, authorities: Iterable[x509.Certificate]) -> None:
    """Trust these authorities too. Each replaces an earlier one of the same organization."""
    _store(home, trusted_in(home) | {scope_of(one): one for one in authorities})


def distrust(home: Path, organization: str) -> None:
    """Stop trusting an organization's own authority, and thus all its certificates. Raises ConfigurationError."""
    trusted = trusted_in(home)
    if not organization or organization not in trusted:
        known = [name for name in trusted if name]
        remedy = suggestion(organization, known) if known else "; revoke its certificates with `gridaccord tls revoke`"
        raise ConfigurationError(f"{home / TRUSTED}: has no authority of {organization}{remedy}")
    del trusted[organization]
    _store(home, trusted)


def _store(home: Path, trusted: Mapping[str, x509.Certificate]) -> None:
    """Write the authorities in an order that is the same for all members. Drop the lists of former authorities."""
    lists = {}
    for revoked in map(x509.load_pem_x509_crl, _blocks_in(home / REVOKED)):
        with suppress(PeerRefused):
            lists[scope_of(signer_of(revoked, [*trusted.values()]))] = revoked
    if len(lists) < len(_blocks_in(home / REVOKED)):
        _store_lists(home, lists)
    replace_file(home / TRUSTED, b"".join(certificate_pem(trusted[name]) for name in sorted(trusted)))
    if (home / GATEWAY_KEY.parent).is_dir():
        replace_file(home / GATEWAY_KEY.with_name("authority.pem"), (home / TRUSTED).read_bytes())


def _store_lists(home: Path, lists: Mapping[str, x509.CertificateRevocationList]) -> None:
    if lists:
        replace_file(home / REVOKED, b"".join(lists[name].public_bytes(Encoding.PEM) for name in sorted(lists)))
    else:
        (home / REVOKED).unlink()


def add_revocations(home: Path, data: bytes) -> None:
    """Add PEM revocation lists. An older list never replaces a newer one. Raises PeerRefused and ValueError."""
    trusted = [*trusted_in(home).values()]
    lists: dict[str, x509.CertificateRevocationList] = {}
    for revoked in map(x509.load_pem_x509_crl, (*_blocks_in(home / REVOKED), *pem_blocks(data))):
        name = scope_of(signer_of(revoked, trusted))
        known = serials_in(lists.get(name, revoked))
        if serials_in(revoked) >= known:
            lists[name] = revoked
        elif not serials_in(revoked) <= known:
            problem = f"two lists of {name or 'the authority'} revoke different certificates"
            raise PeerRefused(f"{problem}; ask for a list that revokes all of them")
    if lists:
        _store_lists(home, lists)


def serials_in(revoked: x509.CertificateRevocationList) -> set[int]:
    """Return the serial numbers on a revocation list."""
    return {entry.serial_number for entry in revoked}


def accept_extension(home: Path, authority: x509.Certificate) -> None:
    """Store the new certificate of an authority that is trusted with the same key. Raises PeerRefused."""
    name = scope_of(authority)
    known = trusted_in(home).get(name)
    is_same = known is not None and (known.subject, known.public_key()) == (authority.subject, authority.public_key())
    if not is_same or (name and not is_own_authority(authority, name)):
        problem = f"this node does not trust this authority of {name or 'the consortium'}"
        raise PeerRefused(f"{problem}; new members and new keys need `gridaccord member admit`")
    trust(home, [authority])
