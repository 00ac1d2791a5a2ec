"""Reads the base image, the variables and the copied files of a Dockerfile's last stage. Runs nothing."""

from __future__ import annotations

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
    """`copies` has paths of this machine, by their paths in the image."""

    base: str = ""
    environment: dict[str, str] = {}
    copies: dict[str, Path] = {}


def read_dockerfile(text: str, context: Path, given: Mapping[str, str]) -> BuiltImage:
    """The image that is built in `context`, with the `given` build arguments."""
    image, directory = BuiltImage(), "/"
    arguments: dict[str, str] = {}
    for instruction, rest in re.findall(r"(?m)^\s*(\w+)[ \t]+(.*)", re.sub(r"(?m)^\s*#.*\n|\\\n", "", text)):
        words = _words(rest, arguments | image.environment)
        match instruction.upper(), [each for each in words if not each.startswith("--")]:
            case "ARG", [*assignments]:
                arguments |= dict(_assigned(assignments)) | dict(given)
            case "FROM", [base, *_]:
                image, directory = BuiltImage(base), "/"
            case "WORKDIR", [path]:
                directory = posixpath.join(directory, path)
            case "ENV", [name, *value] if "=" not in name:
                image.environment[name] = " ".join(value)
            case "ENV", [*assignments]:
                image.environment.update(_assigned(assignments))
            case "COPY" | "ADD", [*origins, target] if not any(it.startswith("--from") for it in words):
                image.copies.update(_copies(context, origins, posixpath.join(directory, target)))
    return image


def _words(text: str, variables: Mapping[str, str]) -> list[str]:
    """The words of an instruction, or none if they are in the syntax of a shell."""
    with suppress(OperationError, ValueError):
        text = interpolate(text, variables, NOWHERE)
        return re.findall(r'"([^"]*)"', text) if text.startswith("[") else shlex.split(text)
    return []


def _assigned(words: list[str]) -> Iterator[tuple[str, str]]:
    return ((name, text) for name, equals, text in (each.partition("=") for each in words) if equals)


def _copies(context: Path, origins: list[str], target: str) -> Iterator[tuple[str, Path]]:
    for origin in (each.lstrip("/") for each in origins):
        has_pattern = "*" in origin and "**" not in origin
        for path in sorted(context.glob(origin)) if has_pattern else [context / origin]:
            # Without a slash, only the base image knows whether the target is a folder. Its name tells.
            is_into_folder = target.endswith(("/", "/.")) or (path.suffix and "." not in target)
            yield posixpath.join(target, path.name) if is_into_folder and path.is_file() else target, path
