"""Prints the lines that Testcontainers and scripts wait for in the log of Kafka's images."""

import asyncio
import os
import threading

from msgspec.structs import replace

from cli.image.first_topics import FirstTopic, create_topics, open_listener
from kraft.server.config import NodeConfig


def ready_lines(node_id: int) -> str:
    """The phrases of Kafka with KRaft and with ZooKeeper."""
    return (
        f"[BrokerLifecycleManager id={node_id}] Transitioning from RECOVERY to RUNNING.\n"
        f"[KafkaRaftServer nodeId={node_id}] Kafka Server started (kafka.server.KafkaRaftServer)\n"
        f"[KafkaServer id={node_id}] started (kafka.server.KafkaServer)\n"
    )


def announcing(config: NodeConfig, topics: list[FirstTopic]) -> NodeConfig:
    """The configuration of a node that creates `topics` once it serves, and then prints the lines.

    Raises ConfigError.
    """
    listener = open_listener(config) if topics else None
    reading, writing = os.pipe()

    def announce() -> None:
        with open(reading, "rb") as pipe:
            if not pipe.readline():
                return
        if listener is not None:
            asyncio.run(create_topics(topics, listener))
        print(ready_lines(config.node_id), end="", flush=True)

    threading.Thread(target=announce, name="announcement", daemon=True).start()
    return replace(config, process=replace(config.process, ready_fd=writing))
