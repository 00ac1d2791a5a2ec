"""Random histories of two replicas that compact on their own. Each upload must equal its snapshot point."""

import random

import pytest
from msgspec.structs import replace

from kafkawire.records import ControlType, headers, records
from kraft.server.broker.bucket.upload.uploader import Uploader
from logstore.config import LogConfig
from logstore.disk.page_cache import PageCache
from logstore.epochs import EpochCache
from logstore.producers.snapshots import decode_snapshot
from logstore.remote.producer_layers import merge_layers
from logstore.segments.aborted import AbortedTransactions
from logstore.segments.scan import control_of
from replication.topic_holds import configure_replica
from tests.bucket.upload import leaders
from tests.bucket.upload.leaders import COMPACTED, Leader, clean, elect, end_transaction, retain, write
from tests.example_counts import scaled

pytestmark = pytest.mark.usefixtures("small_limits")


def outcomes(data, start):
    """The committed records, the (producer, offset) of the aborted records, and the open producers."""
    committed = []
    aborted = set()
    pending = {}
    for position, header in headers(data):
        if marker := control_of(data, position, header):
            ended = pending.pop(header.producer_id, [])
            if marker.kind is ControlType.COMMIT:
                committed += ended
            else:
                aborted |= {(header.producer_id, offset) for offset, _, _ in ended}
        elif not header.is_control:
            found = [(record.offset, record.key, record.value) for record in records(data, position)]
            target = pending.setdefault(header.producer_id, []) if header.is_transactional else committed
            target += [record for record in found if record[0] >= start]
    return sorted(committed), aborted, set(pending)


def table(committed):
    latest = {key: value for _, key, value in committed}
    return {key: value for key, value in latest.items() if value is not None}


class FickleCache(PageCache):
    def __init__(self, rng):
        self.rng = rng

    def has(self, *_):
        return self.rng.random() < 0.8


class History:
    def __init__(self, seed, config):
        self.rng = random.Random(seed)
        self.broker = Leader()
        self.config = config
        self.broker.storage.cache = FickleCache(self.rng)
        first = self.broker.host(config)
        self.pair = first, self.broker.host(config, first.key)
        self.written = b""
        self.objects = set()

    def write(self):
        rng = self.rng
        end = self.pair[0].log.end_offset
        producer = rng.choice((-1, -1, 1, 2))
        kind = rng.choice((None, *ControlType))
        key = b"%d" % rng.randrange(8)
        value = rng.choice((None, b"%d" % end))
        count = rng.randint(1, 2)
        for replica in self.pair:
            if producer > 0 and kind in (ControlType.ABORT, ControlType.COMMIT):
                end_transaction(replica, producer, kind)
            else:
                write(replica, key, value, producer, count)
        self.written += leaders.local_batches(self.pair[0].log, end)

    def tidy(self):
        (clean if self.config.compacts else retain)(self.rng.choice(self.pair))

    def delete_records(self):
        log = self.pair[0].log
        offset = self.rng.randint(log.start_offset, log.end_offset)
        if not self.config.compacts:
            for replica in self.pair:
                replica.log.request_start(offset)

    def fail_over(self):
        for replica in self.pair:
            elect(replica)
        self.broker.hosted.partitions[self.pair[0].key] = self.rng.choice(self.pair)
        if self.rng.random() < 0.7:
            self.broker.uploader = Uploader(self.broker.access)

    def lose_tail(self):
        log = self.pair[0].log
        if not any(replica.log.compaction.compacted_to for replica in self.pair):
            offset = self.rng.randint(log.first_segment_offset, log.end_offset)
            for replica in self.pair:
                leaders.truncate(replica, max(offset, self.pair[1].log.first_segment_offset))
            kept = sum(
                header.size for _, header in headers(self.written) if header.next_offset <= log.end_offset
            )
            self.written = self.written[:kept]

    def change(self):
        changes = self.write, self.tidy, self.delete_records, self.fail_over, self.lose_tail
        self.rng.choices(changes, (40, 10, 1, 2, 0.5))[0]()

    def round(self, *, is_calm=False):
        broker = self.broker
        rng = self.rng
        snapshots = broker.snapshot()
        written = self.written
        for _ in range(0 if is_calm else rng.choice((0, 0, 15))):
            self.change()
        broker.store.on_put = lambda _: not is_calm and (self.change() or rng.random() < 0.1)
        broker.on_thread = lambda: is_calm or self.change()
        budget = 100 if is_calm else rng.choice((0, 100, 100))
        if not is_calm and rng.random() < 0.1:
            broker.upload(snapshots, budget)
            return
        is_whole = broker.round(snapshots, budget)
        remote = self.pair[0].log.remote
        assert is_whole or not is_calm
        assert broker.access.problems.get("upload") in (None, "the store is away")
        self.check_objects(remote)
        if is_whole:
            self.check(remote, written, *snapshots.values())

    def check_objects(self, remote):
        store = self.broker.store
        logs = filter(None, (remote, remote.renewal))
        names = {span.content.object_name for log in logs for span in store.segments(log)}
        assert names <= store.objects.keys()
        assert all(name.startswith(f"data/{self.broker.number - 1:012}") for name in names - self.objects)
        self.objects = names

    def check(self, remote, written, snapshot):
        store = self.broker.store
        start = snapshot.start_offset
        assert (remote.start_offset, remote.end_offset) == (start, snapshot.end_offset)
        data = store.batches(remote)
        (committed, aborted, _) = outcomes(data, start)
        (expected, _, undecided) = outcomes(written, start)
        assert table(committed) == table(expected)
        assert self.config.compacts or (committed == expected and written.endswith(data))
        snapshot = merge_layers([store.read(layer) for layer in remote.producer_layers])
        states = decode_snapshot(snapshot) if snapshot else []
        assert {state.producer_id for state in states if state.transaction_start is not None} == undecided
        index = b"".join(store.read(span.aborted) for span in store.segments(remote) if span.aborted)
        hidden = {
            (transaction.producer_id, offset)
            for transaction in AbortedTransactions.decode(0, index)
            for offset in range(transaction.first_offset, transaction.last_offset)
        }
        for position, header in headers(data):
            if header.last_offset >= start:
                assert EpochCache(remote.epochs).epoch_at(header.last_offset) == header.partition_leader_epoch
            if not header.is_control:
                for kept in records(data, position):
                    record = header.producer_id, kept.offset
                    assert kept.offset < start or (record in hidden) == (record in aborted)


@pytest.mark.parametrize("config", [LogConfig(segment_bytes=900), COMPACTED], ids=["delete", "compact"])
def test_each_restore_point_has_the_records_of_its_snapshot_point(config):
    for seed in range(scaled(10)):
        print("seed", seed)
        history = History(seed, config)
        for has_bucket, changes in ((False, history.rng.choice((0, 150))), (True, 0)):
            for replica in history.pair:
                configure_replica(replica, replace(replica.settings, has_bucket=has_bucket))
            for _ in range(changes):
                history.change()
        for _ in range(25):
            for _ in range(history.rng.choice((1, 3, 20))):
                history.change()
            history.round()
        history.round(is_calm=True)
