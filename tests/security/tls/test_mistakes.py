"""Common mistakes with certificates get one line, as early as possible."""

import ssl
from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from cli.configs import ConfigsOptions, check
from kraft.client.security.tls import handshake_failure
from kraft.credentials.certificates import CertifiedKey, Validity
from kraft.server.security.tls.hosts import is_for_host
from kraft.server.security.tls.node_tls import NodeTls
from tests.security.tls.conftest import Log
from tests.security.tls.support import (
    authority,
    client_identity,
    context_of,
    node_identity,
    shake_hands,
    tls_config,
)

NODE = node_identity()
STRANGER = node_identity(hosts=("other",))
EXPIRED = node_identity(validity=Validity.days(1, datetime(2020, 1, 2, tzinfo=UTC)))


@pytest.mark.parametrize(
    ("store", "status", "lines"),
    [
        (NODE.pem, 0, []),
        (None, 2, ["ssl.keystore.location"]),
        (STRANGER.key_pem + NODE.certificate_pem, 2, ["does not match"]),
        (STRANGER.pem, 0, ["is for other, so callers refuse it", "other nodes may refuse"]),
    ],
    ids=["good", "missing", "another key", "another host"],
)
def test_configs_check_loads_the_stores(
    tmp_path: Path, capfd: pytest.CaptureFixture[str], store: str | None, status: int, lines: list[str]
) -> None:
    if store:
        (tmp_path / "node.pem").write_text(store)
    (tmp_path / "ca.pem").write_text(authority("ours").certificate_pem)
    (file := tmp_path / "node.properties").write_text(
        f"node.id=1\nlog.dirs={tmp_path}/data\ncluster.secret={'0' * 32}\n"
        "listeners=SSL://127.0.0.1:9092\nnode.listener=127.0.0.1:9093\n"
        "listener.security.protocol.map=SSL:SSL,NODE:SSL\n"
        f"ssl.keystore.location={tmp_path}/node.pem\nssl.truststore.location={tmp_path}/ca.pem\n"
    )
    assert check(ConfigsOptions(str(file), {})) == status
    for expected, line in zip(lines, capfd.readouterr().err.splitlines(), strict=True):
        assert expected in line


@pytest.mark.parametrize(("algorithm", "warnings"), [("https", 1), ("", 0)])
async def test_a_renewal_with_the_file_of_another_machine_is_named(
    tmp_path: Path, log: Log, algorithm: str, warnings: int
) -> None:
    tls = NodeTls(tls_config(tmp_path, {"ssl.endpoint.identification.algorithm": algorithm}))
    (tmp_path / "node.pem").write_text(STRANGER.pem)
    for _ in range(4):
        await tls.check_files()
    assert ["lists 127.0.0.1" in each["reason"] for each in log.of("config.warning")] == [True] * warnings


@pytest.mark.parametrize(
    ("host", "names", "fits"),
    [
        ("A.example.com.", ["a.Example.com"], True),
        ("a.example.com", ["*.example.com"], True),
        ("a.b.example.com", ["*.example.com"], False),
        ("common", ["10.0.0.1"], True),
        ("common", ["other"], False),
        ("0:0:0:0:0:0:0:1", ["::1"], True),
        ("10.0.0.1", ["*.0.0.1"], False),
    ],
)
def test_hosts_match_as_in_clients(host: str, names: list[str], *, fits: bool) -> None:
    assert is_for_host(host, "CN=common,O=Acme", names) is fits


@pytest.mark.parametrize(
    ("identity", "advice"), [(EXPIRED, "Renew"), (client_identity(), "a server certificate")]
)
def test_a_client_does_not_blame_its_trust_store(tmp_path: Path, identity: CertifiedKey, advice: str) -> None:
    (tmp_path / "node.pem").write_text(identity.pem)
    client = context_of()
    client.check_hostname = False
    with pytest.raises(ssl.SSLCertVerificationError) as refusal:
        shake_hands(client, NodeTls(tls_config(tmp_path, {})).serving("SSL").server)
    assert advice in str(handshake_failure(refusal.value, "a:9092"))


def test_any_word_keeps_the_check_of_host_names_on(tmp_path: Path) -> None:
    warnings: list[str] = []
    tls = NodeTls(tls_config(tmp_path, {"ssl.endpoint.identification.algorithm": "none"}), warnings.append)
    assert tls.current("SSL").client.check_hostname
    assert ["only an empty value turns the check" in each for each in warnings] == [True]


def bare_certificate(subject: str, key, issuer: str, signer, *, is_authority: bool) -> str:
    """A certificate without key identifiers, as scripts for tests make them."""
    names = (x509.Name.from_rfc4514_string(f"CN={each}") for each in (issuer, subject))
    times = (datetime(year, 1, 1, tzinfo=UTC) for year in (2020, 2120))
    builder = x509.CertificateBuilder(*names, key.public_key(), 1, *times)
    builder = builder.add_extension(x509.BasicConstraints(is_authority, None), critical=True)
    return builder.sign(signer, hashes.SHA256()).public_bytes(serialization.Encoding.PEM).decode()


@pytest.mark.parametrize(
    ("issuer", "is_authority", "is_signed_by_itself", "reason"),
    [
        ("authority", True, False, None),
        ("node", True, True, None),
        ("node", True, False, "it has the subject of its authority, CN=node"),
        ("authority", False, False, "basicConstraints"),
    ],
)
def test_a_chain_that_openssl_refuses_is_named(tmp_path, issuer, is_authority, is_signed_by_itself, reason):
    own, signer = (rsa.generate_private_key(65537, 2048) for _ in range(2))
    key = own.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    leaf = bare_certificate("node", own, issuer, own if is_signed_by_itself else signer, is_authority=False)
    (tmp_path / "node.pem").write_text(key.decode() + leaf)
    (tmp_path / "ca.pem").write_text(
        bare_certificate(issuer, signer, issuer, signer, is_authority=is_authority)
    )
    warnings: list[str] = []
    NodeTls(tls_config(tmp_path, {"ssl.endpoint.identification.algorithm": ""}), warnings.append)
    assert [reason in each for each in warnings] == ([True] if reason else [])
