"""A catalog: the cluster's metadata, and the remote log of each partition, at one moment.

A catalog's object begins with "KRFTCTLG", the format, and the CRC-32C of the rest, each number a uint32.

- In format 1, the rest is the `Catalog` in MessagePack, compressed by zlib.
- In format 2, the rest names a base, and has the differences of that MessagePack from the base.

Expiry relies on one rule. A catalog refers only to the objects of its predecessor, to objects with its own
number, and to the objects of a topic that is being restored. So if a catalog lacks an older object, no later
catalog needs that object.
"""

import zlib
from collections.abc import Iterator, Mapping
from struct import Struct
from typing import Final

import msgspec
from crc32c import crc32c
from msgspec.structs import replace

from kafkawire.aliases import Buffer, TopicIdPartition
from logstore.remote.extents import BucketError, DamagedObjectError, Extent
from logstore.remote.remote_log import RemoteLog
from replication.backups.differences import Part, assemble, differences
from replication.backups.names import CatalogName

BUCKET_FORMAT: Final = 2
"""The newest format that this release reads."""
MAX_CATALOG_BYTES: Final = 1 << 30

_STANDS_ALONE: Final = 1
_HAS_BASE: Final = 2
_MAGIC: Final = b"KRFTCTLG"
_HEAD: Final = Struct(">8sII")


class CatalogTopic(msgspec.Struct, frozen=True, omit_defaults=True):
    """A topic; `partitions[i]` is partition i. The partitions in `behind` are from an earlier moment."""

    name: str
    partitions: tuple[RemoteLog, ...]
    behind: tuple[int, ...] = ()
    is_pending: bool = False
    """Whether the topic is being restored alone, and its upload is unfinished. The metadata then lack it."""
    left_out_ends: tuple[int, ...] | None = None
    """The partitions' end offsets if the topic has `backup.enable=false`. Its remote logs are then empty."""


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
    authority: bytes | None = None
    """The certificate authority of a `--secure` cluster, encrypted. 0.10.0 ignores this field."""
    repacked_ms: int = 0
    """The time at which the last finished repacking began. Records removed before then are in no object."""
    base: Extent | None = None
    """The base that the catalog's object needs. The stored field is always nil: the reader fills it in."""

    def remote_log(self, key: TopicIdPartition) -> RemoteLog | None:
        """A partition's remote log, or None."""
        topic = self.topics.get(key[0])
        return topic.partitions[key[1]] if topic is not None and key[1] < len(topic.partitions) else None

    def restored_log(self, key: TopicIdPartition) -> RemoteLog:
        """The log that a restore builds. A topic that was left out is empty, and keeps its offsets."""
        topic = self.topics.get(key[0])
        if topic is not None and topic.left_out_ends is not None and key[1] < len(topic.left_out_ends):
            end = topic.left_out_ends[key[1]]
            return RemoteLog(start_offset=end, end_offset=end)
        return self.remote_log(key) or RemoteLog()

    def keyed_logs(self) -> Iterator[tuple[TopicIdPartition, RemoteLog]]:
        """The remote logs of all topics, each with its partition."""
        for topic_id, topic in self.topics.items():
            for index, log in enumerate(topic.partitions):
                yield (topic_id, index), log

    def remote_logs(self) -> Iterator[RemoteLog]:
        """The remote logs of all topics."""
        return (log for topic in self.topics.values() for log in topic.partitions)


class _Differences(msgspec.Struct, array_like=True):
    """The body of format 2. `parts` is a list of `Part` in MessagePack and zlib."""

    base: Extent
    parts: bytes


def encode_catalog(catalog: Catalog) -> bytes:
    """The bytes of a catalog's object that needs no base."""
    return _with_head(_STANDS_ALONE, encode_base(catalog))


def encode_base(catalog: Catalog) -> bytes:
    """The bytes of a base for this catalog and its successors."""
    return zlib.compress(_content(catalog), 1)


def encode_differences(catalog: Catalog, base: Extent, base_data: Buffer) -> bytes:
    """The bytes of a catalog's object that needs the extent `base`, whose bytes are `base_data`."""
    parts = differences(_decompressed(base_data), _content(catalog))
    body = _Differences(base, zlib.compress(msgspec.msgpack.encode(parts), 1))
    return _with_head(_HAS_BASE, msgspec.msgpack.encode(body))


def base_of(name: str, data: Buffer) -> Extent | None:
    """The base that `decode_catalog` needs for this object, if any. Raises as `decode_catalog` does."""
    version, body = _checked_body(name, data)
    try:
        return msgspec.msgpack.decode(body, type=_Differences).base if version == _HAS_BASE else None
    except msgspec.DecodeError as error:
        raise DamagedObjectError(f"{name} is damaged: {error}") from None


def decode_catalog(name: str, data: Buffer, base_data: Buffer = b"") -> Catalog:
    """The catalog in the object `name`. Raises DamagedObjectError, or BucketError for a newer format."""
    version, body = _checked_body(name, data)
    try:
        if version == _HAS_BASE:
            stored = msgspec.msgpack.decode(body, type=_Differences)
            parts = msgspec.msgpack.decode(_decompressed(stored.parts), type=list[Part])
            content = assemble(_decompressed(base_data), parts, MAX_CATALOG_BYTES)
            base = stored.base
        else:
            content = _decompressed(body)
            base = None
        catalog = replace(msgspec.msgpack.decode(content, type=Catalog), base=base)
    except (zlib.error, msgspec.DecodeError, ValueError) as error:
        raise DamagedObjectError(f"{name} is damaged: {error}") from None
    if str(catalog.name) != name:
        raise DamagedObjectError(f"{name} is damaged: it has the content of {catalog.name}")
    return catalog


def _content(catalog: Catalog) -> bytes:
    return msgspec.msgpack.encode(replace(catalog, base=None))


def _decompressed(data: Buffer) -> bytes:
    return zlib.decompressobj().decompress(data, MAX_CATALOG_BYTES)


def _with_head(version: int, body: bytes) -> bytes:
    return _HEAD.pack(_MAGIC, version, crc32c(body)) + body


def _checked_body(name: str, data: Buffer) -> tuple[int, memoryview]:
    """The format of a catalog's object, and the bytes behind its head."""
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
        raise DamagedObjectError(f"{name} is damaged or truncated: the checksum is wrong")
    return version, body
