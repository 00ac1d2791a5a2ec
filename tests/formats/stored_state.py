"""Reads the state that no client sees from the directories of a stopped cluster."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Any

from kraft.broker.disks.cluster_memory import ClusterMemory
from kraft.quorum.commands import decode_batch
from kraft.quorum.config import MIB
from kraft.quorum.storage.stored import QuorumStore
from logstore.disk.storage import LocalStorage
from metadata.image import MetadataImage
from metadata.loader import MetadataLoader
from metadata.log import CommittedBatch


def describe(directory: Path) -> dict[str, Any]:
    """The state that format 2 has added, as JSON has it."""
    image = _image(directory / "controller-101")
    memory = ClusterMemory(LocalStorage(), [str(directory / "broker-1")], holds_logs=True)
    return {
        "metadata id": image.metadata_id.int,
        "leader epoch floor": image.leader_epoch_floor,
        "unregistered": sorted(map(list, image.unregistered_brokers.items())),
        "log dirs": sorted(str(each) for broker in image.brokers.values() for each in broker.log_dirs),
        "former isr": sorted(
            [topic.name, number, member.broker_id, *map(str, member.log_dirs)]
            for topic, number, partition in image.topics.partitions()
            for member in partition.former_isr
        ),
        "broker's metadata id": str(memory.metadata_id),
        "broker's next producer id": memory.next_producer_id,
        "broker's leader epochs end": memory.leader_epochs_end,
        "strays": strays(directory),
    }


def strays(directory: Path) -> list[str]:
    """The logs that brokers have set aside."""
    return sorted(str(path.relative_to(directory)) for path in directory.glob("*/*-stray"))


def _image(directory: Path) -> MetadataImage:
    loader = MetadataLoader()
    store = QuorumStore.open(LocalStorage(), str(directory), max_entry_bytes=MIB, now_ms=0)
    with contextlib.closing(store):
        assert store.snapshot is not None
        loader.load_snapshot(store.snapshot.state, store.snapshot.next_offset)()
        for command, _, term in store.entries:
            batch = decode_batch(command)
            if batch is not None and batch.expected_offset == loader.image.next_offset:
                loader.on_committed(CommittedBatch(batch.expected_offset, term, batch.records))
    return loader.image
