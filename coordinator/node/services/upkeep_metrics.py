"""The metrics for planning a node's upkeep. They read its files only when somebody asks for the page."""

from __future__ import annotations

import math
from contextlib import suppress
from pathlib import Path

from cryptography import x509

from coordinator.node.network.access import Trust
from coordinator.node.services.backup_alerts import last_backup_s
from coordinator.node.setup.home import NODE, Home
from coordinator.node.setup.identity import issuer_of
from coordinator.node.setup.metrics import NodeMetrics
from gridaccord_base.release import VERSION


def show_upkeep(metrics: NodeMetrics, home: Home, trust: Trust) -> None:
    """Let the metrics show the release, the last backup, the ends of the certificates, and the sizes of the ledgers."""

    def own() -> x509.Certificate:
        """Return the certificate in use. The file may have a newer one, which the node could not load."""
        return x509.load_pem_x509_certificate(trust.credentials.certificate)

    def read_files() -> None:
        metrics.last_backup.set(last_backup_s(home.path))
        for holder in ("gateway", "auditor"):
            ends.labels(holder).set(_end_in_file_s(home.path / "tls" / f"{holder}.pem"))
        for chain in (*home.settings.chains, *home.settings.follows):
            metrics.ledger_size.labels(chain.name).set(_size_bytes(home.chain_folder(chain.name)))

    metrics.release.labels(VERSION).set(1)
    ends = metrics.certificate_end
    ends.labels(NODE).set_function(lambda: _end_s(own()))
    ends.labels("authority").set_function(lambda: _end_s(issuer_of(own(), trust.credentials.authority)))
    metrics.file_readers.append(read_files)


def _end_s(certificate: x509.Certificate) -> float:
    return certificate.not_valid_after_utc.timestamp()


def _end_in_file_s(file: Path) -> float:
    try:
        return _end_s(x509.load_pem_x509_certificate(file.read_bytes()))
    except OSError, ValueError:
        return math.nan  # The holder may keep its certificate on another machine.


def _size_bytes(folder: Path) -> int:
    size_bytes = 0
    for file in folder.glob("*.sqlite*"):
        with suppress(OSError):  # SQLite may just have removed its log.
            size_bytes += file.stat().st_size
    return size_bytes
