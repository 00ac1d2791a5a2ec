"""Nothing is removed from the released public API."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.repository.public_surface import surface

RELEASED = json.loads(Path(__file__).with_name("public_surface.json").read_text())


def taken_away(old: dict[str, Any], new: dict[str, Any]) -> Iterator[str]:
    """Parts of the old API that the new API lacks."""
    for name, parameters in old["python"].items():
        if name not in new["python"]:
            yield name
        elif isinstance(parameters, dict):
            members = new["python"][name]
            for member, of_member in parameters.items():
                if not isinstance(members, dict) or member not in members:
                    yield f"{name}.{member}"
                else:
                    yield from _broken_calls(f"{name}.{member}", of_member, members[member])
        else:
            yield from _broken_calls(name, parameters, new["python"][name])
    for kind in (each for each in old if each != "python"):
        for name, words in old[kind].items():
            yield from (f"{name} {word}" for word in words if word not in new[kind].get(name, ()))


def _broken_calls(name: str, old: list[str] | None, new: Any) -> Iterator[str]:
    """Parameters that were removed, renamed, moved or made required."""
    if old is None:
        return
    if not isinstance(new, list):
        yield f"{name}()"
        return
    for place, parameter in enumerate(old):
        bare, may_be_left_out = parameter.strip("*?"), parameter.endswith("?")
        places = [index for index, each in enumerate(new) if each.strip("*?") == bare]
        moved = not parameter.startswith("*") and places != [place]
        if not places or moved or (may_be_left_out and not new[places[0]].endswith("?")):
            yield f"{name}({bare})"
    known = {parameter.strip("*?") for parameter in old}
    yield from (
        f"{name}(… {each})" for each in new if not each.endswith("?") and each.strip("*?") not in known
    )


def test_nothing_is_taken_away() -> None:
    missing = list(taken_away(RELEASED, surface()))
    assert not missing, "released, and missing:\n" + "\n".join(missing)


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
