"""Carries the values that a conversion refuses, so that each of them costs only its own cell."""

import os
from collections.abc import Callable, Iterator
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from kraft.sdk.arrow.untyped import UNFIT

_MARK: Final = f"\0{os.urandom(8).hex()}"
"""Starts the names of the decoders' own fields, which no record can imitate."""
SURPLUS: Final = f"{_MARK} surplus"
"""A field with a JSON object: the fields of a huge value that were not decoded."""
_CONVERTED: Final = f"{_MARK} converted"
_REFUSALS: Final = (*UNFIT, ValueError, ArithmeticError)


def leniently(convert: Callable[[pa.Array], pa.Array], values: pa.Array) -> pa.Array:
    """The converted values. If `convert` refuses some of them, the result is for `split_misfits`."""
    parts = list(_converted_parts(convert, values))
    if len(parts) == 1 and parts[0] is not None:
        return parts[0]
    kind = next((part.type for part in parts if part is not None), pa.null())
    converted = pa.concat_arrays([pa.nulls(1, kind) if part is None else part for part in parts])
    misfits = pc.if_else(converted.is_null(), values, pa.scalar(None, values.type))
    return pa.StructArray.from_arrays([converted, misfits], [_CONVERTED, "misfits"], mask=values.is_null())


def _converted_parts(convert: Callable[[pa.Array], pa.Array], values: pa.Array) -> Iterator[pa.Array | None]:
    """Halve the values until each part converts. A single value that does not convert gives None."""
    try:
        yield convert(values)
    except _REFUSALS:
        if half := len(values) // 2:
            yield from _converted_parts(convert, values[:half])
            yield from _converted_parts(convert, values[half:])
        else:
            yield None if len(values) else values


def is_partly_converted(kind: pa.DataType) -> bool:
    """Whether this is the type of a result of `leniently` with misfits."""
    return bool(pa.types.is_struct(kind) and kind.num_fields and kind.field(0).name == _CONVERTED)


def split_misfits(values: pa.Array) -> tuple[pa.Array, pa.Array | None]:
    """The converted values, and the original values where the conversion has failed, if it has anywhere."""
    if not is_partly_converted(values.type):
        return values, None
    converted, misfits = values.flatten()
    return converted, misfits
