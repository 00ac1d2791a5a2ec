"""The few requests of ZooKeeper's protocol that a meeting needs."""

from __future__ import annotations

import errno
import socket
import struct
import threading
from contextlib import suppress
from enum import Enum, auto
from typing import Final

from kraft.server.config import Address

_DEFAULT_PORT: Final = 2181
_CREATE, _DELETE, _GET_DATA, _SET_DATA, _GET_CHILDREN, _CLOSE = 1, 2, 4, 5, 8, -11
_NO_NODE, _NODE_EXISTS = -101, -110
_CLOSE_SECONDS: Final = 0.5
_ALL_PERMISSIONS: Final = 31
_ANY_VERSION: Final = struct.pack(">i", -1)
_NO_WATCH: Final = b"\0"


class Silence(Enum):
    """The reason why no ZooKeeper responds. Among several servers, the last of these reasons counts."""

    NOT_IN_CONTAINER = auto()
    """The port on loopback is closed. Testcontainers names such a ZooKeeper, which never starts."""
    NO_HOST = auto()
    """The name is unknown: the user has removed the service, or its container has yet to start."""
    NO_RESPONSE = auto()
    """The host exists, so other brokers may use it."""


def parse_connect(connect: str) -> tuple[list[Address], str]:
    """The servers and the chroot of `host:port,host:port/chroot`."""
    hosts, slash, chroot = connect.partition("/")
    servers = []
    for each in hosts.split(","):
        host, _, port = each.strip().rpartition(":")
        is_port = bool(host) and port.isdecimal() and int(port) < 1 << 16
        servers.append(
            Address(host.strip("[]"), int(port)) if is_port else Address(each.strip(), _DEFAULT_PORT)
        )
    return servers, (slash + chroot).rstrip("/")


class Session:
    """One session. `timeout` is in seconds. The constructor and the requests may raise OSError."""

    def __init__(self, server: Address, timeout_ms: int) -> None:
        self._socket = socket.create_connection(server, timeout_ms / 1000)
        self._exchanging = threading.Lock()
        try:
            response = self._exchange(struct.pack(">iqiq", 0, 0, timeout_ms, 0) + _sized(bytes(16)))
        except OSError:
            self._socket.close()
            raise
        self.timeout: float = struct.unpack_from(">i", response, 4)[0] / 1000
        self.own_host: str = self._socket.getsockname()[0]
        """This machine's address in the network that it shares with ZooKeeper."""
        self.is_local: bool = self._socket.getpeername()[0] == self.own_host
        """Whether ZooKeeper has this machine's address, as on the host's network."""

    def create(self, path: str, data: bytes = b"", *, is_ephemeral: bool) -> bool:
        """False if the znode exists."""
        anyone = struct.pack(">ii", 1, _ALL_PERMISSIONS) + _sized(b"world") + _sized(b"anyone")
        return (
            self._call(_CREATE, path, _sized(data) + anyone + struct.pack(">i", is_ephemeral), _NODE_EXISTS)
            is not None
        )

    def delete(self, path: str) -> None:
        """Remove the znode, if it exists."""
        self._call(_DELETE, path, _ANY_VERSION, _NO_NODE)

    def write(self, path: str, data: bytes) -> None:
        """Replace the data of a znode."""
        self._call(_SET_DATA, path, _sized(data) + _ANY_VERSION)

    def read(self, path: str) -> bytes | None:
        """The data, or None if the znode does not exist."""
        response = self._call(_GET_DATA, path, _NO_WATCH, _NO_NODE)
        return None if response is None else _split(response)[0]

    def children(self, path: str) -> list[str]:
        """The names below a znode, which need not exist."""
        response = self._call(_GET_CHILDREN, path, _NO_WATCH, _NO_NODE) or b""
        count, rest, names = int.from_bytes(response[:4]), response[4:], list[str]()
        while rest and len(names) < count:
            name, rest = _split(rest)
            names.append(name.decode(errors="replace"))
        return names

    def close(self) -> None:
        """End the session, which removes its ephemeral znodes at once. Any thread may call this."""
        # A ZooKeeper that hangs must not delay a stop. The shutdown ends the wait of every thread.
        deadline = threading.Timer(_CLOSE_SECONDS, self._shut_down)
        deadline.start()
        with suppress(OSError):
            self._exchange(struct.pack(">ii", 1, _CLOSE))
        deadline.cancel()
        self._socket.close()

    def _shut_down(self) -> None:
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def _call(self, operation: int, path: str, body: bytes, expected_error: int = 0) -> bytes | None:
        response = self._exchange(
            struct.pack(">ii", 1, operation) + _sized(path.encode(errors="replace")) + body
        )
        (error,) = struct.unpack_from(">i", response, 12)
        if error not in {0, expected_error}:
            raise OSError(f"ZooKeeper's error {error}")
        return None if error else response[16:]

    def _exchange(self, request: bytes) -> bytes:
        with self._exchanging:
            self._socket.sendall(_sized(request))
            with self._socket.makefile("rb") as stream:
                size = int.from_bytes(stream.read(4))
                response = stream.read(size) if 16 <= size <= 1 << 20 else b""
        if not response or len(response) < size:
            raise ConnectionError("not a response of ZooKeeper")
        return response


def first_session(servers: list[Address], timeout_ms: int) -> Session | Silence:
    """Try each server once."""
    silences = set()
    for server in servers:
        try:
            return Session(server, timeout_ms)
        except (socket.gaierror, UnicodeError):
            silences.add(Silence.NO_HOST)
        except OSError as error:
            # A ZooKeeper that is still starting accepts connections, and closes them.
            is_open = isinstance(error, ConnectionError | TimeoutError) and error.errno != errno.ECONNREFUSED
            is_absent = server.is_loopback and not is_open
            silences.add(Silence.NOT_IN_CONTAINER if is_absent else Silence.NO_RESPONSE)
    return max(silences, key=lambda each: each.value)


def _sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def _split(data: bytes) -> tuple[bytes, bytes]:
    """The first field with a size, and the rest."""
    end = 4 + max(0, int.from_bytes(data[:4], signed=True))
    return data[4:end], data[end:]
