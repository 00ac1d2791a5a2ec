"""Finds out through a file's own ZooKeeper whether the file has further brokers.

A container sees only its own variables, so broker 0 and broker 1 each look like a single broker. The first
node therefore holds an ephemeral znode, and a second node finds the znode taken. A node stores nothing else
in ZooKeeper, and needs it only to found its cluster.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
import threading
import time
import zlib
from collections.abc import Callable
from contextlib import closing, suppress
from enum import Enum, auto
from typing import Final

from cli.image.membership import SEPARATE_CLUSTERS
from kraft.server.config import Address, ConfigError
from kraft.system import IS_LINUX, posix

_DEFAULT_PORT: Final = 2181
_START_SECONDS: Final = 18.0
"""The wait for a ZooKeeper that is still starting; Kafka's `zookeeper.connection.timeout.ms`."""
_SESSION_MS: Final = 4000
_PAUSE: Final = 0.5
_RETRY_SECONDS: Final = 2.0

_CREATE, _GET_CHILDREN = 1, 8
_EPHEMERAL: Final = 1
_ALL_PERMISSIONS: Final = 31
_NODE_EXISTS: Final = -110


class _Silence(Enum):
    """The reason why no ZooKeeper responds. Among several servers, the last of these reasons counts."""

    NOT_IN_CONTAINER = auto()
    """The port on loopback is closed. Testcontainers names such a ZooKeeper, which never starts."""
    NO_HOST = auto()
    """The name is unknown: the user has removed the service, or its container has yet to start."""
    NO_RESPONSE = auto()
    """The host exists, so other brokers may use it."""


def claim_only_broker(connect: str, on_lost: Callable[[ConfigError], None], *, is_new: bool) -> bool:
    """Hold the claim until the process ends. False if the node may start without it. Raises ConfigError.

    A thread keeps trying, and calls `on_lost` if it later finds that another broker has the claim.
    """
    session = _claiming_session(connect, awaits_host=is_new)
    if is_new and session in {_Silence.NO_HOST, _Silence.NO_RESPONSE}:
        cause = " (its host name is unknown)" if session is _Silence.NO_HOST else ""
        raise ConfigError(
            f"the ZooKeeper at {connect} does not respond{cause}, so this new node cannot tell whether there "
            f"are further brokers. {SEPARATE_CLUSTERS}"
        )
    _claim_on_loopback(connect)
    threading.Thread(target=_hold, args=(session, connect, on_lost), name="zookeeper", daemon=True).start()
    return isinstance(session, _Session)


def _claim_on_loopback(connect: str) -> None:
    """Claim a ZooKeeper on loopback, even one that never starts. Raises ConfigError.

    All its brokers share a network namespace, and with it the names of abstract sockets.
    """
    servers, chroot = parse_connect(connect)
    if not IS_LINUX or not all(each.is_loopback for each in servers):
        return
    cluster = f"{min(each.port for each in servers)}{chroot}"
    with posix.socket.socket(posix.socket.AF_UNIX) as claim:
        try:
            claim.bind(f"\0kraft-node-zookeeper-{zlib.crc32(os.fsencode(cluster))}")
        except OSError:
            raise ConfigError(
                f"another broker on this machine names the ZooKeeper at {connect}, and kraft-node does not "
                f"use ZooKeeper. {SEPARATE_CLUSTERS}"
            ) from None
        claim.detach()  # stays bound until the process ends


def parse_connect(connect: str) -> tuple[list[Address], str]:
    """The servers and the chroot of `host:port,host:port/chroot`."""
    hosts, slash, chroot = connect.partition("/")
    servers = []
    for each in hosts.split(","):
        host, _, port = each.strip().rpartition(":")
        is_port = bool(host) and port.isdecimal() and int(port) < 1 << 16
        servers.append(Address(host.strip("[]"), int(port)) if is_port else Address(each, _DEFAULT_PORT))
    return servers, (slash + chroot).rstrip("/")


class _Session:
    """The few requests of ZooKeeper's protocol that a claim needs. All methods may raise OSError."""

    def __init__(self, server: Address) -> None:
        self._socket = socket.create_connection(server, _SESSION_MS / 1000)
        try:
            response = self._exchange(struct.pack(">iqiq", 0, 0, _SESSION_MS, 0) + _sized(bytes(16)))
        except OSError:
            self.close()
            raise
        self.timeout: float = min(struct.unpack_from(">i", response, 4)[0] / 1000, _START_SECONDS)

    def claim(self, chroot: str) -> bool:
        """Create the znode. False if another node has the znode, or a broker of Kafka is registered."""
        error, children = self._call(_GET_CHILDREN, _sized(f"{chroot}/brokers/ids".encode()) + b"\0")
        if not error and any(children[:4]):
            return False
        anyone = struct.pack(">ii", 1, _ALL_PERMISSIONS) + _sized(b"world") + _sized(b"anyone")
        path = f"/kraft-node{chroot.replace('/', '-')}".encode()
        error, _ = self._call(_CREATE, _sized(path) + _sized(b"") + anyone + struct.pack(">i", _EPHEMERAL))
        if error not in {0, _NODE_EXISTS}:
            raise OSError(f"ZooKeeper's error {error}")
        return not error

    def close(self) -> None:
        self._socket.close()

    def _call(self, operation: int, body: bytes) -> tuple[int, bytes]:
        response = self._exchange(struct.pack(">ii", 1, operation) + body)
        return struct.unpack_from(">i", response, 12)[0], response[16:]

    def _exchange(self, request: bytes) -> bytes:
        self._socket.sendall(_sized(request))
        with self._socket.makefile("rb") as stream:
            size = int.from_bytes(stream.read(4))
            response = stream.read(size) if 16 <= size <= 1 << 20 else b""
        if not response or len(response) < size:
            raise ConnectionError("not a response of ZooKeeper")
        return response


def _sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def _first_session(servers: list[Address]) -> _Session | _Silence:
    """Try each server once."""
    silences = set()
    for server in servers:
        try:
            return _Session(server)
        except (socket.gaierror, UnicodeError):
            silences.add(_Silence.NO_HOST)
        except OSError as error:
            # A ZooKeeper that is still starting accepts connections, and closes them.
            is_open = isinstance(error, ConnectionError | TimeoutError) and error.errno != errno.ECONNREFUSED
            is_absent = server.is_loopback and not is_open
            silences.add(_Silence.NOT_IN_CONTAINER if is_absent else _Silence.NO_RESPONSE)
    return max(silences, key=lambda each: each.value)


def _claiming_session(connect: str, *, awaits_host: bool = False) -> _Session | _Silence:
    """A session that has the claim, after a wait for a ZooKeeper that may start. Raises ConfigError.

    With `awaits_host`, the wait covers an unknown name, since an engine knows only running containers.
    """
    servers, _ = parse_connect(connect)
    deadline = time.monotonic() + _START_SECONDS
    while True:
        outcome = _first_session(servers)
        if isinstance(outcome, _Session):
            try:
                _claim(outcome, connect)
            except OSError:
                outcome.close()
                outcome = _Silence.NO_RESPONSE
        may_start = outcome is _Silence.NO_RESPONSE or (outcome is _Silence.NO_HOST and awaits_host)
        if not may_start or time.monotonic() > deadline:
            return outcome
        time.sleep(_PAUSE)


def _claim(session: _Session, connect: str) -> None:
    """Raises ConfigError if another broker has the claim, and OSError."""
    _, chroot = parse_connect(connect)
    # This node's previous session outlives its connection by up to a timeout and a tick.
    deadline = time.monotonic() + 2 * session.timeout
    while not session.claim(chroot):
        if time.monotonic() > deadline:
            session.close()
            raise ConfigError(
                f"another broker uses the ZooKeeper at {connect}, and kraft-node does not use ZooKeeper. "
                + SEPARATE_CLUSTERS
            )
        time.sleep(_PAUSE)


def _hold(session: _Session | _Silence, connect: str, on_lost: Callable[[ConfigError], None]) -> None:
    """Repeat the claim, which keeps the session alive, and claim anew whenever there is no session."""
    _, chroot = parse_connect(connect)
    while True:
        if isinstance(session, _Session):
            with closing(session), suppress(OSError):
                while True:
                    session.claim(chroot)
                    time.sleep(max(_PAUSE, session.timeout / 3))
        time.sleep(_RETRY_SECONDS)
        try:
            session = _claiming_session(connect)
        except ConfigError as error:
            on_lost(error)
            return
