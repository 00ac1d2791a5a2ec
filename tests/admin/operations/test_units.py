"""Durations, sizes, times, and text for spreadsheets."""

from datetime import UTC, timedelta, timezone
from functools import partial

import pytest
from hypothesis import given, strategies

from kraft.admin.operations import units
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.groups.reset_goals import parse_goal
from kraft.admin.operations.records.query import parse_position
from kraft.admin.operations.safe_text import spreadsheet_cell

HOUR = 3_600_000
MIDNIGHT = 1_738_281_600_000
"""2025-01-31T00:00Z"""
parse_time = partial(units.parse_time_ms, now_ms=MIDNIGHT + 12 * HOUR, zone=timezone(timedelta(hours=1)))


def test_durations() -> None:
    for text, value in {"0s": 0, "250ms": 250, "1h30m": 1.5 * HOUR, "7d": 168 * HOUR}.items():
        assert (units.parse_duration_ms(text), units.format_duration(value)) == (value, text)
    assert list(map(units.parse_duration_ms, ["0", "1.5 Hours", "1min 5ms"])) == [0, 1.5 * HOUR, 60_005]


def test_sizes() -> None:
    assert list(map(units.parse_size, ["512", "10MB", "1.5 KiB", "1m"])) == [512, 10**7, 1536, 2**20]
    assert list(map(units.format_size, [0, 1023, 2**20 - 1])) == ["0 B", "1023 B", "1.0 MiB"]


def test_times() -> None:
    hours = {"now": 12, "2h ago": 10, "-2h": 10, "today": -1, "yesterday 9:00": -16, "14:00Z": 14}
    hours |= {"2025-01-31": -1, "2025-01-31 03:00+02:00": 1, "1738281600": 0, "1738281600000": 0}
    hours |= {
        "@1738281600": 0,
        "@1738281600000": 0,
        "20250131": -1,
        "20250131T0300Z": 3,
        "yesterday9:00": -16,
    }
    hours |= {"14:00:00 UTC+9": 5, "2025-01-31 5:30:00 UTC+5:30": 0, "4:00 UTC": 4, "2:00 UTC+13": 13}
    assert {text: (parse_time(text) - MIDNIGHT) / HOUR for text in hours} == hours


@pytest.mark.parametrize(
    "text", ["@0400", "@2027", "@20270110", "@17382816000", "0400", "2027", "4:00 am", "2025-01-31+02:00"]
)
def test_a_time_is_not_taken_for_another(text: str) -> None:
    with pytest.raises(OperationError, match="is not a time"):
        parse_time(text)


@given(strategies.integers(0, 10**13) | strategies.integers(0, 10**18 - 1))
def test_a_shown_time_can_be_typed(timestamp: int) -> None:
    assert parse_time(units.format_time(timestamp, UTC)) == timestamp


@pytest.mark.parametrize("parse", [units.parse_duration_ms, units.parse_size, parse_time])
def test_unclear_text_is_refused(parse) -> None:
    for text in (
        "",
        "soon",
        "1,5h",
        "-1",
        "nan",
        "1 month",
        "01/02/2024",
        "25:00",
        "9" * 5000,
        "9" * 19 + "m",
    ):
        with pytest.raises(OperationError, match="Write it like"):
            parse(text)


def test_a_formula_stays_text_and_a_number_stays_a_number() -> None:
    for text in ("=1+1", " @SUM(A1)", "-1+1", "+A1", "\tx"):
        assert spreadsheet_cell(text) == f"'{text}"
    assert list(map(spreadsheet_cell, ["-1.5", "a=b", ""])) == ["-1.5", "a=b", ""]


@pytest.mark.parametrize(
    ("key", "text", "value"),
    [
        ("retention.ms", "7d", "604800000"),
        ("segment.ms", "5min", "300000"),
        ("retention.bytes", "1KiB", "1024"),
        ("retention.ms", "-1", "-1"),
        ("ssl.key.password", "7d", "7d"),
    ],
)
def test_a_config_in_milliseconds_or_bytes_may_have_a_unit(key: str, text: str, value: str) -> None:
    assert units.parse_config_value(key, text) == value


@pytest.mark.parametrize("text", ["6m", "6M", "6m2d", "6 months"])
def test_a_retention_of_months_is_not_taken_for_minutes(text: str) -> None:
    with pytest.raises(OperationError):
        units.parse_config_value("retention.ms", text)


@pytest.mark.parametrize("text", ["6M ago", "-6M", "6 M AGO", "1M2d ago"])
def test_a_capital_m_is_not_taken_for_minutes(text: str) -> None:
    for parse in (parse_time, parse_position, partial(parse_goal, now_ms=MIDNIGHT)):
        with pytest.raises(OperationError):
            parse(text)
    assert parse_time("6 Min AGO") == parse_time("-6m")


def test_the_largest_byte_rate_can_be_read_again() -> None:
    stored = float(2**63 - 1)
    assert float(units.parse_size(units.format_config_value("producer_byte_rate", f"{stored:.0f}"))) == stored
