"""Reads and writes durations, sizes and times as people do. A parser raises OperationError."""

import re
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from fractions import Fraction
from typing import Final

from kafkawire.durations import UNIT_MS, DurationError, duration_ms
from kraft.admin.operations.errors import invalid

_NUMBER: Final = r"[0-9]{1,19}(?:\.[0-9]{1,9})?"
_INT64_MAX: Final = 2**63 - 1
_PREFIXES: Final = "KMGTP"
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_TIME_ADVICE: Final = "Write it like '2h ago', 14:30 or 2025-01-31T14:30:00Z."
_CALENDAR_TIME: Final = re.compile(
    r"(?P<day>today|yesterday|[0-9]{4}-?(?:[0-9]{2}-?[0-9]{2}|w[0-9]{2}(?:-?[0-9])?))?"
    r"(?:(?:^|(?<=y)|[ t]) *(?P<clock>[0-9].*))?"
)


def parse_duration_ms(text: str) -> int:
    """Milliseconds of `90s`, `1h30m` or `2 days`. A number needs a unit, except for 0."""
    try:
        return duration_ms(text)
    except DurationError as error:
        raise invalid(error.reason, error.advice) from None


def parse_size(text: str) -> int:
    """Bytes of `512`, `10MB` or `1.5GiB`. `MB` counts in thousands; `MiB` and `M` count in 1024s."""
    if found := re.fullmatch(rf"({_NUMBER}) *(?:([{_PREFIXES}])(I?B?)|B?)", text.strip().upper()):
        power = _PREFIXES.index(found[2]) + 1 if found[2] else 0
        size: int = round(Fraction(found[1]) * (1000 if found[3] == "B" else 1024) ** power)
        if size <= _INT64_MAX:
            return size
    raise invalid(f"{text!r} is not a size", "Write it like 512, 10MB or 1GiB.")


def parse_config_value(key: str, text: str) -> str:
    """The value for a broker. A key that ends in `.ms` or `.bytes` may have a unit, as in `7d` or `1GiB`."""
    if not key.endswith((".ms", ".bytes")) or not re.match(rf"{_NUMBER} *[a-z]", text.lower()):
        return text
    if key.endswith(".bytes"):
        return str(parse_size(text))
    if re.search(r"m(?![a-z])", text.lower()):  # a retention of six minutes for `6m` would delete records
        raise invalid(f"{key}={text} may mean minutes or months", "Write it like 30min or 180d.")
    return str(parse_duration_ms(text))


def format_config_value(key: str, value: str) -> str:
    """A value or a byte rate in the largest unit that keeps it exact: `7d`, `1GiB`. Other values stay."""
    if key.endswith("_byte_rate") and value == str(_INT64_MAX + 1):
        return str(_INT64_MAX)  # a quota is a double, which rounds Java's Long.MAX_VALUE up
    units: dict[str, int] = {}
    if key.endswith(".ms"):
        units = {unit: UNIT_MS[unit[0]] for unit in ("d", "h", "min", "s")}
    elif key.endswith((".bytes", "_byte_rate")):
        units = {f"{_PREFIXES[power - 1]}iB": 1024**power for power in (4, 3, 2, 1)}
    number = int(value) if re.fullmatch("[1-9][0-9]{0,18}", value) else 1
    return next((f"{number // size}{unit}" for unit, size in units.items() if number % size == 0), value)


def parse_time_ms(text: str, now_ms: int, zone: tzinfo | None = None) -> int:
    """Milliseconds since the epoch of a time. A time without an offset is in `zone`, by default local.

    The forms are `now`, `2h ago`, `-2h`, `today`, `yesterday`, `14:30`, ISO 8601, and `@1700000000000`.
    Without the `@`, only a number of ten or thirteen digits is a Unix time.
    """
    words = text.strip().lower()
    if words == "now":
        return now_ms
    if words.endswith("ago") or words.startswith("-"):
        return max(0, now_ms - parse_duration_ms(re.sub(r"(?i)^-|ago$", "", text.strip())))
    if re.fullmatch(r"@[0-9]{1,18}|[0-9]{10}|[0-9]{13}", words):
        return _unix_time_ms(int(words.removeprefix("@")), text)
    try:
        moment = _calendar_time(words, datetime.fromtimestamp(now_ms / 1000, zone))
        return max(0, round(moment.replace(tzinfo=moment.tzinfo or zone).timestamp() * 1000))
    except ValueError, OverflowError:
        raise invalid(f"{text!r} is not a time", _TIME_ADVICE) from None


def is_meant_as_time(text: str) -> bool:
    """Whether a text that may also be an offset has the signs of a time, and so needs a time's advice."""
    return "@" in text or ":" in text


def _unix_time_ms(number: int, text: str) -> int:
    """The number's length gives its unit. Both units begin in 1973, so `@0400` is no time in 1970."""
    digits = len(str(number))
    if digits in (9, 10):
        return number * 1000
    if digits >= 12 or number == 0:
        return number
    advice = f"A Unix time has 10 digits as seconds, or 13 as milliseconds. {_TIME_ADVICE}"
    raise invalid(f"{text!r} is not a time", advice)


def _calendar_time(words: str, now: datetime) -> datetime:
    """A day, a time of day, or both. Raises ValueError."""
    found = _CALENDAR_TIME.fullmatch(words)
    if not words or not found:
        raise ValueError(words)
    has_date = found["day"] not in (None, "today", "yesterday")
    clock = _time_of_day(found["clock"], needs_colon=not has_date) if found["clock"] else time()
    if has_date:
        return datetime.combine(date.fromisoformat(found["day"].upper()), clock)
    today = (now.astimezone(clock.tzinfo) if clock.tzinfo else now).date()
    return datetime.combine(today - timedelta(days=found["day"] == "yesterday"), clock)


def _time_of_day(words: str, *, needs_colon: bool) -> time:
    """ISO 8601, or the console's form `4:00:00 UTC+5:30`. Raises ValueError."""
    if needs_colon and not re.match("[0-9]{1,2}:", words):
        raise ValueError(words)
    clock, utc, offset = words.partition("utc")
    if utc:
        clock = clock.rstrip() + (offset or "z")
    two_digit_hours = re.sub(r"(?<![^+-])(?=[0-9](?::|$))", "0", clock)
    return time.fromisoformat(two_digit_hours.upper())


def format_size(size: float) -> str:
    """`512 B`, `1.5 GiB`."""
    unit = "B"
    for prefix in _PREFIXES:
        if round(abs(size), 1) >= 1024:
            size = size / 1024
            unit = f"{prefix}iB"
    return f"{size:.0f} B" if unit == "B" else f"{size:.1f} {unit}"


def format_duration(milliseconds: float) -> str:
    """The largest unit and the next: `250ms`, `1h30m`, `7d`."""
    rest = round(abs(milliseconds))
    parts = list[str]()
    for unit, length in UNIT_MS.items():
        count, rest = divmod(rest, length)
        if count or parts:
            parts.append(f"{count}{unit}" if count else "")
    if not parts:
        return "0s"
    sign = "-" if milliseconds < 0 else ""
    return sign + "".join(parts[:2])


def format_age(milliseconds: float) -> str:
    """A duration in whole seconds: `0s`, `<1s`, `18m4s`."""
    return "<1s" if 0 < milliseconds < 1000 else format_duration(milliseconds // 1000 * 1000)


def format_time(timestamp_ms: int, zone: tzinfo | None = None) -> str:
    """ISO 8601 with milliseconds and offset, by default local. Beyond the calendar, `@` and the number."""
    try:
        moment = (_EPOCH + timedelta(milliseconds=timestamp_ms)).astimezone(zone)
    except ValueError, OverflowError:
        return f"@{timestamp_ms}"
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")
