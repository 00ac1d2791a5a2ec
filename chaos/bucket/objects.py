"""Reads remote logs as docs/bucket/format.md describes them, without the brokers' readers."""

from collections.abc import Iterator, Mapping, Sequence
from functools import cache

import msgspec
from crc32c import crc32c

from chaos.bucket.ledger import split
from chaos.cluster.checks.invariants import ViolationError
from kafkawire.records import read_header
from logstore.remote.extents import Extent
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import Span
from replication.backups.catalog import Catalog, base_of, decode_catalog


def catalog_in(objects: Mapping[str, bytes], name: str) -> Catalog:
    """The catalog `name`. Its base, if any, is among the objects too."""
    base = base_of(name, objects[name])
    return decode_catalog(name, objects[name], b"" if base is None else objects[base.object_name])


class ObjectReader:
    """Reads from all objects that were ever put, by name. Methods raise ViolationError."""

    def __init__(self, objects: Mapping[str, bytes]) -> None:
        self._objects = objects
        self._children = cache(self._read_page)
        self._batches = cache(self._read_segment)

    def read(self, extent: Extent) -> bytes:
        """The verified bytes of an extent."""
        data = self._objects.get(extent.object_name, b"")[extent.position : extent.position + extent.size]
        if (len(data), crc32c(data)) != (extent.size, extent.checksum):
            raise ViolationError(f"a catalog refers to {extent}, which was not stored")
        return data

    def _read_page(self, page: Span) -> tuple[Span, ...]:
        spans = msgspec.msgpack.decode(self.read(page.content), type=tuple[Span, ...])
        if page.size != sum(span.size for span in spans):
            raise ViolationError(f"{page} has the wrong size")
        return spans

    def _read_segment(self, segment: Span) -> list[bytes]:
        batches = split(self.read(segment.content))
        if segment.size != sum(map(len, batches)):
            raise ViolationError(f"{segment} has {sum(map(len, batches))} bytes of batches")
        for header in map(read_header, batches):
            is_inside = segment.base_offset <= header.last_offset < segment.next_offset
            if not is_inside or header.largest_timestamp > segment.max_timestamp:
                raise ViolationError(f"{segment} does not cover {header}")
        return batches

    def spans(self, roots: Sequence[Span]) -> Iterator[Span]:
        """All pages and remote segments, in the order of their offsets."""
        for span in roots:
            yield span
            yield from self.spans(self._children(span)) if span.height else ()

    def segments(self, log: RemoteLog) -> list[Span]:
        """The remote segments."""
        return [span for span in self.spans(log.spans) if not span.height]

    def batches(self, log: RemoteLog) -> list[bytes]:
        """The batches, from the one that contains the log start."""
        batches = (batch for span in self.segments(log) for batch in self._batches(span))
        return [batch for batch in batches if read_header(batch).next_offset > log.start_offset]

    def reached(self, log: RemoteLog) -> set[str]:
        """The names of the objects that a remote log needs."""
        extents = [extent for span in self.spans(log.spans) for extent in (span.content, span.aborted)]
        names = {extent.object_name for extent in (*extents, *log.producer_layers) if extent is not None}
        return names if log.renewal is None else names | self.reached(log.renewal)
