"""ShareFetch and ShareAcknowledge over a socket, on one node. The tests share the node, but no group."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest

from coordinator.share.acknowledgements import ACCEPT, REJECT, RELEASE, RENEW
from coordinator.share.partition import WORKER_LOST
from kafkawire.apis import ApiKey
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode
from kafkawire.records import build_batch
from kafkawire.task_errors import ERROR_HEADER, TRACEBACK_HEADER
from kraft.admin.operations.groups.listing import describe_group
from kraft.admin.operations.target import Target
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster
from tests.node.protocol.conftest import Wire
from tests.node.shares.share_members import (
    BROKER,
    TOPIC,
    Member,
    Queue,
    batch_of,
    configure,
    create_topic,
    ranges_of,
)
from tests.security.access.guarded import events_in
from tests.waiting import PATIENCE, eventually

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("share requests")]

FETCH = ApiKey.SHARE_FETCH
ACKNOWLEDGE = ApiKey.SHARE_ACKNOWLEDGE
MAX_SESSIONS = 60
LONG = 120_000
"""A wait that no test sits out."""
SETTINGS = {
    "group.share.min.record.lock.duration.ms": "1000",
    "group.share.record.lock.duration.ms": "60000",
    "group.share.max.share.sessions": str(MAX_SESSIONS),
    "share.coordinator.state.topic.num.partitions": "2",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "1",
    "log.retention.check.interval.ms": "100",
}
ENABLED = {"errors_deadletterqueue_group_enable": "true"}
Connect = Callable[[], Wire]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[tuple[str, int], Path]]:
    with asyncio.Runner() as runner:
        cluster = forked_cluster(plan_cluster(1, 1, tmp_path_factory.mktemp("shares")), SETTINGS)
        (process,) = cluster.processes.values()
        try:
            address = runner.run(cluster.start(60))[1].kafka
            assert address is not None
            yield address, process.log_path
            assert runner.run(process.terminate()) == 0
            assert "Traceback" not in process.log_path.read_text()
        finally:
            process.kill_now()


@pytest.fixture
def connect(node: tuple[tuple[str, int], Path]) -> Iterator[Connect]:
    with contextlib.ExitStack() as stack:
        yield lambda: stack.enter_context(contextlib.closing(Wire(node[0])))


@pytest.fixture
def queue(connect: Connect) -> Queue:
    return Queue(connect()).start_at(0)


def waiting(member: Member, **fields: Any) -> int:
    """Begin a long fetch. The broker has it when a later connection's request is answered."""
    number = member.send(FETCH, max_wait_ms=LONG, **fields)
    member.queue.stored()
    return number


def dead_letters_in(admin: Wire, topic: str, count: int) -> list[Any]:
    def read() -> list[Any] | None:
        found = admin.read(topic, max_wait_ms=100)
        return found if len(found) >= count else None

    return eventually(read)


def set_quota(admin: Wire, key: str, **change: Any) -> None:
    entity = [{"entity_type": "client-id", "entity_name": "test"}]
    entries = [{"entity": entity, "ops": [{"key": key, **change}]}]
    assert admin.call(ApiKey.ALTER_CLIENT_QUOTAS, 1, entries=entries).entries[0].error_code == 0
    count = 0 if "remove" in change else 1
    eventually(lambda: len(admin.call(ApiKey.DESCRIBE_CLIENT_QUOTAS, 1).entries or []) == count)


def set_share_version(admin: Wire, level: int) -> None:
    updates = [
        {"feature": "share.version", "max_version_level": level, "upgrade_type": 1 if level == 2 else 2}
    ]
    assert admin.call(ApiKey.UPDATE_FEATURES, 1, feature_updates=updates).error_code == 0


def test_records_are_accepted_released_and_rejected(connect: Connect, queue: Queue) -> None:
    queue.send(b"a", b"b", b"c", b"d")
    first = Member(connect(), queue)
    second = Member(connect(), queue)
    assert first.acquire() == [(0, 3, 1)]
    assert second.fetch(max_wait_ms=0) is None
    assert second.acknowledge((0, 0, ACCEPT)) is ErrorCode.INVALID_RECORD_STATE
    assert first.acknowledge((0, 9, ACCEPT)) is ErrorCode.INVALID_REQUEST
    assert first.acknowledge((0, 0, RENEW)) is ErrorCode.INVALID_REQUEST
    assert first.acknowledge((0, 0, RENEW), is_renew_ack=True) is ErrorCode.NONE
    assert first.acknowledge((0, 0, ACCEPT), (1, 1, RELEASE), (2, 2, REJECT)) is ErrorCode.NONE
    assert queue.stored() == (1, 2)
    assert second.acquire() == [(1, 1, 2)]
    result = second.fetch((1, 1, ACCEPT), max_wait_ms=0)
    assert (result.acknowledge_error_code, result.records, queue.stored()) == (0, b"", (3, 1))
    assert first.acknowledge(share_session_epoch=-1) is ErrorCode.NONE
    assert second.acquire() == [(3, 3, 2)]
    assert first.acknowledge() is ErrorCode.SHARE_SESSION_NOT_FOUND


@pytest.mark.parametrize(
    ("key", "fields", "code"),
    [
        (FETCH, {"group_id": None}, ErrorCode.INVALID_REQUEST),
        (FETCH, {"member_id": "m" * 37}, ErrorCode.INVALID_REQUEST),
        (FETCH, {"is_renew_ack": True}, ErrorCode.INVALID_REQUEST),
        (FETCH, {}, ErrorCode.INVALID_REQUEST),
        (FETCH, {"share_session_epoch": 1}, ErrorCode.SHARE_SESSION_NOT_FOUND),
        (ACKNOWLEDGE, {}, ErrorCode.INVALID_SHARE_SESSION_EPOCH),
    ],
)
def test_a_bad_request_is_refused_whole(connect: Connect, key: ApiKey, fields: Any, code: ErrorCode) -> None:
    assert Member(connect(), Queue(connect())).call(key, (0, 0, ACCEPT), **fields).error_code == code


@pytest.mark.parametrize("max_records", [0, 500])
def test_only_the_first_response_of_a_session_names_a_quiet_partition(
    connect: Connect, queue: Queue, max_records: int
) -> None:
    member = Member(connect(), queue)
    first, second = (member.call(FETCH, max_wait_ms=0, max_records=max_records) for _ in range(2))
    named = [
        (each.partition_index, each.error_code) for topic in first.responses for each in topic.partitions
    ]
    assert named == ([(0, 0)] if max_records else [])  # as in Kafka
    assert second.responses == []


@pytest.mark.parametrize("codec", [Compression.NONE, Compression.ZSTD])
@pytest.mark.parametrize("size", [50, 1000])
def test_each_worker_gets_only_its_own_record_of_a_large_batch(
    connect: Connect, queue: Queue, codec: Compression, size: int
) -> None:
    values = [UUID(int=number * 7**40 % 2**128).bytes.ljust(size) for number in range(200)]
    queue.send(*values, compression=codec)
    members = [Member(connect(), queue) for _ in range(3)]
    for offset, member in enumerate(members):
        assert member.acquire(max_records=1) == [(offset, offset, 1)]
        assert [each.value for each in member.records] == [values[offset]]
    assert members[0].acknowledge((0, 0, RELEASE)) is ErrorCode.NONE
    assert members[0].acquire(max_records=2) == [(0, 0, 2), (3, 3, 1)]
    assert [each.value for each in members[0].records] == [values[0], values[3]]
    assert members[1].acquire(max_records=1, share_acquire_mode=0) == [(4, 199, 1)]


def test_18936_large_batches_pass_max_bytes_one_at_a_time(connect: Connect, queue: Queue) -> None:
    values = [bytes([number]) * 100_000 for number in range(3)]
    for value in values:
        queue.send(value)
    member = Member(connect(), queue)
    assert member.acquire(max_bytes=1) == [(0, 0, 1)]
    assert member.acquire() == [(1, 2, 1)]
    assert [each.value for each in member.records] == values[1:]


def test_a_long_list_of_acknowledgements_is_applied(connect: Connect, queue: Queue) -> None:
    queue.send(*[b""] * 1000)
    member = Member(connect(), queue)
    member.acquire(max_records=1000)
    assert member.fetch(*[(at, at, ACCEPT) for at in range(1000)], max_wait_ms=1).acknowledge_error_code == 0
    assert queue.stored() == (1000, 0)


def test_each_record_wakes_the_fetch_that_has_waited_longest(connect: Connect, queue: Queue) -> None:
    members = [Member(connect(), queue) for _ in range(3)]
    for member in members:
        member.fetch(max_wait_ms=0)
    numbers = [waiting(member) for member in members]
    for offset, (member, number) in enumerate(zip(members, numbers, strict=True)):
        queue.send(b"task")
        assert ranges_of(member.fetched(number)) == [(offset, offset, 1)]


def test_a_fetch_waits_for_min_bytes(connect: Connect, queue: Queue) -> None:
    member = Member(connect(), queue)
    number = waiting(member, min_bytes=1000)
    queue.send(b"small")
    queue.send(bytes(1000))
    assert ranges_of(member.fetched(number)) == [(0, 1, 1)]


def test_every_watch_learns_of_a_record_that_nobody_takes(connect: Connect, queue: Queue) -> None:
    members = [Member(connect(), queue) for _ in range(3)]
    numbers = [waiting(member, max_records=0) for member in members]
    queue.send(b"task")
    assert [member.fetched(number) for member, number in zip(members, numbers, strict=True)] == [None] * 3
    assert members[0].acquire() == [(0, 0, 1)]


def test_an_acknowledgement_ends_the_wait_and_a_second_fetch_does_not(connect: Connect, queue: Queue) -> None:
    member = Member(connect(), queue)
    first = waiting(member)
    second = waiting(member)
    queue.send(b"task")
    assert ranges_of(member.fetched(first)) == [(0, 0, 1)]
    third = member.send(ACKNOWLEDGE, [(0, 0, ACCEPT)])
    assert member.fetched(second) is None
    assert member.wire.response(ACKNOWLEDGE, 2, third).responses[0].partitions[0].error_code == 0


def test_a_lost_connection_and_an_ended_lock_release_after_the_back_off(connect: Connect) -> None:
    queue = Queue(connect(), share_record_lock_duration_ms="1000", share_redelivery_backoff_ms="50").start_at(
        0
    )
    queue.send(b"task")
    first, second, third = (Member(connect(), queue) for _ in range(3))
    assert first.acquire() == [(0, 0, 1)]
    first.wire.close()
    assert second.acquire() == [(0, 0, 2)]
    assert third.acquire() == [(0, 0, 3)]
    assert second.acknowledge((0, 0, ACCEPT)) is ErrorCode.INVALID_RECORD_STATE


def test_read_committed_gets_no_aborted_record_and_no_marker(connect: Connect) -> None:
    queue = Queue(admin := connect(), share_isolation_level="read_committed").start_at(0)
    name = {"transactional_id": queue.group}

    def call(key: ApiKey, version: int, **fields: Any) -> Any:
        admin.call(ApiKey.FIND_COORDINATOR, 4, key_type=1, coordinator_keys=[queue.group])
        response = admin.call(key, version, **fields)
        return None if response.error_code else response

    producer = eventually(lambda: call(ApiKey.INIT_PRODUCER_ID, 4, **name, transaction_timeout_ms=LONG))
    ids = {"producer_id": producer.producer_id, "producer_epoch": producer.producer_epoch}
    added = {f"v3_and_below_{key}": value for key, value in (name | ids).items()}
    added["v3_and_below_topics"] = [{"name": queue.topic, "partitions": [0]}]

    def is_added() -> bool:
        (topic,) = admin.call(ApiKey.ADD_PARTITIONS_TO_TXN, 3, **added).results_by_topic_v3_and_below
        return not topic.results_by_partition[0].partition_error_code

    member = Member(connect(), queue)
    for sequence, commits in enumerate((False, True)):
        eventually(is_added)
        batch = batch_of(b"task", base_sequence=sequence, transactional=True, **ids)
        topics = [{"name": queue.topic, "partition_data": [{"records": batch}]}]
        admin.call(ApiKey.PRODUCE, 9, **name, acks=-1, timeout_ms=30_000, topic_data=topics)
        assert member.fetch(max_wait_ms=20) is None
        assert call(ApiKey.END_TXN, 3, **name, **ids, committed=commits)
    assert member.acquire() == [(2, 2, 1)]
    member.fetch((2, 2, ACCEPT), max_wait_ms=0)
    eventually(lambda: queue.stored() == (4, 0))


@pytest.mark.parametrize(("reset", "start"), [("earliest", 0), ("by_duration:PT1H", 1), ("latest", 2)])
def test_the_start_offset_is_stored_at_the_first_fetch(connect: Connect, reset: str, start: int) -> None:
    queue = Queue(connect(), share_auto_offset_reset=reset).start_at(-1)
    two_hours_ago = (int(time.time()) - 7200) * 1000
    assert queue.admin.produce(queue.topic, build_batch([(two_hours_ago, None, b"old")])).error_code == 0
    queue.send(b"recent")
    Member(connect(), queue).fetch(max_records=0)
    eventually(lambda: queue.stored() == (start, 2 - start))


def test_a_reset_reaches_a_leader_that_still_has_a_session(connect: Connect, queue: Queue) -> None:
    queue.send(b"a", b"b")
    member = Member(connect(), queue)
    member.acquire()
    assert member.acknowledge((0, 1, ACCEPT)) is ErrorCode.NONE
    queue.start_at(1)
    assert Member(connect(), queue).acquire() == [(1, 1, 1)]


def test_deleted_records_are_passed_without_an_error(connect: Connect, queue: Queue) -> None:
    queue.send(b"a", b"b", b"c")
    topics = [{"name": queue.topic, "partitions": [{"offset": 2}]}]
    queue.admin.call(ApiKey.DELETE_RECORDS, 2, topics=topics, timeout_ms=30_000)
    assert Member(connect(), queue).acquire() == [(2, 2, 1)]


def test_20533_a_deleted_topic_ends_a_waiting_fetch(connect: Connect, queue: Queue) -> None:
    member = Member(connect(), queue)
    number = waiting(member)
    queue.admin.call(ApiKey.DELETE_TOPICS, 6, topics=[{"name": queue.topic}], timeout_ms=30_000)
    assert member.fetched(number).error_code == ErrorCode.UNKNOWN_TOPIC_ID
    assert member.acknowledge((0, 0, ACCEPT)) is ErrorCode.UNKNOWN_TOPIC_ID


def test_a_group_without_state_gets_an_error_that_clients_retry(connect: Connect, queue: Queue) -> None:
    member = Member(connect(), Queue(connect()))
    assert eventually(member.fetch).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    member.queue.start_at(0).send(b"task")
    assert member.acquire() == [(0, 0, 1)]


def test_sessions_beyond_the_limit_are_refused_until_a_connection_closes(
    connect: Connect, queue: Queue
) -> None:
    wire = connect()
    late = Member(connect(), queue)
    codes = [Member(wire, queue).call(FETCH, max_wait_ms=0).error_code for _ in range(MAX_SESSIONS + 20)]
    assert set(codes) == {0, ErrorCode.SHARE_SESSION_LIMIT_REACHED}
    assert codes.count(0) <= MAX_SESSIONS
    wire.close()
    eventually(lambda: late.call(FETCH, share_session_epoch=0, max_wait_ms=10).error_code == 0)


def test_a_dead_letter_waits_for_its_topic_and_outlasts_retention(
    connect: Connect, node: tuple[Any, Path]
) -> None:
    keys = {
        "errors_deadletterqueue_topic_name": "dlq.late",
        "errors_deadletterqueue_copy_record_enable": "true",
    }
    queue = Queue(admin := connect(), **keys).start_at(0)
    queue.send(b"bad", b"good", headers=[("trace", b"7"), ("__dlq.errors.topic", b"earlier")])
    member = Member(connect(), queue)
    member.acquire()
    assert member.acknowledge((0, 0, REJECT), (1, 1, ACCEPT)) is ErrorCode.NONE

    def warnings() -> list[dict[str, str]]:
        queue.stored()
        return [each for each in events_in(node[1], "share.dead_letters.waiting") if each["to"] == "dlq.late"]

    assert "create dlq.late" in eventually(warnings)[0]["reason"]
    configure(admin, queue.topic, TOPIC, retention_ms="1")
    witness = Queue(admin)
    witness.send(b"old")
    configure(admin, witness.topic, TOPIC, retention_ms="1")
    eventually(lambda: admin.fetch_one(witness.topic, 1, max_wait_ms=20).log_start_offset == 1)
    assert (queue.stored()[0], len(warnings())) == (0, 1)
    create_topic(admin, "dlq.late", **ENABLED)
    (dead_letter,) = dead_letters_in(admin, "dlq.late", 1)
    assert (dead_letter.key, dead_letter.value) == (b"key", b"bad")
    assert dead_letter.headers == [
        ("trace", b"7"),
        ("__dlq.errors.topic", queue.topic.encode()),
        ("__dlq.errors.partition", b"0"),
        ("__dlq.errors.offset", b"0"),
        ("__dlq.errors.group", queue.group.encode()),
        ("__dlq.errors.delivery.count", b"1"),
        ("__dlq.errors.message", b"Offset rejected by client."),
    ]
    eventually(lambda: queue.stored() == (2, 0))


def test_20771_a_dead_letter_that_is_too_large_holds_back_no_other(connect: Connect) -> None:
    keys = {
        "errors_deadletterqueue_topic_name": "dlq.small",
        "errors_deadletterqueue_copy_record_enable": "true",
    }
    queue = Queue(admin := connect(), **keys).start_at(0)
    create_topic(admin, "dlq.small", max_message_bytes="1000", **ENABLED)
    queue.send(bytes(2000), b"small")
    queue.send(bytes(100_000), compression=Compression.ZSTD)
    member = Member(connect(), queue)
    member.acquire()
    assert member.acknowledge((0, 2, REJECT)) is ErrorCode.NONE
    assert [len(each.value) for each in dead_letters_in(admin, "dlq.small", 2)] == [5, 100_000]
    eventually(lambda: queue.stored() == (0, 1))
    configure(admin, "dlq.small", TOPIC, max_message_bytes="10000")
    assert dead_letters_in(admin, "dlq.small", 3)[2].value == bytes(2000)


def test_an_error_is_cut_or_left_out_and_holds_back_no_dead_letter(connect: Connect) -> None:
    keys = {
        "errors_deadletterqueue_topic_name": "dlq.errors",
        "errors_deadletterqueue_copy_record_enable": "true",
    }
    queue = Queue(admin := connect(), **keys).start_at(0)
    create_topic(admin, "dlq.errors", max_message_bytes="6000", **ENABLED)
    queue.send(b"small", bytes(3000), bytes(5200), headers=[(ERROR_HEADER, b"forged")])
    member = Member(connect(), queue)
    member.acquire()
    assert member.reject(0, 2, "\u20ac" * 5000 + "\n" + "x" * 5000 + "end") is ErrorCode.NONE
    found = [dict(each.headers) for each in dead_letters_in(admin, "dlq.errors", 3)]
    error = ("\u20ac" * 333).encode()
    traceback = b"x" * 2997 + b"end"
    assert [(each.get(ERROR_HEADER), each.get(TRACEBACK_HEADER)) for each in found] == [
        (error, traceback),
        (error, None),
        (None, None),
    ]


def test_a_task_that_kills_its_workers_and_a_deleted_record_get_dead_letters(connect: Connect) -> None:
    keys = {"errors_deadletterqueue_topic_name": "dlq.poison", "share_delivery_count_limit": "2"}
    queue = Queue(admin := connect(), **keys).start_at(0)
    create_topic(admin, "dlq.poison", **ENABLED)
    queue.send(b"poison", b"innocent")
    for expected in ((0, 1, 1), (0, 0, 2)):
        member = Member(connect(), queue)
        assert member.acquire() == [expected]
        member.wire.close()
    (dead_letter,) = dead_letters_in(admin, "dlq.poison", 1)
    assert dead_letter.value is None
    assert dead_letter.headers[-2:] == [
        ("__dlq.errors.message", b"Offset delivery count exceeded the threshold."),
        (ERROR_HEADER, WORKER_LOST.encode()),
    ]
    member = Member(connect(), queue)
    assert member.acquire() == [(1, 1, 2)]
    topics = [{"name": queue.topic, "partitions": [{"offset": 2}]}]
    admin.call(ApiKey.DELETE_RECORDS, 2, topics=topics, timeout_ms=30_000)
    assert member.acknowledge((1, 1, REJECT)) is ErrorCode.NONE
    assert dead_letters_in(admin, "dlq.poison", 2)[1].headers[-1] == ("__dlq.errors.record.missing", b"true")


def test_a_throttled_fetch_acquires_nothing_and_its_acknowledgements_count(
    connect: Connect, queue: Queue
) -> None:
    for _ in range(2):
        queue.send(bytes(500_000))
    member = Member(connect(), queue)
    set_quota(queue.admin, "consumer_byte_rate", value=100.0)
    try:
        assert member.acquire() == [(0, 0, 1)]
        response = member.call(FETCH, (0, 0, ACCEPT))
    finally:
        set_quota(queue.admin, "consumer_byte_rate", remove=True)
    assert (response.throttle_time_ms > 0, ranges_of(response.responses[0].partitions[0])) == (True, [])
    assert (queue.stored(), member.acquire()) == ((1, 1), [(1, 1, 1)])


def test_a_request_quota_throttles_share_fetches(connect: Connect, queue: Queue) -> None:
    member = Member(connect(), queue)
    set_quota(queue.admin, "request_percentage", value=0.0001)
    try:
        eventually(lambda: member.call(FETCH, max_wait_ms=0).throttle_time_ms)
    finally:
        set_quota(queue.admin, "request_percentage", remove=True)


def test_a_topic_that_is_made_again_shares_nothing_with_the_old_one(connect: Connect, queue: Queue) -> None:
    queue.send(b"accepted", b"held")
    member = Member(connect(), queue)
    member.acquire()
    assert member.acknowledge((0, 0, ACCEPT)) is ErrorCode.NONE
    number = waiting(member)
    queue.admin.call(ApiKey.DELETE_TOPICS, 6, topics=[{"name": queue.topic}], timeout_ms=30_000)
    create_topic(queue.admin, queue.topic)
    assert member.fetched(number).error_code == ErrorCode.UNKNOWN_TOPIC_ID
    assert member.acknowledge((1, 1, ACCEPT)) is ErrorCode.UNKNOWN_TOPIC_ID
    queue.topic_id = UUID(bytes=queue.admin.topic_id(queue.topic))
    assert queue.stored() == (-1, -1)
    queue.start_at(0).send(b"first", b"second")
    assert Member(connect(), queue).acquire() == [(0, 1, 1)]


def with_waiting_dead_letter(
    connect: Connect, log: Path, topic: str
) -> tuple[Queue, Callable[[str], object]]:
    """A queue whose only record is rejected, and a function that waits for a reason in the node's log."""
    queue = Queue(connect(), errors_deadletterqueue_topic_name=topic).start_at(0)
    queue.send(b"bad")
    member = Member(connect(), queue)
    member.acquire()
    assert member.acknowledge((0, 0, REJECT), share_session_epoch=-1) is ErrorCode.NONE

    def is_logged(reason: str) -> bool:
        assert queue.stored() == (0, 1)
        warnings = events_in(log, "share.dead_letters.waiting")
        return any(each["topic"] == queue.topic and reason in each["reason"] for each in warnings)

    return queue, lambda reason: eventually(lambda: is_logged(reason))


def test_a_dead_letter_waits_through_each_mistake_of_its_topic(
    connect: Connect, node: tuple[Any, Path]
) -> None:
    queue, await_reason = with_waiting_dead_letter(connect, node[1], "misnamed")
    await_reason("the name must start with dlq.")
    create_topic(queue.admin, "dlq.closed")
    configure(queue.admin, queue.group, errors_deadletterqueue_topic_name="dlq.closed")
    await_reason("set errors.deadletterqueue.group.enable=true on dlq.closed")
    queue.admin.call(ApiKey.DELETE_TOPICS, 6, topics=[{"name": "dlq.closed"}], timeout_ms=30_000)
    await_reason("create dlq.closed")
    configure(queue.admin, "", BROKER, errors_deadletterqueue_auto_create_topics_enable="true")
    try:
        eventually(lambda: queue.stored() == (1, 0))
    finally:
        configure(queue.admin, "", BROKER, errors_deadletterqueue_auto_create_topics_enable="false")
    assert dead_letters_in(queue.admin, "dlq.closed", 1)[0].headers[0][1] == queue.topic.encode()


def test_only_the_groups_own_key_drops_a_waiting_dead_letter(
    connect: Connect, node: tuple[Any, Path]
) -> None:
    queue, await_reason = with_waiting_dead_letter(connect, node[1], "dlq.never")
    await_reason("create dlq.never")
    set_share_version(queue.admin, 1)
    try:
        await_reason("share.version 2")
    finally:
        set_share_version(queue.admin, 2)
    configure(queue.admin, queue.group, errors_deadletterqueue_topic_name="")
    eventually(lambda: queue.stored() == (1, 0))


def test_a_description_says_how_to_turn_share_groups_on(node: tuple[Any, Path], queue: Queue) -> None:
    async def gaps() -> tuple[str, ...]:
        async with Target("{}:{}".format(*node[0]), timeout=PATIENCE) as target:
            return (await describe_group(target, queue.group)).gaps

    set_share_version(queue.admin, 0)
    try:
        eventually(lambda: queue.admin.call(ACKNOWLEDGE, 2).error_code == ErrorCode.UNSUPPORTED_VERSION)
        assert "kraft features upgrade share.version" in asyncio.run(gaps())[0]
    finally:
        set_share_version(queue.admin, 2)


def test_a_claim_names_its_record_by_the_epoch_of_its_batch(connect: Connect) -> None:
    """After a log has lost records, a late acceptance must not finish other records at their offsets."""
    queue = Queue(connect()).start_at(0)
    queue.send(b"task")
    member = Member(connect(), queue)
    assert member.acquire() == [(0, 0, 1)]
    assert member.call(FETCH, max_records=0, max_wait_ms=0).claim_grace_ms == 0, "not kraft's own client"

    def acknowledge(kind: int, **tags: int) -> ErrorCode:
        batches = [{"acknowledge_types": [kind], **tags}]
        partitions = [{"acknowledgement_batches": batches}]
        return member.acknowledge(topics=[{"topic_id": queue.topic_id, "partitions": partitions}])

    assert acknowledge(RELEASE, is_given_back=True) is ErrorCode.NONE
    assert acknowledge(ACCEPT) is ErrorCode.INVALID_RECORD_STATE
    assert acknowledge(ACCEPT, delivery_count=1, batch_epoch=1) is ErrorCode.INVALID_RECORD_STATE
    assert acknowledge(ACCEPT, delivery_count=1, batch_epoch=0) is ErrorCode.NONE
    assert queue.stored() == (1, 0)
