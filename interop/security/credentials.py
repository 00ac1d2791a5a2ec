"""Makes the certificates, key stores and bearer tokens of a run."""

import json
import time
from pathlib import Path

import jwt
import trustme
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat, pkcs12

HOST = "127.0.0.1"
STORE_PASSWORD = "store-secret"
ISSUER = "https://issuer.invalid"
AUDIENCE = "kafka"

NODE = "node"
CLIENT = "alice"
STRANGER = "stranger"
"""The owners of certificates. Another authority signs the stranger's certificate and token."""

_TOKEN_SECONDS = 7200


def password_of(user: str) -> str:
    """A user's password for PLAIN and SCRAM."""
    return f"{user}-secret"


def write_credentials(directory: Path) -> None:
    """Write `ca.pem`, `other-ca.pem` and `jwks.json`, and each owner's `.pem`, `.key`, `.p12` and `.jwt`."""
    directory.mkdir(parents=True, exist_ok=True)
    for name, content in (_certificates() | _tokens()).items():
        (directory / name).write_bytes(content)


def _certificates() -> dict[str, bytes]:
    ours = trustme.CA()
    other = trustme.CA()
    locked = serialization.BestAvailableEncryption(STORE_PASSWORD.encode())
    files = {"ca.pem": ours.cert_pem.bytes(), "other-ca.pem": other.cert_pem.bytes()}
    for name, authority in ((NODE, ours), (CLIENT, ours), (STRANGER, other)):
        issued = authority.issue_cert(HOST, "localhost", common_name=name)
        pem = issued.cert_chain_pems[0].bytes()
        key = serialization.load_pem_private_key(issued.private_key_pem.bytes(), None)
        assert isinstance(key, ec.EllipticCurvePrivateKey)
        certificate = x509.load_pem_x509_certificate(pem)
        root = x509.load_pem_x509_certificate(authority.cert_pem.bytes())
        files |= {
            f"{name}.pem": pem,
            f"{name}.key": key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, serialization.NoEncryption()),
            f"{name}.p12": pkcs12.serialize_key_and_certificates(
                name.encode(), key, certificate, [root], locked
            ),
        }
    return files


def _tokens() -> dict[str, bytes]:
    """Both tokens have the same claims, so only the signature gives the stranger away."""
    ours, other = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    public = jwt.algorithms.ECAlgorithm.to_jwk(ours.public_key(), as_dict=True)
    now = int(time.time())
    claims = {"sub": CLIENT, "iss": ISSUER, "aud": AUDIENCE, "iat": now, "exp": now + _TOKEN_SECONDS}
    return {
        "jwks.json": json.dumps({"keys": [{**public, "kid": "1", "use": "sig", "alg": "ES256"}]}).encode(),
        **{
            f"{name}.jwt": jwt.encode(claims, jwt.Key.load(key, "ES256"), "ES256", {"kid": "1"}).encode()
            for name, key in ((CLIENT, ours), (STRANGER, other))
        },
    }
