"""Keeps the election rank of the logs that survive when a broker loses some of its log directories.

The metadata do not record the directory of each replica. A registering broker lists the logs that it found.
"""

from __future__ import annotations

from collections.abc import Generator, Sequence
from hashlib import blake2b
from typing import Final

from metadata.controller.commands.all_commands import RegisterBroker
from metadata.controller.decision import View, step_is_full
from metadata.controller.partitions.bulk_changes import find
from metadata.controller.partitions.former_isr import has_directories
from metadata.controller.partitions.partitions import remove_brokers
from metadata.image import BrokerImage
from metadata.partition_records import gathered
from metadata.records import FormerMember, MetadataRecord, PartitionChangeRecord

_DIGEST_BYTES: Final = 8


def log_digest(name: str) -> bytes:
    """A short stand-in for a log's name, `topic-partition`. Full names could take megabytes."""
    return blake2b(name.encode(errors="replace"), digest_size=_DIGEST_BYTES).digest()


def keep_surviving_logs(
    view: View, previous: BrokerImage, command: RegisterBroker
) -> Generator[Sequence[MetadataRecord], View, View]:
    """Tie each log in a remaining directory to that directory, before the registration drops the others.

    A copy that was lost earlier stays lost: the previous process may have created an empty log in its place.
    The view must list the broker as leaving.
    """
    if has_directories(previous.log_dirs, command.log_dirs):
        return view
    survivors = {
        digests[start : start + _DIGEST_BYTES]: FormerMember(previous.broker_id, (directory,))
        for directory, digests in zip(command.log_dirs, command.log_digests, strict=False)
        if directory in previous.log_dirs
        for start in range(0, len(digests), _DIGEST_BYTES)
    }
    if not survivors:
        return view
    view = yield remove_brokers(view, frozenset({previous.broker_id}), lost=True)
    selected = find(view, lambda partitions: [at for at, each in enumerate(partitions) if each.former_isr])
    records: list[PartitionChangeRecord] = []
    for done, (number, name) in enumerate(selected):
        if step_is_full(done):
            view = yield gathered(records)
            records.clear()
        topic = view.image.topics.get(name)
        partition = None if topic is None else topic.partition(number)
        survivor = survivors.get(log_digest(f"{name}-{number}"))
        if topic is None or partition is None or survivor is None:
            continue
        members = tuple(
            survivor
            if each.broker_id == previous.broker_id and has_directories(each.log_dirs, previous.log_dirs)
            else each
            for each in partition.former_isr
        )
        if members != partition.former_isr:
            records.append(PartitionChangeRecord(number, topic.topic_id, former_isr=members))
    return (yield gathered(records))
