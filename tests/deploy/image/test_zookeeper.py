"""A broker whose ZooKeeper does not respond. `tmp_path` is the container's root."""

from __future__ import annotations

import socket
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kraft.launch.children import reserve_port
from tests.deploy.image.image_files import Image

pytestmark = [pytest.mark.cluster, pytest.mark.linux]

NO_SUCH_HOST = "removed..service:2181"
"""The lookup of a name with an empty label fails without a name server."""
IMPATIENT_NODE = (
    sys.executable,
    "-c",
    "import sys; from cli.image import programs, zookeeper\n"
    "zookeeper._START_SECONDS, zookeeper._SESSION_MS = 0.1, 100\n"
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
    first, second = Image(tmp_path / "first"), Image(tmp_path / "second")
    with first.serving(*IMPATIENT_NODE, variables=broker(connect, -1)) as log:
        assert "does not respond" in log
        (line,) = second.run(*IMPATIENT_NODE, variables=broker(connect, -1)).stderr.splitlines()
        assert line.startswith(f"error: another broker on this machine names the ZooKeeper at {connect}")
        assert not list(second.root.rglob("meta.properties"))
        with second.serving(*IMPATIENT_NODE, variables=broker(f"{connect}/other", -1)):
            pass
