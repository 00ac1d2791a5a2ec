"""A catalog: the cluster's metadata, and the remote log of each partition, at one moment.

    "KRFTCTLG", format uint32, CRC-32C uint32 of all that follows, a `Catalog` in MessagePack and zlib

A catalog refers only to the objects of its predecessor, to objects with its own number, and to those of a
topic that is being restored. So an older object that a catalog lacks is not needed by any later catalog.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Mapping
from struct import Struct
from typing import Final

import msgspec
from crc32c import crc32c

from kafkawire.aliases import Buffer, TopicIdPartition
from logstore.remote.extents import BucketError, DamagedObjectError
from logstore.remote.remote_log import RemoteLog
from replication.backups.names import CatalogName

BUCKET_FORMAT: Final = 1
MAX_CATALOG_BYTES: Final = 1 << 30

_MAGIC: Final = b"KRFTCTLG"
_HEAD: Final = Struct(">8sII")


class CatalogTopic(msgspec.Struct, frozen=True, omit_defaults=True):
    """A topic; `partitions[i]` is partition i. The partitions in `behind` are from an earlier moment."""

    name: str
    partitions: tuple[RemoteLog, ...]
    behind: tuple[int, ...] = ()
    is_pending: bool = False
    """Whether the topic is being restored alone, and was never uploaded whole. The metadata then lack it."""


class Catalog(msgspec.Struct, frozen=True):
    """`topics` has every topic of the metadata, by id."""

    name: CatalogName
    cluster_id: str
    topics: Mapping[bytes, CatalogTopic]
    metadata: bytes
    """A metadata snapshot without secrets."""
    secrets: bytes | None = None
    """The records with secrets, encrypted. Empty if they were left out, and None if there were none."""
    origins: tuple[str, ...] = ()
    """The URLs of the backups that have the objects which this prefix lacks after a restore."""
    deleted: Mapping[str, int] = {}
    """The number of the last catalog with each deleted topic. `deleted_topics.py` explains the keys."""
    defaults: Mapping[str, str] = {}
    """The topics' defaults from the static keys of the broker that has written the catalog."""

    def remote_log(self, key: TopicIdPartition) -> RemoteLog | None:
        """A partition's remote log, or None."""
        topic = self.topics.get(key[0])
        return topic.partitions[key[1]] if topic is not None and key[1] < len(topic.partitions) else None

    def remote_logs(self) -> Iterator[RemoteLog]:
        """The remote logs of all topics."""
        return (each for topic in self.topics.values() for each in topic.partitions)


def encode_catalog(catalog: Catalog) -> bytes:
    """The bytes of a catalog's object."""
    body = zlib.compress(msgspec.msgpack.encode(catalog), 1)
    return _HEAD.pack(_MAGIC, BUCKET_FORMAT, crc32c(body)) + body


def decode_catalog(name: str, data: Buffer) -> Catalog:
    """Raises DamagedObjectError, or BucketError for a newer format."""
    if len(data) < _HEAD.size or data[: len(_MAGIC)] != _MAGIC:
        raise DamagedObjectError(f"{name} is damaged: it does not begin like a catalog")
    _, version, checksum = _HEAD.unpack_from(data)
    if version > BUCKET_FORMAT:
        raise BucketError(
            f"{name} has the format {version}, and this release reads formats up to {BUCKET_FORMAT}: "
            "use the newer release"
        )
    body = memoryview(data)[_HEAD.size :]
    if crc32c(body) != checksum:
        raise DamagedObjectError(f"{name} is damaged or cut: the checksum is wrong")
    try:
        plain = zlib.decompressobj().decompress(body, MAX_CATALOG_BYTES)
        catalog = msgspec.msgpack.decode(plain, type=Catalog)
    except (zlib.error, msgspec.DecodeError) as error:
        raise DamagedObjectError(f"{name} is damaged: {error}") from None
    if str(catalog.name) != name:
        raise DamagedObjectError(f"{name} is damaged: it has the content of {catalog.name}")
    return catalog
