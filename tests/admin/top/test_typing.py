"""The prompt, the words typed into it, and the terminal of its commands, without a cluster."""

import pytest

from cli.frame.connection import ConnectionOptions
from cli.terminal.progress import progress_bar
from cli.top.destinations import command_words, split_words
from cli.top.inner_terminal import MAX_LINE_LENGTH, MAX_LINES, CommandTranscript, InnerTerminal
from cli.top.prompt import MAX_INPUT, InputLine
from cli.top.views.base import draft
from cli.top.views.search_words import SearchWords
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.records.query import RecordFilter


@pytest.mark.parametrize(
    ("keys", "text"),
    [
        ("left left backspace X", "topics lXst"),
        ("ctrl+w", "topics "),
        ("home delete right ctrl+k", "o"),
        ("left ctrl+u end s", "ts"),
        ("up up up", "older"),
        ("up down down", "topics list"),
    ],
)
def test_the_prompt_edits_as_a_shell_does(keys, text) -> None:
    typed = InputLine(":", print, "topics list", history=["older", "newer"])
    for key in keys.split():
        typed.press(key)
    assert typed.text == text


def test_a_long_input_scrolls_and_has_a_limit() -> None:
    typed = InputLine(":", print, "a" * 100 + "end")
    typed.insert("b" * MAX_INPUT)
    assert typed.draw(10).text == ":aaaaend "
    assert "limited" in typed.advice[0]


@pytest.mark.parametrize("name", ["a b", 'it\'s | "x"', "a\nb", "", "--execute"])
def test_a_name_stays_one_argument(name) -> None:
    before, after = draft("groups reset", name, flags="--to ")
    expected = ["--to", "end", "--", name] if name == "--execute" else [name, "--to", "end"]
    assert split_words(f"{before}end{after}") == ["groups", "reset", *expected]


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("topcis", "Did you mean 'topics'"),
        ("kraft dev", "another terminal"),
        ("produce orders < file", "no pipes"),
        ("produce orders 'a", "not closed"),
    ],
)
def test_a_wrong_line_gets_its_next_step(text, reason) -> None:
    with pytest.raises(OperationError, match=reason):
        command_words(split_words(text))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('"name": "O\'Hara"', RecordFilter(value='"name": "O\'Hara"')),
        ("key='a b' .total>10", RecordFilter(key="a b", fields=("total>10",))),
        ("header=\"a=b c\" 'x=1'", RecordFilter(value="x=1", headers=("a=b c",))),
        ('id>27 items[].name~tea "a.b"=1', RecordFilter(fields=("id>27", "items[].name~tea", '"a.b"=1'))),
        ("id > 27 or status=paid and .key=1", RecordFilter(fields=("id > 27 or status=paid", "key=1"))),
        ("/a?b=1 YQ== 1<2 value=x=1", RecordFilter(value="/a?b=1 YQ== 1<2 x=1")),
        (".a=1 and .b=2 && key=k", RecordFilter(key="k", fields=("a=1", "b=2"))),
        (".a > 1 or .b=2 Tom and Jerry", RecordFilter(value="Tom and Jerry", fields=("a > 1 or .b=2",))),
    ],
)
def test_search_words_become_a_filter(text, expected) -> None:
    assert SearchWords(text).query("orders").filter == expected


def test_output_is_limited_and_the_cuts_are_marked() -> None:
    transcript = CommandTranscript()
    transcript.write("a\n" * MAX_LINES + "b" * (MAX_LINE_LENGTH + 5) + "\n")
    mark, *lines = transcript.lines()
    assert (mark, len(lines)) == ("<earlier lines are not kept: 1>", MAX_LINES)
    assert lines[-1].endswith("(+5 characters)")


def test_a_progress_bar_leaves_no_line(monkeypatch, offline_cli) -> None:
    monkeypatch.setenv("TERM", "xterm")
    terminal = InnerTerminal(ConnectionOptions(), 76)
    terminal.write("before\n")
    with progress_bar(terminal, "copying", 10, "records"):
        assert "copying" in terminal.transcript.lines()[-1]
    assert terminal.transcript.lines() == ["before"]
