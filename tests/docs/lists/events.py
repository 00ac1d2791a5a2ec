"""The log events: their names and levels from the calls that log them, and their meanings from a table."""

import ast
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path

from tests.docs.lists.markdown import as_code, generated_page, table
from tests.docs.snippets import ROOT

MEANINGS = Path(__file__).with_suffix(".toml")
LEVELS = ("debug", "info", "warning", "error")
_EVENT = re.compile(r"[a-z_]+(\.[a-z_]+)*")
_INTRODUCTION = """\
A node writes one line to stderr for each event: time, level, node id, source, the event's name, and named
fields. `--log-format json` prints the same as JSON objects. Event and field names are stable across releases,
but the wording of a `reason` may change. Messages from other libraries have the event `log`.

A traceback always indicates a bug. A recurring warning or error is logged three times, and then once a
minute, with the number of suppressed lines in `repeated`.

The SDK writes [ordinary log messages](sdk/health.md#logs) instead of events. To start from a symptom, see
[troubleshooting](troubleshooting.md)."""


def page() -> str:
    """Raises ValueError unless the table has each event of the code once, and no other."""
    levels = logged_levels()
    parts = [_INTRODUCTION]
    described = []
    for heading, meanings in tomllib.loads(MEANINGS.read_text(encoding="utf-8")).items():
        parts += [f"## {heading}", *meanings.pop("INTRODUCTION", [])]
        rows = []
        for key, meaning in meanings.items():
            names = key.split(", ")
            described += names
            used = (level for name in names for level in LEVELS if level in levels.get(name, ()))
            rows.append((as_code(names), ", ".join(dict.fromkeys(used)), meaning))
        parts.append(table(("event", "level", "meaning"), rows))
    if wrong := {name for name in {*described, *levels} if described.count(name) != (name in levels)}:
        raise ValueError(f"{MEANINGS} and the code differ in {sorted(wrong)}")
    return generated_page("Log events", "the code and events.toml", parts)


def logged_levels() -> dict[str, set[str]]:
    """The levels at which the code logs each event."""
    levels: dict[str, set[str]] = {}
    for path in (*(ROOT / "kraft").rglob("*.py"), *(ROOT / "cli/image").rglob("*.py")):
        source = path.read_text(encoding="utf-8")
        if re.search(r"\b(debug|info|warning|error|report)\(", source):
            for name, used in _logged_in(ast.parse(source)):
                levels.setdefault(name, set()).update(used)
    return levels


def _logged_in(module: ast.Module) -> Iterator[tuple[str, set[str]]]:
    """The first arguments of `Events`' methods, and of a method that was chosen as `report`."""
    for node in ast.walk(module):
        match node:
            case ast.Call(ast.Attribute(attr=level), [first]) if level in LEVELS:
                yield from ((name, {level}) for name in _names_in(first))
            case ast.Call(ast.Name("report"), [first]):
                yield from ((name, _levels_around(node, module)) for name in _names_in(first))


def _names_in(argument: ast.expr) -> Iterator[str]:
    for each in (argument.body, argument.orelse) if isinstance(argument, ast.IfExp) else (argument,):
        if isinstance(each, ast.Constant) and _EVENT.fullmatch(str(each.value)):
            yield str(each.value)


def _levels_around(call: ast.Call, module: ast.Module) -> set[str]:
    """The methods among which the function of this call chooses."""
    return {
        method.attr
        for function in ast.walk(module)
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef) and call in ast.walk(function)
        for choice in ast.walk(function)
        if isinstance(choice, ast.IfExp)
        for method in (choice.body, choice.orelse)
        if isinstance(method, ast.Attribute) and method.attr in LEVELS
    }
