"""The settings files that Kafka's images ship, with the values of Apache Kafka 4.4.

Scripts edit these files with `sed`, so each usual key has its line. A file that nobody has edited says
nothing about the user's node, and the variables stay in force beside such a file.
"""

from pathlib import Path
from typing import Final

from kafkawire.codec.properties import decode_properties
from kraft.server.config import Setting
from kraft.server.config.files import parse_properties, read_text

_HEADING: Final = "# The stock settings of this image.\n"
_DYNAMIC_QUORUM: Final = "controller.quorum.bootstrap.servers=localhost:9093"
_STATIC_QUORUM: Final = "controller.quorum.voters=1@localhost:9093"
_SERVER: Final = f"""{_HEADING}\
process.roles=broker,controller
node.id=1
{_DYNAMIC_QUORUM}
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,\
SASL_SSL:SASL_SSL
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
"""
_STATIC_SERVER: Final = _SERVER.replace(_DYNAMIC_QUORUM, _STATIC_QUORUM).replace(
    ",CONTROLLER://localhost:9093", ""
)
"""The file of Kafka 3 for KRaft, and the default of Apache's image."""
_CLIENT: Final = f"{_HEADING}bootstrap.servers=localhost:9092\n"
_CONFIG_FOLDER: Final = {
    "server.properties": _SERVER,
    "kraft/server.properties": _STATIC_SERVER,
    "producer.properties": f"{_CLIENT}compression.type=none\n",
    "consumer.properties": f"{_CLIENT}group.id=test-consumer-group\n",
}
STOCK_FILES: Final = {
    "etc/kafka/docker/server.properties": _STATIC_SERVER,
    **{
        f"{folder}/{name}": text
        for folder in ("opt/kafka/config", "etc/kafka", "opt/bitnami/kafka/config")
        for name, text in _CONFIG_FOLDER.items()
    },
}
"""The text of each file, by its path below the root."""


def is_unedited(file: Path) -> bool:
    """Whether a file is a node's stock file as the image ships it. Raises ConfigError."""
    return file.exists() and read_text(str(file), decode_properties) in (_SERVER, _STATIC_SERVER)


def edited_settings(file: Path) -> dict[str, Setting]:
    """The settings of a file, without the lines that it has from a stock file. Raises ConfigError."""
    text = read_text(str(file), decode_properties)
    stock_lines = {*_SERVER.splitlines(), *_STATIC_SERVER.splitlines()} if _HEADING in text else set()
    return parse_properties(
        "\n".join("" if line in stock_lines else line for line in text.split("\n")), str(file)
    )
