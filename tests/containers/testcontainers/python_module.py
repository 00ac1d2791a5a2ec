"""Uses Testcontainers' Kafka module, beside the engine: `python_module.py IMAGE zookeeper|kraft VOLUME`.

The first container gets the records. A second container, on the same volume, must have them.
"""

import sys
from pathlib import Path

from testcontainers.community.kafka import KafkaContainer

sys.path.insert(0, str(Path(__file__).parents[1] / "compose"))
from numbered_records import get, put


def container(image: str, mode: str, volume: str) -> KafkaContainer:
    kafka = KafkaContainer(image).with_volume_mapping(volume, "/var/lib/kafka/data", "rw")
    return kafka.with_kraft() if mode == "kraft" else kafka


if __name__ == "__main__":
    with container(*sys.argv[1:]) as first:
        put({"bootstrap.servers": first.get_bootstrap_server()})
    with container(*sys.argv[1:]) as second:
        print(*get({"bootstrap.servers": second.get_bootstrap_server()}))
