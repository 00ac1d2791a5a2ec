"""DescribeLogDirs (key 35): what lies in this broker's log directories. Versions 1-4."""

from __future__ import annotations

from typing import Any

from kafkawire.apis import ApiKey
from kafkawire.messages import response_class
from kraft.broker.context import BrokerContext
from kraft.broker.network.dispatch import Request
from kraft.broker.network.turns import Steps
from replication.partition import LocalReplica


class DescribeLogDirsHandler:
    """See the module."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context
        self._response = response_class(ApiKey.DESCRIBE_LOG_DIRS)

    def __call__(self, request: Request, message: Any) -> Steps[Any]:
        results = []
        hosted = yield from self._hosted(message.topics)
        for directory in self._context.log_directories.paths:
            total, usable = self._context.log_directories.space(directory)
            results.append(
                self._response.DescribeLogDirsResult(
                    error_code=0,
                    log_dir=directory,
                    topics=(yield from self._topics(directory, hosted)),
                    total_bytes=total,
                    usable_bytes=usable,
                )
            )
        return self._response(throttle_time_ms=0, error_code=0, results=results)

    def _hosted(self, topics: Any) -> Steps[dict[str, list[LocalReplica]]]:
        wanted = None if topics is None else {(t.topic, index) for t in topics for index in t.partitions}
        hosted: dict[str, list[LocalReplica]] = {}
        for partition in tuple(self._context.replicas):
            yield
            if wanted is None or (partition.topic, partition.index) in wanted:
                hosted.setdefault(partition.topic, []).append(partition)
        return hosted

    def _topics(self, directory: str, hosted: dict[str, list[LocalReplica]]) -> Steps[list[Any]]:
        make = self._response.DescribeLogDirsResult.DescribeLogDirsTopic
        topics = []
        for name, all_partitions in sorted(hosted.items()):
            partitions = [
                make.DescribeLogDirsPartition(
                    partition_index=partition.index,
                    partition_size=partition.log.size,
                    offset_lag=max(0, partition.high_watermark - partition.log.end_offset),
                    is_future_key=False,
                )
                for partition in all_partitions
                if partition.log.directory.rpartition("/")[0] == directory
            ]
            yield
            if partitions:
                topics.append(make(name=name, partitions=partitions))
        return topics
