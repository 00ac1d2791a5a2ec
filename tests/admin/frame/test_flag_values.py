"""Walks all commands: durations have one spelling, and a wrong value is refused in one line of our words."""

import re

import pytest
from typer.core import TyperOption

from cli.app import app
from cli.frame.options import seconds_of
from kraft.admin.operations.units import parse_duration_ms
from kraft.process.usage import invoke
from tests.docs.command_lines import all_commands

FLAGS = [
    (name, command, flag)
    for name, command in all_commands().items()
    for flag in command.params
    if isinstance(flag, TyperOption) and not flag.is_flag
]
ONE_COMMAND_A_FLAG = {(flag.opts[0], flag.help): (name, command, flag) for name, command, flag in FLAGS}
DURATIONS = [each for each in ONE_COMMAND_A_FLAG.values() if each[2].metavar == "DURATION"]


def first_choice(argument) -> str:
    return str((argument.type_descriptor.choices or ["1"])[0])


def refusal(capsys, *words: str) -> str:
    lines: list[str] = []
    assert invoke(app, "kraft", words, lines.append) == 2
    (line,) = lines + capsys.readouterr().err.splitlines()
    return line


def test_each_flag_that_speaks_of_a_length_of_time_takes_a_duration() -> None:
    like_duration = re.compile(r"--(.*-)?(timeout|wait|interval|age|backoff|seconds|ms)$")
    others = {
        f"{name} {flag.opts[0]}"
        for name, _, flag in FLAGS
        if flag.metavar != "DURATION"
        and (like_duration.match(flag.opts[0]) or re.match(r"(Milli)?[Ss]econds|Time ", flag.help or ""))
    }
    assert not others


@pytest.mark.parametrize(
    ("name", "command", "flag"), DURATIONS, ids=[f"{a} {c.opts[0]}" for a, _, c in DURATIONS]
)
def test_a_wrong_duration_is_refused_before_any_connection(capsys, name, command, flag) -> None:
    required = [
        word
        for each in command.params
        if each.required
        for word in ([each.opts[0], "1"] if isinstance(each, TyperOption) else [first_choice(each)])
    ]
    line = refusal(capsys, *name.split(), *required, flag.opts[0], "soon")
    assert "'soon' is not a duration. Write it like 500ms, 90s" in line


@pytest.mark.parametrize("text", ["30s", "500ms", "1h30m", "2 days", "1.5 MIN", "0"])
def test_timeout_takes_what_the_other_durations_take(text) -> None:
    assert seconds_of(text) * 1000 == parse_duration_ms(text)


def test_a_bare_timeout_is_seconds() -> None:
    assert [seconds_of(text) for text in ("30", "0.25", "1e3")] == [30, 0.25, 1000]


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("topics create t --partitions x", "'-p': expected a whole number."),
        ("produce t --rate fast", "'--rate': expected a number."),
        ("doctor --max-disk 900", "'--max-disk': expected at most 100."),
        ("doctor --max-disk -1", "'--max-disk': expected at least 0."),
        ("topics list -o xml", "'-o': 'xml' is not one of"),
    ],
)
def test_other_values_are_refused_in_our_words(capsys, line, words) -> None:
    assert words in refusal(capsys, *line.split())
