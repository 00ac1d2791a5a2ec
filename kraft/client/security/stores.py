"""Turns key stores and trust stores into PEM text. A file's content tells its format: PEM, PKCS12 or JKS."""

import base64
import re
import warnings
from typing import TYPE_CHECKING, Final

from kafkawire.codec.text_files import decode_ascii_format
from kraft.client.errors import SettingsError
from kraft.client.security import jks

if TYPE_CHECKING:
    from cryptography.x509 import Certificate, Name

_JCEKS_MAGIC: Final = b"\xce\xce\xce\xce"
_PEM_BLOCK: Final = re.compile(
    r"(-----BEGIN [A-Z0-9 ]+-----)((?:(?!-----).)*+)(-----END [A-Z0-9 ]+-----)", re.DOTALL
)


def pem_blocks(text: str) -> list[str]:
    """Drop comments, and restore line breaks: a properties file joins the lines of PEM text."""
    blocks = []
    for begin, body, end in _PEM_BLOCK.findall(text):
        has_headers = ":" in body
        lines = [body.strip()] if has_headers else re.findall(".{1,64}", "".join(body.split()))
        blocks.append("\n".join((begin, *lines, end, "")))
    return blocks


def key_store_as_pem(data: bytes, name: str, password: str | None, key_password: str | None) -> str:
    """A file's certificate chain and private key; the first key of several. Raises SettingsError."""
    if not data.startswith(jks.MAGIC):
        if (text := _text_of(data, name)) is not None:
            return text
        with warnings.catch_warnings(action="ignore"):  # about old encodings, which Java accepts
            pem, certificates = _read_pkcs12(data, name, password, key_password)
            return _as_pem(_own_chain(certificates)) + pem
    try:
        entries = jks.parse_jks(data, password).keys
        if not entries:
            raise SettingsError(f"{name} has no private key. Pass the key store, not the trust store.")
        key = jks.private_key(entries[0], key_password or password or "")
    except ValueError as error:
        raise _bad_jks(name, error) from None
    return "".join(
        (*(_pem("CERTIFICATE", certificate) for certificate in entries[0].chain), _pem("PRIVATE KEY", key))
    )


def trust_store_as_pem(data: bytes, name: str, password: str | None) -> str:
    """A file's certificates. Raises SettingsError."""
    if not data.startswith(jks.MAGIC):
        if (text := _text_of(data, name)) is not None:
            return "".join(block for block in pem_blocks(text) if "PRIVATE KEY-----" not in block)
        with warnings.catch_warnings(action="ignore"):
            return _as_pem(_read_pkcs12(data, name, password)[1])
    try:
        store = jks.parse_jks(data, password)
    except ValueError as error:
        raise _bad_jks(name, error) from None
    own = [certificate for entry in store.keys for certificate in entry.chain[:1]]  # Java trusts these too
    return "".join(_pem("CERTIFICATE", certificate) for certificate in (*store.trusted, *own))


def _bad_jks(name: str, error: ValueError) -> SettingsError:
    return SettingsError(f"cannot read {name} as JKS: {error}. Check the file and its passwords.")


def _pem(label: str, der: bytes) -> str:
    return f"-----BEGIN {label}-----\n{base64.encodebytes(der).decode()}-----END {label}-----\n"


def _text_of(data: bytes, name: str) -> str | None:
    """The text of a PEM file; None for a file that may be PKCS12."""
    text = decode_ascii_format(data)
    if "-----BEGIN " in text:
        if len(re.findall(r"(?m)^\W*-----BEGIN ", text)) > len(pem_blocks(text)):
            raise SettingsError(f"cannot read {name}: a PEM block has no end. Copy the whole file.")
        return text
    if data.startswith(_JCEKS_MAGIC):
        raise SettingsError(
            f"{name} has the format JCEKS, which is not supported. Convert the file: "
            f"keytool -importkeystore -srckeystore {name} -destkeystore store.p12 -deststoretype PKCS12"
        )
    return None


def _read_pkcs12(
    data: bytes, name: str, password: str | None, key_password: str | None = None
) -> tuple[str, list[Certificate]]:
    """The private key as PEM text, if there is one, and all certificates. The key's certificate is first."""
    from cryptography.exceptions import InternalError, UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12
    from cryptography.x509 import InvalidVersion

    try:
        key, own, others = pkcs12.load_key_and_certificates(data, password.encode() if password else None)
    except (InternalError, InvalidVersion, TypeError, UnsupportedAlgorithm, ValueError) as error:
        if "asn1" in str(error) and "ertificate" in str(error):
            raise SettingsError(
                f"cannot read {name}: the password is right, but a certificate has an unsupported form, "
                "as keytool makes for DSA keys. Make the key with -keyalg RSA or EC."
            ) from None
        advice = "Check the file and its password"
        if key_password and key_password != password:
            advice += ". In PKCS12, the key cannot have a password of its own"
        raise SettingsError(f"cannot read {name} as PEM, PKCS12 or JKS. {advice}.") from None
    pem = b"" if key is None else key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return pem.decode(), [certificate for certificate in (own, *others) if certificate is not None]


def _own_chain(certificates: list[Certificate]) -> list[Certificate]:
    """The first certificate and its issuers, in order. The file may have trusted certificates too."""
    chain = certificates[:1]
    others = certificates[1:]
    while chain and (issuer := _canonical((last := chain[-1]).issuer)) != _canonical(last.subject):
        issuers = [
            candidate
            for candidate in others
            if _canonical(candidate.subject) == issuer and candidate not in chain
        ]
        if not issuers:
            break
        chain.append(next((candidate for candidate in issuers if _has_signed(candidate, last)), issuers[0]))
    return chain


def _canonical(name: Name) -> list[set[tuple[str, str]]]:
    """A name as Java and OpenSSL compare it: without regard to case and repeated blanks (RFC 5280)."""
    return [
        {
            (attribute.oid.dotted_string, " ".join(str(attribute.value).casefold().split()))
            for attribute in part
        }
        for part in name.rdns
    ]


def _has_signed(issuer: Certificate, certificate: Certificate) -> bool:
    from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

    try:
        certificate.verify_directly_issued_by(issuer)
    except InvalidSignature, TypeError, UnsupportedAlgorithm, ValueError:
        return False
    return True


def _as_pem(certificates: list[Certificate]) -> str:
    from cryptography.hazmat.primitives.serialization import Encoding

    return b"".join(certificate.public_bytes(Encoding.PEM) for certificate in certificates).decode()
