"""Uses Testcontainers' Kafka module, beside the engine: `python_module.py IMAGE zookeeper|kraft VOLUME`.

The first container gets the records. A second container, on the same volume, must have them.
"""

import contextlib
import sys
from collections.abc import Iterator
from pathlib import Path

from testcontainers.community.kafka import KafkaContainer

sys.path.insert(0, str(Path(__file__).parents[1] / "compose"))
from numbered_records import get, put

START_TIMEOUT = 300


@contextlib.contextmanager
def started(image: str, mode: str, volume: str) -> Iterator[dict[str, str]]:
    """Yields a client's settings."""
    kafka = KafkaContainer(image).with_volume_mapping(volume, "/var/lib/kafka/data", "rw")
    try:
        (kafka.with_kraft() if mode == "kraft" else kafka).start(START_TIMEOUT)
        yield {"bootstrap.servers": kafka.get_bootstrap_server()}
    finally:
        kafka.stop()


if __name__ == "__main__":
    with started(*sys.argv[1:]) as first:
        put(first)
    with started(*sys.argv[1:]) as second:
        print(*get(second))
