"""`kafka-topics`: --list, --describe, --create, --alter and --delete."""

import argparse
from collections.abc import Container, Iterable, Mapping, Sequence
from typing import Final

from cli.image.tools.frame import PATIENCE, ToolParser, is_given, properties, run_connected, topic_pattern
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.topics.describe_topic_partitions import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
)
from kraft.admin.operations.configs.reading import ConfigScope, describe_configs
from kraft.admin.operations.errors import FailureKind, OperationError, check, invalid
from kraft.admin.operations.requests import ask_any
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import apply_topic_change, create_topic, plan_topic_change
from kraft.admin.operations.topics.lookup import fetch_topics, topic_id_of
from kraft.admin.operations.topics.removal import apply_topic_deletion, plan_topic_deletions
from kraft.admin.operations.units import parse_config_value
from kraft.client.cluster import CachedTopic
from kraft.process.complaints import FAILURE

_Topic = DescribeTopicPartitionsResponse.DescribeTopicPartitionsResponseTopic
_Partition = _Topic.DescribeTopicPartitionsResponsePartition
_ACTIONS: Final = ("list", "describe", "create", "alter", "delete")
_FILTERS: Final = (
    "under-replicated-partitions",
    "unavailable-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
)
_ONLY_WITH: Final = {
    "partitions": ("create", "alter"),
    "replication-factor": ("create",),
    "replica-assignment": ("create",),
    "config": ("create",),
    "if-not-exists": ("create",),
    "if-exists": ("alter", "delete", "describe"),
    **dict.fromkeys((*_FILTERS, "topics-with-overrides", "topic-id"), ("describe",)),
}
_COLLISION: Final = (
    "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could "
    "collide. To avoid issues it is best to use either, but not both."
)


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    options = _read_options(arguments)

    async def work(target: Target) -> int:
        try:
            await _act(target, options)
        except OperationError as error:
            print(f"Error while executing topic command : {error.reason}")
            return FAILURE
        return 0

    return run_connected(options, work)


def _read_options(arguments: list[str]) -> argparse.Namespace:
    parser = ToolParser("kafka-topics", "kraft topics")
    parser.add_connection()
    parser.add_argument("--zookeeper", metavar="HOST:PORT", help="finds the brokers that meet there")
    parser.add_switches(*_ACTIONS, *_FILTERS, "topics-with-overrides")
    parser.add_switches("if-exists", "if-not-exists", "exclude-internal")
    parser.add_argument("--topic", help="a name for --create, and otherwise a regular expression")
    parser.add_argument("--topic-id")
    parser.add_argument("--partitions", type=int)
    parser.add_argument("--replication-factor", type=int)
    parser.add_argument("--replica-assignment", type=replica_lists, metavar="ID:ID,ID:ID")
    parser.add_argument("--partition-size-limit-per-response", type=int, default=2000)
    parser.add_argument("--config", action="append", metavar="KEY=VALUE")
    options = parser.read(arguments)
    options.action = parser.one_of(options, _ACTIONS)
    parser.refuse_beside(
        options, options.action, (k for k, v in _ONLY_WITH.items() if options.action not in v)
    )
    parser.refuse_beside(options, "replica-assignment", ("partitions", "replication-factor"))
    parser.refuse_beside(options, "topics-with-overrides", _FILTERS)
    if options.topic is None and options.action not in {"list", "describe"}:
        parser.error('Missing required argument "[topic]"')
    if options.alter and options.partitions is None:
        parser.error('Missing required argument "[partitions]"')
    if options.bootstrap_server is None:
        from cli.image.zookeeper.lookup import bootstrap_servers

        options.bootstrap_server = bootstrap_servers(options.zookeeper, PATIENCE)
        if not options.bootstrap_server:
            parser.error("--zookeeper lists no broker with a PLAINTEXT listener. Use --bootstrap-server")
    return options


def replica_lists(text: str) -> list[list[int]]:
    """The brokers of each partition in `1:2,2:3`. Raises ValueError."""
    return [[int(broker_id) for broker_id in partition.split(":")] for partition in text.split(",")]


async def _act(target: Target, options: argparse.Namespace) -> None:
    if options.create:
        await _create(target, options)
        return
    if options.topic_id:
        topics = [topic for topic in await fetch_topics(target) if topic_id_of(topic) == options.topic_id]
    else:
        topics = _matching(await fetch_topics(target), options.topic)
    topics = [topic for topic in topics if not (topic.internal and options.exclude_internal)]
    if options.list:
        print("\n".join(topic.name for topic in topics))
    elif not topics:
        if (options.topic_id or options.topic is not None) and not options.if_exists:
            named = f"TopicId '{options.topic_id}'" if options.topic_id else f"Topic '{options.topic}'"
            raise OperationError(FailureKind.NOT_FOUND, f"{named} does not exist as expected")
    elif options.describe:
        await _describe(target, topics, options)
    elif options.alter:
        for topic in topics:
            if len(topic.partitions) == options.partitions:
                raise invalid(f"Topic already has {options.partitions} partition(s).")
            change = await plan_topic_change(target, topic.name, partitions=options.partitions)
            await apply_topic_change(target, change)
    else:
        for deletion in await plan_topic_deletions(target, topics, measured=False):
            await apply_topic_deletion(target, deletion)


def _matching(topics: Sequence[CachedTopic], pattern: str | None) -> list[CachedTopic]:
    """The topics whose whole name matches."""
    if pattern is None:
        return list(topics)
    compiled = topic_pattern(pattern)
    return [topic for topic in topics if compiled.fullmatch(topic.name)]


async def _create(target: Target, options: argparse.Namespace) -> None:
    name = options.topic
    if set(name) & set("._"):
        print(_COLLISION)
    configs = {key: value.strip() for key, value in properties(options.config).items()}
    _refuse_extensions(options, configs)
    try:
        creation = await create_topic(
            target,
            name,
            partitions=-1 if options.partitions is None else options.partitions,
            replication_factor=-1 if options.replication_factor is None else options.replication_factor,
            configs=configs,
            replicas=options.replica_assignment or (),
            exist_ok=bool(options.if_not_exists),
        )
    except OperationError as error:
        if error.code is ErrorCode.TOPIC_ALREADY_EXISTS:  # scripts look for these words
            error.reason = f"Topic '{name}' already exists."
        raise
    if creation.created:
        print(f"Created topic {name}.")


def _refuse_extensions(options: argparse.Namespace, configs: Mapping[str, str]) -> None:
    """Raise OperationError for what only `kraft topics` takes: -1 for a default, and values with units."""
    if options.replication_factor is not None and options.replication_factor < 1:
        raise invalid("The replication factor must be between 1 and 32767 inclusive")
    if options.partitions is not None and options.partitions < 1:
        raise invalid("The partitions must be greater than 0")
    for key, value in configs.items():
        if parse_config_value(key, value) != value:
            raise invalid(f"Invalid value {value} for configuration {key}: Not a number")


async def _describe(target: Target, topics: Sequence[CachedTopic], options: argparse.Namespace) -> None:
    names = [topic.name for topic in topics]
    configs = {
        resource.name: resource
        for resource in (await describe_configs(target, ConfigScope.TOPIC, names)).resources
    }
    partitions = await _partitions(target, names, options.partition_size_limit_per_response)
    filters = {option for option in _FILTERS if is_given(options, option)}
    for topic in topics:
        # Kafka 4 always stores a minimum for the cluster, and so lists that key for each topic.
        overrides = {
            config.key: config.value
            for config in configs[topic.name].configs
            if config.source != "default" or config.key == "min.insync.replicas"
        }
        if not filters and (overrides or not options.topics_with_overrides):
            print(_topic_line(topic, overrides, partitions[topic.name]))
        min_isr = int(configs[topic.name].values()["min.insync.replicas"])
        if not options.topics_with_overrides:
            for partition in partitions[topic.name]:
                if not filters or filters & conditions(partition, min_isr, target.cluster.brokers):
                    print(_partition_line(topic, partition))


def conditions(partition: _Partition, min_isr: int, brokers: Container[int]) -> set[str]:
    """The filters of --describe that select a partition."""
    in_sync = len(partition.isr_nodes)
    holds = {
        "under-replicated-partitions": in_sync < len(partition.replica_nodes),
        "unavailable-partitions": partition.leader_id not in brokers,
        "under-min-isr-partitions": partition.leader_id < 0 or in_sync < min_isr,
        "at-min-isr-partitions": in_sync == min_isr,
    }
    return {name for name in holds if holds[name]}


async def _partitions(target: Target, names: Sequence[str], page_size: int) -> dict[str, list[_Partition]]:
    """Only DescribeTopicPartitions has the eligible leader replicas."""
    request = DescribeTopicPartitionsRequest(
        [DescribeTopicPartitionsRequest.TopicRequest(name) for name in names], page_size
    )
    partitions: dict[str, list[_Partition]] = {name: [] for name in names}
    while True:
        page = await ask_any(
            target, ApiKey.DESCRIBE_TOPIC_PARTITIONS, request, DescribeTopicPartitionsResponse
        )
        for topic in page.topics:
            check(topic.error_code, f"cannot describe topic {topic.name}")
            partitions[topic.name or ""] += topic.partitions
        if page.next_cursor is None:
            return partitions
        request.cursor = request.Cursor(page.next_cursor.topic_name, page.next_cursor.partition_index)


def _topic_line(
    topic: CachedTopic, configs: Mapping[str, str | None], partitions: Sequence[_Partition]
) -> str:
    return (
        f"Topic: {topic.name}\tTopicId: {topic_id_of(topic)}\tPartitionCount: {len(partitions)}"
        f"\tReplicationFactor: {len(partitions[0].replica_nodes)}"
        f"\tConfigs: {','.join(f'{key}={value}' for key, value in configs.items())}"
    )


def _partition_line(topic: CachedTopic, partition: _Partition) -> str:
    return (
        f"\tTopic: {topic.name}\tPartition: {partition.partition_index}"
        f"\tLeader: {'none' if partition.leader_id < 0 else partition.leader_id}"
        f"\tReplicas: {_ids(partition.replica_nodes)}\tIsr: {_ids(partition.isr_nodes)}"
        f"\tElr: {_ids(partition.eligible_leader_replicas)}\tLastKnownElr: {_ids(partition.last_known_elr)}"
    )


def _ids(brokers: Iterable[int] | None) -> str:
    return ",".join(map(str, brokers or ()))
