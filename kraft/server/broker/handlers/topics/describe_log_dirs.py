"""DescribeLogDirs (key 35): the replicas in this broker's log directories. Versions 1-5.

A failed directory has KAFKA_STORAGE_ERROR, and no topics. A replica that is being moved appears twice.
"""

from pathlib import Path

from kafkawire.errors import ErrorCode
from kafkawire.protocol.topics.describe_log_dirs import DescribeLogDirsRequest, DescribeLogDirsResponse
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.disks.log_names import parent_of
from kraft.server.broker.network.dispatch import Request
from kraft.server.stepping.steps import collect, in_chunks

_Directory = DescribeLogDirsResponse.DescribeLogDirsResult
_Topic = DescribeLogDirsResponse.DescribeLogDirsResult.DescribeLogDirsTopic
_Partition = DescribeLogDirsResponse.DescribeLogDirsResult.DescribeLogDirsTopic.DescribeLogDirsPartition


def absolute_path(directory: str) -> str:
    """The path by which clients know a log directory."""
    return str(Path(directory).absolute())


class DescribeLogDirsHandler:
    """Handles DescribeLogDirs requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    def __call__(self, request: Request, message: DescribeLogDirsRequest) -> Steps[DescribeLogDirsResponse]:
        directories = self._context.log_directories
        results = []
        hosted = yield from self._hosted(message.topics)
        for path in directories.paths:
            if path in directories.states.offline:
                results.append(
                    _Directory(
                        error_code=ErrorCode.KAFKA_STORAGE_ERROR, log_dir=absolute_path(path), topics=[]
                    )
                )
                continue
            total, usable = directories.space(path)
            topics = yield from collect(
                _Topic(name=name, partitions=hosted[path][name]) for name in sorted(hosted[path])
            )
            results.append(
                _Directory(
                    error_code=0,
                    log_dir=absolute_path(path),
                    topics=topics,
                    total_bytes=total,
                    usable_bytes=usable,
                    is_cordoned=self._is_cordoned(path),
                )
            )
        return DescribeLogDirsResponse(error_code=0, results=results)

    def _is_cordoned(self, path: str) -> bool:
        """A change shows once the controller knows it, so that later placements follow the response."""
        states = self._context.log_directories.states
        broker = self._context.metadata.image.brokers.get(self._context.node_id)
        if broker is None or not states.may_go_offline:
            return path in states.cordoned
        return states.ids.get(path) in broker.cordoned_log_dirs

    def _hosted(
        self, topics: list[DescribeLogDirsRequest.DescribableLogDirTopic] | None
    ) -> Steps[dict[str, dict[str, list[_Partition]]]]:
        """The requested partitions, by log directory and topic."""
        context = self._context
        wanted = set[tuple[str, int]]()
        yield from in_chunks(
            wanted.update, ((t.topic, index) for t in topics or () for index in t.partitions)
        )
        hosted: dict[str, dict[str, list[_Partition]]] = {path: {} for path in context.log_directories.paths}
        for replica in context.replicas:
            yield
            if topics is not None and (replica.topic, replica.index) not in wanted:
                continue
            log = replica.log
            lag = max(0, replica.high_watermark - log.end_offset)
            current = _Partition(partition_index=replica.index, partition_size=log.size, offset_lag=lag)
            hosted[parent_of(log.directory)].setdefault(replica.topic, []).append(current)
            if (future := context.log_moves.future_of(replica)) is not None:
                hosted[future.target].setdefault(replica.topic, []).append(
                    _Partition(
                        partition_index=replica.index,
                        partition_size=future.size,
                        offset_lag=future.offset_lag,
                        is_future_key=True,
                    )
                )
        return hosted
