"""The host of an ACL: `*`, an IP address as Java prints it, or a network such as 10.0.0.0/8."""

import struct
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, IPv6Network, ip_address, ip_network

from kafkawire.access.acls import WILDCARD


@lru_cache(maxsize=1024)
def java_address(host: str) -> str | None:
    """An IP address as Java spells it, without `::`; None for other text."""
    try:
        address = ip_address(host)
    except ValueError:
        return None
    if isinstance(address, IPv4Address):
        return host
    groups = ":".join(f"{group:x}" for group in struct.unpack(">8H", address.packed))
    return str(address.ipv4_mapped or groups) + (f"%{address.scope_id}" if address.scope_id else "")


@lru_cache(maxsize=1024)
def network_of(pattern: str) -> IPv4Network | IPv6Network | None:
    """The network that is written as `address/length`; None for other text."""
    if not pattern.partition("/")[2].isdecimal():
        return None
    try:
        return ip_network(pattern, strict=False)
    except ValueError:
        return None


def host_matches(pattern: str, host: str) -> bool:
    """Whether an ACL's host applies to a client. `host` is the client's IP address in any spelling."""
    if pattern == WILDCARD:
        return True
    address = java_address(host)
    if address is None or "/" not in pattern:
        return pattern == address
    network = network_of(pattern)
    return network is not None and ip_address(address) in network
