"""Brokers that meet in ZooKeeper, or whose ZooKeeper does not respond. Each has a folder as its root."""

import asyncio
import contextlib
import json
import re
import socket
import sys
import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from cli.image.zookeeper.forming import SEAT_FILE
from cli.image.zookeeper.session import Session, Silence, first_session
from kraft.launch.children import reserve_port
from kraft.server.config import Address
from kraft.server.config.values import PUBLIC_SECRET
from kraft.server.transport.client.client import Peer
from tests.containers.compose.zookeeper_stand_in import StandIn
from tests.deploy.image.image_files import ENTRY_POINT, Image
from tests.waiting import eventually, until

pytestmark = [pytest.mark.cluster, pytest.mark.linux]

NO_SUCH_HOST = "removed..service:2181"
"""The lookup of a name with an empty label fails without a name server."""
IMPATIENT_NODE = (
    sys.executable,
    "-c",
    "import sys; from cli.image import programs; from cli.image.zookeeper import meeting\n"
    "meeting._START_SECONDS, meeting._SESSION_MS, meeting._FOUNDING_SECONDS = 0.1, 100, 0\n"
    "meeting._CONFLICT_SECONDS = meeting._FOLLOW_SECONDS = 0.2\n"
    "sys.exit(programs.main([programs.ENTRY_POINT]))",
)


@pytest.fixture
def image(tmp_path: Path) -> Image:
    return Image(tmp_path)


@pytest.fixture
def silent() -> Iterator[str]:
    """The address of a server that takes connections, and never responds."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"127.0.0.1:{server.getsockname()[1]}"


def broker(connect: str, broker_id: int) -> dict[str, str]:
    return {
        "KAFKA_ZOOKEEPER_CONNECT": connect,
        "KAFKA_BROKER_ID": str(broker_id),
        "KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:{reserve_port()}",
        "KAFKA_NODE_LISTENER": f"127.0.0.1:{reserve_port()}",
    }


def check_refused(image: Image, variables: dict[str, str]) -> str:
    ran = image.run(*IMPATIENT_NODE, variables=variables)
    (line,) = ran.stderr.splitlines()
    assert line.startswith(f"error: the ZooKeeper at {variables['KAFKA_ZOOKEEPER_CONNECT']} does not respond")
    assert "KAFKA_CONTROLLER_QUORUM_VOTERS" in line
    assert "KAFKA_CONTROLLER_QUORUM_STANDALONE=true" in line
    assert ran.returncode == 2
    assert not list(image.root.rglob("meta.properties"))  # or a restart would pass the check
    return line


@pytest.mark.parametrize("broker_id", [-1, 0, 1])
def test_a_new_node_founds_no_cluster_beside_a_silent_zookeeper(
    broker_id: int, image: Image, silent: str
) -> None:
    check_refused(image, broker(silent, broker_id))


def test_the_remedy_starts_a_single_broker_and_its_data_then_suffice(image: Image, silent: str) -> None:
    variables = broker(silent, 0)
    with image.serving(*IMPATIENT_NODE, variables=variables | {"KAFKA_CONTROLLER_QUORUM_STANDALONE": "true"}):
        pass
    for connect in (silent, NO_SUCH_HOST):
        with image.serving(*IMPATIENT_NODE, variables=broker(connect, 0)) as log:
            assert "does not respond" in log


@pytest.mark.parametrize("broker_id", [-1, 0, 1])
def test_a_new_node_founds_no_cluster_without_the_zookeeper_service(broker_id: int, image: Image) -> None:
    assert "its host name is unknown" in check_refused(image, broker(NO_SUCH_HOST, broker_id))


def test_only_one_broker_does_without_a_zookeeper_on_loopback(tmp_path: Path) -> None:
    """Testcontainers names such a ZooKeeper. So do several brokers in the host's network."""
    connect = f"127.0.0.1:{reserve_port()}"
    first = Image(tmp_path / "first")
    second = Image(tmp_path / "second")
    with first.serving(*IMPATIENT_NODE, variables=broker(connect, -1)) as log:
        assert "does not respond" in log
        (line,) = second.run(*IMPATIENT_NODE, variables=broker(connect, -1)).stderr.splitlines()
        assert line.startswith(
            f"error: the ZooKeeper at {connect} does not respond, so this node cannot meet"
        )
        assert not list(second.root.rglob("meta.properties"))
        with second.serving(*IMPATIENT_NODE, variables=broker(f"{connect}/other", -1)):
            pass


@contextlib.contextmanager
def zookeeper(port: int, znodes: Mapping[bytes, bytes] = {}) -> Iterator[None]:
    with StandIn(("127.0.0.1", port)) as server:
        server.znodes |= znodes
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def voters(image: Image, variables: Mapping[str, str]) -> list[str]:
    server = variables["KAFKA_LISTENERS"].removeprefix("PLAINTEXT://")
    shown = image.run("kafka-metadata-quorum", "--bootstrap-server", server, "describe", "--status")
    return re.findall(r'"id": (\d+)', "".join(re.findall("CurrentVoters.*", shown.stdout)))


def test_brokers_form_one_cluster_which_outlives_zookeepers_data_and_its_founder(tmp_path: Path) -> None:
    port = reserve_port()
    images = [Image(tmp_path / name) for name in "abc"]
    files = [broker(f"127.0.0.1:{port}", -1) for _ in images]
    last = files[-1]["KAFKA_LISTENERS"].removeprefix("PLAINTEXT://")

    with zookeeper(port), contextlib.ExitStack() as running:
        for image, variables in zip(images, files, strict=True):
            running.enter_context(image.serving(ENTRY_POINT, variables=variables))
        eventually(lambda: voters(images[0], files[-1]), lambda seen: seen == ["1001", "1002", "1003"])
        create = ("--create", "--topic", "orders", "--replication-factor", "3")
        assert images[0].run("kafka-topics", "--bootstrap-server", last, *create).returncode == 0
    with zookeeper(port), ThreadPoolExecutor() as threads, contextlib.ExitStack() as running:
        starts = [
            image.serving(ENTRY_POINT, variables=each) for image, each in zip(images, files, strict=True)
        ]
        list(threads.map(running.enter_context, starts[1:]))
        assert "orders" in images[0].run("kafka-topics", "--list", f"--zookeeper=127.0.0.1:{port}").stdout


def test_a_cluster_with_records_displaces_an_empty_one(tmp_path: Path) -> None:
    port = reserve_port()
    old = Image(tmp_path / "old")
    new = Image(tmp_path / "new")
    of_old, of_new = (broker(f"127.0.0.1:{port}", each) for each in (1, 2))
    server = (
        "--bootstrap-server",
        of_old["KAFKA_LISTENERS"].removeprefix("PLAINTEXT://"),
        "--topic",
        "orders",
    )
    with zookeeper(port), old.serving(*IMPATIENT_NODE, variables=of_old):
        assert old.run("kafka-console-producer", *server, stdin="kept\n").returncode == 0
    with (
        zookeeper(port),
        new.serving(*IMPATIENT_NODE, variables=of_new, status=1),
        old.serving(*IMPATIENT_NODE, variables=of_old),
    ):
        read = old.run("kafka-console-consumer", *server, "--partition=0", "--offset=0", "--max-messages=1")
        assert read.stdout == "kept\n"
    assert "Remove this volume, which has no records" in (new.root / "node.log").read_text()


def test_a_new_broker_takes_the_vote_of_one_that_has_left(tmp_path: Path) -> None:
    port = reserve_port()
    images = [Image(tmp_path / name) for name in "abcd"]
    files = [broker(f"127.0.0.1:{port}", -1) for _ in images]
    with zookeeper(port), contextlib.ExitStack() as running:
        for image, variables in zip(images[:2], files, strict=False):
            running.enter_context(image.serving(ENTRY_POINT, variables=variables))
        with images[2].serving(ENTRY_POINT, variables=files[2]):
            eventually(lambda: voters(images[0], files[0]), lambda seen: seen == ["1001", "1002", "1003"])
        with images[3].serving(ENTRY_POINT, variables=files[3]):
            eventually(lambda: voters(images[0], files[0]), lambda seen: seen == ["1001", "1002", "1004"])


def test_the_first_broker_to_return_finds_the_others_at_their_new_addresses(tmp_path: Path) -> None:
    """The second of two brokers has no vote, so the founder never looks for it."""
    port = reserve_port()
    founder = Image(tmp_path / "founder")
    second = Image(tmp_path / "second")

    def serving(image: Image, broker_id: int) -> contextlib.AbstractContextManager[str]:
        return image.serving(ENTRY_POINT, variables=broker(f"127.0.0.1:{port}", broker_id))

    with zookeeper(port), ThreadPoolExecutor() as threads:
        with serving(founder, 1), serving(second, 2):
            pass
        (log := second.root / "node.log").write_text("")
        with contextlib.ExitStack() as of_founder, contextlib.ExitStack() as of_second:
            returning = threads.submit(of_second.enter_context, serving(second, 2))
            eventually(log.read_text, lambda seen: "peer.down" in seen)
            of_founder.enter_context(serving(founder, 1))
            returning.result()


def test_only_callers_of_zookeeper_pass_for_nodes_beside_an_open_listener(image: Image) -> None:
    port = reserve_port()
    variables = broker(f"127.0.0.1:{port}", 1)

    async def is_admitted(secret: bytes, cluster_id: str) -> bool:
        host, _, node_port = variables["KAFKA_NODE_LISTENER"].partition(":")
        peer = Peer(2, cluster_id, secret, 1, (host, int(node_port)))
        undialled = peer.last_error
        peer.start()
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(peer.close)
            await until(lambda: peer.connected or peer.last_error is not undialled, bool)
            return peer.connected

    with zookeeper(port), image.serving(ENTRY_POINT, variables=variables) as log:
        seat = json.loads(next(image.root.rglob(SEAT_FILE)).read_text())
        assert not asyncio.run(is_admitted(PUBLIC_SECRET.reveal(), seat["cluster_id"]))
        assert asyncio.run(is_admitted(seat["origin"].encode(), seat["cluster_id"]))
    assert seat["origin"] not in log


def test_a_session_closes_beside_a_zookeeper_that_hangs() -> None:
    with StandIn(("127.0.0.1", 0)) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        session = Session(Address(*server.server_address), timeout_ms=86_400_000)
        with server.lock:
            closing = threading.Thread(target=session.close, daemon=True)
            closing.start()
            eventually(closing.is_alive, lambda is_alive: not is_alive)


def test_a_session_ends_with_its_connection() -> None:
    """A new session would write without the lock of the old one."""
    with StandIn(("127.0.0.1", 0)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        with contextlib.closing(Session(Address(*server.server_address), timeout_ms=86_400_000)) as session:
            assert session.create("/lock", is_ephemeral=True)
            assert not session.create("/lock", is_ephemeral=True)
            server.owners[b"/lock"].connection.shutdown(socket.SHUT_RDWR)
            for _ in range(2):
                with pytest.raises(OSError, match="Connection"):
                    session.read("/lock")
        server.shutdown()


@pytest.mark.parametrize("response", [b"", b"HTTP/1.1 400 Bad Request\r\n\r\n", b"\0\0\0\2ok"])
def test_another_kind_of_server_is_a_zookeeper_without_a_response(response: bytes) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as threads:
        outcome = threads.submit(first_session, [Address(*server.getsockname())], 86_400_000)
        with server.accept()[0] as connection:
            connection.recv(1024)
            connection.sendall(response)
        assert outcome.result() is Silence.NO_RESPONSE


def test_a_node_stops_when_a_late_zookeeper_has_brokers_of_kafka(image: Image) -> None:
    port = reserve_port()
    with image.serving(*IMPATIENT_NODE, variables=broker(f"127.0.0.1:{port}", 1), status=1) as log:
        assert "does not respond" in log
        with zookeeper(port, {b"/brokers/ids": b"", b"/brokers/ids/2": b"{}"}):
            eventually((image.root / "node.log").read_text, lambda seen: "a broker of Apache Kafka" in seen)
