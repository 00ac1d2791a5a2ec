"""What clients and nodes share of SASL GSSAPI (RFC 4752), and of the library `gssapi`.

Both sides call `gssapi.raw`. The library's classes hold back an error until their next call.
"""

import os
import re
from enum import IntEnum
from importlib.util import find_spec
from typing import Any, Final

NO_SECURITY_LAYER: Final = b"\x01\x00\x00\x00"
"""The broker's offer, and the client's choice: requests travel unwrapped. Kafka leaves encryption to TLS."""

MISSING_LIBRARY: Final = "GSSAPI needs the library gssapi. Install kraft-node with the extra `kerberos`"

_FIRST_CODE: Final = 0x96C73A00
"""The minor status of Kerberos' error 0."""


class Failure(IntEnum):
    """Errors of RFC 4120, section 7.5.9, and from 128 on those of the library."""

    CLIENT_NOT_YET_VALID = 21
    KDC_UNAVAILABLE = 29
    TICKET_EXPIRED = 32
    TICKET_NOT_YET_VALID = 33
    REPLAY = 34
    CLOCK_SKEW = 37
    KDC_UNREACHABLE = 156
    KDC_NOT_RESOLVED = 220


def has_library() -> bool:
    """Whether the extra is installed. Loads nothing."""
    return find_spec("gssapi") is not None


def failure_of(error: Any) -> Failure | None:
    """The cause of a `GSSError`, if it needs a treatment of its own."""
    return next((failure for failure in Failure if error.min_code == _FIRST_CODE + failure), None)


def reason_of(error: Any) -> str:
    """The library's words for a `GSSError`, without its numbers. The words may quote the peer."""
    # The error has composed its text at once, because the library keeps the details only for a moment.
    general, _, detail = str(error).partition(", Minor (")
    has_detail = detail and not detail.endswith(("Unknown error", "Success"))
    words = (detail if has_detail else general).partition("): ")[2] or str(error)
    return "".join(character if character.isprintable() else "?" for character in words[:300]).rstrip(".")


def keytab_path(name: str | os.PathLike[str]) -> str:
    """The absolute path of a keytab, which Java and MIT also take with `file:` in front."""
    return os.path.abspath(re.sub(r"(?i)^file:", "", os.fspath(name)))


def allows_no_layer(message: bytes) -> bool:
    """Whether an unwrapped offer or choice has the bit for "no security layer"."""
    return len(message) >= len(NO_SECURITY_LAYER) and bool(message[0] & 1)
