"""The image beside the real thing: Kafka's tools, a directory that Kafka has written, and ZooKeeper."""

import asyncio
import subprocess
from pathlib import Path

import pytest

from interop import apache_kafka
from interop.jvm import SHORT_LIVED, java
from kraft.launch.children import reserve_port
from tests.deploy.image.image_files import ENTRY_POINT, Image, single_node
from tests.deploy.image.tool_calls import ALL_CALLS, SETTINGS, outcome, words_of
from tests.sdk.servers.apache import jars_of, zookeeper

pytestmark = [pytest.mark.apache, pytest.mark.linux]

CLASSES = {
    "kafka-acls": "AclCommand",
    "kafka-configs": "ConfigCommand",
    "kafka-consumer-groups": "consumer.group.ConsumerGroupCommand",
    "kafka-delete-records": "DeleteRecordsCommand",
    "kafka-get-offsets": "GetOffsetShell",
    "kafka-groups": "GroupsCommand",
    "kafka-leader-election": "LeaderElectionCommand",
    "kafka-log-dirs": "LogDirsCommand",
    "kafka-broker-api-versions": "BrokerApiVersionsCommand",
    "kafka-cluster": "ClusterTool",
    "kafka-console-consumer": "consumer.ConsoleConsumer",
    "kafka-console-producer": "ConsoleProducer",
    "kafka-metadata-quorum": "MetadataQuorumCommand",
    "kafka-topics": "TopicCommand",
}


async def test_the_real_tools_print_what_is_expected_and_kafkas_directory_is_refused(tmp_path: Path) -> None:
    jars = await jars_of(4)
    address = f"127.0.0.1:{reserve_port()}"
    settings = {
        **apache_kafka.quorum_settings(f"PLAINTEXT://{address}"),
        **SETTINGS,
        "offsets.topic.num.partitions": "1",
        "num.partitions": "1",
    }
    async with apache_kafka.broker(jars, tmp_path, settings, SHORT_LIVED):
        seen = []
        for each in ALL_CALLS:
            tool, *arguments = words_of(each, address)
            line = java(jars, f"org.apache.kafka.tools.{CLASSES[tool]}", *arguments, options=SHORT_LIVED)
            done = await asyncio.to_thread(
                subprocess.run, line, input=each.stdin, capture_output=True, text=True
            )
            seen.append(outcome(each, done.returncode, done.stdout))
    assert [each for each, expected in zip(seen, ALL_CALLS, strict=True) if each != expected] == []
    variables = single_node()[1] | {"KAFKA_LOG_DIRS": str(tmp_path / "data")}
    (line,) = Image(tmp_path / "image").run(ENTRY_POINT, variables=variables).stderr.splitlines()
    assert "holds the data of Apache Kafka" in line


async def test_brokers_meet_in_a_real_zookeeper(tmp_path: Path) -> None:
    def broker(connect: str, broker_id: int) -> dict[str, str]:
        return {
            "KAFKA_ZOOKEEPER_CONNECT": connect,
            "KAFKA_BROKER_ID": str(broker_id),
            "KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:{reserve_port()}",
            "KAFKA_NODE_LISTENER": f"127.0.0.1:{reserve_port()}",
        }

    def start_both(connect: str) -> None:
        first = Image(tmp_path / "first")
        second = Image(tmp_path / "second")
        founding = broker(connect, 0)
        with first.serving(ENTRY_POINT, variables=founding) as log:
            assert "does not respond" not in log
            (line,) = second.run(ENTRY_POINT, variables=broker(connect, 0)).stderr.splitlines()
            assert "broker 0 runs already" in line
            joining = broker(connect, 1)
            with second.serving(ENTRY_POINT, variables=joining):
                address = joining["KAFKA_LISTENERS"].removeprefix("PLAINTEXT://")
                assert second.run("cub", "kafka-ready", "-b", address, "2", "60").returncode == 0
        with first.serving(ENTRY_POINT, variables=founding) as log:
            assert "does not respond" not in log

    async with zookeeper(await jars_of(2), tmp_path) as connect:
        await asyncio.to_thread(start_both, connect)
