"""Converts the numbers and texts that a schema declares to be dates, times or intervals."""

from collections.abc import Callable, Mapping
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc

from kraft.sdk.arrow.decoders.shapes import LOCAL_TIME, MOMENT

_HOUR: Final = 3_600_000_000
_END_OF_DAY: Final = 24 * _HOUR
_LAST_MOMENT: Final = 2**63 - 1
_LAST_DAY: Final = 2**31 - 1
"""DuckDB shows these two values as infinity."""
_INFINITE_NUMBERS: Final = {
    9223372036825200000: _LAST_MOMENT,
    -9223372036832400000: -_LAST_MOMENT,
    2**63 - 1: _LAST_MOMENT,
    -(2**63): -_LAST_MOMENT,
}
_INFINITE_DAYS: Final = {2146033979: _LAST_DAY, -2147472692: _LAST_DAY, -2147472691: -_LAST_DAY}
"""Debezium's codes for PostgreSQL's `infinity` and `-infinity`, which vary with its version and settings."""


def _microseconds(numbers: pa.Array, unit: str) -> pa.Array:
    numbers = numbers.cast(pa.int64())
    if unit == "ns":
        return pc.divide(numbers, 1000)
    return pc.multiply_checked(numbers, 1000) if unit == "ms" else numbers


def _moments(unit: str, kind: pa.DataType) -> Callable[[pa.Array], pa.Array]:
    return lambda numbers: _microseconds(numbers, unit).cast(kind)


def _times_of_day(unit: str) -> Callable[[pa.Array], pa.Array]:
    def finish(numbers: pa.Array) -> pa.Array:
        microseconds = _microseconds(numbers, unit)
        is_end_of_day = pc.equal(microseconds, _END_OF_DAY)  # valid in SQL, but not in Arrow
        times = pc.if_else(is_end_of_day, 0, microseconds).cast(pa.time64("us"))
        times.validate(full=True)
        texts = times.cast(pa.string())  # Spark cannot read Iceberg's type `time`
        return pc.if_else(is_end_of_day, "24:00:00.000000", texts)

    return finish


def _dates(days: pa.Array) -> pa.Array:
    return days.cast(pa.int32()).cast(pa.date32())


def _parsed_moments(texts: pa.Array) -> pa.Array:
    """A time without a zone is taken as UTC."""
    in_microseconds = pc.replace_substring_regex(pc.ascii_upper(texts), r"(\.\d{6})\d+", r"\1")
    return pc.replace_substring_regex(in_microseconds, r"([T ][\d:.]+)$", r"\1Z").cast(MOMENT)


def _durations(unit: str) -> Callable[[pa.Array], pa.Array]:
    """Intervals, and MySQL's TIME, may be negative and longer than a day. Iceberg has no type for them."""

    def finish(numbers: pa.Array) -> pa.Array:
        microseconds = _microseconds(numbers, unit)
        length = pc.abs_checked(microseconds)
        hours = pc.divide(length, _HOUR)
        rest = pc.subtract(length, pc.multiply(hours, _HOUR)).cast(pa.time64("us")).cast(pa.string())
        sign = pc.if_else(pc.less(microseconds, 0), "-", "")
        return pc.binary_join_element_wise(
            sign, pc.ascii_lpad(hours.cast(pa.string()), 2, "0"), pc.binary_replace_slice(rest, 0, 2, ""), ""
        )

    return finish


def _with_infinities(
    values: pa.Array, codes: Mapping[Any, int], convert: Callable[[pa.Array], pa.Array]
) -> pa.Array:
    """Convert values, except for the `codes`, which have their own results."""
    found = pc.index_in(values, pa.array(list(codes), values.type))
    finite = convert(pc.if_else(found.is_valid(), None, values))
    return pc.coalesce(finite, pa.array(list(codes.values()), finite.type).take(found))


def _sql_timestamps(unit: str) -> Callable[[pa.Array], pa.Array]:
    return lambda numbers: _with_infinities(
        numbers.cast(pa.int64()), _INFINITE_NUMBERS, _moments(unit, LOCAL_TIME)
    )


def _sql_dates(days: pa.Array) -> pa.Array:
    return _with_infinities(days, _INFINITE_DAYS, _dates)


def _parsed_sql_moments(texts: pa.Array) -> pa.Array:
    return _with_infinities(texts, {"infinity": _LAST_MOMENT, "-infinity": -_LAST_MOMENT}, _parsed_moments)


NUMBERS_AS_TIMES: Final[Mapping[str, Callable[[pa.Array], pa.Array]]] = {
    "date": _dates,
    "time-millis": _times_of_day("ms"),
    "time-micros": _times_of_day("us"),
    "timestamp-millis": _moments("ms", MOMENT),
    "timestamp-micros": _moments("us", MOMENT),
    "timestamp-nanos": _moments("ns", MOMENT),
    "local-timestamp-millis": _moments("ms", LOCAL_TIME),
    "local-timestamp-micros": _moments("us", LOCAL_TIME),
    "local-timestamp-nanos": _moments("ns", LOCAL_TIME),
    "io.debezium.time.Date": _sql_dates,
    "io.debezium.time.Time": _durations("ms"),
    "io.debezium.time.MicroTime": _durations("us"),
    "io.debezium.time.NanoTime": _durations("ns"),
    "io.debezium.time.Timestamp": _sql_timestamps("ms"),
    "io.debezium.time.MicroTimestamp": _sql_timestamps("us"),
    "io.debezium.time.NanoTimestamp": _sql_timestamps("ns"),
    "io.debezium.time.MicroDuration": _durations("us"),
    "io.debezium.time.NanoDuration": _durations("ns"),
    "org.apache.kafka.connect.data.Date": _sql_dates,
    "org.apache.kafka.connect.data.Time": _durations("ms"),
    "org.apache.kafka.connect.data.Timestamp": _sql_timestamps("ms"),
}
"""Conversions of integers, by Avro's logical type or by Kafka Connect's name of a type."""
TEXTS_AS_TIMES: Final[Mapping[str, Callable[[pa.Array], pa.Array]]] = {
    "date": lambda texts: texts.cast(pa.date32()),
    "date-time": _parsed_moments,
    "io.debezium.time.ZonedTimestamp": _parsed_sql_moments,
    "io.debezium.time.IsoTimestamp": lambda texts: _parsed_sql_moments(texts).cast(LOCAL_TIME),
    "io.debezium.time.IsoDate": lambda texts: pc.ascii_rtrim(texts, "Z").cast(pa.date32()),
    "io.debezium.time.IsoTime": lambda texts: pc.ascii_rtrim(texts, "Z"),
}
"""Conversions of texts, by JSON Schema's format or by Kafka Connect's name of a type."""
