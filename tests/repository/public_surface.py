"""Lists the public API: `python -m tests.repository.public_surface` adds it to the released list.

`public_surface.json` holds the released list; `test_public_surface.py` compares the two.
"""

import ast
import dis
import enum
import importlib
import inspect
import json
import re
import subprocess
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any, get_args, is_typeddict

import msgspec
import typer.main

import kraft.admin.sql
import kraft.sync
import kraft.testing
from chaos.__main__ import app as own_chaos_commands
from cli.app import app
from cli.chaos_group import add_commands, chaos_group
from cli.dev.environment import cluster_variables
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from kraft.server.metrics.catalogue import SECTIONS, metrics_of
from metadata.configs.keys import BROKER_KEYS, GROUP_KEYS, TOPIC_KEYS
from metadata.records import RECORD_TYPES
from tests.releases import ROOT
from tests.repository.command_outputs import command_fields
from tests.repository.json_fields import broker_routes, console_routes
from tests.sdk.api.reference_page import CONSTRUCTED

RELEASED = Path(__file__).with_name("public_surface.json")
"""The list of the last release. Its entry `commit` names the commit on which it was renewed."""

EXPORTS = {each.__name__: each.__all__ for each in (kraft, kraft.sync, kraft.testing, kraft.admin.sql)}
"""A package offers the names in its `__all__`, and nothing else."""

LOW_LEVEL_CLIENT = (
    "kraft.client.cluster.ClusterClient",
    "kraft.client.producer.IdempotentProducer",
    "kraft.client.transactions.TransactionalProducer",
    "kraft.client.consumer.Consumer",
    "kraft.client.group_consumer.GroupConsumer",
    "kraft.client.admin.Admin",
)
"""The classes that docs/clients.md shows."""


def surface() -> dict[str, Any]:
    """Python names, commands with their output, routes, metrics, keys, log events, and stored fields."""
    chaos_app = chaos_group()
    add_commands(chaos_app, own_chaos_commands)
    return {
        "python": dict(_low_level_client()) | dict(_exported()),
        "commands": dict(_commands(typer.main.get_command(app), "kraft"))
        | dict(_commands(typer.main.get_command(chaos_app), "chaos")),
        "outputs": command_fields(),
        "routes": console_routes(),
        "broker routes": broker_routes(),
        "metrics": dict(_metrics()),
        "events": _events(),
        "stored": {f"record {number}": list(_stored(record)) for number, record in RECORD_TYPES.items()},
        "keys": {"topic": sorted(TOPIC_KEYS), "broker": sorted(BROKER_KEYS), "group": sorted(GROUP_KEYS)},
        "names": _other_names(),
    }


def _other_names() -> dict[str, list[str]]:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    variables = cluster_variables(LocalCluster(plan_cluster(1, 1, Path("unused"), 9092)))
    return {"extra": sorted(project["optional-dependencies"]), "variable of dev": sorted(variables)}


def _metrics() -> Iterator[tuple[str, list[str]]]:
    """The type and labels of each metric, for both values of `metrics.names`."""
    for section in SECTIONS:
        for metric in metrics_of(section).values():
            for family in ("strimzi", "confluent"):
                for spelling in metric.spellings(family):
                    yield f"{spelling.name} ({family})", [f"is {spelling.type}", *spelling.labels]


def _stored(declared: Any, path: str = "") -> Iterator[str]:
    """The stored form of a metadata type: field names with their defaults, and the order in named tuples."""
    if get_args(declared):
        for inner in get_args(declared):
            yield from _stored(inner, path)
    elif hasattr(declared, "__struct_fields__"):
        for field in msgspec.structs.fields(declared):
            default = "" if field.default is msgspec.NODEFAULT else f"={field.default}"
            yield f"{path}{field.encode_name}{default}"
            yield from _stored(field.type, f"{path}{field.encode_name}.")
    elif hasattr(declared, "_fields"):
        yield f"{path}({', '.join(declared._fields)})"


def _low_level_client() -> Iterator[tuple[str, Any]]:
    for name in LOW_LEVEL_CLIENT:
        module, _, attribute = name.rpartition(".")
        yield name, _describe(getattr(importlib.import_module(module), attribute))


def _exported() -> Iterator[tuple[str, Any]]:
    """The names of the SDK and the test kit, without the constructors that applications do not call."""
    for package, names in EXPORTS.items():
        for name in names:
            value = getattr(importlib.import_module(package), name)
            if is_typeddict(value):
                described = dict.fromkeys(value.__annotations__)
            elif inspect.isclass(value):
                described = _describe(value) | ({} if name in CONSTRUCTED else {"()": None})
            else:
                described = _parameters(value) if inspect.isfunction(value) else None
            yield f"{package}.{name}", described


def _describe(value: Any) -> Any:
    if inspect.isclass(value):
        own = [each for each in value.__mro__ if each.__module__.startswith(("kraft", "kafkawire"))]
        names = {name for each in own for name in vars(each) if not name.startswith("_")}
        names |= {name for each in own for name in _instance_attributes(each)}
        # The constructor of an enum belongs to Python, and its signature differs between versions.
        constructor = None if issubclass(value, enum.Enum) else _parameters(value)
        return {"()": constructor} | {name: _parameters(getattr(value, name, None)) for name in names}
    return _parameters(value)


def _instance_attributes(owner: type) -> list[str]:
    """Public attributes that a class's constructor assigns."""
    constructor = vars(owner).get("__init__")
    if not inspect.isfunction(constructor):
        return []
    stored = (each.argval for each in dis.get_instructions(constructor) if each.opname == "STORE_ATTR")
    return [name for name in stored if not name.startswith("_")]


def _events() -> dict[str, list[str]]:
    """The events of a node's log with their fields, which `--log-format json` prints."""
    fields: dict[str, set[str]] = {}
    for path in Path(kraft.__file__).parent.rglob("*.py"):
        text = path.read_text(encoding="utf-8")
        if re.search(r"\.(info|warning|error)\(", text):
            for node in ast.walk(ast.parse(text)):
                match node:
                    case ast.Call(
                        ast.Attribute(attr="info" | "warning" | "error"), [ast.Constant(str(event))]
                    ) if " " not in event:  # a sentence is a line in the SDK's log
                        fields.setdefault(event, set()).update(each.arg for each in node.keywords if each.arg)
    return {event: sorted({"event", *names}) for event, names in fields.items()}


def _parameters(value: Any) -> list[str] | None:
    """Parameter names in order, with `?` after optional parameters; None without a signature."""
    if not callable(value):
        return None
    try:
        parameters = inspect.signature(value).parameters.values()
    except ValueError:
        return None
    return [
        ("*" if each.kind is each.KEYWORD_ONLY else "")
        + each.name
        + ("" if each.default is each.empty else "?")
        for each in parameters
        if each.kind not in (each.VAR_KEYWORD, each.VAR_POSITIONAL)
    ]


def _commands(command: Any, name: str) -> Iterator[tuple[str, list[str]]]:
    yield name, sorted(flag for each in command.params for flag in (*each.opts, *each.secondary_opts))
    for child_name, child in getattr(getattr(command, "verbs", None) or command, "commands", {}).items():
        yield from _commands(child, f"{name} {child_name}")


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
    for kind in (each for each in old if each not in ("python", "commit")):
        for name, words in old[kind].items():
            if not words and name not in new[kind]:
                yield name
            yield from (f"{name} {word}" for word in words if word not in new[kind].get(name, ()))


def _broken_calls(name: str, old: list[str] | None, new: Any) -> Iterator[str]:
    """Parameters that were removed, renamed, moved or made required."""
    if old is None:
        return
    if not isinstance(new, list):
        yield f"{name}()"
        return
    for place, parameter in enumerate(old):
        bare = parameter.strip("*?")
        may_be_left_out = parameter.endswith("?")
        places = [index for index, each in enumerate(new) if each.strip("*?") == bare]
        moved = not parameter.startswith("*") and places != [place]
        if not places or moved or (may_be_left_out and not new[places[0]].endswith("?")):
            yield f"{name}({bare})"
    known = {parameter.strip("*?") for parameter in old}
    yield from (
        f"{name}(… {each})" for each in new if not each.endswith("?") and each.strip("*?") not in known
    )


def _renew() -> None:
    """Add today's entries to the released list, one entry a line."""
    released = json.loads(RELEASED.read_text())
    today = surface()
    if missing := list(taken_away(released, today)):
        raise SystemExit("released, and missing:\n" + "\n".join(missing))
    describe = ["git", "describe", "--always", "--dirty", "--abbrev=8", "--exclude=*"]
    sections = [f'"commit": "{subprocess.check_output(describe, cwd=ROOT, text=True).strip()}"']
    for kind, entries in sorted(today.items()):
        lines = (json.dumps({name: entries[name]}, sort_keys=True)[1:-1] for name in sorted(entries))
        sections.append(f'"{kind}": {{\n' + ",\n".join(lines) + "\n}")
    RELEASED.write_text("{" + ",\n".join(sections) + "}\n")


if __name__ == "__main__":
    _renew()
