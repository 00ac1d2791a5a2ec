"""The messages of AlterReplicaLogDirs (key 34)."""

from kafkawire.codec.declarations import Int16, Int32, Message


class AlterReplicaLogDirsRequest(Message):
    """Assigns replicas to log directories."""

    class AlterReplicaLogDir(Message):
        class AlterReplicaLogDirTopic(Message):
            name: str = ""
            partitions: list[Int32] = []

        path: str = ""
        topics: list[AlterReplicaLogDirTopic] = []

    dirs: list[AlterReplicaLogDir] = []


class AlterReplicaLogDirsResponse(Message):
    """The error code of each partition."""

    class AlterReplicaLogDirTopicResult(Message):
        class AlterReplicaLogDirPartitionResult(Message):
            partition_index: Int32 = 0
            error_code: Int16 = 0

        topic_name: str = ""
        partitions: list[AlterReplicaLogDirPartitionResult] = []

    throttle_time_ms: Int32 = 0
    results: list[AlterReplicaLogDirTopicResult] = []
