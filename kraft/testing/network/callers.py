"""Identifies the process at the other end of a loopback connection.

All nodes connect from 127.0.0.1 to the same registered addresses, so a proxy must ask the kernel for the
caller. `/proc/net/tcp` gives the inode of the peer's socket, and one of our processes holds a descriptor for
that inode. Nodes and clients need not know about the proxy.
"""

import contextlib
import os
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

CLIENT = "client"
"""A caller that is a `ManagedProcess` and not a node, such as a workload client of the chaos harness."""

OUTSIDE = "outside"
"""Any other caller: the process that runs the cluster, or an external tool."""

SOCKET_TABLE = Path("/proc/net/tcp")
_NODE_NAME = "kraft-node-"

Ports = tuple[int, int]
"""The caller's port and the proxy's port. Connections to different ports may share the caller's port."""


def name_as_node(node_id: str) -> None:
    """Name this process for `callers` and for `top`. A forked node has its parent's command line."""
    with contextlib.suppress(OSError):
        Path("/proc/self/comm").write_text(_NODE_NAME + node_id)


def callers(connections: Collection[Ports], parent_pid: int) -> dict[Ports, str]:
    """Map each connection to its caller: a node id, CLIENT or OUTSIDE.

    `parent_pid` is an ancestor of our nodes and clients. Listing the kernel's sockets takes milliseconds,
    regardless of the number of connections.
    """
    found = dict.fromkeys(connections, OUTSIDE)
    wanted = _sockets(connections)
    if wanted:
        for pid in descendants(parent_pid):
            held = [wanted.pop(name) for name in _held(pid) if name in wanted]
            if held:
                found.update(dict.fromkeys(held, _role(pid)))
    return found


def descendants(parent_pid: int) -> list[int]:
    """The running children of `parent_pid`, then their descendants."""
    found = []
    with contextlib.suppress(OSError):
        for task in os.listdir(f"/proc/{parent_pid}/task"):
            with contextlib.suppress(OSError):
                found += [
                    int(pid) for pid in Path(f"/proc/{parent_pid}/task/{task}/children").read_text().split()
                ]
    return found + [pid for child in found for pid in descendants(child)]


def _sockets(connections: Iterable[Ports]) -> dict[str, Ports]:
    """The callers' IPv4 sockets, keyed by descriptor link target."""
    wanted = {(f"{local:04X}", f"{remote:04X}"): (local, remote) for local, remote in connections}
    found = {}
    with SOCKET_TABLE.open(encoding="ascii") as table:
        for line in table:
            fields = line.split(maxsplit=10)
            ports = wanted.get((fields[1][-4:], fields[2][-4:]))
            if ports is not None and fields[9] != "0":
                found[f"socket:[{fields[9]}]"] = ports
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
        name = Path(f"/proc/{pid}/comm").read_text(errors="replace").strip()
    except OSError:
        return OUTSIDE
    if name.startswith(_NODE_NAME):
        return name.removeprefix(_NODE_NAME)
    if b"--node-id" in arguments:
        return arguments[arguments.index(b"--node-id") + 1].decode()
    return CLIENT if b"--parent-pid" in arguments else OUTSIDE
