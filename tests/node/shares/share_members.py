"""Members of share groups that send exact requests."""

import itertools
import time
from collections.abc import Iterable
from typing import Any
from uuid import UUID

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.records import DecodedRecord, build_batch, check_crc, headers, records
from tests.node.protocol.conftest import Wire
from tests.waiting import eventually

TOPIC = 2
BROKER = 4
_GROUP = 32
_numbers = itertools.count(1)


def await_share_groups(wire: Wire) -> None:
    """Wait until this broker knows the feature level of its new cluster."""
    eventually(lambda: wire.call(ApiKey.SHARE_ACKNOWLEDGE, 2).error_code == ErrorCode.INVALID_REQUEST)


def batch_of(*values: bytes, headers: Any = (), **options: Any) -> bytes:
    now_ms = time.time_ns() // 1_000_000
    return build_batch([(now_ms, b"key", value, headers) for value in values], **options)


def create_topic(admin: Wire, name: str, brokers: Iterable[int] = (), **configs: str) -> None:
    """Create one partition, on `brokers` if they are given."""
    ids = list(brokers)
    shape: dict[str, Any] = {"num_partitions": 1, "replication_factor": 1}
    if ids:
        shape = {**dict.fromkeys(shape, -1), "assignments": [{"partition_index": 0, "broker_ids": ids}]}
    values = [{"name": key.replace("_", "."), "value": value} for key, value in configs.items()]
    topics = [{"name": name, "configs": values, **shape}]
    assert admin.call(ApiKey.CREATE_TOPICS, 7, topics=topics, timeout_ms=30_000).topics[0].error_code == 0


def configure(admin: Wire, name: str, kind: int = _GROUP, **configs: str) -> None:
    values = [{"name": key.replace("_", "."), "value": value} for key, value in configs.items()]
    resources = [{"resource_type": kind, "resource_name": name, "configs": values}]
    (result,) = admin.alter_configs(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, resources=resources).responses
    assert result.error_code == 0, result


class Queue:
    """A new topic of one partition, and a share group with these keys."""

    def __init__(self, admin: Wire, brokers: Iterable[int] = (), **configs: str) -> None:
        self.admin = admin
        await_share_groups(admin)
        self.topic = f"tasks-{(number := next(_numbers))}"
        self.group = f"workers:{number}"
        if configs:
            configure(admin, self.group, **configs)
        create_topic(admin, self.topic, brokers)
        self.topic_id = UUID(bytes=admin.topic_id(self.topic))

    def start_at(self, offset: int) -> Queue:
        def is_altered() -> bool:
            self.admin.call(ApiKey.FIND_COORDINATOR, 4, coordinator_keys=[self.group])
            topics = [{"topic_name": self.topic, "partitions": [{"start_offset": offset}]}]
            response = self.admin.call(
                ApiKey.ALTER_SHARE_GROUP_OFFSETS, 0, group_id=self.group, topics=topics
            )
            return not (response.error_code or response.responses[0].partitions[0].error_code)

        eventually(is_altered)
        return self

    def send(self, *values: bytes, **options: Any) -> None:
        assert self.admin.produce(self.topic, batch_of(*values, **options), timeout_ms=14_000).error_code == 0

    def stored(self) -> tuple[int, int]:
        """The stored start offset, and the lag."""
        groups = [{"group_id": self.group, "topics": [{"topic_name": self.topic, "partitions": [0]}]}]
        (group,) = self.admin.call(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, 1, groups=groups).groups
        return group.topics[0].partitions[0].start_offset, group.topics[0].partitions[0].lag


class Member:
    """One share session. An acknowledgement is (first offset, last offset, type)."""

    def __init__(self, wire: Wire, queue: Queue) -> None:
        self.wire = wire
        self.queue = queue
        self.id = f"member-{next(_numbers)}"
        self.epoch = 0
        self._opening: int | None = None

    def send(self, key: ApiKey, acknowledgements: Iterable[tuple[int, int, int]] = (), **fields: Any) -> int:
        batches = [
            {"first_offset": first, "last_offset": last, "acknowledge_types": [kind]}
            for first, last, kind in acknowledgements
        ]
        defaults = {
            "group_id": self.queue.group,
            "member_id": self.id,
            "share_session_epoch": self.epoch,
            "topics": [
                {"topic_id": self.queue.topic_id, "partitions": [{"acknowledgement_batches": batches}]}
            ],
        }
        if key is ApiKey.SHARE_FETCH:
            defaults |= {"max_wait_ms": 200, "min_bytes": 1, "max_records": 500, "share_acquire_mode": 1}
        self.epoch += 1
        number = self.wire.request(key, 2, **(defaults | fields))
        if not (defaults | fields)["share_session_epoch"]:
            self._opening = number
        return number

    def call(self, key: ApiKey, *acknowledgements: tuple[int, int, int], **fields: Any) -> Any:
        return self.wire.response(key, 2, self.send(key, acknowledgements, **fields))

    def fetched(self, number: int) -> Any:
        """The partition's result in the next response; None if the partition has no news."""
        response = self.wire.response(ApiKey.SHARE_FETCH, 2, number)
        assert (response.error_code, response.acquisition_lock_timeout_ms > 0) == (0, True)
        result = response.responses[0].partitions[0] if response.responses else None
        is_opening = number == self._opening and result and not (result.error_code or result.acquired_records)
        return None if is_opening else result

    def fetch(self, *acknowledgements: tuple[int, int, int], **fields: Any) -> Any:
        return self.fetched(self.send(ApiKey.SHARE_FETCH, acknowledgements, **fields))

    def acquire(self, **fields: Any) -> list[tuple[int, int, int]]:
        """Fetch until records come. `self.records` has the records that were sent."""

        def with_records() -> Any:
            result = self.fetch(**fields)
            return result if result and result.acquired_records else None

        result = eventually(with_records)
        self.records = records_of(result.records)
        assert {each.offset for each in self.records} >= {
            each.last_offset for each in result.acquired_records
        }
        return ranges_of(result)

    def acknowledge(self, *acknowledgements: tuple[int, int, int], **fields: Any) -> ErrorCode:
        response = self.call(ApiKey.SHARE_ACKNOWLEDGE, *acknowledgements, **fields)
        return ErrorCode(response.error_code or response.responses[0].partitions[0].error_code)

    def reject(self, first: int, last: int, error: str) -> ErrorCode:
        """Reject a range with an error for its dead letters."""
        batch = {"first_offset": first, "last_offset": last, "acknowledge_types": [3], "error": error}
        partitions = [{"partition_index": 0, "acknowledgement_batches": [batch]}]
        return self.acknowledge(topics=[{"topic_id": self.queue.topic_id, "partitions": partitions}])


def ranges_of(result: Any) -> list[tuple[int, int, int]]:
    return [(each.first_offset, each.last_offset, each.delivery_count) for each in result.acquired_records]


def records_of(data: bytes) -> list[DecodedRecord]:
    assert all(check_crc(data, at, header) for at, header in headers(data))
    return [record for at, _ in headers(data) for record in records(data, at)]
