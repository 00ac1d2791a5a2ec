"""Tables fit a terminal, and remarks stay out of a pipe."""

import io

import pytest

from cli.frame.connection import ConnectionOptions
from cli.frame.invocation import Invocation
from cli.terminal.documents import OutputFormat
from cli.terminal.streams import Terminal
from cli.terminal.tables import Remark, Table, count
from tests.admin.frame.screen import Screen

TOPICS = [f"topic-{number}" for number in range(8)]
TABLE = Table(
    ("group", "type", "lag", "topics"), [("billing", "classic", count(1234), ",".join(TOPICS))], "", ("type",)
)


@pytest.fixture(autouse=True)
def _plain(monkeypatch):
    monkeypatch.setenv("NO_COLOR", "1")


def shown(blocks, width: int = 80, out=Screen, output=None) -> tuple[list[str], str]:
    terminal = Terminal(out(), io.StringIO(), io.StringIO())
    terminal.width = width
    Invocation(terminal, ConnectionOptions(), output).show(None, lambda: blocks)
    return terminal.out.getvalue().splitlines(), terminal.err.getvalue()


def test_a_long_list_is_folded_between_its_words():
    assert shown([TABLE], 60) == (
        [
            "group    type       lag  topics",
            "billing  classic  1,234  topic-0,topic-1,topic-2,topic-3,",
            "                         topic-4,topic-5,topic-6,topic-7",
        ],
        "",
    )


def test_optional_columns_give_way_with_a_remark():
    (*lines, remark), _ = shown([TABLE], 42)
    assert (lines[0].split(), max(map(len, lines)) <= 42) == (["group", "lag", "topics"], True)
    assert remark == "(no room for type; -o table shows all columns)"


@pytest.mark.parametrize(
    "options", [{"width": 20}, {"width": 42, "out": io.StringIO}, {"width": 42, "output": OutputFormat.TABLE}]
)
def test_a_pipe_a_named_format_and_a_hopeless_width_get_whole_rows(options):
    assert shown([TABLE], **options) == shown([TABLE], 1000)


def test_remarks_reach_a_screen_but_no_pipe():
    blocks = [
        Table(("key",), (), "data"),
        Table(("name",), iter(()), Remark("no groups")),
        Remark("a remark"),
    ]
    assert shown(blocks) == (["data", "no groups", "a remark"], "")
    assert shown(blocks, out=io.StringIO) == (["data"], "no groups\na remark\n")
