"""Decides whether a member may start under another host name. No I/O.

A host name stands for one node, as in a StatefulSet. A volume that turns up under another name is either
that node after a move, or a copy, such as a snapshot that was restored into another namespace. The node
cannot tell which. A copy would take its original's place in the original cluster, so the operator must say.

An IP address may change at any start, and a node that knows no other node has no cluster to enter.
"""

import ipaddress

from msgspec.structs import replace

from kraft.server.joining.declaration import Declaration
from kraft.server.joining.errors import JoinError
from kraft.server.joining.membership import MembershipFile
from kraft.server.transport.handshake import mac
from metadata.configs.join_keys import COPIED_FROM, MOVED_FROM


def is_copy(stored: MembershipFile, host: str, declared: Declaration) -> bool:
    """Whether this is the first start of a declared copy."""
    return not is_same_host(host, stored.host) and is_same_host(declared.copied_from, stored.host)


def has_changed_unasked(stored: MembershipFile, host: str, declared: Declaration) -> bool:
    """Whether the advertised `host` is new, and the settings do not say why."""
    return not is_same_host(host, stored.host) and not any(
        is_same_host(former_host, stored.host) for former_host in (declared.moved_from, declared.copied_from)
    )


def check_consent(stored: MembershipFile, host: str, declared: Declaration, directory: str) -> None:
    """Raise JoinError if the advertised `host` renames the node, and the settings do not say why."""
    if has_changed_unasked(stored, host, declared) and stored.others and not _is_address(stored.host):
        raise JoinError(
            f"{directory}: belongs to the node {stored.host}, and this node is {host}. If the data is a "
            f"copy, set {COPIED_FROM}={stored.host} to run it as a separate cluster. If the node has "
            f"moved, and will never run under its old name again, set {MOVED_FROM}={stored.host}."
        )


def separated(stored: MembershipFile) -> MembershipFile:
    """The membership of a copy. All copied nodes derive the same secret, which opens no link of the original.

    The node stores this secret together with its new host, so a secret is derived once for each copy.
    """
    link_secret = mac(stored.secrets.link_secret.encode(), "copy").hex()
    return replace(stored, secrets=replace(stored.secrets, link_secret=link_secret))


def is_same_host(host: str, other: str) -> bool:
    """Whether two spellings stand for one host."""
    return host.lower().rstrip(".") == other.lower().rstrip(".")


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
