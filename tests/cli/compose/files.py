"""Writes a project's files, and plans or reads them as `dev --compose` does."""

import json
from pathlib import Path
from textwrap import dedent

from cli.dev import DevOptions
from cli.dev.compose.file.project import read_project
from cli.dev.compose.planning import prepare_compose
from kraft.server.config.values import parse_protocols


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(dedent(text), encoding="utf-8")


def services_in(folder: Path, text: str, files: dict[str, str] | None = None, **environment: str):
    write(folder, {"compose.yaml": text, **(files or {})})
    return {each.name: each for each in read_project([folder], [], environment).services}


def planned(folder: Path, text: str, files: dict[str, str] | None = None, *, port=0, sets=(), **options):
    """The prepared clusters, and the lines that name omissions."""
    write(folder, {"compose.yaml": text, **(files or {})})
    lines: list[str] = []
    given = DevOptions(1, 1, None, port, tuple(sets), compose=(folder / "compose.yaml",), **options)
    return prepare_compose(given, folder / "data", lines.append), lines


def kafka(more: dict | None = None, **variables: object) -> dict:
    """A service of Apache's image. Each variable gets the prefix `KAFKA_`."""
    environment = {f"KAFKA_{name}": str(text) for name, text in variables.items()}
    return {"image": "apache/kafka", "environment": environment, **(more or {})}


def file_of(**services: dict) -> str:
    return json.dumps({"services": services})


def settings_of(prepared, index: int = 0) -> dict[str, str]:
    return prepared.cluster.plan.nodes[index].settings


def listeners_in(prepared, index: int = 0) -> dict[str, str]:
    """The protocol of each listener of a node."""
    return parse_protocols(settings_of(prepared, index)["listener.security.protocol.map"])


PLAIN_ENTRY = 'PlainLoginModule required user_ann="pw";'
OAUTH_ENTRY = "OAuthBearerLoginModule required;"
