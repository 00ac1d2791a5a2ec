"""Chooses the host that a node advertises without `--host`. Sends no packet, except to look up names.

The choice is an IP address, because other machines often cannot resolve a machine's name.
"""

import contextlib
import ipaddress
import socket
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from kraft.server.config import Address
from kraft.server.config.machine import is_own_host
from kraft.system import IS_LINUX, posix

LOOPBACK: Final = "127.0.0.1"

_ROUTES: Final = Path("/proc/net/route")
_ANY_PORT: Final = 9
"""Asking for a route takes a port, and sends nothing."""
_GET_ADDRESS: Final = 0x8915
"""Linux's SIOCGIFADDR."""


def choose_host(peers: Sequence[Address]) -> str:
    """The host of a first start: the address from which `peers` are reached, else any of the machine."""
    return _host_towards(peers) or next(filter(_is_routable, _machine_addresses()), LOOPBACK)


def present_host(previous: str, peers: Sequence[Address]) -> str | None:
    """The previous host if the machine still has it, else its successor. None while the network is down.

    A successor leads to `peers` or to the previous host, or has the default route. The bridge of containers
    does none of that.
    """
    if is_own_host(previous):
        return previous
    nearby = _host_towards([*peers, Address(previous, _ANY_PORT)])
    return nearby or next(filter(_is_routable, routed_addresses(default_only=True)), None)


def is_guess(host: str) -> bool:
    """Whether a first node's host lacks the default route, as before DHCP."""
    return host not in routed_addresses(default_only=True)


def _host_towards(peers: Sequence[Address]) -> str | None:
    for peer in peers:
        host = _source_towards(peer)
        # A machine's own name often resolves to a loopback address, which says nothing about its network.
        if host is not None and (peer.is_loopback or _is_routable(host)):
            return host
    return None


def _source_towards(peer: Address) -> str | None:
    try:
        family, kind, _, _, address = socket.getaddrinfo(*peer, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as probe:
            probe.connect(address)  # only selects the route
            return str(probe.getsockname()[0])
    except OSError, UnicodeError:
        return None


def _is_routable(host: str) -> bool:
    address = ipaddress.ip_address(host)
    return not (address.is_loopback or address.is_link_local or address.is_unspecified)


def _machine_addresses() -> Iterator[str]:
    """The IPv4 address of each interface with a route, then the addresses of the machine's name."""
    yield from routed_addresses(default_only=False)
    yield from _named_addresses()


def routed_addresses(*, default_only: bool) -> Iterator[str]:
    """The IPv4 address of each interface that has a route, or with `default_only` a default route."""
    if not IS_LINUX:
        yield from _named_addresses()
        return
    with contextlib.suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        for name in routed_interfaces(_ROUTES.read_text(), default_only=default_only):
            with contextlib.suppress(OSError):
                yield socket.inet_ntoa(
                    posix.fcntl.ioctl(probe, _GET_ADDRESS, name.encode().ljust(40, b"\0"))[20:24]
                )


def _named_addresses() -> Iterator[str]:
    with contextlib.suppress(OSError, UnicodeError):
        yield from (str(info[4][0]) for info in socket.getaddrinfo(socket.gethostname(), None))


def routed_interfaces(table: str, *, default_only: bool = False) -> list[str]:
    """The interfaces in Linux's routing table. The default route with the lowest metric comes first."""
    routes = [line.split() for line in table.splitlines()[1:]]
    routes.sort(key=lambda route: (int(route[7], 16) != 0, int(route[6])))
    return list(dict.fromkeys(route[0] for route in routes if not (default_only and int(route[7], 16))))
