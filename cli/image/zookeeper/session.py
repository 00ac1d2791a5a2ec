"""A session of kazoo that ends with its connection, and the reason why none can be had.

kazoo on its own would connect again, perhaps with a new session. A broker could then write without the lock
that it believes to hold. kazoo also keeps to itself why a connection fails. So this module connects.
"""

import errno
import logging
import socket
import struct
import threading
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto
from typing import Any, Final

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NodeExistsError, NoNodeError
from kazoo.handlers.threading import KazooTimeoutError, SequentialThreadingHandler

from kraft.server.config import Address

_DEFAULT_PORT: Final = 2181
_CLOSE_SECONDS: Final = 0.5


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
    for address in hosts.split(","):
        host, _, port = address.strip().rpartition(":")
        is_port = bool(host) and port.isdecimal() and int(port) < 1 << 16
        servers.append(
            Address(host.strip("[]"), int(port)) if is_port else Address(address.strip(), _DEFAULT_PORT)
        )
    return servers, (slash + chroot).rstrip("/")


class _OneConnection(SequentialThreadingHandler):  # type: ignore[misc]
    """Runs kazoo's threads on a connection that is open already."""

    def __init__(self, connection: socket.socket) -> None:
        super().__init__()
        self._connection = connection
        self.is_settled = threading.Event()
        """Set once the session has begun, or kazoo has given up."""

    def create_connection(self, **_: object) -> socket.socket:
        return self._connection

    def spawn(self, work: Callable[[], None]) -> threading.Thread:
        def run() -> None:
            with suppress(Exception):  # a thread's root: a malformed response only ends the session
                work()
            self.is_settled.set()

        thread = threading.Thread(target=run, name="kazoo", daemon=True)
        thread.start()
        return thread


class Session:
    """One session. The constructor and the requests may raise OSError."""

    def __init__(self, server: Address, timeout_ms: int) -> None:
        self._timeout = timeout_ms / 1000
        self._socket = socket.create_connection(server, self._timeout)
        self._closing = threading.Lock()
        self.own_host: str = self._socket.getsockname()[0]
        """This machine's address in the network that it shares with ZooKeeper."""
        peer = Address(*self._socket.getpeername()[:2])
        self.is_local: bool = peer.host == self.own_host
        """Whether ZooKeeper has this machine's address, as on the host's network."""
        threads = _OneConnection(self._socket)
        silent = logging.Logger(__name__, logging.CRITICAL)
        self._client = KazooClient(
            str(peer), self._timeout, handler=threads, connection_retry={"max_tries": 1}, logger=silent
        )
        self._client.add_listener(lambda _: threads.is_settled.set())
        self._client.start_async()
        threads.is_settled.wait(self._timeout)
        if not self._client.connected:
            self.close()
            raise ConnectionError("not a response of ZooKeeper")

    def create(self, path: str, data: bytes = b"", *, is_ephemeral: bool) -> bool:
        """False if the znode exists."""
        created = self._call(
            lambda: self._client.create_async(path, data, ephemeral=is_ephemeral), NodeExistsError
        )
        return created is not None

    def delete(self, path: str) -> None:
        """Remove the znode, if it exists."""
        self._call(lambda: self._client.delete_async(path), NoNodeError)

    def write(self, path: str, data: bytes) -> None:
        """Replace the data of a znode."""
        self._call(lambda: self._client.set_async(path, data))

    def read(self, path: str) -> bytes | None:
        """The data, or None if the znode does not exist."""
        found = self._call(lambda: self._client.get_async(path), NoNodeError)
        return None if found is None else found[0] or b""

    def children(self, path: str) -> list[str]:
        """The names below a znode, which need not exist."""
        return self._call(lambda: self._client.get_children_async(path), NoNodeError) or []

    def close(self) -> None:
        """End the session, which removes its ephemeral znodes at once. Any thread may call this."""
        # A ZooKeeper that hangs must not delay a stop. The shutdown ends the wait of every thread.
        deadline = threading.Timer(_CLOSE_SECONDS, self._shut_down)
        deadline.start()
        with self._closing:
            self._client.stop()
            self._client.close()
        deadline.cancel()
        self._socket.close()

    def _shut_down(self) -> None:
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def _call(self, request: Callable[[], Any], *expected: type[Exception]) -> Any:
        """The response, or None after an `expected` error."""
        try:
            return request().get(timeout=self._timeout)
        except expected:
            return None
        except (KazooException, KazooTimeoutError, ValueError, struct.error) as error:
            raise OSError(type(error).__name__) from error


def first_session(servers: list[Address], timeout_ms: int) -> Session | Silence:
    """Try each server once."""
    silences = set()
    for server in servers:
        try:
            return Session(server, timeout_ms)
        except socket.gaierror, UnicodeError:
            silences.add(Silence.NO_HOST)
        except OSError as error:
            # A ZooKeeper that is still starting accepts connections, and closes them.
            is_open = isinstance(error, ConnectionError | TimeoutError) and error.errno != errno.ECONNREFUSED
            is_absent = server.is_loopback and not is_open
            silences.add(Silence.NOT_IN_CONTAINER if is_absent else Silence.NO_RESPONSE)
    return max(silences, key=lambda silence: silence.value)
