"""Compiles an encoder for each struct and version on first use.

A compiled encoder takes the struct as `message`, and appends its bytes to the bytearray `out`.
"""

import struct
from collections.abc import Callable
from functools import cache
from typing import Any

from kafkawire.codec import values
from kafkawire.codec.declarations import Encoded, Fixed, Message
from kafkawire.codec.layouts import Array, Layout, Nested, Scalar, WireType
from kafkawire.codec.source import FunctionSource
from kafkawire.codec.varints import unsigned
from kafkawire.steps import Steps


def encode(layout: Layout, message: Message) -> bytearray:
    """Encode a message. Raises struct.error for a number that does not fit its field."""
    out = bytearray()
    _encoder(layout, False)(message, out)
    return out


def encode_in_steps(layout: Layout, message: Message, out: bytearray | None = None) -> Steps[bytearray]:
    """Encode like `encode`, and yield after every few items. The caller may empty `out` between steps."""
    out = bytearray() if out is None else out
    yield from _encoder(layout, True)(message, out)
    return out


@cache
def _encoder(layout: Layout, stepped: bool) -> Callable[..., Any]:
    source = FunctionSource(layout, stepped)
    for names, kind in layout.runs():
        _write(source, kind, ", ".join(f"message.{name}" for name in names), "out")
    if layout.tagged:
        _write_tagged_fields(source)
    elif layout.flexible:
        source.line("out.append(0)")
    return source.compile("encode", "message, out")


def _write(source: FunctionSource, kind: WireType, value: str, out: str) -> None:
    """Append the statements that write the expression `value` to the bytearray named `out`."""
    match kind:
        case Fixed(code):
            source.line(f"{out} += {source.name(struct.Struct(f'>{code}').pack)}({value})")
        case Scalar(name, nullable):
            write = source.name(getattr(values, f"encode_{name}"))
            source.line(f"{out} += {write}({value}, {source.layout.flexible}, {nullable})")
        case Array(item, nullable):
            source.line(f"count = {-1 if nullable else 0} if {value} is None else len({value})")
            source.line(f"{out} += {source.name(values.encode_length)}(count, {source.layout.flexible})")
            with source.block("if count > 0"):
                _write_items(source, item, value, out)
        case Nested(layout, nullable=True):
            source.line(f"{out}.append(0xFF if {value} is None else 1)")
            with source.block(f"if {value} is not None"):
                _write(source, Nested(layout, nullable=False), value, out)
        case Nested(layout):
            stepped = source.stepped and layout.has_loops
            call = f"{source.name(_encoder(layout, stepped))}({value}, {out})"
            source.line(f"yield from {call}" if stepped else call)


def _write_items(source: FunctionSource, item: WireType, items: str, out: str) -> None:
    if isinstance(item, Fixed):
        source.line(f"{out} += {source.name(struct.pack)}('>%d{item.code}' % count, *{items})")
        return
    with source.block(f"for index, item in enumerate({items})"):
        with source.block(f"if isinstance(item, {source.name(Encoded)})"):
            source.line(f"{out} += item.data")
        with source.block("else"):
            _write(source, item, "item", out)
        source.step("index")


def _write_tagged_fields(source: FunctionSource) -> None:
    """Append the statements that write the tagged fields which differ from their defaults."""
    varint = source.name(unsigned)
    defaults = source.name(source.layout.struct())
    source.line("tagged = []")
    for tag, (name, kind) in source.layout.tagged.items():
        with source.block(f"if message.{name} != {defaults}.{name}"):
            source.line("field = bytearray()")
            _write(source, kind, f"message.{name}", "field")
            source.line(f"tagged.append({unsigned(tag)!r} + {varint}(len(field)) + field)")
    source.line(f"out += {varint}(len(tagged)) + b''.join(tagged)")
