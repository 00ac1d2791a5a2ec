"""AlterReplicaLogDirs (key 34): chooses a replica's log directory. Versions 1-2 (KIP-113).

The response means that the move has begun (see `log_moves`). A replica that the broker does not have yet is
later created in the requested directory, although the result is an error. Below `cluster.version` 5 an
existing replica stays where it is, with OPERATION_NOT_ATTEMPTED.
"""

from kafkawire.errors import ErrorCode
from kafkawire.protocol.topics.alter_replica_log_dirs import (
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.disks.log_names import parent_of
from kraft.server.broker.network.dispatch import Request
from kraft.server.stepping.steps import collect
from logstore.disk.storage import StorageError, StorageFullError
from metadata.controller.topics.topic_names import MAX_NAME_LENGTH

_Partition = AlterReplicaLogDirsResponse.AlterReplicaLogDirTopicResult.AlterReplicaLogDirPartitionResult


class AlterReplicaLogDirsHandler:
    """Handles AlterReplicaLogDirs requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    def __call__(
        self, request: Request, message: AlterReplicaLogDirsRequest
    ) -> Steps[AlterReplicaLogDirsResponse]:
        make = AlterReplicaLogDirsResponse.AlterReplicaLogDirTopicResult
        topics: dict[str, list[_Partition]] = {}
        for directory in message.dirs:
            for topic in directory.topics:
                results = topics.setdefault(topic.name, [])
                for index in topic.partitions:
                    code = self._assign_directory(directory.path, topic.name, index)
                    results.append(_Partition(partition_index=index, error_code=code))
                    yield
                yield
        return AlterReplicaLogDirsResponse(
            results=(
                yield from collect(
                    make(topic_name=name, partitions=results) for name, results in topics.items()
                )
            ),
        )

    def _assign_directory(self, asked: str, topic: str, index: int) -> ErrorCode:
        context = self._context
        states = self._context.log_directories.states
        path = states.named(asked)
        if path is None:
            return ErrorCode.LOG_DIR_NOT_FOUND
        if path in states.offline:
            return ErrorCode.KAFKA_STORAGE_ERROR
        replica = context.replicas.get(topic, index)
        stays = replica is not None and parent_of(replica.log.directory) == path
        if path in states.cordoned and not stays:
            return ErrorCode.INVALID_REPLICA_ASSIGNMENT
        if replica is None:
            return self._remember(path, topic, index)
        if not stays and not states.may_go_offline:
            return ErrorCode.OPERATION_NOT_ATTEMPTED
        if not stays and context.log_directories.reserve.volumes[path].is_full:
            return ErrorCode.KAFKA_STORAGE_ERROR
        try:
            context.log_moves.request(replica, path)
        except StorageFullError:
            return ErrorCode.KAFKA_STORAGE_ERROR
        except StorageError as error:
            context.on_storage_failure(error)
            return ErrorCode.KAFKA_STORAGE_ERROR
        return ErrorCode.NONE

    def _remember(self, path: str, topic: str, index: int) -> ErrorCode:
        """Keep the directory for a replica that this broker does not serve."""
        context = self._context
        partition = context.replicas.topics.partition(topic, index)
        if partition is not None and context.node_id in partition.offline:
            return ErrorCode.KAFKA_STORAGE_ERROR
        if len(topic) > MAX_NAME_LENGTH:
            return ErrorCode.INVALID_TOPIC_EXCEPTION
        context.log_directories.placement.prefer(topic, index, path)
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if partition is None else ErrorCode.REPLICA_NOT_AVAILABLE
