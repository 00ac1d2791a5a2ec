"""Reads the state that no client sees from the directories of a stopped cluster."""

import contextlib
from pathlib import Path
from typing import Any

from kafkawire.records import BatchHeader
from kraft.server.broker.disks.cluster_memory import ClusterMemory
from kraft.server.broker.disks.partition_metadata import read_topic_id
from kraft.server.joining.membership import read_membership
from kraft.server.quorum.commands import decode_batch
from kraft.server.quorum.config import MIB
from kraft.server.quorum.storage.state_file import decode_state
from kraft.server.quorum.storage.stored import QuorumStore
from logstore.checkpoints import read_offsets
from logstore.compaction.purges import stored_purge
from logstore.disk.storage import LocalStorage
from logstore.manifest import MANIFEST, read_manifest
from logstore.segments.entries import Entries
from logstore.segments.segment_files import SegmentFiles
from metadata.controller.partitions.former_isr import LOST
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


def headers_in_entries(segment: Path) -> list[BatchHeader]:
    """The headers in the valid entries beside a segment, which format 17 has added."""
    storage = LocalStorage()
    log = segment.parent
    topic_id = read_topic_id(storage, str(log))
    assert topic_id is not None
    identity = topic_id.bytes + log.name.rpartition("-")[2].encode()
    entries = Entries(SegmentFiles(storage, str(log), identity), int(segment.stem))
    return [each.header for each in entries.saved_from(0, 500)]


def describe_format_3(directory: Path) -> dict[str, Any]:
    """The state that format 3 has added, as JSON has it."""
    controller = directory / "controller-101"
    broker = directory / "broker-1"
    storage = LocalStorage()
    partitions = list(_image(controller).topics.partitions())
    (state,) = controller.glob("*/quorum-state")
    _, identity = decode_state(state.read_text(), str(state))
    assert identity is not None
    files = {
        suffix: sorted(
            str(path.relative_to(directory)) for path in directory.glob(f"broker-[12]/**/*{suffix}")
        )
        for suffix in (".topic-id", ".purged", ".txncrc", ".old-stray")
    }
    return files | {
        "purged to": stored_purge(path.name for path in (broker / "compacted-0").iterdir()),
        "checked checkpoints": {
            path.name: sorted([*key, offset] for key, offset in offsets.items())
            for path in broker.glob("*-checkpoint")
            if "#crc32c" in path.read_text() and (offsets := read_offsets(storage, str(broker), path.name))
        },
        "voters": list(identity.voters),
        "origin": identity.origin,
        "unclean elr": sorted(
            [topic.name, number, *each.unclean_elr] for topic, number, each in partitions if each.unclean_elr
        ),
        "lost": sorted(
            [topic.name, number, member.broker_id]
            for topic, number, each in partitions
            for member in each.former_isr
            if member.log_dirs == LOST
        ),
    }


def describe_format_5(directory: Path) -> dict[str, Any]:
    """The state that format 5 has added to a node's directory, as JSON has it."""
    image = _image(directory)
    membership = read_membership(str(directory))
    assert membership is not None
    return {
        "membership": [membership.node_id, membership.cluster_id, membership.is_founder],
        "features": dict(image.features),
        "token": [image.join_token.generation, image.join_token.salt.hex()],
        "marks": [[each.node_id, each.mark.name] for each in image.controller_marks.values()],
        "drains": [each.broker_id for each in image.autopilot.drains],
        "cordoned": [each.broker_id for each in image.brokers.values() if each.cordoned_log_dirs],
        "placements": {
            topic.name: [topic.origin.name, *sorted(topic.placed)]
            for topic, _, _ in image.topics.partitions()
        },
    }


def describe_format_18(directory: Path) -> dict[str, Any]:
    """The state that format 18 has added to a controller's directory, as JSON has it."""
    return {topic.name: [topic.origin.name, topic.default_min_isr] for topic in _image(directory).topics}


def describe_format_7(directory: Path) -> dict[str, Any]:
    """The state that format 7 has added, as JSON has it. An unreadable manifest would pass for none."""
    listings = {
        str(path.parent.relative_to(directory)): read_manifest(LocalStorage(), str(path.parent))
        for path in directory.glob(f"broker-[12]/*/{MANIFEST}")
    }
    return {
        "manifests": {
            log: listing and [listing.start, *(each.base_offset for each in listing.closed), listing.active]
            for log, listing in listings.items()
        },
        "synced": [path.name for path in directory.glob("controller-101/*/quorum-synced")],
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
