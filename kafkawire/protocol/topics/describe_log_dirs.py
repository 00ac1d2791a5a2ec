"""The messages of DescribeLogDirs (key 35)."""

from typing import Annotated

from kafkawire.codec.declarations import Int16, Int32, Int64, Message, Since


class DescribeLogDirsRequest(Message):
    """Asks for the contents of a broker's log directories."""

    class DescribableLogDirTopic(Message):
        topic: str = ""
        partitions: list[Int32] = []

    topics: list[DescribableLogDirTopic] | None = []


class DescribeLogDirsResponse(Message):
    """The replicas and free space of each directory."""

    class DescribeLogDirsResult(Message):
        class DescribeLogDirsTopic(Message):
            class DescribeLogDirsPartition(Message):
                partition_index: Int32 = 0
                partition_size: Int64 = 0
                offset_lag: Int64 = 0
                is_future_key: bool = False

            name: str = ""
            partitions: list[DescribeLogDirsPartition] = []

        error_code: Int16 = 0
        log_dir: str = ""
        topics: list[DescribeLogDirsTopic] = []
        total_bytes: Annotated[Int64, Since(4)] = -1
        usable_bytes: Annotated[Int64, Since(4)] = -1
        is_cordoned: Annotated[bool, Since(5)] = False

    throttle_time_ms: Int32 = 0
    error_code: Annotated[Int16, Since(3)] = 0
    results: list[DescribeLogDirsResult] = []
