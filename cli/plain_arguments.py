"""Parses `kraft-node run` without Typer, which takes 0.1 s to import and keeps 10 MB.

Handles the forms that programs and scripts use. Returns None for anything else, especially help and errors.
Typer, which has the same options, then takes over.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from cli.run import KEYS, RunOptions
from kraft.process.events import LogFormat
from kraft.server.config.start import StartFlags

_NUMBERS: Final = frozenset({"--node-id", "--ready-fd", "--parent-pid", "--port"})
_SWITCHES: Final = frozenset({"--init", "--secure", "--take-over"})
_ONCE: Final = frozenset(
    {*KEYS, *_NUMBERS, *_SWITCHES, "--config", "--log-format", "--join", "--host", "--processes"}
)


def read_arguments(arguments: Sequence[str]) -> RunOptions | None:
    """Parse the `arguments` after `run`; None if Typer must handle them."""
    given: dict[str, str] = {}
    assignments: list[str] = []
    words = iter(arguments)
    for word in words:
        flag, equals, value = word.partition("=")
        if flag in _SWITCHES:
            if equals:
                return None
            value = "true"
        elif not equals:
            value = next(words, "-")
            if value.startswith("-"):
                return None
        if flag == "--set":
            assignments.append(value)
        elif flag in _ONCE:
            given[flag] = value
        else:
            return None
    if any(flag in given and not _is_number(given[flag]) for flag in _NUMBERS):
        return None
    log_format = given.get("--log-format", LogFormat.HUMAN.value)
    if log_format not in {choice.value for choice in LogFormat}:
        return None
    config = Path(given["--config"]) if "--config" in given else None
    flags = {key: (flag, given.get(flag)) for flag, key in KEYS.items()}
    ready_fd, parent_pid, port = (
        int(given[flag]) if flag in given else None for flag in ("--ready-fd", "--parent-pid", "--port")
    )
    start = StartFlags("--init" in given, given.get("--join"), "--secure" in given, given.get("--host"), port)
    return RunOptions(
        config=config,
        flags=flags,
        assignments=tuple(assignments),
        log_format=log_format,
        ready_fd=ready_fd,
        parent_pid=parent_pid,
        start=start,
        processes=given.get("--processes", "1"),
    )


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdigit()
