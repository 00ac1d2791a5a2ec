"""A replica whose head is in a dict, with a cache whose requests the test runs."""

from functools import partial

from crc32c import crc32c
from msgspec.structs import replace

from kafkawire.records import ControlType, build_batch, build_control_batch, headers, read_header
from kafkawire.steps import run_to_end
from logstore.remote.extents import BucketError, Extent, MissingObjectError
from logstore.remote.reads.cached_segment import find_batches
from logstore.remote.reads.read_cache import ReadCache
from logstore.remote.reads.reader import RemoteReader
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import Span, folded
from logstore.retention import remove_segments
from logstore.segments.aborted import AbortedTransactions
from logstore.steps import RemoteLoad, run
from tests.broker.shares.test_stored_batches import Queue
from tests.replication.conftest import WALL_MS


class TieredLog(Queue):
    def __init__(self, capacity=1 << 24):
        super().__init__()
        self.log = self.replica.log
        self.log.config = replace(self.log.config, segment_bytes=1000)
        self.objects = {}
        self.requests = []
        self.failures = []
        self.sequences = {}
        self.cache = ReadCache(capacity, lambda: None, lambda _, error: self.failures.append(str(error)))
        self.replica.outbox.remote_reader = partial(RemoteReader, self.cache)

    def write(self, *times, producer=None):
        """One batch, with a record for each of these times after WALL_MS."""
        options = {}
        if producer is not None:
            sequence = self.sequences.get(producer, 0)
            self.sequences[producer] = sequence + len(times)
            options = {"producer_id": producer, "producer_epoch": 0, "base_sequence": sequence}
        records = [(WALL_MS + time_ms, None, bytes(100)) for time_ms in times]
        self.append(build_batch(records, transactional=bool(options), **options))

    def fill(self, count):
        for _ in range(count):
            self.write(self.log.end_offset)
        return self

    def decide(self, producer, outcome=ControlType.ABORT):
        who = {"producer_id": producer, "producer_epoch": 0, "coordinator_epoch": 1}
        self.append(build_control_batch(outcome, timestamp=WALL_MS, **who))

    def add(self, kind, data):
        self.objects[name := f"{kind} {len(self.objects)}"] = data
        return Extent(name, 0, len(data), crc32c(data))

    def offload(self, per_segment=3, *, without=(), kept=1):
        """Upload all batches but those at the offsets `without`, and keep `kept` local segments."""
        log = self.log
        content = self.log._content
        spans = []
        offset = 0
        while (base := offset) < log.end_offset:
            batches = []
            aborted = AbortedTransactions()
            for _ in range(per_segment):
                if (found := log.read(offset, 1, up_to=log.end_offset)).size:
                    batches += [] if offset in without else [found.bytes()]
                    offset = found.next_offset
            for transaction in content.segments.aborted_from(base):
                if transaction.last_offset < offset:
                    aborted.append(transaction)
            if data := b"".join(batches):
                largest = max(read_header(batch).largest_timestamp for batch in batches)
                first = min((transaction.first_offset for transaction in aborted), default=None)
                index = self.add("aborted", aborted.encode()) if aborted else None
                spans.append(
                    Span(base, offset, len(data), largest, 0, self.add("data", data), 0, first, index)
                )
        epochs = tuple(log.epoch_starts(0, offset, 9))
        log.remote = RemoteLog(0, offset, folded(spans, partial(self.add, "page")), epochs)
        remove_segments(content, max(1, log.segment_count - kept), offset, offloads=True)
        return self

    def serve(self):
        """Run all requests."""
        for cache in (self.cache.indexes, self.cache.segments):
            while request := cache.next_request(10):
                self.requests.append(request.extent.object_name)
                try:
                    data = self._get(request.extent)
                    outcome = data if cache is self.cache.indexes else run(find_batches(request.extent, data))
                except BucketError as error:
                    outcome = error
                cache.end(request, outcome)

    def _get(self, extent):
        if extent.object_name not in self.objects:
            raise MissingObjectError(f"{extent.object_name} is missing")
        extent.verify(data := self.objects[extent.object_name])
        return data

    def requested(self, kind):
        return sum(name.startswith(kind) for name in self.requests)

    def complete(self, load):
        if isinstance(load, RemoteLoad):
            load.join(lambda: None)
            self.serve()
            assert load.is_done
        else:
            load()

    def finish(self, steps):
        return run_to_end(steps, lambda step: None if step is None else self.complete(step))

    def read(self, offset, max_bytes=10**6, **options):
        while True:
            read = self.replica.read(offset, max_bytes, **options)
            load = read.records.awaited
            if load is None:
                return read
            self.complete(load)
            if not isinstance(load, RemoteLoad):
                load.finish()

    def offsets_from(self, offset, max_bytes=10**6):
        """The base offsets that a consumer gets."""
        while (records := self.read(offset, max_bytes).records).size:
            yield from (header.base_offset for _, header in headers(records.bytes()))
            offset = records.next_offset
