"""Nothing is removed from the released public API."""

import json
from pathlib import Path

import msgspec
import pytest

from tests.docs.command_lines import all_commands
from tests.releases import LATEST, RELEASES
from tests.repository.command_outputs import ACL_COMMANDS, LINES
from tests.repository.json_fields import value_fields
from tests.repository.public_surface import surface, taken_away

RELEASED = json.loads(Path(__file__).with_name("public_surface.json").read_text())


@pytest.mark.cluster
def test_nothing_is_taken_away() -> None:
    missing = list(taken_away(RELEASED, surface()))
    assert not missing, "released, and missing:\n" + "\n".join(missing)


def test_the_list_is_that_of_the_latest_release() -> None:
    commit = RELEASES[LATEST].commit
    assert RELEASED["commit"] == commit, f"run `python -m tests.repository.public_surface` on {commit}"


def test_the_output_of_every_command_is_listed() -> None:
    printing = {
        name
        for name, command in all_commands().items()
        if any("--output" in each.opts for each in command.params) and name != "top"
    }
    assert printing == {
        *ACL_COMMANDS,
        "acls explain",
        *(line.partition(":")[0] for line in LINES.splitlines()),
    }


def test_json_fields_are_listed_by_their_printed_names() -> None:
    member = msgspec.defstruct("Member", [("member_id", str | None)], rename={"member_id": "id"})
    group = msgspec.defstruct("Group", [("members", list[member]), ("lags", dict[str, int])])
    assert list(value_fields({"groups": [group([], {"orders": 1})]})) == [
        ".groups[].members[].id: string",
        ".groups[].lags.*: integer",
    ]


def test_what_would_be_missed_is_named() -> None:
    old = {
        "python": {"a.kept": ["x", "y?"], "a.gone": [], "a.Class": {"()": [], "method": ["self", "*z?"]}},
        "commands": {"kraft run": ["--role"]},
        "keys": {"topic": ["retention.ms"]},
        "events": {"log.cut": ["topic"]},
    }
    more = {
        "python": {
            "a.kept": ["x", "y?", "w?"],
            "a.gone": [],
            "a.Class": {"()": [], "method": ["self", "z?"]},
        },
        "commands": {"kraft run": ["--role", "--new"]},
        "keys": {"topic": ["a", "retention.ms"]},
        "events": {"log.cut": ["offset", "topic"]},
    }
    less = {
        "python": {"a.kept": ["y", "x", "w"], "a.Class": {"()": ["needed"], "method": ["self"]}},
        "commands": {"kraft run": []},
        "keys": {"topic": []},
        "events": {},
    }
    assert list(taken_away(old, more)) == []
    assert list(taken_away(old, less)) == [
        "a.kept(x)",
        "a.kept(y)",
        "a.kept(… w)",
        "a.gone",
        "a.Class.()(… needed)",
        "a.Class.method(z)",
        "kraft run --role",
        "topic retention.ms",
        "log.cut topic",
    ]
