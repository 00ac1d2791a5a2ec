"""Makes the certificates of TLS tests."""

from pathlib import Path

import trustme
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat, pkcs12

KEY_PASSWORD = "key-secret"


def write_certificates(directory: Path) -> None:
    """Write two authorities, and the certificates of `broker`, `client` and `stranger` in several formats.

    Certificates are valid for 127.0.0.1, and not for localhost. `other-ca.pem` signs for the stranger.
    """
    ours = trustme.CA()
    other = trustme.CA()
    locked = serialization.BestAvailableEncryption(KEY_PASSWORD.encode())
    root = x509.load_pem_x509_certificate(ours.cert_pem.bytes())
    files = {
        "ca.pem": ours.cert_pem.bytes(),
        "ca.p12": pkcs12.serialize_key_and_certificates(None, None, None, [root], locked),
        "other-ca.pem": other.cert_pem.bytes(),
    }
    for name, authority in (("broker", ours), ("client", ours), ("stranger", other)):
        issued = authority.issue_cert("127.0.0.1", common_name=name)
        pem = issued.cert_chain_pems[0].bytes()
        key = serialization.load_pem_private_key(issued.private_key_pem.bytes(), None)
        certificate = x509.load_pem_x509_certificate(pem)
        files |= {
            f"{name}.pem": pem,
            f"{name}.key": key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, serialization.NoEncryption()),
            f"{name}-locked.key": key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, locked),
            f"{name}-with-key.pem": issued.private_key_and_cert_chain_pem.bytes(),
            f"{name}.p12": pkcs12.serialize_key_and_certificates(None, key, certificate, [root], locked),
        }
    directory.mkdir(parents=True, exist_ok=True)
    for name, content in files.items():
        (directory / name).write_bytes(content)
