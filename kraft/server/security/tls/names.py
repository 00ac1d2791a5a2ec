"""Reads a certificate's names. The subject is printed as Java's `X500Principal.getName` does (RFC 2253).

ACLs and `super.users` of a Kafka cluster hold these exact texts.
"""

import re
from ipaddress import ip_address
from typing import Final

from kraft.client.security.der import Element, elements, only_element

_KEYWORDS: Final = {
    "2.5.4.3": "CN",
    "2.5.4.6": "C",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.9": "STREET",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "0.9.2342.19200300.100.1.1": "UID",
    "0.9.2342.19200300.100.1.25": "DC",
}
_ENCODINGS: Final = {12: "utf-8", 19: "latin-1", 20: "latin-1", 22: "latin-1", 27: "latin-1", 30: "utf-16-be"}
"""By tag: UTF8String, PrintableString, T61String, IA5String, GeneralString and BMPString."""
_ESCAPES: Final = str.maketrans({**{character: f"\\{character}" for character in ',=+<>#;"\\'}, "\0": "\\00"})
_BMP_STRING: Final = 30
_VERSION_TAG: Final = 0xA0
_EXTENSIONS_TAG: Final = 0xA3
_ADDRESS_TAG: Final = 0x87
_NAME_TAGS: Final = (0x81, 0x82, 0x86, _ADDRESS_TAG)
"""An e-mail address, a host name, a URI and an IP address."""
_ALTERNATIVE_NAMES: Final = "2.5.29.17"
_DSA: Final = "1.2.840.10040.4.1"
_SUBJECT: Final = 4
"""The subject follows the serial number, the algorithm, the issuer and the validity."""


def subject_of(certificate: bytes) -> str:
    """The subject of a certificate in DER. Raises ValueError."""
    subject, *_ = _fields(certificate)[_SUBJECT:]
    parts = ["+".join(map(_attribute, elements(part.content))) for part in elements(subject.content)]
    return ",".join(reversed(parts))


def hosts_of(certificate: bytes) -> frozenset[str]:
    """The alternative names of a certificate in DER. Raises ValueError.

    The other extensions stay unread: Java and OpenSSL accept forms of them that `cryptography` refuses.
    """
    lists = (only_element(field.content) for field in _fields(certificate) if field.tag == _EXTENSIONS_TAG)
    extensions = (elements(element.content) for listed in lists for element in elements(listed.content))
    values = (value.content for kind, *_, value in extensions if _dotted(kind.content) == _ALTERNATIVE_NAMES)
    return frozenset(
        str(ip_address(name.content)) if name.tag == _ADDRESS_TAG else name.content.decode("latin-1")
        for value in values
        for name in elements(only_element(value).content)
        if name.tag in _NAME_TAGS
    )


def has_dsa_key(certificate: bytes) -> bool:
    """Whether a certificate in DER is for a DSA key. Raises ValueError."""
    _, key, *_ = _fields(certificate)[_SUBJECT:]
    algorithm, _ = elements(key.content)
    kind, *_ = elements(algorithm.content)
    return _dotted(kind.content) == _DSA


def _fields(certificate: bytes) -> list[Element]:
    signed, *_ = elements(only_element(certificate).content)
    return [field for field in elements(signed.content) if field.tag != _VERSION_TAG]


def _attribute(attribute: Element) -> str:
    kind, value = elements(attribute.content)
    identifier = _dotted(kind.content)
    if identifier not in _KEYWORDS or value.tag not in _ENCODINGS:
        return f"{_KEYWORDS.get(identifier, identifier)}=#{value.encoded.hex()}"
    text = _decoded(value).translate(_ESCAPES)
    inner = text.strip(" \r")
    before, _, after = text.partition(inner) if inner else (text, "", "")
    return f"{_KEYWORDS[identifier]}={_each_escaped(before)}{inner}{_each_escaped(after)}"


def _decoded(value: Element) -> str:
    """Java 17 reads every type as UTF-8. Where that fails, Java gives different users the same name."""
    if value.tag == _BMP_STRING and any(value.content[::2]):  # two letters would pass for "root"
        return value.content.decode(_ENCODINGS[_BMP_STRING])
    try:
        return value.content.decode()
    except UnicodeDecodeError:
        return value.content.decode(_ENCODINGS[value.tag])


def _each_escaped(blanks: str) -> str:
    return re.sub(".", r"\\\g<0>", blanks)


def _dotted(identifier: bytes) -> str:
    numbers = []
    number = 0
    for byte in identifier:
        number = number << 7 | byte & 0x7F
        if not byte & 0x80:
            numbers.append(number)
            number = 0
    joined, *rest = numbers
    first = min(joined // 40, 2)
    return ".".join(map(str, (first, joined - 40 * first, *rest)))
