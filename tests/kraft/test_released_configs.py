"""Configurations that ran with an earlier release keep their meaning."""

import socket

import pytest

from kraft.server.config import Address, NodeConfig, build_config
from kraft.server.config.files import parse_properties
from kraft.server.config.sources import from_environment

BROKER = f"""
node.id=1
process.roles=broker
controller.quorum.voters=9@localhost:19093
cluster.secret={"s" * 16}
log.dirs=/data
advertised.listeners=PLAINTEXT://balancer:9092
"""


def broker(lines: str = "", **variables: str) -> NodeConfig:
    return build_config(parse_properties(BROKER + lines, "file") | from_environment(variables))


def test_a_broker_serves_nodes_on_9093_unless_its_controller_does() -> None:
    assert broker().network.node_listener == Address("", 9093)
    assert broker("controller.quorum.voters=9@localhost:9093").network.node_listener.port == 0


def test_other_nodes_get_the_name_of_the_machine() -> None:
    network = broker("inter.broker.listener.name=PLAINTEXT").network
    assert network.advertised_node_listener.host == socket.gethostname()


@pytest.mark.parametrize("name", ["KAFKA_LOG_DIRS", "KAFKA_CLUSTER_ID", "KAFKA_SSL_KEYSTORE_LOCATION"])
def test_a_variable_of_other_software_only_warns(name: str) -> None:
    config = broker(**{name: "/elsewhere"})
    assert config.static == broker().static
    assert name in config.warnings[0]


@pytest.mark.parametrize(
    "lines",
    [
        "socket.send.buffer.bytes=1M",
        "controller.quorum.bootstrap.servers=9@localhost:19093",
        "log.dir=/a,/b",
        "controller.listener.names=C\nlistener.security.protocol.map=C:SSL",
    ],
)
def test_an_unused_value_does_not_stop_a_node(lines: str) -> None:
    assert broker(lines).log_dirs == ("/data",)
