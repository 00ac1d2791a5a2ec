"""A shard holds exactly what its log holds, and the log can always be loaded again."""

import asyncio
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.checkpoints import LiveRecords
from coordinator.decision import LogRecord, ShardDecision
from coordinator.group.commands import CommitOffsets, NewOffset
from coordinator.group.config import GroupConfig
from coordinator.group.shard import GroupShard
from coordinator.transaction.commands import TransactionSettings
from coordinator.transaction.formats import encode_key
from coordinator.transaction.shard import TransactionShard
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import build_batch
from kraft.server.broker.coordination import host
from kraft.server.broker.coordination.runtime import CoordinatorRuntime, RuntimeContext
from logstore.log import Origin
from tests.background import running
from tests.waiting import until

NOT_UTF_8 = (b"\xe4" * 20_000).decode(errors="replace")
"""A client id as the request header reads it: three times as long as on the wire."""


def fail(failure: BaseException) -> None:
    raise failure


async def let_pass(passes: int) -> None:
    for _ in range(passes):
        await asyncio.sleep(0)


@pytest.mark.parametrize("passes", range(12))
async def test_a_load_that_an_election_overtakes_is_dropped(
    make_replica: Any, clock: Any, passes: int
) -> None:
    replicas = [make_replica("states", index=index) for index in range(3)]
    for replica in replicas:
        replica.lead()
        batch = build_batch([(clock.wall_ms(), encode_key("pay"), None)])
        replica.partition.append(batch, -1, clock.monotonic(), clock.wall_ms(), Origin.COORDINATOR)
    context = RuntimeContext(clock, lambda: [each.partition for each in replicas], fail)
    runtime = CoordinatorRuntime(
        "states", lambda _, epoch: TransactionShard(TransactionSettings(), epoch), context
    )
    runtime.reconcile()
    async with running(runtime.run()):
        await let_pass(passes)
        replicas[0].lead()
        runtime.reconcile()
        await let_pass(40)
        assert await runtime.observe(0, lambda shard, *_: shard.coordinator_epoch) == replicas[0].epoch


async def test_a_record_that_cannot_be_replayed_is_not_written(make_replica: Any, clock: Any) -> None:
    replica = make_replica("offsets")
    replica.lead()
    context = RuntimeContext(clock, lambda: [replica.partition], fail)
    runtime = CoordinatorRuntime("offsets", lambda *_: GroupShard(GroupConfig(), str), context)
    runtime.reconcile()
    commit = CommitOffsets("g", (NewOffset("t", 0, 7),))
    async with running(runtime.run()):
        await runtime.submit(0, lambda shard, *now: shard.commit(commit, *now))
        with pytest.raises(KafkaError):
            await runtime.submit(0, lambda *_: ShardDecision((LogRecord(b"\x00", b""),), None))
        await let_pass(20)
        assert replica.partition.log.end_offset == 1
        assert await runtime.observe(0, lambda shard, *_: shard.offsets.has("g"))


OFFSETS = st.builds(
    NewOffset,
    st.sampled_from("ab"),
    st.integers(0, 3),
    st.integers(0, 2**63 - 1),
    st.integers(-1, 9),
    st.sampled_from(["", "ä", "m" * 600, "too long" * 600]),
)


@given(commits=st.lists(st.lists(OFFSETS, max_size=6), max_size=4))
def test_a_commit_has_the_effect_of_its_decoded_records(commits) -> None:
    deciding = GroupShard(GroupConfig(), str)
    loading = GroupShard(GroupConfig(), str)
    decided = LiveRecords()
    loaded = LiveRecords()
    end = 0
    for now_ms, offsets in enumerate(commits):
        decision = deciding.commit(CommitOffsets("g", tuple(offsets)), 0.0, now_ms)
        keys = [each.key for each in decision.records]
        values = [each.value for each in decision.records]
        decision.replay_all(end)
        decided.add_values(keys, values, end)
        for key, value in zip(keys, values, strict=True):
            loading.replay(record := LogRecord(key, value, now_ms, end))
            loaded.add(record)
            end += 1
    assert dict(deciding.offsets.of("g")) == dict(loading.offsets.of("g"))
    assert deciding.offsets.latest == loading.offsets.latest
    assert deciding.classic.groups.keys() == loading.classic.groups.keys()
    assert (decided.offsets(), decided.written) == (loaded.offsets(), loaded.written)


@pytest.mark.parametrize("delay", [0.001, 3600])
async def test_records_without_a_reply_leave_with_the_next_reply_or_after_a_delay(
    make_replica: Any, clock: Any, monkeypatch: pytest.MonkeyPatch, delay: float
) -> None:
    monkeypatch.setattr(host, "UNAWAITED_DELAY", delay)
    replica = make_replica("offsets")
    replica.lead()
    context = RuntimeContext(clock, lambda: [replica.partition], fail)
    runtime = CoordinatorRuntime("offsets", lambda *_: GroupShard(GroupConfig(), str), context)
    runtime.reconcile()
    commit = CommitOffsets("g", (NewOffset("t", 0, 7),))
    log = replica.partition.log
    runtime.decide(0, lambda shard, *now: shard.commit(commit, *now), None)
    if delay > 1:
        await let_pass(20)
        assert (log.end_offset, runtime.settled(0)) == (0, None)
        assert await runtime.observe(0, lambda shard, *_: shard.offsets.has("g"))
        assert log.end_offset == 1
    await until(lambda: log.end_offset, lambda end: end == 1)
    runtime.close()


def test_a_consumer_with_an_overlong_client_id_is_stored(groups: Any) -> None:
    assert groups.come("a", client_id=NOT_UTF_8).epoch == 2
    groups.reload()
    assert groups.beat("a", 2, client_id=NOT_UTF_8).epoch == 2


def test_a_classic_member_with_an_overlong_client_id_is_stored(groups: Any) -> None:
    member_id, generation = groups.settle(client_id=NOT_UTF_8)
    groups.reload()
    assert groups.heartbeat(member_id, generation) is ErrorCode.NONE
