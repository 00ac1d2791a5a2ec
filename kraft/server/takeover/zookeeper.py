"""Reads Kafka's metadata from its ZooKeeper, and writes nothing there. `znodes.py` interprets the znodes."""

import contextlib
import logging
from collections.abc import Iterator
from typing import Final

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NoAuthError, NoNodeError
from kazoo.handlers.threading import KazooTimeoutError

from kraft.server.takeover.model import KafkaMetadata, TakeoverError
from kraft.server.takeover.znodes import ROOTS, metadata_of

_IN_FLIGHT: Final = 256
"""The most requests that await a response."""
_SESSION_SECONDS: Final = 6.0
_RECONNECTION: Final = {"max_tries": -1, "max_delay": 0.5}


def read_zookeeper(connect: str, *, timeout: float = 18.0) -> KafkaMetadata:
    """The metadata of the cluster at `connect`, a value of `zookeeper.connect`. Raises TakeoverError.

    Blocks for up to `timeout` seconds while ZooKeeper starts, and as long for each response.
    """
    return metadata_of(copy_znodes(connect, timeout), connect)


def copy_znodes(connect: str, timeout: float) -> dict[str, bytes]:
    """The data of each znode in the trees of `ROOTS`, by path. Raises TakeoverError."""
    znodes: dict[str, bytes] = {}
    try:
        with _session(connect, timeout) as client:
            client.sync_async("/").get(timeout=timeout)  # a follower may lag behind its leader
            for root in ROOTS:
                pending = [root]
                while pending:
                    paths = pending[-_IN_FLIGHT:]
                    pending[-_IN_FLIGHT:] = []
                    pending += _copy(client, paths, znodes, timeout)
    except NoAuthError:
        raise TakeoverError(
            f"the ZooKeeper at {connect} demands a login for Kafka's metadata. Open the metadata with "
            "Kafka's `zookeeper-security-migration.sh --zookeeper.acl unsecure`, and start again."
        ) from None
    except (KazooException, KazooTimeoutError) as error:
        raise TakeoverError(
            f"the ZooKeeper at {connect} stopped responding ({type(error).__name__}). Check that it runs "
            "and accepts clients without a login, and start again."
        ) from None
    return znodes


def _copy(client: KazooClient, paths: list[str], znodes: dict[str, bytes], timeout: float) -> list[str]:
    """Add those of `paths` that exist to `znodes`. Returns the paths of their children."""
    reads = {path: client.get_async(path) for path in paths}
    listings = {}
    for path, read in reads.items():
        with contextlib.suppress(NoNodeError):
            data, status = read.get(timeout=timeout)
            znodes[path] = data or b""
            if status.children_count:
                listings[path] = client.get_children_async(path)
    children: list[str] = []
    for path, listing in listings.items():
        with contextlib.suppress(NoNodeError):
            children += (f"{path}/{name}" for name in listing.get(timeout=timeout))
    return children


@contextlib.contextmanager
def _session(connect: str, timeout: float) -> Iterator[KazooClient]:
    silent = logging.Logger(__name__, logging.CRITICAL)  # kazoo logs each failed attempt to connect
    # A ZooKeeper that is still starting may accept a connection, and never respond. kazoo makes its next
    # attempt only after the session's timeout.
    session = min(timeout / 3, _SESSION_SECONDS)
    try:
        client = KazooClient(connect, timeout=session, connection_retry=_RECONNECTION, logger=silent)
        for host, _ in client.hosts:
            host.encode("idna")  # or else the resolver would raise in kazoo's thread
    except ValueError:
        raise TakeoverError(
            f"zookeeper.connect={connect} is malformed. Give Kafka's value, such as zk1:2181,zk2:2181/kafka."
        ) from None
    try:
        if not client.start_async().wait(timeout):
            raise TakeoverError(
                f"the ZooKeeper at {connect} does not respond, and only it has the topics and their "
                "settings. Start it, with a port without TLS, and keep it running until the takeover is done."
            )
        yield client
    finally:
        with contextlib.suppress(KazooException):
            client.stop()
            client.close()
