"""Checks the program of `dev`'s command, before the cluster starts."""

import os
import re
from typing import Final

from cli.dev.report import warn
from kraft.process.complaints import complain
from kraft.system.foreground import find_program

CANNOT_RUN = 126
NOT_FOUND = 127
"""The exit statuses that a shell gives for a command that has not started."""
_LONGEST_SHEBANG: Final = 512
_CRLF: Final = "its first line ends with CRLF, as on Windows"
_CONVERT: Final = "Convert its line ends to LF, for example with dos2unix."


def refuse_program(program: str) -> int | None:
    """Report a program that cannot start, and return the exit status. None if the program may start."""
    path = find_program(program)
    failure = f"cannot run {program}"
    if path is None:
        if os.path.dirname(program) and os.path.exists(program):
            return complain(f"{failure}: not executable", CANNOT_RUN, advice="Check its permissions.")
        return complain(f"{failure}: no such program", NOT_FOUND, advice="Check the words after --.")
    # For both faults below, the system would say "No such file or directory" of a script that exists.
    words = _shebang_of(path)
    if words and words[-1].endswith("\r"):
        if not any(word.startswith("-") for word in words):
            return complain(f"{failure}: {_CRLF}", CANNOT_RUN, advice=_CONVERT)
        warn(f"{program}: {_CRLF}. {_CONVERT}")  # `perl -w` and `env -S` accept that, and shells do not
    elif words and not os.path.exists(words[0]):
        reason = f"its interpreter {words[0]} does not exist"
        return complain(f"{failure}: {reason}", CANNOT_RUN, advice="Check its first line.")
    return None


def _shebang_of(path: str) -> list[str]:
    """The words after `#!` in a script's first line. As for the system, a carriage return is no blank."""
    try:
        with open(path, "rb") as file:
            line = file.readline(_LONGEST_SHEBANG)
    except OSError:  # a binary may be executable and unreadable
        return []
    words = re.findall(rb"[^ \t\n\0]+", line[2:]) if line.startswith(b"#!") else []
    return [word.decode(errors="surrogateescape") for word in words]
