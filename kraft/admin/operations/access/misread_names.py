"""Recognizes names that read like a list, a pattern or another name.

Brokers compare the names in ACLs, quotas and credentials literally. They would store such a name, and a
denial with that name would deny nothing.
"""

import re
from typing import Final, NamedTuple

from kafkawire.access.hosts import java_address, network_of

_VERBATIM: Final = "For a name that is really so, give `kraft apply` the ACL with its resource_type."
_PART_OF_A_SUBJECT: Final = re.compile(r"(OU|O|L|ST|C|DC)=[^,]*")
_SPACE_IN_A_SUBJECT: Final = re.compile(r"(?<!\\), +[A-Za-z]+=")


class Misreading(NamedTuple):
    """Why a name does not mean what it seems to, as a clause. `advice` is whole sentences."""

    reason: str
    advice: str


def misread_host(host: str) -> Misreading | None:
    """The mistake in an ACL's host, if any."""
    if host == "*" or java_address(host) or network_of(host):
        return None
    advice = "Pass an address, or a network like 10.0.0.0/8; ACLs cannot match host names."
    return Misreading(f"{host!r} is not an IP address", advice)


def misread_principal(principal: str) -> Misreading | None:
    """The mistake in a principal such as `User:ann`, if any."""
    kind, _, name = principal.partition(":")
    if kind != "User" and kind.strip().lower() == "user":
        return Misreading(f"{kind!r} is not a valid principal type", f"Write User:{name.strip()}.")
    if name == "*":
        return None
    if name.endswith("*"):
        reason = f"Kafka does not support prefix patterns for principals, such as {name!r}"
        return Misreading(reason, "Repeat --principal.")
    if "*" in name:
        reason = f"Kafka does not support patterns for principals, such as {name!r}"
        return Misreading(reason, f"Repeat --principal. {_VERBATIM}")
    if _PART_OF_A_SUBJECT.fullmatch(name):
        reason = f"{name!r} is only a part of a certificate's name"
        return Misreading(reason, f"Put the whole name in quotes. {_VERBATIM}")
    return misread_user(name, "Repeat --principal.")


def misread_user(name: str, for_several: str) -> Misreading | None:
    """The mistake in a user's name without its type, if any. `for_several` says how to name several users."""
    if name != name.strip():
        return Misreading(f"{name!r} begins or ends with a space", "Remove the space.")
    if name.startswith("User:"):
        return Misreading(f"the user's name {name!r} has a type", f"Write {name.removeprefix('User:')}.")
    if re.search("[,;]", name) and "=" not in name:  # the name in a certificate has both
        return Misreading(f"Kafka treats {name!r} as a single name", for_several)
    if _SPACE_IN_A_SUBJECT.search(name):
        return Misreading(f"{name!r} has a space after a comma", "Write the name like CN=ann,OU=shop.")
    return None


def misread_resource(kind: str, name: str, *, is_prefix: bool) -> Misreading | None:
    """The mistake in the name or the prefix of an ACL's resource, if any."""
    if name == "*" and not is_prefix:
        return None
    written = f"{name}*" if is_prefix else name
    advice = f"Repeat --{kind}, and use * only at the end."
    if written == ".*":
        return Misreading(f"'.*' matches only the {kind} names that begin with a dot", "Write '*' for all.")
    if kind == "topic" and not re.fullmatch(r"[A-Za-z0-9._-]*", name):
        return Misreading(f"no topic can match {written!r}", advice)
    if re.search(r"[,;*?|]|^[\s^]|\s$", name):
        return Misreading(f"Kafka treats {written!r} as one literal {kind} name", f"{advice} {_VERBATIM}")
    return None
