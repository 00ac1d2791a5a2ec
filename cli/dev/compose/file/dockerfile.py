"""Reads the base image, variables, files and command of a Dockerfile's last stage. Runs nothing."""

import copy
import json
import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec

from cli.dev.compose.file.variables import interpolate
from kraft.admin.operations.as_code.resources import NOWHERE
from kraft.admin.operations.errors import OperationError


class BuiltImage(msgspec.Struct):
    """`copies` has paths of this machine, by their paths in the image, or None for another stage's files.

    `steps` has the scripts of `RUN`, and `unread` names the instructions that were not understood.
    """

    base: str = ""
    environment: dict[str, str] = {}
    copies: dict[str, Path | None] = {}
    directory: str = ""
    entrypoint: list[str] = []
    command: list[str] = []
    steps: list[str] = []
    unread: list[str] = []


def read_dockerfile(text: str, context: Path, given: Mapping[str, str]) -> BuiltImage:
    """The image that is built in `context`, with the `given` build arguments."""
    image = BuiltImage()
    stages: dict[str, BuiltImage] = {}
    arguments: dict[str, str] = {}
    for instruction, rest in re.findall(r"(?m)^\s*(\w+)[ \t]+(.*)", re.sub(r"(?m)^\s*#.*\n|\\\n", "", text)):
        words = _words(rest, arguments | image.environment)
        match instruction.upper(), [word for word in words if not word.startswith("--")]:
            case ("RUN" | "COPY" | "ADD") as name, _ if "<<" in rest:
                image.unread.append(f"a here-document of {name} in its Dockerfile")
            case "RUN", _:
                image.steps.append(shlex.join(_command(re.sub(r"^(--\S+\s+)+", "", rest))))
            case "ENTRYPOINT", _:
                image.entrypoint = _command(rest)
            case "CMD", _:
                image.command = _command(rest)
            case "ARG", [*assignments]:
                arguments |= dict(_assigned(assignments)) | dict(given)
            case "FROM", [base, *alias]:
                image = copy.deepcopy(stages.get(base.lower(), BuiltImage(base)))
                stages |= {alias_name.lower(): image for alias_name in alias[1:]}
            case "WORKDIR", [path]:
                image.directory = posixpath.join(image.directory or "/", path)
            case "ENV", [name, *value] if "=" not in name:
                image.environment[name] = " ".join(value)
            case "ENV", []:
                image.unread.append("an ENV in its Dockerfile")
            case "ENV", [*assignments]:
                image.environment.update(_assigned(assignments))
            case "COPY" | "ADD", [*origins, target]:
                is_staged = any(word.startswith("--from") for word in words)
                image.copies.update(
                    _copies(
                        None if is_staged else context,
                        origins,
                        posixpath.join(image.directory or "/", target),
                    )
                )
            case "COPY" | "ADD" as name, []:
                image.unread.append(f"a {name} in its Dockerfile")
    return image


def _command(text: str) -> list[str]:
    """The words of a JSON list, or else a call of the shell."""
    with suppress(ValueError, RecursionError):
        if isinstance(words := json.loads(text), list):
            return [str(word) for word in words]
    return ["sh", "-c", text]


def _words(text: str, variables: Mapping[str, str]) -> list[str]:
    """The words of an instruction, or none if they are in the syntax of a shell."""
    with suppress(OperationError, ValueError):
        text = interpolate(text, variables, NOWHERE)
        return re.findall(r'"([^"]*)"', text) if text.startswith("[") else shlex.split(text)
    return []


def _assigned(words: list[str]) -> Iterator[tuple[str, str]]:
    return ((name, text) for name, equals, text in (word.partition("=") for word in words) if equals)


def _copies(context: Path | None, origins: list[str], target: str) -> Iterator[tuple[str, Path | None]]:
    for origin in (
        posixpath.normpath(f"/{origin.lstrip('/')}").lstrip("/") for origin in origins
    ):  # no way out
        if context is None:
            yield posixpath.join(target, posixpath.basename(origin)) if target.endswith("/") else target, None
            continue
        has_pattern = "*" in origin and "**" not in origin
        for path in sorted(context.glob(origin)) if has_pattern else [context / origin]:
            # Without a slash, only the base image knows whether the target is a folder. Its name tells.
            is_into_folder = target.endswith(("/", "/.")) or (path.suffix and "." not in target)
            yield posixpath.join(target, path.name) if is_into_folder and path.is_file() else target, path
