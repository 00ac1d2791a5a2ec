"""Finds and calls programs as a shell on Windows does, where `npm` and `gradlew` are batch files."""

import os
import re
import subprocess
from collections.abc import Sequence

_NEEDS_NO_QUOTES = re.compile(r"[\w#$*+\-./:?@\\]+")


def with_extension(path: str, extensions: Sequence[str]) -> str | None:
    """The program that `path` stands for, or None.

    A project has the shell script `gradlew` beside `gradlew.bat`, and `shutil.which` may find the script.
    """
    has_extension = path.lower().endswith(tuple(extension.lower() for extension in extensions))
    candidates = [path] if has_extension else [*(path + extension for extension in extensions), path]
    return next((os.path.normpath(candidate) for candidate in candidates if os.path.isfile(candidate)), None)


def command_line(program: str, arguments: Sequence[str]) -> str:
    """The line that gives a program these arguments. Raises OSError.

    Windows hands the line of a batch file to cmd.exe, which would act on `&`, `|` and `%NAME%`.
    """
    if not program.lower().endswith((".bat", ".cmd")):
        return subprocess.list2cmdline([program, *arguments])
    return " ".join(map(_quoted_for_cmd, [program, *arguments]))


def _quoted_for_cmd(word: str) -> str:
    """Quotes do not stop `%`. An empty part of the variable `cd` after each `%` does."""
    if "\n" in word or "\r" in word:
        raise OSError("a batch file cannot take an argument with a line break")
    if _NEEDS_NO_QUOTES.fullmatch(word):
        return word
    # The program that the batch file calls reads a backslash before a quote as an escape.
    escaped = re.sub(r'(\\+)(?="|$)', r"\1\1", word).replace('"', '""').replace("%", "%%cd:~,%")
    return f'"{escaped}"'
