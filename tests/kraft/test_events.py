"""Structured logs: one line an event, for people and for programs."""

import io
import json
import logging
from collections import Counter
from collections.abc import Iterator

import pytest

from kraft.process.events import Events, LogFormat, configure_logging
from kraft.process.repeated_lines import RepeatedLines


@pytest.fixture(autouse=True)
def logging_as_before() -> Iterator[None]:
    root = logging.getLogger()
    ours = logging.getLogger("kraft")
    handlers = root.handlers[:]
    level = root.level
    our_level = ours.level
    yield
    root.handlers[:] = handlers
    root.setLevel(level)
    ours.setLevel(our_level)


def test_an_event_is_one_readable_line() -> None:
    out = io.StringIO()
    configure_logging(LogFormat.HUMAN, node_id=3, stream=out)
    Events("broker").info("partition.led", topic="orders", partition=3, why="the leader\nis gone")
    line = out.getvalue()
    assert line.count("\n") == 1
    assert line.endswith(
        'INFO    [3] broker partition.led topic=orders partition=3 why="the leader\\nis gone"\n'
    )


def test_an_event_is_one_json_object() -> None:
    out = io.StringIO()
    configure_logging(LogFormat.JSON, node_id=3, stream=out)
    Events("broker", topic="orders").bind(partition=1).warning("partition.lost", event="kill", lag=1.5)
    line = json.loads(out.getvalue())
    assert line.pop("at").endswith("Z")
    assert line == {
        "level": "warning",
        "from": "broker",
        "event": "partition.lost",
        "node": 3,
        "topic": "orders",
        "partition": 1,
        "event_": "kill",
        "lag": 1.5,
    }


def test_a_traceback_stays_inside_its_json_line() -> None:
    out = io.StringIO()
    configure_logging(LogFormat.JSON, stream=out)
    try:
        int("bad")
    except ValueError as error:
        Events("node").error("node.crashed", failure=error)
    (line,) = out.getvalue().splitlines()
    assert "ValueError: invalid literal" in json.loads(line)["trace"]


def test_other_libraries_are_logged_from_warning_up() -> None:
    out = io.StringIO()
    configure_logging(LogFormat.JSON, stream=out)
    logging.getLogger("elsewhere").info("quiet")
    logging.getLogger("elsewhere").warning("%d things", 2)
    (line,) = map(json.loads, out.getvalue().splitlines())
    assert (line["from"], line["event"], line["message"]) == ("elsewhere", "log", "2 things")


def test_configuring_again_replaces() -> None:
    first = io.StringIO()
    second = io.StringIO()
    configure_logging(LogFormat.HUMAN, stream=first)
    configure_logging(LogFormat.HUMAN, stream=second, level=logging.ERROR)
    Events("node").info("node.quiet")
    Events("node").error("node.loud")
    assert first.getvalue() == ""
    assert "node.loud" in second.getvalue()
    assert "node.quiet" not in second.getvalue()


def test_an_outage_does_not_flood_the_log() -> None:
    out = io.StringIO()
    configure_logging(LogFormat.JSON, stream=out)
    for number in range(100):
        Events("broker").warning("heartbeat.failed", reason="no controller", seconds=1 + number / 100)
        Events("broker").warning("log.damaged", partition=number)
        Events("audit").warning("audit.denied", principal="User:eve")
    Events("broker").warning("heartbeat.failed", reason="no controller", seconds=30.0)
    events = Counter(json.loads(line)["event"] for line in out.getvalue().splitlines())
    assert events == {"heartbeat.failed": 4, "log.damaged": 100, "audit.denied": 100}


def test_a_repeated_line_comes_once_a_minute_with_its_count_and_is_new_after_a_pause() -> None:
    repeated = RepeatedLines()
    taken = {now: repeated.take(now, "line") for now in [*range(130), *range(200, 205)]}
    written = {now: omitted for now, omitted in taken.items() if omitted is not None}
    assert written == {0: 0, 1: 0, 2: 0, 62: 59, 122: 59, 200: 7, 201: 0, 202: 0}


def test_an_expected_failure_has_a_reason_and_no_traceback() -> None:
    out = io.StringIO()
    configure_logging(LogFormat.JSON, stream=out)
    Events("broker").error("load.failed", failure="a wrong checksum")
    line = json.loads(out.getvalue())
    assert (line["reason"], "trace" in line) == ("a wrong checksum", False)
