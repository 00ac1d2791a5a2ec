"""A load from a checkpoint gives the state of a full replay, at a cost independent of the history."""

import asyncio
import random
from typing import Any

import pytest

from coordinator.checkpoints import CHECKPOINT_KEY, Checkpoint, decode_checkpoint, encode_checkpoint
from coordinator.decision import LogRecord, ShardDecision, TransactionOwner
from coordinator.group.commands import CommitOffsets, NewOffset
from coordinator.group.config import GroupConfig
from coordinator.group.formats import OtherKey, decode_key, encode_offset_key
from coordinator.group.shard import GroupShard
from coordinator.group.topics import KnownTopic, KnownTopics
from coordinator.schemas.formats import Kind, parse_key, record_of
from coordinator.schemas.shard import RegistryShard
from coordinator.transaction import formats as transaction_formats
from coordinator.transaction.commands import InitProducer, TransactionSettings
from coordinator.transaction.shard import TransactionShard
from kafkawire.records import ControlType
from kraft.server.broker.coordination.checkpointing import CheckpointPolicy
from kraft.server.broker.coordination.replaying import Replay
from logstore.config import LogConfig
from tests.coordinator.test_loading_compacted_logs import CONFIG, Coordinator, commit, committed, running
from tests.counted_calls import calls_of

GROUPS = "abcd"


def group_shard(*_: int) -> GroupShard:
    return GroupShard(GroupConfig(), lambda: "id")


def load(coordinator: Coordinator, make_shard: Any = group_shard, *, whole: bool = False) -> Replay[Any]:
    replay = Replay(coordinator.replica.partition, make_shard)
    for step in replay._replay_from(0) if whole else replay.steps():
        assert step is None
    return replay


async def let_checkpoints_finish(coordinator: Coordinator) -> None:
    async with asyncio.timeout(30):
        while coordinator.runtime._checkpointing:  # noqa: ASYNC110 - the runtime has no such event
            await asyncio.sleep(0)


async def write(coordinator: Coordinator, *records: LogRecord) -> None:
    await coordinator.submit(lambda *_: ShardDecision(records, None))


async def commit_offsets(groups: Coordinator, number: int) -> None:
    offsets = tuple(NewOffset("t", index, number, 0, "") for index in range(1 + number % 5))
    await groups.submit(lambda shard, *now: shard.commit(CommitOffsets("a", offsets), *now))


async def commit_in_transaction(groups: Coordinator, number: int) -> None:
    if number == 0:
        await commit(groups, "open for ever", 1, TransactionOwner(1, 0))
    await commit(groups, "a", number, TransactionOwner(2, 0))
    await groups.end_transaction(ControlType(number % 2), TransactionOwner(2, 0))


async def use_short_lived_group(groups: Coordinator, number: int) -> None:
    await commit(groups, f"g{number}", 1)
    await groups.submit(lambda shard, *now: shard.delete(f"g{number}", *now))


async def init_producer(transactions: Coordinator, _: int) -> None:
    command = InitProducer("pay", 60_000, None, 100)
    await transactions.submit(lambda shard, _, now_ms: shard.init_producer(command, now_ms))


async def count_schema(registry: Coordinator, number: int) -> None:
    await write(registry, record_of(Kind.COUNTER, ".", number))


@pytest.mark.parametrize(
    ("make_shard", "act"),
    [
        (group_shard, commit_offsets),
        (group_shard, commit_in_transaction),
        (group_shard, use_short_lived_group),
        (lambda *_: TransactionShard(TransactionSettings(), 1), init_producer),
        (lambda *_: RegistryShard(), count_schema),
    ],
)
async def test_the_work_of_a_load_does_not_grow_with_the_history(
    make_replica: Any, clock: Any, make_shard: Any, act: Any
) -> None:
    replica = make_replica("internal", config=LogConfig(index_interval_bytes=100))
    coordinator = Coordinator(replica, clock, make_shard, CheckpointPolicy(20))
    costs = []
    with running(coordinator):
        await coordinator.lead()
        for number in range(800):
            await act(coordinator, number)
            await let_checkpoints_finish(coordinator)
            if number in range(80, 100) or number >= 780:
                costs.append(calls_of(lambda: load(coordinator, make_shard)))
    assert max(costs[20:]) < 1.3 * max(costs[:20])
    assert load(coordinator, make_shard).live.written < 30


def offsets_of(shard: GroupShard) -> object:
    pending = {producer: values for producer, values in shard.offsets._open.items() if values}
    return [dict(shard.offsets.of(group)) for group in GROUPS], pending


@pytest.mark.parametrize("seed", range(8))
async def test_a_checkpoint_gives_the_state_of_a_full_replay(
    make_replica: Any, clock: Any, seed: int
) -> None:
    rng = random.Random(seed)
    groups = Coordinator(make_replica("internal", config=CONFIG), clock, group_shard, CheckpointPolicy(5))
    log = groups.replica.partition.log
    shortened = 0
    with running(groups):
        await groups.lead()
        for number in range(150):
            group = rng.choice(GROUPS)
            producer = TransactionOwner(rng.randrange(3), 0)
            match rng.randrange(12):
                case 0 | 1:
                    await commit(groups, group, number)
                case 2 | 3:
                    await commit_offsets(groups, number)
                case 4 | 5 | 6:
                    await commit(groups, group, number, producer)
                case 7 | 8:
                    await groups.end_transaction(ControlType(rng.randrange(2)), producer)
                case 9:
                    await write(groups, LogRecord(encode_offset_key(group, "t", 0), None))
                case 10:
                    await groups.move()
                case _ if seed % 2:
                    groups.compact()
                case _:
                    groups.replica.lose()
                    log.truncate_to(max(log.end_offset - rng.randrange(8), 0))
                    groups.replica.partition.high_watermark = log.end_offset
                    await groups.move()
            fast = load(groups)
            whole = load(groups, whole=True)
            assert offsets_of(fast.shard) == offsets_of(whole.shard) == offsets_of(groups.runtime.shard(0))
            assert fast.live.offsets() == whole.live.offsets()
            shortened += fast.live.written < whole.live.written
    assert shortened > 50
    assert groups.failures == []


async def test_an_offset_with_its_own_expiry_keeps_its_topic_id(make_replica: Any, clock: Any) -> None:
    topics = KnownTopics()
    topics.put(KnownTopic("t", b"i" * 16, 1))
    shard = GroupShard(GroupConfig(), lambda: "id", topics)
    groups = Coordinator(make_replica("internal"), clock, lambda *_: shard, CheckpointPolicy(1))
    command = CommitOffsets("a", (NewOffset("t", 0, 5, 0, ""),), retention_ms=1000)
    with running(groups):
        await groups.lead()
        await groups.submit(lambda shard, *now: shard.commit(command, *now))
        await let_checkpoints_finish(groups)
    replay = load(groups)
    assert replay.live.checkpointed
    assert replay.shard.offsets.by_topic("a")["t"][0].topic_id == b"i" * 16


async def test_a_checkpoint_waits_for_enough_replicas_and_reads_go_on(make_replica: Any, clock: Any) -> None:
    replica = make_replica("internal", replicas=2, min_isr=2)
    is_allowed = False
    groups = Coordinator(replica, clock, group_shard, CheckpointPolicy(1, lambda: is_allowed))
    with running(groups):
        await groups.lead()
        committing = asyncio.create_task(commit(groups, "a", 7))
        while not committing.done():
            await asyncio.sleep(0)
            replica.follow()
        replica.shrink(0)
        is_allowed = True
        for _ in range(20):
            assert await committed(groups, "a") == 7
            await asyncio.sleep(0)
        assert replica.partition.log.end_offset == 1
        replica.shrink(0, 1)
        await let_checkpoints_finish(groups)
    assert load(groups).live.checkpointed


async def test_an_old_log_gets_a_checkpoint_once_that_is_allowed(make_replica: Any, clock: Any) -> None:
    is_allowed = False
    groups = Coordinator(
        make_replica("internal"), clock, group_shard, CheckpointPolicy(5, lambda: is_allowed)
    )
    with running(groups):
        await groups.lead()
        for number in range(50):
            await commit(groups, "a", number)
        assert groups.replica.partition.log.end_offset == 50
        is_allowed = True
        for _ in range(2):
            await groups.move()
            await let_checkpoints_finish(groups)
        assert groups.replica.partition.log.end_offset == 51
        assert load(groups).live.written == 1
        assert list(groups.runtime.load_seconds) == [0]
        assert groups.runtime.partition_counts() == {"loading": 0, "active": 1, "failed": 0}


@pytest.mark.parametrize(
    "value",
    [b"malformed", *(b"".join(encode_checkpoint(each)) for each in (Checkpoint(2, [1]), Checkpoint(99, [])))],
    ids=["malformed", "a listed record is missing", "it covers later records"],
)
async def test_an_unusable_checkpoint_is_ignored(make_replica: Any, clock: Any, value: bytes) -> None:
    groups = Coordinator(make_replica("internal"), clock, group_shard)
    with running(groups):
        await groups.lead()
        await commit(groups, "a", 7)
        for _ in range(2):
            await write(groups, LogRecord(CHECKPOINT_KEY, value))
        await groups.move()
        assert await committed(groups, "a") == 7


@pytest.mark.parametrize("count", [0, 1, 5000])
def test_a_checkpoint_keeps_its_offsets(count: int) -> None:
    offsets = sorted(random.Random(1).sample(range(2**40), count))
    decoded = decode_checkpoint(b"".join(encode_checkpoint(Checkpoint(2**40, offsets))))
    assert (decoded.end, list(decoded.offsets)) == (2**40, offsets)


def test_other_readers_of_the_internal_topics_skip_checkpoints() -> None:
    assert isinstance(decode_key(CHECKPOINT_KEY), OtherKey)
    assert transaction_formats.decode_key(CHECKPOINT_KEY) is None
    assert parse_key(CHECKPOINT_KEY)[0] is Kind.MODE
