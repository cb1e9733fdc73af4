"""A member uses the authority of its company, and that authority is valid for this member only."""

import asyncio
import shutil
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import grpc
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID

from coordinator.consensus.signing import Ed25519Signer
from coordinator.node.network.access import Trust
from coordinator.node.network.client import Client
from coordinator.node.services.alerts import certificate_alerts
from coordinator.node.setup import identity
from coordinator.node.setup.authorities import trust, trusted_in
from coordinator.node.setup.certificates import authority_in
from coordinator.node.setup.errors import CallFailed, PeerRefused
from coordinator.node.setup.home import Home
from coordinator.node.setup.identity import Role, certificate_pem, pem_blocks, request_certificate
from coordinator.runtime import runtime
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.setup import test_authorities
from tests.coordinator.node.setup.test_authorities import NAMES, certificate, check, succeeds
from tests.gridaccord.support import gridaccord
from tests.support.credentials import credentials_for

original = test_authorities.original
folder = test_authorities.folder
BOTH_USAGES = (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)


class Company:
    """An issuing authority below a company's root."""

    def __init__(self, key=None, name="CN=Issuing CA 2,O=Beta Energie AG,C=DE", days=30, domains=()):
        self.key = key or ec.generate_private_key(ec.SECP384R1())
        self.name = x509.Name.from_rfc4514_string(name)
        self.identifier = x509.SubjectKeyIdentifier(b"any 20 bytes will do")
        builder = self._builder(self.name, self.key.public_key(), days)
        if domains:
            builder = builder.add_extension(x509.NameConstraints([*map(x509.DNSName, domains)], None), critical=True)
        self.pem = certificate_pem(
            builder.issuer_name(x509.Name.from_rfc4514_string("CN=Root,O=Beta Holding"))
            .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
            .add_extension(self.identifier, critical=False)
            .sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
        )

    @staticmethod
    def _builder(subject, key, days):
        now = runtime().utc_now()
        builder = x509.CertificateBuilder().subject_name(subject).public_key(key)
        builder = builder.not_valid_before(now - timedelta(9)).not_valid_after(now + timedelta(days))
        return builder.serial_number(x509.random_serial_number())

    def sign(self, request, usages=BOTH_USAGES, names_serial=False, salt=None):
        own = x509.load_pem_x509_certificate(self.pem)
        by_serial = ([x509.DirectoryName(own.issuer)], own.serial_number) if names_serial else (None, None)
        names = request.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        return certificate_pem(
            self._builder(request.subject, request.public_key(), 20)
            .issuer_name(self.name)
            .add_extension(names, critical=False)
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier(self.identifier.digest, *by_serial), False)
            .sign(self.key, hashes.SHA256(), rsa_padding=salt and padding.PSS(padding.MGF1(hashes.SHA256()), salt))
        )

    def revocations(self, serials, age_days):
        at = datetime.now(UTC) - timedelta(age_days)
        entries = [x509.RevokedCertificateBuilder(serial, at).build() for serial in serials]
        builder = x509.CertificateRevocationListBuilder(self.name, at, at + timedelta(30), [], entries)
        return builder.sign(self.key, hashes.SHA256()).public_bytes(Encoding.PEM)


def written(file, content):
    file.write_bytes(content)
    return file


def endorsed(folder, company, by="beta"):
    file = folder / f"endorsed-{by}.pem"
    succeeds("tls", "certify", folder / by, written(folder / "company.pem", company.pem), "-o", file)
    return file


def signed(folder, company, **options):
    succeeds("tls", "request", folder / "beta", "-o", folder / "requests.pem")
    requests = map(x509.load_pem_x509_csr, pem_blocks((folder / "requests.pem").read_bytes())[1::2])
    return written(folder / "signed.pem", b"".join(company.sign(request, **options) for request in requests))


def switched(folder, company):
    file = endorsed(folder, company)
    for name in NAMES:
        succeeds("tls", "install", folder / name, file)
    succeeds("tls", "install", folder / "beta", signed(folder, company))
    return file


def refused(problem, *arguments):
    ran = gridaccord("tls", *arguments)
    assert (ran.code, problem in ran.err) == (1, True), ran.err


async def connects(folder, caller, server_name, trusted_for=None):
    """Return whether a call passes real TLS on a port of this test."""
    server = grpc.aio.server()
    port = server.add_secure_port("127.0.0.1:0", Trust(Home(folder / server_name)).server_credentials())
    await server.start()
    own = credentials_for(folder / caller, trusted_for or server_name)
    tls = grpc.ssl_channel_credentials(own.authority, own.key, own.certificate)
    options = [("grpc.ssl_target_name_override", identity.ANY_NODE), ("grpc.enable_http_proxy", 0)]
    try:
        async with grpc.aio.secure_channel(f"127.0.0.1:{port}", tls, options) as channel:
            await channel.unary_unary("/none/None")(b"", timeout=20)
    except grpc.aio.AioRpcError as error:
        return error.code() is grpc.StatusCode.UNIMPLEMENTED
    finally:
        await server.stop(None)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("domains", "options", "reason"),
    [
        ((), {"names_serial": True}, "unable to get local issuer certificate"),
        (("beta.example",), {}, "permitted subtree violation"),
        ((), {"salt": padding.PSS.MAX_LENGTH}, "certificate signature failure"),
        (("beta.example", "gridaccord"), {}, ""),
        ((), {"salt": padding.PSS.DIGEST_LENGTH}, ""),
    ],
)
def test_certificates_connect_or_leave_the_present_ones_in_place(folder, domains, options, reason):
    company = Company(rsa.generate_private_key(65537, 2048) if "salt" in options else None, domains=domains)
    for name in NAMES:
        succeeds("tls", "install", folder / name, endorsed(folder, company))
    file = signed(folder, company, **options)
    before = {path: path.read_bytes() for path in (folder / "beta/tls").iterdir()}
    if reason:
        refused(f"TLS refuses a certificate in the file ({reason})", "install", folder / "beta", file)
    else:
        succeeds("tls", "install", folder / "beta", file)
    assert ({path: path.read_bytes() for path in (folder / "beta/tls").iterdir()} == before) == bool(reason)
    assert asyncio.run(connects(folder, "alpha", "beta"))
    assert asyncio.run(connects(folder, "beta", "alpha"))


@pytest.mark.slow
def test_one_refused_certificate_keeps_all_three(folder):
    company = Company()
    succeeds("tls", "install", folder / "beta", endorsed(folder, company))
    *good, _ = pem_blocks(signed(folder, company).read_bytes())
    last = x509.load_pem_x509_csr(pem_blocks((folder / "requests.pem").read_bytes())[-1])
    before = certificate(folder / "beta")
    file = written(folder / "mixed.pem", b"".join(good) + company.sign(last, names_serial=True))
    refused("so the present ones stay", "install", folder / "beta", file)
    assert certificate(folder / "beta") == before


@pytest.mark.slow
@pytest.mark.parametrize("key_bits", [0, 2048])
def test_nodes_connect_with_the_certificates_of_a_company(folder, key_bits):
    # Up to 0.8.0, an own authority allowed no other one below it.
    own = authority_in(folder / "beta")
    subject = own.certificate.subject
    old = identity._builder(subject, subject, own.key.public_key(), datetime.now(UTC), 9)
    old = old.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True).sign(own.key, hashes.SHA256())
    (folder / "beta/authority/authority.pem").write_bytes(certificate_pem(old))
    for name in NAMES:
        trusted = trusted_in(folder / name) | {"beta": old}
        (folder / name / "tls/authority.pem").write_bytes(b"".join(map(certificate_pem, trusted.values())))

    switched(folder, company := Company(key_bits and rsa.generate_private_key(65537, key_bits)))
    trust(folder / "alpha", [old])  # New terms bring the certificate from member.yaml again.
    assert x509.load_pem_x509_certificate(certificate(folder / "beta")).issuer == company.name
    assert check(folder / "alpha", certificate(folder / "beta")).organization == "beta"
    assert asyncio.run(connects(folder, "alpha", "beta"))
    assert asyncio.run(connects(folder, "beta", "alpha"))
    assert not asyncio.run(connects(folder, "alpha", "beta", trusted_for="gamma"))
    first, second = (alert.text for alert in certificate_alerts(Home(folder / "beta").credentials(), datetime.now(UTC)))
    assert ("tls request" in first, "tls certify" in second) == (True, True)


@pytest.mark.slow
def test_a_client_that_lacks_the_endorsement_is_not_told_to_start_the_node(folder):
    outdated = replace(Home(folder / "beta").credentials("gateway"))  # A copy does not follow the files.
    switched(folder, Company())

    async def call():
        server = grpc.aio.server()
        port = server.add_secure_port("127.0.0.1:0", Trust(Home(folder / "beta")).server_credentials())
        await server.start()
        try:
            async with Client(f"127.0.0.1:{port}", outdated) as client:
                await client.call("GetStatus", pb.StatusRequest())
        finally:
            await server.stop(None)

    with pytest.raises(CallFailed, match=r"its authority is unknown here; .*authority\.pem"):
        asyncio.run(call())


def test_a_company_counts_only_with_an_endorsement_and_only_for_its_member(folder):
    company = Company()
    refused("its authority is unknown", "install", folder / "beta", signed(folder, company))
    refused("no member's own authority endorses", "install", folder / "alpha", written(folder / "c.pem", company.pem))
    switched(folder, company)
    _, request = request_certificate(Ed25519Signer(bytes(32)), "gamma", "gamma", [Role.VALIDATOR])
    with pytest.raises(PeerRefused, match="the authority of beta cannot issue"):
        check(folder / "alpha", company.sign(request))
    for copied in (Company(name="CN=issuing  ca 2,O=BETA Energie AG,C=DE"), Company(company.key, "CN=Other")):
        refused("already the authority of beta", "install", folder / "alpha", endorsed(folder, copied, by="gamma"))
    chain = signed(folder, company).read_bytes() + company.pem
    refused("leave out the company's chain", "install", folder / "beta", written(folder / "chain.pem", chain))
    refused("clientAuth", "install", folder / "beta", signed(folder, company, usages=BOTH_USAGES[:1]))
    succeeds("tls", "distrust", folder / "alpha", "beta", "--force")
    with pytest.raises(PeerRefused, match="its authority is unknown"):
        check(folder / "alpha", certificate(folder / "beta"))


def test_an_unfit_authority_gets_no_endorsement(folder):
    for problem, content in (
        ("at least 2048 bits", Company(rsa.generate_private_key(65537, 1024)).pem),
        ("not valid now", Company(days=-1).pem),
        ("a name like", Company(name="CN=Delta Authority,O=delta").pem),
        ("several certificates", Company().pem + Company().pem),
        ("company's authority in PEM", x509.load_pem_x509_certificate(Company().pem).public_bytes(Encoding.DER)),
    ):
        refused(problem, "certify", folder / "beta", written(folder / "c.pem", content), "-o", folder / "out.pem")
    assert not (folder / "out.pem").exists()


def test_a_company_revokes_certificates_and_its_member_revokes_the_endorsement(folder):
    file = switched(folder, company := Company())
    auditor = certificate(folder / "beta", "auditor")
    for serials, age_days in (([7], 2), ([check(folder / "alpha", auditor).serial], 0), ([], 1)):
        succeeds(
            "tls", "install", folder / "alpha", written(folder / "list.pem", company.revocations(serials, age_days))
        )
    with pytest.raises(PeerRefused, match="is revoked"):
        check(folder / "alpha", auditor)

    former = shutil.copy(folder / "beta/tls/node.pem", folder / "former.pem")
    succeeds("tls", "renew", folder / "beta")
    succeeds("tls", "revoke", folder / "beta", file)
    succeeds("tls", "install", folder / "alpha", folder / "beta/authority/revoked.pem")
    refused("no member's own authority endorses", "install", folder / "alpha", file)
    for name in ("alpha", "beta"):
        assert check(folder / name, certificate(folder / "beta")).name == "beta"
        with pytest.raises(PeerRefused, match="its authority is unknown"):
            check(folder / name, former.read_bytes())
