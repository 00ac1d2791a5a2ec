"""The share coordinator's core: epochs, merging, Kafka's records, and pruning."""

from uuid import UUID

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from coordinator.decision import FOREVER, LogRecord
from coordinator.share_state import batches
from coordinator.share_state.batches import merge, pack, unpack
from coordinator.share_state.dead_errors import MAX_PACKED_BYTES, pack_errors, unpack_errors
from coordinator.share_state.formats import key_of, name_of, placement_key
from coordinator.share_state.shard import ShareStateConfig, ShareStateShard
from coordinator.share_state.values import ACKNOWLEDGED, ARCHIVED, ARCHIVING, AVAILABLE, UNSET, ShareKey
from kafkawire.errors import ErrorCode, KafkaError
from tests.example_counts import scaled

TOPIC = UUID(int=1)
A, B, C = (name_of(ShareKey("g", TOPIC, index)) for index in range(3))


class Coordinator:
    """A shard and its log, which is pruned as the shard says."""

    def __init__(self, **config):
        self.config = ShareStateConfig(**config)
        self.topics = {TOPIC.bytes}
        self.log = []
        self.end = 0
        self.now = 0.0
        self.reload()

    def reload(self):
        self.shard = ShareStateShard(self.config, self.topics.__contains__)
        for record in self.log:
            self.shard.replay(record)
        self.shard.loaded(*self.time)

    @property
    def time(self):
        return self.now, int(self.now * 1000)

    def apply(self, decision):
        for each in decision.records:
            self.log.append(LogRecord(each.key, each.value, offset=self.end))
            self.end += 1
            self.shard.replay(self.log[-1])
        return decision.reply

    def tick(self, seconds=0.0):
        self.now += seconds
        for decision in self.shard.tick(*self.time):
            if decision is not None and (offset := self.apply(decision)) is not None:
                self.log = [each for each in self.log if each.offset >= offset]

    def reset(self, name, start):
        self.apply(self.shard.reset(name, start, *self.time))

    def read(self, name, leader_epoch=0):
        *front, packed, errors = self.apply(self.shard.read(name, leader_epoch, *self.time))
        self.errors = unpack_errors(errors)
        return (*front, unpack(packed))

    def write(self, name, start, written=(), complete=0, leader_epoch=0, state_epoch=None, errors=None):
        state_epoch = self.shard.summary(name)[0] if state_epoch is None else state_epoch
        change = state_epoch, leader_epoch, start, complete, pack(written), pack_errors(errors or {})
        self.apply(self.shard.write(name, change, *self.time))


def refusal(act):
    with pytest.raises(KafkaError) as refused:
        act()
    return refused.value.code


def test_records_have_kafkas_bytes():
    node = Coordinator()
    node.now = 1.0
    node.reset(A, UNSET)
    node.write(A, 5, [(6, 7, ACKNOWLEDGED, 1)], complete=2, leader_epoch=3)
    name = "0001 67" + TOPIC.hex + "00000000"
    assert [(each.key, each.value) for each in node.log] == [
        (
            bytes.fromhex("0000" + name),
            bytes.fromhex("0000" + "00000000" * 3 + "ff" * 8 + "00000000000003e8" * 2 + "01 00"),
        ),
        (
            bytes.fromhex("0001" + name),
            bytes.fromhex(
                f"0000 00000000 00000003 {5:016x} 02 {6:016x} {7:016x} 02 0001 00 01 00 04 00000002"
            ),
        ),
    ]


def test_a_group_id_may_have_colons():
    """KAFKA-20183."""
    key = ShareKey("a:b:ü", TOPIC, 7)
    assert key_of(name_of(key)) == key
    assert placement_key(key) == "a:b:ü:AAAAAAAAAAAAAAAAAAAAAQ:7"


@pytest.mark.parametrize("size", [1, 18, 30, 40, 44])
def test_an_incomplete_record_is_corrupt(size):
    node = Coordinator()
    node.reset(A, 0)
    node.write(A, 5, [(6, 7, ACKNOWLEDGED, 1)], complete=2)
    key = node.log[-1].key
    value = node.log[-1].value
    assert refusal(lambda: node.shard.replay(LogRecord(key, value[:size]))) is ErrorCode.CORRUPT_MESSAGE


def test_a_read_fences_the_old_leader_also_after_a_load():
    node = Coordinator()
    assert refusal(lambda: node.read(A)) is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    node.reset(A, UNSET)
    node.write(A, 40, leader_epoch=1)
    assert node.read(A, leader_epoch=2)[1:3] == (1, 40)
    node.reload()
    assert refusal(lambda: node.write(A, 50, leader_epoch=1)) is ErrorCode.FENCED_LEADER_EPOCH
    assert refusal(lambda: node.read(A, leader_epoch=1)) is ErrorCode.FENCED_LEADER_EPOCH


@pytest.mark.parametrize("updates", [0, 500])
@pytest.mark.parametrize("complete", [UNSET, 0])
def test_only_a_write_or_a_reset_changes_the_epoch_to_whose_log_the_offsets_belong(updates, complete):
    node = Coordinator(updates_per_snapshot=updates)
    node.reset(A, UNSET)
    node.write(A, 40, complete=complete, leader_epoch=1)
    for leader_epoch in (2, 2, 3, 3):  # each leader loses the reply, or ends before its rewind
        assert node.read(A, leader_epoch)[1:4] == (1, 40, complete)
        node.reload()
        node.tick(400)
        node.reload()
    node.write(A, 41, leader_epoch=3)
    assert node.read(A, 4)[1] == 3
    node.reset(A, 7)
    assert node.read(A, 5)[1] == 4


def test_a_reset_raises_the_epoch_and_clears_the_count():
    """KAFKA-20910, KAFKA-20034."""
    node = Coordinator()
    node.reset(A, 0)
    old = node.read(A)[0]
    node.write(A, 5, [(6, 7, ACKNOWLEDGED, 1)], complete=2)
    node.reset(A, 0)
    assert node.read(A)[2:] == (0, 0, [])
    assert node.read(A)[0] > old
    assert refusal(lambda: node.write(A, 9, state_epoch=old)) is ErrorCode.FENCED_STATE_EPOCH


def test_a_state_that_is_made_again_fences_the_old_state():
    node = Coordinator()
    node.reset(A, 0)
    old = node.read(A)[0]
    node.apply(node.shard.delete(A, node.now))
    node.tick(300)
    node.reload()
    node.apply(node.shard.initialize(A, 0, *node.time))
    assert refusal(lambda: node.write(A, 9, state_epoch=old)) is ErrorCode.FENCED_STATE_EPOCH


def test_late_commands_undo_nothing():
    node = Coordinator()
    node.reset(A, 0)
    node.write(A, 5, [(6, 7, ACKNOWLEDGED, 2)], complete=2)
    node.write(A, 3, [(4, 7, AVAILABLE, 1)], complete=9)
    node.apply(node.shard.initialize(A, UNSET, *node.time))
    assert node.read(A)[2:] == (5, 2, [(5, 5, AVAILABLE, 1), (6, 7, ACKNOWLEDGED, 2)])


@pytest.mark.parametrize("start", [0, None], ids=["reset", "deletion"])
def test_a_late_copy_of_a_reset_or_deletion_spares_the_newer_state(start):
    node = Coordinator()
    node.apply(node.shard.replace(A, UNSET, 3, *node.time))
    seen = node.read(A)[0]

    def command():
        node.apply(node.shard.replace(A, seen, start, *node.time))

    command()
    command()  # the reply was lost
    assert len(node.log) == 2
    node.apply(node.shard.initialize(A, 0, *node.time))
    node.write(A, 5)
    node.reload()
    assert refusal(command) is ErrorCode.FENCED_STATE_EPOCH
    assert node.read(A)[2] == 5


STATES = (AVAILABLE, ARCHIVING, ACKNOWLEDGED, ARCHIVED)
BATCHES = st.lists(
    st.builds(
        lambda first, length, state, count: (first, first + length, state, count),
        st.integers(0, 20),
        st.integers(0, 8),
        st.sampled_from(STATES),
        st.integers(0, 3),
    ),
    max_size=6,
)


@settings(max_examples=scaled(100), deadline=None)
@given(BATCHES, st.integers(-1, 20))
def test_merging_is_the_best_state_of_each_offset(written, start):
    best = {}
    for first, last, state, count in written:
        for offset in range(max(first, start), last + 1):
            best[offset] = max(best.get(offset, ()), (min(STATES.index(state), 2), count, state))
    found = [
        (offset, state, count)
        for first, last, state, count in merge(written, start)
        for offset in range(first, last + 1)
    ]
    assert found == [(offset, state, count) for offset, (_, count, state) in sorted(best.items())]


def test_many_finished_batches_are_joined(monkeypatch):
    monkeypatch.setattr(batches, "MAX_DETAILED", 3)
    finished = [(offset, offset, ACKNOWLEDGED, 1 + offset % 2) for offset in range(1, 9)]
    assert merge([(0, 0, AVAILABLE, 1), *finished], 0) == [(0, 0, AVAILABLE, 1), (1, 8, ACKNOWLEDGED, 2)]


@settings(max_examples=scaled(40), deadline=None)
@given(
    st.lists(
        st.tuples(
            st.sampled_from(["write"] * 6 + ["reset", "delete", "wait"]),
            st.sampled_from([A, B, C]),
            st.integers(0, 10),
            BATCHES,
        ),
        max_size=40,
    )
)
def test_a_pruned_log_loads_every_state(steps):
    node = Coordinator(updates_per_snapshot=3, prune_records=2)
    live = set()
    for kind, name, start, written in steps:
        if kind == "delete":
            node.apply(node.shard.delete(name, node.now))
            live.discard(name)
        elif kind == "reset" or name not in live:
            node.reset(name, start)
            live.add(name)
        else:
            node.write(name, start, written)
        before = {each: node.read(each) for each in live}
        node.tick(400 if kind == "wait" else 0)
        node.reload()
        assert len(node.shard) == len(live)
        assert {each: node.read(each) for each in live} == before


def test_an_idle_share_partition_does_not_hold_the_log_and_an_idle_shard_sleeps():
    node = Coordinator(updates_per_snapshot=10, prune_records=50)
    node.reset(A, 7)
    node.reset(B, 0)
    for start in range(1000):
        node.write(B, start)
        node.tick()
        assert len(node.log) < 100
    node.tick(300)
    assert len(node.log) == 2
    assert node.read(A)[2] == 7
    assert node.shard.next_deadline() == FOREVER


def test_a_deleted_topic_loses_its_state():
    node = Coordinator()
    node.reset(A, 0)
    node.topics.clear()
    node.reload()
    node.tick()
    assert len(node.shard) == 0


@pytest.mark.parametrize("updates", [0, 500])
def test_a_shard_knows_the_oldest_record_that_awaits_a_dead_letter(updates):
    coordinator = Coordinator(updates_per_snapshot=updates)
    for name in (A, B, C):
        coordinator.reset(name, 0)
    coordinator.write(A, 0, [(2, 3, ARCHIVING, 1), (7, 7, ARCHIVING, 5)])
    coordinator.write(B, 0, [(3, 3, AVAILABLE, 3)])
    coordinator.write(C, 0, [(1, 1, ARCHIVING, 1)])
    coordinator.reload()
    assert coordinator.shard.find_archiving() == [(A, 2), (C, 1)]
    coordinator.write(A, 0, [(2, 3, ACKNOWLEDGED, 1)])
    coordinator.apply(coordinator.shard.delete(C, 0.0))
    assert coordinator.shard.find_archiving() == [(A, 7)]
    coordinator.write(A, 8)
    assert coordinator.shard.find_archiving() == []


@pytest.mark.parametrize("updates_per_snapshot", [0, 500])
def test_an_error_is_stored_for_as_long_as_its_record_awaits_a_dead_letter(updates_per_snapshot):
    node = Coordinator(updates_per_snapshot=updates_per_snapshot)
    node.reset(A, 0)
    node.write(A, 0, [(3, 4, ARCHIVING, 1)], errors={3: "KeyError: 'ü'\n  line 7", 4: "old"})
    node.write(A, 0, [(4, 5, ARCHIVING, 1)], errors={4: "new"})
    node.reload()
    node.read(A, leader_epoch=1)
    assert node.errors == {3: "KeyError: 'ü'\n  line 7", 4: "new"}
    node.write(A, 0, [(3, 3, ACKNOWLEDGED, 1)], leader_epoch=1)
    node.read(A, leader_epoch=1)
    assert node.errors == {4: "new"}


def test_too_many_errors_lose_their_tracebacks_and_then_the_newest_go():
    long_traceback = dict.fromkeys(range(100), "Error\n" + "t" * 3000)
    assert unpack_errors(pack_errors(long_traceback)) == dict.fromkeys(range(100), "Error")
    packed = pack_errors(dict.fromkeys(range(1000), "e" * 1000))
    assert len(packed) <= MAX_PACKED_BYTES
    assert list(unpack_errors(packed)) == list(range(MAX_PACKED_BYTES // 1010))
