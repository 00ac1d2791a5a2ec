"""The controllers of `kafka-storage format --initial-controllers`, which the later start must know."""

import os
from pathlib import Path
from typing import Final

from cli.image.settings import default
from kraft.credentials.private_files import replace_file
from kraft.server.config import Setting
from kraft.server.config.files import read_text
from kraft.server.config.start import identity_exists
from kraft.server.config.values import parse_items

_FILE: Final = "initial-controllers"


def from_flag(text: str, origin: str = "--initial-controllers") -> dict[str, Setting]:
    """The voters for entries of the form `id@host:port:directory`."""
    voters = ",".join(voter.rpartition(":")[0] for voter in parse_items(text))
    return {"controller.quorum.voters": default(voters, origin)}


def store(directory: str, text: str) -> None:
    """Keep the flag's value in a metadata directory that is not formatted yet. Raises OSError."""
    if not identity_exists(Path(directory, "meta.properties")):
        Path(directory).mkdir(parents=True, exist_ok=True)
        replace_file(Path(directory, _FILE), f"{text}\n")


def stored(directory: str) -> dict[str, Setting]:
    """The voters with which a directory was formatted, if any. Raises ConfigError."""
    file = str(Path(directory, _FILE))
    return from_flag(read_text(file).strip(), file) if os.path.exists(file) else {}
