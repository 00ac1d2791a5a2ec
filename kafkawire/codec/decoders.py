"""Compiles a decoder for each struct and version on first use.

A compiled decoder takes `data`, the position `at` and an `ItemBudget`. It returns the struct and the next
position.
"""

import struct
from collections.abc import Callable
from functools import cache
from typing import Any

from kafkawire.codec import values
from kafkawire.codec.declarations import Fixed, Message
from kafkawire.codec.layouts import Array, Layout, Nested, Scalar, WireType
from kafkawire.codec.primitives import MALFORMED, invalid, malformed, read_unsigned
from kafkawire.codec.source import FunctionSource
from kafkawire.steps import Steps


def decode(layout: Layout, data: memoryview, most_items: int) -> Message:
    """Decode the message at the front of `data`. Raises KafkaError(INVALID_REQUEST) and nothing else."""
    try:
        message: Message = _decoder(layout, False)(data, 0, values.ItemBudget(most_items))[0]
    except MALFORMED as error:
        raise malformed(error) from None
    return message


def decode_in_steps(layout: Layout, data: memoryview, most_items: int) -> Steps[Message]:
    """Decode like `decode`, and yield after every few items."""
    try:
        message: Message = (yield from _decoder(layout, True)(data, 0, values.ItemBudget(most_items)))[0]
    except MALFORMED as error:
        raise malformed(error) from None
    return message


@cache
def _decoder(layout: Layout, stepped: bool) -> Callable[..., Any]:
    source = FunctionSource(layout, stepped)
    source.line(f"message = {source.name(layout.struct)}()")
    for names, kind in layout.runs():
        _read(source, kind, ", ".join(f"message.{name}" for name in names))
    if layout.flexible:
        with source.block("if data[at] == 0"):
            source.line("return message, at + 1")
        _read_tagged_fields(source)
    source.line("return message, at")
    return source.compile("decode", "data, at, budget")


def _read(source: FunctionSource, kind: WireType, target: str) -> None:
    """Append the statements that read one value into `target`."""
    match kind:
        case Fixed(code):
            packing = struct.Struct(f">{code}")
            source.line(f"{target}, = {source.name(packing.unpack_from)}(data, at)")
            source.line(f"at += {packing.size}")
        case Scalar(name, nullable):
            read = source.name(getattr(values, f"read_{name}"))
            source.line(f"{target}, at = {read}(data, at, {source.layout.flexible}, {nullable})")
        case Array(item, nullable):
            read = source.name(values.read_length)
            source.line(f"count, at = {read}(data, at, {source.layout.flexible}, {nullable})")
            source.line(f"{target} = items = None if count < 0 else []")
            with source.block("if count > 0"):
                _read_items(source, item)
        case Nested(layout, nullable=True):
            source.line(f"{target} = None")
            source.line("at += 1")
            with source.block("if data[at - 1] < 0x80"):
                _read(source, Nested(layout, nullable=False), target)
        case Nested(layout):
            # Any struct may have many tagged fields, so all structs of a long message are read in steps.
            call = f"{source.name(_decoder(layout, source.stepped))}(data, at, budget)"
            source.line(f"{target}, at = {'yield from ' if source.stepped else ''}{call}")


def _read_items(source: FunctionSource, item: WireType) -> None:
    source.line("budget.spend(count)")
    if isinstance(item, Fixed):
        source.line(f"items += {source.name(struct.unpack_from)}('>%d{item.code}' % count, data, at)")
        source.line(f"at += count * {struct.calcsize(f'>{item.code}')}")
        return
    with source.block("for index in range(count)"):
        _read(source, item, "item")
        source.line("items.append(item)")
        source.step("index")


def _read_tagged_fields(source: FunctionSource) -> None:
    """Append the statements that read known tagged fields and skip all others."""
    varint = source.name(read_unsigned)
    error = source.name(invalid)
    source.line(f"tags, at = {varint}(data, at)")
    source.line("budget.spend(tags)")
    with source.block("for number in range(tags)"):
        source.line(f"tag, at = {varint}(data, at)")
        source.line(f"size, at = {varint}(data, at)")
        source.line("end = at + size")
        source.line(f"if end > len(data): raise {error}('a tagged field is incomplete')")
        for tag, (name, kind) in source.layout.tagged.items():
            with source.block(f"if tag == {tag}"):
                _read(source, kind, f"message.{name}")
                source.line(f"if at != end: raise {error}('tagged field {tag} has the wrong size')")
        source.line("at = end")
        source.step("number")
