"""Reads Java's key store format JKS.

A file has a header, entries, and a SHA-1 digest over the password and all bytes before the digest. An entry
is a trusted certificate, or a private key with its certificate chain.
"""

import hashlib
import hmac
from typing import Final, NamedTuple

from kraft.client.security.der import elements, only_element

MAGIC: Final = b"\xfe\xed\xfe\xed"
_KEY_ENTRY = 1
_CERTIFICATE_ENTRY = 2
_DIGEST_SIZE: Final = 20
_DIGEST_SALT: Final = b"Mighty Aphrodite"
_KEY_PROTECTOR: Final = bytes.fromhex("2b060104012a02110101")
"""The object identifier 1.3.6.1.4.1.42.2.17.1.1."""


class KeyEntry(NamedTuple):
    """An encrypted private key, and its certificates in DER, the key's own first."""

    protected_key: bytes
    chain: tuple[bytes, ...]


class JavaKeyStore(NamedTuple):
    """The entries of a file, in the file's order."""

    keys: tuple[KeyEntry, ...]
    trusted: tuple[bytes, ...]


class _Reader:
    def __init__(self, data: bytes) -> None:
        self._data = data
        self.position = 0

    def take(self, size: int) -> bytes:
        start = self.position
        self.position = self.position + size
        if self.position > len(self._data):
            raise ValueError("the file is incomplete")
        return self._data[start : self.position]

    def number(self, size: int = 4) -> int:
        return int.from_bytes(self.take(size))

    def certificate(self, version: int) -> bytes:
        if version == 2 and self.take(self.number(2)) != b"X.509":
            raise ValueError("a certificate is not X.509")
        return self.take(self.number())


def parse_jks(data: bytes, password: str | None) -> JavaKeyStore:
    """Parse a file. As in Java, the digest is not checked without a password. Raises ValueError."""
    reader = _Reader(data)
    magic = reader.take(4)
    version = reader.number()
    if magic != MAGIC or version not in {1, 2}:
        raise ValueError("the version of the format is unknown")
    keys = []
    trusted = []
    for _ in range(reader.number()):
        kind = reader.number()
        reader.take(reader.number(2) + 8)  # the alias and the time of creation
        if kind == _KEY_ENTRY:
            key = reader.take(reader.number())
            keys.append(KeyEntry(key, tuple(reader.certificate(version) for _ in range(reader.number()))))
        elif kind == _CERTIFICATE_ENTRY:
            trusted.append(reader.certificate(version))
        else:
            raise ValueError("an entry is damaged")
    signed = data[: reader.position]
    digest = reader.take(_DIGEST_SIZE)
    if password and not hmac.compare_digest(digest, _sha1(_encoded(password) + _DIGEST_SALT + signed)):
        raise ValueError("the password is wrong, or the file is damaged")
    return JavaKeyStore(tuple(keys), tuple(trusted))


def private_key(entry: KeyEntry, password: str) -> bytes:
    """Decrypt a key to PKCS #8 in DER. Raises ValueError."""
    fields = elements(only_element(entry.protected_key).content)
    if len(fields) != 2 or [element.content for element in elements(fields[0].content)[:1]] != [
        _KEY_PROTECTOR
    ]:
        raise ValueError("the key is encrypted in an unknown way")
    secret = _encoded(password)
    body = fields[1].content
    block = body[:_DIGEST_SIZE]
    encrypted = body[_DIGEST_SIZE:-_DIGEST_SIZE]
    check = body[-_DIGEST_SIZE:]
    stream = bytearray()
    while len(stream) < len(encrypted):
        block = _sha1(secret + block)
        stream += block
    key = bytes(a ^ b for a, b in zip(encrypted, stream, strict=False))
    if not hmac.compare_digest(check, _sha1(secret + key)):
        raise ValueError("the password of the key is wrong")
    return key


def _encoded(password: str) -> bytes:
    return password.encode("utf-16-be", "surrogatepass")


def _sha1(data: bytes) -> bytes:
    return hashlib.sha1(data).digest()
