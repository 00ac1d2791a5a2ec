"""Requests about topics, partitions and replicas."""

from __future__ import annotations

from collections.abc import Mapping

from kafkawire.apis import ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.at_first_use import AtFirstUse
from kraft.server.broker.handlers.topics.alter_partition_reassignments import (
    AlterPartitionReassignmentsHandler,
)
from kraft.server.broker.handlers.topics.create_topics import CreateTopicsHandler
from kraft.server.broker.handlers.topics.describe_log_dirs import DescribeLogDirsHandler
from kraft.server.broker.handlers.topics.list_partition_reassignments import ListPartitionReassignmentsHandler
from kraft.server.broker.network.dispatch import MessageHandler


def message_handlers(context: BrokerContext) -> Mapping[ApiKey, MessageHandler]:
    """Requests that are decoded as messages."""
    return {
        ApiKey.CREATE_TOPICS: CreateTopicsHandler(context),
        ApiKey.DELETE_TOPICS: AtFirstUse("topics.delete_topics:DeleteTopicsHandler", context),
        ApiKey.DESCRIBE_LOG_DIRS: DescribeLogDirsHandler(context),
        ApiKey.CREATE_PARTITIONS: AtFirstUse("topics.create_partitions:CreatePartitionsHandler", context),
        ApiKey.DESCRIBE_TOPIC_PARTITIONS: AtFirstUse(
            "topics.describe_topic_partitions:DescribeTopicPartitionsHandler", context
        ),
        ApiKey.ALTER_REPLICA_LOG_DIRS: AtFirstUse(
            "topics.alter_replica_log_dirs:AlterReplicaLogDirsHandler", context
        ),
        ApiKey.ELECT_LEADERS: AtFirstUse("topics.elect_leaders:ElectLeadersHandler", context),
        ApiKey.ALTER_PARTITION_REASSIGNMENTS: AlterPartitionReassignmentsHandler(context),
        ApiKey.LIST_PARTITION_REASSIGNMENTS: ListPartitionReassignmentsHandler(context),
    }
