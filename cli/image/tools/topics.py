"""`kafka-topics`: --list, --describe, --create, --alter and --delete."""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from cli.image.tools.frame import ToolParser, client_settings, connected, properties, run_tool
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
_ONLY_WITH: Final = {
    "partitions": ("create", "alter"),
    "replication_factor": ("create",),
    "config": ("create",),
    "if_not_exists": ("create",),
    "if_exists": ("alter", "delete", "describe"),
}
_COLLISION: Final = (
    "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could "
    "collide. To avoid issues it is best to use either, but not both."
)


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    options = _read_options(arguments)

    async def work() -> int:
        async with connected(client_settings(options)) as target:
            try:
                await _act(target, options)
            except OperationError as error:
                print(f"Error while executing topic command : {error.reason}")
                return FAILURE
        return 0

    return run_tool(work)


def _read_options(arguments: list[str]) -> argparse.Namespace:
    parser = ToolParser("kafka-topics", "kraft topics")
    parser.add_connection()
    for switch in (*_ACTIONS, "if-exists", "if-not-exists", "exclude-internal"):
        parser.add_argument(f"--{switch}", action="store_true", default=None)
    parser.add_argument("--topic", help="a name for --create, and otherwise a regular expression")
    parser.add_argument("--partitions", type=int)
    parser.add_argument("--replication-factor", type=int)
    parser.add_argument("--config", action="append", metavar="KEY=VALUE")
    options = parser.read(arguments)
    actions = [each for each in _ACTIONS if getattr(options, each)]
    if len(actions) != 1:
        parser.error(
            "Command must include exactly one action: --list, --describe, --create, --alter or --delete"
        )
    (options.action,) = actions
    for name, allowed in _ONLY_WITH.items():
        if getattr(options, name) is not None and options.action not in allowed:
            parser.error(f"--{name.replace('_', '-')} cannot be used with --{options.action}")
    if options.topic is None and options.action not in {"list", "describe"}:
        parser.error('Missing required argument "[topic]"')
    if options.alter and options.partitions is None:
        parser.error('Missing required argument "[partitions]"')
    return options


async def _act(target: Target, options: argparse.Namespace) -> None:
    if options.create:
        await _create(target, options)
        return
    topics = matching(await fetch_topics(target), options.topic)
    topics = [each for each in topics if not (each.internal and options.exclude_internal)]
    if options.list:
        print("\n".join(each.name for each in topics))
    elif not topics:
        if options.topic is not None and not options.if_exists:
            raise OperationError(FailureKind.NOT_FOUND, f"Topic '{options.topic}' does not exist as expected")
    elif options.describe:
        await _describe(target, topics)
    elif options.alter:
        for topic in topics:
            if len(topic.partitions) == options.partitions:
                raise invalid(f"Topic already has {options.partitions} partition(s).")
            change = await plan_topic_change(target, topic.name, partitions=options.partitions)
            await apply_topic_change(target, change)
    else:
        for deletion in await plan_topic_deletions(target, topics, measured=False):
            await apply_topic_deletion(target, deletion)


def matching(topics: Sequence[CachedTopic], pattern: str | None) -> list[CachedTopic]:
    """The topics whose whole name matches. As in Kafka, commas separate alternatives."""
    if pattern is None:
        return list(topics)
    try:
        compiled = re.compile(pattern.strip().replace(",", "|").replace(" ", "").strip("\"'"))
    except re.error:
        raise invalid(f"{pattern} is an invalid regex.") from None
    return [each for each in topics if compiled.fullmatch(each.name)]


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


async def _describe(target: Target, topics: Sequence[CachedTopic]) -> None:
    names = [each.name for each in topics]
    configs = {
        resource.name: {each.key: each.value for each in resource.configs if each.source != "default"}
        for resource in (await describe_configs(target, ConfigScope.TOPIC, names)).resources
    }
    partitions = await _partitions(target, names)
    for topic in topics:
        print(*description(topic, configs[topic.name], partitions[topic.name]), sep="\n")


async def _partitions(target: Target, names: Sequence[str]) -> dict[str, list[_Partition]]:
    """Only DescribeTopicPartitions has the eligible leader replicas."""
    request = DescribeTopicPartitionsRequest(
        [DescribeTopicPartitionsRequest.TopicRequest(each) for each in names]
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


def description(
    topic: CachedTopic, configs: Mapping[str, str | None], partitions: Sequence[_Partition]
) -> Iterator[str]:
    """The lines of --describe for one topic."""
    yield (
        f"Topic: {topic.name}\tTopicId: {topic_id_of(topic)}\tPartitionCount: {len(partitions)}"
        f"\tReplicationFactor: {len(partitions[0].replica_nodes)}"
        f"\tConfigs: {','.join(f'{key}={value}' for key, value in configs.items())}"
    )
    for each in partitions:
        yield (
            f"\tTopic: {topic.name}\tPartition: {each.partition_index}"
            f"\tLeader: {'none' if each.leader_id < 0 else each.leader_id}"
            f"\tReplicas: {_ids(each.replica_nodes)}\tIsr: {_ids(each.isr_nodes)}"
            f"\tElr: {_ids(each.eligible_leader_replicas)}\tLastKnownElr: {_ids(each.last_known_elr)}"
        )


def _ids(brokers: Iterable[int] | None) -> str:
    return ",".join(map(str, brokers or ()))
