"""Certificates, a node with TLS in the test's own event loop, and clients."""

import asyncio
import contextlib
import functools
import ssl
from collections.abc import AsyncIterator, Mapping
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from kraft.client.security.tls import client_context, load_identity
from kraft.credentials.certificates import CertifiedKey, Validity, issue_client, issue_node, make_authority
from kraft.launch.local_cluster import HOST, reserve_port
from kraft.server.config import NodeConfig, build_config
from kraft.server.config.setting import Setting

JAVA = Path(__file__).with_name("java")
STORE_PASSWORD = "störe-secret"
KEY_PASSWORD = "key-secret"
"""The passwords of the files in JAVA. The PKCS #12 files have only the second."""
TIMEOUT = 20.0
VALID = Validity.days(30)


@functools.cache
def authority(name: str) -> CertifiedKey:
    return make_authority(name, VALID)


def node_identity(
    name: str = "node", hosts: tuple[str, ...] = (HOST,), validity: Validity = VALID
) -> CertifiedKey:
    return issue_node(authority("ours"), name, hosts, validity)


def client_identity(name: str = "alice", validity: Validity = VALID, issuer: str = "ours") -> CertifiedKey:
    return issue_client(authority(issuer), name, validity)


def signed(issuer: CertifiedKey | None, name: str, *extensions: x509.ExtensionType) -> CertifiedKey:
    """A certificate with exactly these extensions. Without an issuer, the certificate signs itself."""
    key = ec.generate_private_key(ec.SECP256R1())
    above = (issuer or authority("ours")).certificate
    subject = x509.Name.from_rfc4514_string(f"CN={name}")
    times = above.not_valid_before_utc, above.not_valid_after_utc
    builder = x509.CertificateBuilder(
        above.subject if issuer else subject, subject, key.public_key(), 2, *times
    )
    for each in extensions:
        builder = builder.add_extension(each, critical=False)
    return CertifiedKey(builder.sign(issuer.key if issuer else key, hashes.SHA256()), key)


def context_of(identity: CertifiedKey | None = None, trusted: str = "ours") -> ssl.SSLContext:
    context = client_context(authority(trusted).certificate_pem, check_hostname=True)
    if identity is not None:
        load_identity(context, identity.pem, None)
    return context


def tls_config(directory: Path, settings: Mapping[str, object]) -> NodeConfig:
    """A node with the listener SSL, whose stores are PEM files in `directory`. None removes a setting."""
    for name, text in (("node.pem", node_identity().pem), ("ca.pem", authority("ours").certificate_pem)):
        if not (directory / name).exists():
            (directory / name).write_text(text)
    given = {
        "node.id": 1,
        "cluster.secret": "0" * 32,
        "console.enable": "false",
        "node.listener": f"{HOST}:{reserve_port(HOST)}",
        "log.dirs": directory / "data",
        "listeners": f"SSL://{HOST}:{reserve_port(HOST)}",
        "ssl.keystore.location": directory / "node.pem",
        "ssl.truststore.location": directory / "ca.pem",
        **settings,
    }
    return build_config(
        {key: Setting(str(value), "test") for key, value in given.items() if value is not None}
    )


def shake_hands(client: ssl.SSLContext, server: ssl.SSLContext) -> ssl.SSLObject:
    """A handshake in memory. Returns the server's side."""
    up = ssl.MemoryBIO()
    down = ssl.MemoryBIO()
    sides = [client.wrap_bio(down, up, server_hostname=HOST), server.wrap_bio(up, down, server_side=True)]
    for side in sides * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
    assert sides[1].version() is not None
    return sides[1]


@contextlib.asynccontextmanager
async def connected(
    port: int, context: ssl.SSLContext | None
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    async with asyncio.timeout(TIMEOUT):
        reader, writer = await asyncio.open_connection(HOST, port, ssl=context)
        try:
            yield reader, writer
        finally:
            writer.transport.abort()
