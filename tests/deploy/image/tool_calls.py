"""Calls of Kafka's tools, in order, each with the output and the exit status of Apache Kafka 4.4.

`test_tools.py` runs the calls with the image's tools on kraft-node. `test_with_apache.py` runs them with the
real tools on Apache Kafka, so the expectations cannot drift from the original.

`recorded_calls.json` has further calls, whose lines Kafka prints in the order of its hash tables. To add a
call, give it an empty output, and copy the real output from the failure of `test_with_apache.py`.
"""

import json
import re
from pathlib import Path
from typing import NamedTuple


class Call(NamedTuple):
    line: str
    output: str = ""
    status: int = 0
    stdin: str = ""
    is_ordered: bool = True


COLLISION = (
    "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could "
    "collide. To avoid issues it is best to use either, but not both.\n"
)
FAILED = "Error while executing topic command : "
PARTITION = "\tTopic: a.b\tPartition: {}\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n"
FIELDS = " ".join(
    f"--formatter-property print.{each}=true"
    for each in ("timestamp", "partition", "offset", "headers", "key")
)

CALLS = (
    Call("kafka-topics --list", "\n"),
    Call(
        "kafka-topics --create --topic a.b --partitions 2 --config retention.ms=1000000",
        f"{COLLISION}Created topic a.b.\n",
    ),
    Call("kafka-topics --create --topic c --replication 1", status=1),
    Call("kafka-topics --create -topic c --replication-factor 1", "Created topic c.\n"),
    Call("kafka-topics --create --topic c", f"{FAILED}Topic 'c' already exists.\n", 1),
    Call("kafka-topics --create --topic c --if-not-exists"),
    Call(
        "kafka-topics --describe --topic a.*",
        "Topic: a.b\tTopicId: ID\tPartitionCount: 2\tReplicationFactor: 1\t"
        f"Configs: min.insync.replicas=1,retention.ms=1000000\n{PARTITION.format(0)}{PARTITION.format(1)}",
    ),
    Call("kafka-topics --describe --topic z", f"{FAILED}Topic 'z' does not exist as expected\n", 1),
    Call("kafka-topics --alter --topic c --partitions 2"),
    Call("kafka-topics --alter --topic c --partitions 2", f"{FAILED}Topic already has 2 partition(s).\n", 1),
    Call("kafka-topics --list --topic a.b,c", "a.b\nc\n"),
    Call("kafka-topics --delete --topic c"),
    Call("kafka-topics --delete --topic c --if-exists"),
    Call("kafka-topics --list --create", status=1),
    Call("kafka-console-producer --topic new --reader-property parse.key=true", stdin="k\tv\nj\tw\tx"),
    Call("kafka-console-producer --topic new --reader-property parse.key=true", status=1, stdin="k\n"),
    Call(
        f"kafka-console-consumer --topic new --group g --from-beginning --max-messages 1 {FIELDS}",
        "CreateTime:TIME\tPartition:0\tOffset:0\tNO_HEADERS\tk\tv\n",
    ),
    Call("kafka-console-consumer --topic new --group g --max-messages 1", "w\tx\n"),
    Call("kafka-console-consumer --topic new --timeout-ms 100"),
    Call("kafka-topics --list --exclude-internal", "a.b\nnew\n"),
    Call("kafka-cluster cluster-id", "Cluster ID: ID\n"),
    Call(
        "kafka-metadata-quorum describe --status",
        "ClusterId:              ID\nLeaderId:               1\nLeaderEpoch:            N\n"
        "HighWatermark:          N\nMaxFollowerLag:         0\nMaxFollowerLagTimeMs:   0\n"
        'CurrentVoters:          [{"id": 1, "endpoints": ["CONTROLLER://ADDRESS"]}]\n'
        "CurrentObservers:       []\n",
    ),
    Call(
        "kafka-broker-api-versions",
        "ADDRESS (id: 1 rack: null isFenced: false) -> (\n\tHeartbeat(12): 0 to 4 [usable: 4],\n"
        "\tOffsetDelete(47): 0 [usable: 0],\n)\n",
    ),
)

_RECORDED = json.loads(Path(__file__).with_name("recorded_calls.json").read_text())
ALL_CALLS = (*CALLS, *(Call(**each, is_ordered=False) for each in _RECORDED))
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
"""The calls need a broker with these settings."""

_VARYING = {
    # Without --group, Kafka's consumer leaves a group of a random name, which also widens the tables.
    r"(?m)^console-consumer-\d+ .*\n|, 'console-consumer-\d+'|'console-consumer-\d+', ": "",
    r" +(TYPE|Classic) +": r" \1 ",
    r"PROTOCOL +": "PROTOCOL ",
    r'"logDir":"[^"]*"': '"logDir":"PATH"',
    r"(?m)^(1 +\t)[\w-]{22}\t\d+ *(\t0  \t)\d+ *\t\d+ *": r"\1ID\tN\2TIME\tTIME",
    r"(TopicId: |Cluster ID: |ClusterId: +)[\w-]{22}": r"\1ID",
    r"CreateTime:\d{13}": "CreateTime:TIME",
    r"((?:LeaderEpoch|HighWatermark): +)\d+": r"\1N",
    r"127\.0\.0\.1[: ]\d+": "ADDRESS",
    r"(?m)^\t(?!Heartbeat\(|OffsetDelete\()\w+\(\d+\): .*\n": "",  # the two brokers serve different requests
}


def words_of(call: Call, address: str) -> list[str]:
    """The command line. Only kafka-cluster wants the address after its verb."""
    tool, *rest = call.line.split()
    connection = ["--bootstrap-server", address]
    return [tool, *rest, *connection] if tool == "kafka-cluster" else [tool, *connection, *rest]


def outcome(call: Call, status: int, output: str) -> Call:
    """The call with the results of one run, without that run's ids, times and ports."""
    for pattern, replacement in _VARYING.items():
        output = re.sub(pattern, replacement, output)
    if not call.is_ordered:  # a failure has Java's stack, and the first ACL of a list has a further blank
        output = "" if status else "".join(sorted(each.lstrip(" ") for each in output.splitlines(True)))
    return call._replace(status=status, output=output)
