"""The load of the cleaner: a closed segment with two million keys, of which every tenth is written twice.

The log is filled with prebuilt batches, which is not measured. The last record replaces the first, so the
first record disappears only with the cleaner's last pass.
"""

import contextlib
import functools
import os
import time
from collections.abc import Iterator

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from benchmarks.clients import TIMEOUT, ClientFailedError
from benchmarks.comparison.turns import Outcome, Side, Turn
from benchmarks.parts.wire import Wire
from kafkawire.frequent.produce_client import decode_produce_response, encode_produce_request
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch

KEYS = 2_000_000
REPLACED_EVERY = 10
BATCH = 1000
VALUE = bytes(50)
SEGMENT_MS = 3_600_000
VERSION = 9
SETTINGS = {"log.cleaner.backoff.ms": "500"}
"""The nodes' properties. By default a cleaner would look for work only every 15 s."""
LOOK_EVERY = 0.25


@functools.cache
def _batches(keys: int) -> list[bytes]:
    """Old batches, and then a new batch that closes their segment."""
    now = round(time.time() * 1000)
    numbers = [*range(keys), *reversed(range(0, keys, REPLACED_EVERY))]
    old = [
        build_batch([(now - 2 * SEGMENT_MS, b"key-%d" % each, VALUE) for each in numbers[at : at + BATCH]])
        for at in range(0, len(numbers), BATCH)
    ]
    return [*old, build_batch([(now, b"last", VALUE)])]


def _fill(side: Side, topic: str, keys: int) -> None:
    host, _, port = side.rival.bootstrap.partition(":")
    with Wire(host, int(port)) as wire:
        for batch in _batches(keys):
            request = ProduceRequest(None, -1, 30_000, [ProducePartition(topic, 0, memoryview(batch))])
            wire.socket.sendall(encode_produce_request(VERSION, 0, request))
            (result,) = decode_produce_response(VERSION, memoryview(wire.receive())).results
            if result.error_code:
                raise ClientFailedError(f"a batch was refused with the error {result.error_code}")


def _await_cleaning(consumer: Consumer, topic: str) -> None:
    deadline = time.monotonic() + TIMEOUT
    while consumer.offsets_for_times([TopicPartition(topic, 0, 0)], TIMEOUT)[0].offset == 0:
        if time.monotonic() > deadline:
            raise ClientFailedError(f"{topic} was not cleaned within {TIMEOUT:.0f} s")
        time.sleep(LOOK_EVERY)


@contextlib.contextmanager
def cleaning(side: Side) -> Iterator[Turn]:
    """Each turn fills a new topic, and then switches its compaction on."""
    admin = AdminClient(dict(side.client))
    keys = side.scaled(KEYS)
    compact = ConfigEntry("cleanup.policy", "compact", incremental_operation=AlterConfigOpType.SET)

    def turn() -> Outcome:
        topic = side.new_topic(config={"segment.ms": str(SEGMENT_MS)})
        consumer.get_watermark_offsets(TopicPartition(topic, 0), TIMEOUT)  # waits for the leader
        _fill(side, topic, keys)
        os.sync()
        side.rival.settle()
        resource = ConfigResource(ResourceType.TOPIC, topic, incremental_configs=[compact])
        with side.metered("cleaning") as measured:
            admin.incremental_alter_configs([resource])[resource].result(TIMEOUT)
            _await_cleaning(consumer, topic)
        return Outcome.of(measured, keys, "key")

    with contextlib.closing(Consumer({**side.client, "group.id": "benchmark"})) as consumer:
        yield turn
