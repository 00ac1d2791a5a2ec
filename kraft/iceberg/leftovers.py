"""Turns the values that fit no column into the JSON of the column `_rest`."""

import base64
import json
from bisect import bisect_right
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from kraft.sdk.arrow.decoders.json_values import json_text
from kraft.sdk.arrow.decoders.misfits import SURPLUS, split_misfits
from kraft.sdk.arrow.decoders.shapes import entries_of, fields_of

Leftovers = dict[int, Any]
"""Values for JSON, by their positions in an array. Most positions have none."""


def leftovers_of(values: pa.Array | None) -> Leftovers:
    """All values that are not null."""
    if values is None or values.null_count == len(values):
        return {}
    values, misfits = split_misfits(values)
    if misfits is not None:
        return leftovers_of(values) | leftovers_of(misfits)
    kind = values.type
    rows = pc.indices_nonzero(values.is_valid()).to_pylist()
    if pa.types.is_struct(kind):
        objects: Leftovers = {row: {} for row in rows}
        for name, part in fields_of(values).items():
            add_field(objects, name, leftovers_of(part))
        return objects
    if pa.types.is_map(kind) or pa.types.is_list(kind):
        items = items_of(values)
        empty: Leftovers = {row: {} if pa.types.is_map(kind) else [] for row in rows}
        return empty | collected(values, dict.fromkeys(range(len(items))) | leftovers_of(items))
    is_text_in_json = pa.types.is_temporal(kind) or pa.types.is_decimal(kind)
    cells = values.drop_null().cast(pa.string() if is_text_in_json else kind).to_pylist()
    if pa.types.is_binary(kind):
        cells = [base64.b64encode(cell).decode() for cell in cells]
    return dict(zip(rows, cells, strict=True))


def items_of(collections: pa.Array) -> pa.Array:
    """The items of all lists, or the values of all maps."""
    _, entries = entries_of(collections)
    return entries.field(1) if pa.types.is_map(collections.type) else entries


def add_field(objects: Leftovers, name: str, values: Leftovers) -> None:
    """Add the leftovers of a field to those of its struct."""
    for row, value in values.items():
        objects.setdefault(row, {}).update(json.loads(value) if name == SURPLUS else {name: value})


def collected(collections: pa.Array, items: Leftovers) -> Leftovers:
    """The leftovers of lists or maps, from those of their items. Each item keeps its index or its key."""
    if not items:
        return {}
    offsets, entries = entries_of(collections)
    starts = offsets.to_pylist()
    is_valid = collections.is_valid().to_pylist()
    keys = leftovers_of(entries.field(0)) if pa.types.is_map(collections.type) else None
    found: Leftovers = {}
    for position, item in items.items():
        row = bisect_right(starts, position) - 1
        if row not in found:
            found[row] = [None] * (starts[row + 1] - starts[row]) if keys is None else {}
        found[row][position - starts[row] if keys is None else keys[position]] = item
    return {row: value for row, value in found.items() if is_valid[row]}


def as_json_texts(leftovers: Leftovers, count: int) -> pa.Array:
    """A column of `count` rows."""
    texts = [json_text(leftovers[row]) if row in leftovers else None for row in range(count)]
    return pa.array(texts, pa.string())
