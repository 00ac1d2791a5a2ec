"""Identifies the process at the other end of a loopback connection.

All nodes connect from 127.0.0.1 to the same registered addresses, so a proxy must ask the kernel for the
caller. `/proc/net/tcp` gives the inode of the peer's socket, and one of our processes holds a descriptor for
that inode. Nodes and clients need not know about the proxy.
"""

from __future__ import annotations

import contextlib
import os
import socket
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

OUTSIDE = "outside"
"""A caller that is neither a node nor a workload client: the observer or an external tool."""

CLIENT = "client"

_CLIENT_MODULE = b"chaos.harness.clients.client_process"


Address = tuple[str, int]


def callers(addresses: Collection[Address], parent_pid: int) -> dict[Address, str]:
    """Map each bound address to its owner: a node id, CLIENT or OUTSIDE.

    `parent_pid` is the parent of our nodes and clients. Listing the kernel's sockets takes milliseconds,
    regardless of the number of addresses.
    """
    found = dict.fromkeys(addresses, OUTSIDE)
    wanted = _sockets(addresses)
    for pid in children(parent_pid) if wanted else ():
        held = [wanted.pop(name) for name in _held(pid) if name in wanted]
        if held:
            found.update(dict.fromkeys(held, _role(pid)))
    return found


def children(parent_pid: int) -> list[int]:
    """The running children of `parent_pid`."""
    found = []
    with contextlib.suppress(OSError):
        for task in os.listdir(f"/proc/{parent_pid}/task"):
            with contextlib.suppress(OSError):
                found += [
                    int(pid) for pid in Path(f"/proc/{parent_pid}/task/{task}/children").read_text().split()
                ]
    return found


def _sockets(addresses: Iterable[Address]) -> dict[str, Address]:
    """The IPv4 TCP sockets bound to these addresses, keyed by descriptor link target."""
    wanted = {}
    for address in addresses:
        packed = int.from_bytes(socket.inet_aton(address[0]), "little")
        wanted[f"{packed:08X}:{address[1]:04X}"] = address
    found = {}
    with open("/proc/net/tcp", encoding="ascii") as table:
        for line in table:
            fields = line.split(maxsplit=10)
            if fields[1] in wanted and fields[9] != "0":
                found[f"socket:[{fields[9]}]"] = wanted[fields[1]]
    return found


def _held(pid: int) -> Iterator[str]:
    """The link targets of a process's file descriptors."""
    directory = f"/proc/{pid}/fd"
    with contextlib.suppress(OSError):
        for descriptor in os.listdir(directory):
            with contextlib.suppress(OSError):
                yield os.readlink(f"{directory}/{descriptor}")


def _role(pid: int) -> str:
    try:
        arguments = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    except OSError:
        return OUTSIDE
    if b"--node-id" in arguments:
        return arguments[arguments.index(b"--node-id") + 1].decode()
    return CLIENT if _CLIENT_MODULE in arguments else OUTSIDE
