"""Decides the commands for Iceberg tables.

A writer stores new files under new names, and then asks for the swap of one pointer. The swap needs the
pointer from which the writer has started. So of two writers only one succeeds, and no record is added twice.
"""

from typing import assert_never

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.bucket.urls import check_is_current_url
from metadata.controller.commands.bucket_commands import (
    BeginIcebergTable,
    CommitIcebergTable,
    DropIcebergTable,
    ForgetIcebergTable,
    IcebergCommand,
)
from metadata.image import MetadataImage
from metadata.levels import Level, allows, require
from metadata.records import IcebergTableRecord, MetadataRecord, RemoveIcebergTableRecord


def decide_iceberg(image: MetadataImage, command: IcebergCommand) -> list[MetadataRecord]:
    """A repeated command changes nothing. Raises KafkaError."""
    require(image, Level.ICEBERG, "An Iceberg table")
    match command:
        case BeginIcebergTable():
            return _begin(image, command)
        case CommitIcebergTable():
            return _commit(image, command)
        case DropIcebergTable():
            table = _live_table(image, command.folder)
            return [] if table is None else [replace(table, is_dropped=True)]
        case ForgetIcebergTable():
            has_ended = command.folder in image.iceberg_tables and _live_table(image, command.folder) is None
            return [RemoveIcebergTableRecord(command.folder)] if has_ended else []
        case _:
            assert_never(command)


def _live_table(image: MetadataImage, folder: str) -> IcebergTableRecord | None:
    table = image.iceberg_tables.get(folder)
    if table is None or table.is_dropped or table.topic_id not in image.topics.by_id:
        return None
    return table


def _begin(image: MetadataImage, command: BeginIcebergTable) -> list[MetadataRecord]:
    can_have_table = bool(image.bucket.url) and command.topic_id in image.topics.by_id
    is_repeated = command.folder in image.iceberg_tables or command.topic_id in image.live_iceberg_tables()
    if is_repeated or not can_have_table:
        return []
    return [IcebergTableRecord(command.folder, command.topic_id, image.bucket.url, command.now_ms)]


def _commit(image: MetadataImage, command: CommitIcebergTable) -> list[MetadataRecord]:
    current = _live_table(image, command.table.folder)
    if current is None:
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "the table was dropped meanwhile")
    table = command.table if allows(image, Level.RESTORABLE_TABLES) else replace(command.table, warnings=())
    if current == table:
        return []
    if current.metadata != command.expected:
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, "another writer has committed meanwhile")
    check_is_current_url(image.bucket, table.url)
    return [table]
