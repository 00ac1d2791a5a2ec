"""Runs the command lines of the files in deploy/ as processes."""

import os
import re
import subprocess
import sys
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
KRAFT = (sys.executable, "-m", "kraft")


class Machine:
    """Runs commands as processes, which end with the test."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory = directory
        self._stack = stack
        self.environment = {k: v for k, v in os.environ.items() if not k.startswith(("KRAFT_", "KAFKA_"))}

    def start(self, name: str, arguments: list[str], variables: Mapping[str, str]) -> subprocess.Popen[bytes]:
        log = self._stack.enter_context((self.directory / f"{name}.log").open("a"))
        environment = self.environment | dict(variables)
        process = subprocess.Popen([*KRAFT, *arguments], env=environment, stderr=log, cwd=ROOT)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process


def replaced(words: list[str], replacements: Mapping[str, Any]) -> list[str]:
    """The words with each key replaced, in one pass. Earlier keys win."""
    pattern = re.compile("|".join(map(re.escape, replacements)))
    return [pattern.sub(lambda found: str(replacements[found[0]]), word) for word in words]
