"""`gridaccord openadr --tls` names the certificates that strict clients reject."""

from unittest.mock import patch

from cryptography import x509

from coordinator.node.setup.home import Home
from gridaccord.cli.openadr import _check_certificates
from tests.gridaccord.backup.test_folders import node
from tests.support.diagnostics import raised


def test_only_certificates_without_a_key_usage_are_named(tmp_path, capsys):
    add_extension = x509.CertificateBuilder.add_extension

    def as_earlier_releases(builder, extension, critical):
        return builder if isinstance(extension, x509.KeyUsage) else add_extension(builder, extension, critical)

    _check_certificates(Home(node(tmp_path / "new", "a")))
    assert not capsys.readouterr().err
    with patch.object(x509.CertificateBuilder, "add_extension", as_earlier_releases):
        old = Home(node(tmp_path / "old", "a"))
    _check_certificates(old)
    assert "tls extend" in raised("outdated-certificate", capsys.readouterr().err)
