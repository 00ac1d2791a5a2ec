"""Stores the producers' state of a remote log in layers, so that a round uploads only the changes.

Each layer has the form of a `.snapshot` file. The first layer has all producers of some earlier moment. Each
later layer has the producers that have changed since, and a removal for each producer that has expired.

A new layer absorbs the layers below it that are less than twice its size. So the number of layers, and the
number of times that an entry is uploaded, grow with the logarithm of the number of producers. With 20,000
idle producers and one new producer in each round, a round uploads a few entries.
"""

from collections.abc import Sequence
from typing import NamedTuple

from logstore.producers.snapshots import ENTRY_BYTES, join_entries, split_entries


class NextLayer(NamedTuple):
    """The first `kept` layers stay, and `content` follows them unless it is empty."""

    kept: int
    content: bytes


def merge_layers(layers: Sequence[bytes]) -> bytes:
    """The snapshot that the layers describe. Empty without layers."""
    if len(layers) <= 1:
        return b"".join(layers)
    return join_entries(list(_entries(layers).values()))


def next_layer(layers: Sequence[bytes], snapshot: bytes) -> NextLayer:
    """The change that makes the layers describe `snapshot`, which is empty without producers."""
    if not layers or not snapshot:
        return NextLayer(0, snapshot)
    old = _entries(layers)
    new = split_entries(snapshot)
    changes = {producer: entry for producer, entry in new.items() if old.get(producer) != entry}
    changes.update((producer, _removal(producer)) for producer in old if producer not in new)
    kept = len(layers)
    if not changes:
        return NextLayer(kept, b"")
    while kept and len(layers[kept - 1]) // ENTRY_BYTES < 2 * len(changes):
        kept -= 1
        changes = split_entries(layers[kept]) | changes
    return NextLayer(kept, join_entries(list(changes.values())) if kept else snapshot)


def _entries(layers: Sequence[bytes]) -> dict[bytes, bytes]:
    entries: dict[bytes, bytes] = {}
    for layer in layers:
        entries |= split_entries(layer)
    return {producer: entry for producer, entry in entries.items() if entry != _removal(producer)}


def _removal(producer: bytes) -> bytes:
    """An entry whose fields are all -1, except for the producer's id."""
    return producer.ljust(ENTRY_BYTES, b"\xff")
