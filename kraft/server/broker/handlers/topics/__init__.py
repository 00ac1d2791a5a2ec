"""Requests about topics, partitions and replicas."""

from collections.abc import Mapping

from kafkawire.apis import ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.topics.alter_partition_reassignments import (
    AlterPartitionReassignmentsHandler,
)
from kraft.server.broker.handlers.topics.alter_replica_log_dirs import AlterReplicaLogDirsHandler
from kraft.server.broker.handlers.topics.create_partitions import CreatePartitionsHandler
from kraft.server.broker.handlers.topics.create_topics import CreateTopicsHandler
from kraft.server.broker.handlers.topics.delete_topics import DeleteTopicsHandler
from kraft.server.broker.handlers.topics.describe_log_dirs import DescribeLogDirsHandler
from kraft.server.broker.handlers.topics.describe_topic_partitions import DescribeTopicPartitionsHandler
from kraft.server.broker.handlers.topics.elect_leaders import ElectLeadersHandler
from kraft.server.broker.handlers.topics.list_partition_reassignments import ListPartitionReassignmentsHandler
from kraft.server.broker.network.dispatch import MessageHandler


def message_handlers(context: BrokerContext) -> Mapping[ApiKey, MessageHandler]:
    """Requests that are decoded as messages."""
    return {
        ApiKey.CREATE_TOPICS: CreateTopicsHandler(context),
        ApiKey.DELETE_TOPICS: DeleteTopicsHandler(context),
        ApiKey.DESCRIBE_LOG_DIRS: DescribeLogDirsHandler(context),
        ApiKey.CREATE_PARTITIONS: CreatePartitionsHandler(context),
        ApiKey.DESCRIBE_TOPIC_PARTITIONS: DescribeTopicPartitionsHandler(context),
        ApiKey.ALTER_REPLICA_LOG_DIRS: AlterReplicaLogDirsHandler(context),
        ApiKey.ELECT_LEADERS: ElectLeadersHandler(context),
        ApiKey.ALTER_PARTITION_REASSIGNMENTS: AlterPartitionReassignmentsHandler(context),
        ApiKey.LIST_PARTITION_REASSIGNMENTS: ListPartitionReassignmentsHandler(context),
    }
