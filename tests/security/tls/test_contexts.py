"""A listener's stores in each format, its versions and suites, and the reloading of its files."""

import asyncio
import os
import ssl
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    pkcs12,
)

from kraft.client.security.stores import key_store_as_pem, trust_store_as_pem
from kraft.credentials.certificates import CertifiedKey, Validity, issue_node, make_authority
from kraft.sdk.settings import cluster_options, parse_settings
from kraft.server.config.values import SecurityProtocol
from kraft.server.security.tls import node_tls
from kraft.server.security.tls.names import subject_of
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.security.tls.settings import TlsError
from tests.security.tls.conftest import Log
from tests.security.tls.support import (
    JAVA,
    KEY_PASSWORD,
    STORE_PASSWORD,
    VALID,
    authority,
    client_identity,
    context_of,
    node_identity,
    shake_hands,
    signed,
    tls_config,
)
from tests.waiting import until

NODE = node_identity()
LOCKED = NODE.key.private_bytes(
    Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"hunter2")
).decode()
INLINE = {"ssl.keystore.location": None, "ssl.keystore.certificate.chain": NODE.certificate_pem}
JKS = {
    "ssl.keystore.location": JAVA / "node.jks",
    "ssl.keystore.password": STORE_PASSWORD,
    "ssl.key.password": KEY_PASSWORD,
    "ssl.truststore.location": JAVA / "trust.jks",
    "ssl.truststore.password": STORE_PASSWORD,
}
PKCS12 = {
    "ssl.keystore.location": JAVA / "node.p12",
    "ssl.keystore.password": KEY_PASSWORD,
    "ssl.truststore.location": JAVA / "trust.p12",
    "ssl.truststore.password": KEY_PASSWORD,
}


def server_of(directory: Path, settings: dict[str, Any]) -> ssl.SSLContext:
    return NodeTls(tls_config(directory, settings)).serving("SSL").server


@pytest.mark.parametrize("of_client", [JKS, PKCS12, {**JKS, "ssl.truststore.password": None}])
@pytest.mark.parametrize("of_node", [JKS, PKCS12])
def test_nodes_and_the_sdk_read_the_files_of_keytool(tmp_path: Path, of_node: Any, of_client: Any) -> None:
    server = server_of(tmp_path, {**of_node, "ssl.client.auth": "required"})
    client = cluster_options(parse_settings("127.0.0.1", of_client)).security.tls
    shown = shake_hands(client, server).getpeercert(binary_form=True)
    assert subject_of(shown) == "CN=node,OU=Shop,O=Acme"


@pytest.mark.parametrize(
    "settings",
    [
        {**INLINE, "ssl.keystore.key": NODE.key_pem.replace("\n", " ")},
        {**INLINE, "ssl.keystore.key": LOCKED, "ssl.key.password": "hunter2"},
        {
            "ssl.keystore.location": "/nowhere",
            "listener.name.ssl.ssl.keystore.key": NODE.key_pem,
            "listener.name.ssl.ssl.keystore.certificate.chain": NODE.certificate_pem,
        },
    ],
)
@pytest.mark.parametrize("has_memory_files", [True, False])
def test_pem_text_is_read_and_no_file_has_the_key_in_the_clear(
    tmp_path: Path, settings: Any, monkeypatch: pytest.MonkeyPatch, *, has_memory_files: bool
) -> None:
    written = []
    write = Path.write_bytes
    monkeypatch.setattr(Path, "write_bytes", lambda path, data: (written.append(data), write(path, data)))
    if not has_memory_files:
        monkeypatch.delattr(os, "memfd_create", raising=False)
    config = tls_config(tmp_path, settings)
    assert shake_hands(context_of(), NodeTls(config).serving("SSL").server).version() == "TLSv1.3"
    assert written or has_memory_files
    assert all(b"BEGIN ENCRYPTED PRIVATE" in each and b"BEGIN PRIVATE" not in each for each in written)
    assert not any(secret in repr(config) for secret in ("BEGIN", "hunter2"))


def test_only_the_keys_own_chain_leaves_a_pkcs12_store() -> None:
    root = authority("ours")
    namesake = make_authority("ours", VALID)
    issuing = signed(root, "issuing", x509.BasicConstraints(ca=True, path_length=None))
    own = issue_node(issuing, "node", ["127.0.0.1"], VALID)
    others = [each.certificate for each in (authority("partner"), namesake, root, issuing, root)]
    store = pkcs12.serialize_key_and_certificates(b"a", own.key, own.certificate, others, NoEncryption())
    chain = x509.load_pem_x509_certificates(key_store_as_pem(store, "store", None, None).encode())
    assert chain == [each.certificate for each in (own, issuing, root)]
    assert authority("partner").certificate_pem in trust_store_as_pem(store, "store", None)


def test_a_pkcs12_chain_links_names_without_regard_to_case_and_blanks() -> None:
    root = authority("ours")
    is_authority = x509.BasicConstraints(ca=True, path_length=None)
    issuing = signed(root, "Issuing  CA", is_authority)
    respelled = CertifiedKey(signed(root, "issuing ca", is_authority).certificate, issuing.key)
    own = signed(respelled, "node")
    others = [root.certificate, issuing.certificate]
    store = pkcs12.serialize_key_and_certificates(b"a", own.key, own.certificate, others, NoEncryption())
    chain = x509.load_pem_x509_certificates(key_store_as_pem(store, "store", None, None).encode())
    assert chain == [each.certificate for each in (own, issuing, root)]


def test_an_extension_that_java_accepts_does_not_stop_a_node(tmp_path: Path) -> None:
    no_authority_with_a_path_length = x509.UnrecognizedExtension(
        x509.OID_BASIC_CONSTRAINTS, bytes.fromhex("3003020100")
    )
    names = x509.SubjectAlternativeName([x509.DNSName("a.example"), x509.IPAddress(ip_address("127.0.0.1"))])
    own = signed(authority("ours"), "node", no_authority_with_a_path_length, names)
    (tmp_path / "node.pem").write_text(own.pem)
    served = NodeTls(tls_config(tmp_path, {})).serving("SSL")
    assert served.certificates[0].hosts == {"a.example", "127.0.0.1"}
    assert shake_hands(context_of(), served.server).version() == "TLSv1.3"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_a_pem_file_may_be_saved_in_any_way(tmp_path: Path, encoding: str, line_end: str) -> None:
    (tmp_path / "node.pem").write_text(
        f"{NODE.certificate_pem}Bag: ä\n{NODE.key_pem}".strip(), encoding, newline=line_end
    )
    assert shake_hands(context_of(), server_of(tmp_path, {})).version() == "TLSv1.3"


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({**JKS, "ssl.keystore.password": "hunter2"}, "keystore.location: .* the password is wrong"),
        ({**JKS, "ssl.key.password": "hunter2"}, "the password of the key is wrong"),
        ({**JKS, "ssl.truststore.password": "hunter2"}, "truststore.location: .* the password is wrong"),
        ({**JKS, "ssl.keystore.location": JAVA / "trust.jks"}, "has no private key"),
        ({**PKCS12, "ssl.keystore.location": JAVA / "trust.p12"}, "has no private key"),
        ({**PKCS12, "ssl.keystore.password": "hunter2"}, "its password"),
        ({**PKCS12, "ssl.keystore.password": "hunter2", "ssl.key.password": "x"}, "a password of its own"),
        ({**PKCS12, "ssl.keystore.location": JAVA / "dsa.p12"}, "DSA keys.* -keyalg RSA"),
        ({**JKS, "ssl.keystore.location": JAVA / "dsa.jks"}, "DSA keys.* -keyalg RSA"),
        ({**INLINE, "ssl.keystore.key": LOCKED}, "Check ssl.key.password"),
        ({**INLINE, "ssl.keystore.key": client_identity().key_pem}, "does not match"),
        ({"ssl.keystore.key": NODE.key_pem}, "as a file and as text"),
        ({"ssl.keystore.location": NODE.key_pem}, "Pass the file's path"),
        (
            {"listener.name.ssl.ssl.truststore.location": "/nowhere"},
            "listener.name.ssl.ssl.truststore.location",
        ),
        ({"ssl.truststore.location": None, "ssl.truststore.certificates": "hunter2"}, "no valid certificate"),
        ({"ssl.enabled.protocols": "TLSv1.1"}, "Use TLSv1.2, TLSv1.3"),
        ({"ssl.cipher.suites": "ECDHE-RSA-AES128-GCM-SHA256"}, "Use Java's names"),
        ({"ssl.cipher.suites": "TLS_AES_128_GCM_SHA256", "ssl.enabled.protocols": "TLSv1.2"}, "no suite"),
        ({"ssl.cipher.suites": "SSL_RSA_WITH_RC4_128_MD5"}, "no suite"),
        ({"ssl.principal.mapping.rules": "RULE:x"}, "is not a rule"),
    ],
)
def test_a_wrong_setting_gets_one_line_without_secrets(tmp_path: Path, settings: Any, reason: str) -> None:
    with pytest.raises(TlsError, match=f"^listener SSL: .*{reason}") as caught:
        server_of(tmp_path, settings)
    assert not any(each in str(caught.value) for each in ("\n", "hunter2", "BEGIN"))


@pytest.mark.parametrize(
    ("protocols", "suites", "chosen"),
    [
        ("TLSv1.2,TLSv1.1,TLSv1", "", "ECDHE-ECDSA-AES256-GCM-SHA384"),
        ("", "TLS_AES_128_GCM_SHA256", "TLS_AES_128_GCM_SHA256"),
        ("", "TLS_CHACHA20_POLY1305_SHA256,TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"),
        ("", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"),
        (
            "",
            "TLS_DHE_RSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
            "ECDHE-ECDSA-AES128-SHA256",
        ),
    ],
)
def test_versions_and_suites_are_obeyed(tmp_path: Path, protocols: str, suites: str, chosen: str) -> None:
    server = server_of(tmp_path, {"ssl.enabled.protocols": protocols, "ssl.cipher.suites": suites})
    assert shake_hands(context_of(), server).cipher()[0] == chosen


def test_settings_that_only_look_secure_are_named(tmp_path: Path, log: Log) -> None:
    (tmp_path / "node.pem").write_text(
        node_identity(validity=Validity.days(1, datetime(2020, 1, 2, tzinfo=UTC))).pem
    )
    server_of(tmp_path, {"ssl.client.auth": "required", "ssl.truststore.location": None})
    first, second = (each["reason"] for each in log.of("config.warning"))
    assert "public authority" in first
    assert "to 2020-01-03" in second


async def settle(tls: NodeTls) -> None:
    for _ in range(4):
        await tls.check_files()


def serves(tls: NodeTls, identity: CertifiedKey) -> bool:
    return tls.certificates()[0].der == identity.certificate.public_bytes(Encoding.DER)


async def test_a_swapped_link_reaches_the_next_handshake(tmp_path: Path, log: Log) -> None:
    """Kubernetes renews a secret by replacing the link `..data`."""
    for version, issuer in (("old", "ours"), ("new", "other")):
        (tmp_path / version).mkdir()
        (tmp_path / version / "ca.pem").write_text(authority(issuer).certificate_pem)
        (tmp_path / f"..{version}").symlink_to(version)
    (tmp_path / "..old").replace(tmp_path / "..data")
    (tmp_path / "ca.pem").symlink_to("..data/ca.pem")
    tls = NodeTls(tls_config(tmp_path, {"ssl.client.auth": "required"}))
    ours, other = (context_of(client_identity(issuer=each)) for each in ("ours", "other"))
    shake_hands(ours, tls.serving("SSL").server)
    (tmp_path / "..new").replace(tmp_path / "..data")
    await settle(tls)
    shake_hands(other, tls.serving("SSL").server)
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(ours, tls.serving("SSL").server)
    assert len(log.of("tls.reloaded")) == 1


@pytest.mark.parametrize("listener", ["SSL", "PLAINTEXT"])
async def test_the_files_of_a_first_or_an_added_listener_are_watched(tmp_path: Path, monkeypatch, listener):
    monkeypatch.setattr(node_tls, "WATCH_INTERVAL", 0.01)
    tls = NodeTls(tls_config(tmp_path, {"listeners": f"{listener}://127.0.0.1:9092"}))
    new = node_identity()
    watching = asyncio.create_task(tls.watch())
    if listener == "PLAINTEXT":
        await tls.add(tls.settings("SSL", SecurityProtocol.SSL, {}))
    (tmp_path / "node.pem").write_text(new.pem)

    async def is_renewed() -> bool:
        return serves(tls, new)

    await until(is_renewed)
    watching.cancel()


async def test_a_broken_file_keeps_the_old_certificate_and_gets_one_line(tmp_path: Path, log: Log) -> None:
    (path := tmp_path / "node.pem").write_text(NODE.pem)
    tls = NodeTls(tls_config(tmp_path, {}))
    new = node_identity()
    early = node_identity(validity=Validity.days(1, datetime.now(UTC) + timedelta(days=1)))
    cut_chain = new.pem + authority("ours").certificate_pem[:200]
    for count, text in enumerate(
        ("", new.pem[:-40], cut_chain, new.key_pem + NODE.certificate_pem, early.pem, None), 1
    ):
        path.unlink() if text is None else path.write_text(text)
        await settle(tls)
        assert serves(tls, NODE)
        assert len(log.of("tls.reload_failed")) == count
    path.write_text(new.key_pem)  # a writer is under way
    await tls.check_files()
    path.write_text(new.pem)
    await settle(tls)
    assert serves(tls, new)
    assert len(log.of("tls.reload_failed")) == 6
