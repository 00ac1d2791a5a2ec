"""Decodes an array of values, and isolates the bad values."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple

import pyarrow as pa

from kraft.sdk.arrow.decoders.shapes import Shape
from kraft.sdk.arrow.raw_columns import row_numbers
from kraft.sdk.arrow.untyped import UNFIT

_FEWEST_FOR_FAST: Final = 64
"""A failed array is halved down to this size. Then the reference decoder takes over."""
_ERROR_CHARACTERS: Final = 300


class DecodedRows(NamedTuple):
    """Some rows of an array, by their numbers: either their `values` as structs, or their common `error`."""

    rows: pa.Array
    values: pa.Array | None = None
    error: str | None = None


class Decoder(ABC):
    """Decodes the values of one schema."""

    @abstractmethod
    def fast(self, bodies: pa.Array) -> pa.Array | None:
        """All values as structs, or None without a fast decoder. Raises anything for a bad value."""

    @abstractmethod
    def reference(self, bodies: pa.Array, rows: Sequence[int]) -> Iterator[DecodedRows]:
        """Decode each value on its own. `rows` has the number of each value."""

    def try_fast(self, bodies: pa.Array) -> pa.Array | None:
        """All values as structs, or None if the reference decoder must decide."""
        try:
            return self.fast(bodies)
        except BaseException as error:  # a panic of Rust code is no Exception
            if isinstance(error, Exception) or type(error).__name__ == "PanicException":
                return None
            raise

    def decode(self, bodies: pa.Array, *, is_careful: bool = False) -> Iterator[DecodedRows]:
        """Decode values that are not null. With `is_careful`, only the reference decoder runs."""
        numbers = row_numbers(len(bodies))
        parts = [(0, len(bodies))]
        attempts = 0 if is_careful else 16
        while parts:
            start, count = parts.pop()
            part = bodies.slice(start, count)
            values = self.try_fast(part) if attempts else None
            if values is not None:
                yield DecodedRows(numbers.slice(start, count), values)
            elif attempts and count > _FEWEST_FOR_FAST:
                attempts -= 1
                parts += [(start + count // 2, count - count // 2), (start, count // 2)]
            else:
                yield from self.reference(part, range(start, start + count))


class SchemaDecoder(Decoder):
    """A decoder whose schema gives the type of all values."""

    shape: Shape

    @abstractmethod
    def read(self, body: bytes) -> object:
        """Decode one value for `shape`. Raises anything for a bad value."""

    def reference(self, bodies: pa.Array, rows: Sequence[int]) -> Iterator[DecodedRows]:
        """See `Decoder`."""
        good: list[tuple[int, object]] = []
        for row, body in zip(rows, bodies.to_pylist(), strict=True):
            try:
                good.append((row, self.shape.item(self.read(body))))
            except Exception as error:  # noqa: BLE001  the libraries raise many types for damaged bytes
                yield bad_row(row, error)
        yield from converted(good, lambda items: self.shape.finish(pa.array(items, self.shape.stored)))


def bad_row(row: int, cause: object, prefix: str = "the value does not fit its schema") -> DecodedRows:
    """A row with an error of one line."""
    text = " ".join(f"{prefix}: {str(cause) or type(cause).__name__}".split())[:_ERROR_CHARACTERS]
    return DecodedRows(pa.array([row], pa.int64()), error=text.encode(errors="replace").decode())


def converted(
    items: Sequence[tuple[int, Any]], convert: Callable[[list[Any]], pa.Array]
) -> Iterator[DecodedRows]:
    """Convert the items of numbered rows. Halving finds the items that Arrow refuses."""
    if not items:
        return
    try:
        values = convert([item for _, item in items])
    except (*UNFIT, ValueError) as error:
        if len(items) == 1:
            yield bad_row(items[0][0], error, "the value does not fit its column")
        else:
            yield from converted(items[: len(items) // 2], convert)
            yield from converted(items[len(items) // 2 :], convert)
    else:
        yield DecodedRows(pa.array([row for row, _ in items], pa.int64()), values)
