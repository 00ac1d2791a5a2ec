"""Collects the variables that a caller gives to a start script: in its arguments, or in a sourced file."""

import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from kafkawire.codec.text_files import decode_ascii_format
from kraft.server.config import ConfigError
from kraft.server.config.files import read_text
from kraft.server.config.sources import IMAGE_ROOT

EMPTY_SCRIPT: Final = "#!/bin/bash\n"
SOURCED_SCRIPTS: Final = (
    "etc/confluent/docker/bash-config",
    "etc/kafka/docker/bash-config",
    "etc/kafka/docker/configureDefaults",
    "etc/kafka/docker/configure",
)
"""The start scripts of Kafka's images source these files, so an `export` in them is a setting."""


def start_environment(arguments: Sequence[str], environment: Mapping[str, str]) -> dict[str, str]:
    """The variables after the edited scripts and the arguments `NAME=VALUE`. Raises ConfigError."""
    assigned = {}
    for number, argument in enumerate(arguments, 1):
        if not (found := re.fullmatch(r"([A-Za-z_]\w*)=([\s\S]*)", argument)):
            # The argument is not quoted, since it may be a password.
            raise ConfigError(
                f"argument {number} of the start script is not of the form NAME=VALUE. "
                "Use a variable, or `kafka-server-start FILE --override KEY=VALUE`."
            )
        assigned[found[1]] = found[2]
    root = Path(environment.get(IMAGE_ROOT, "/"))
    for script in (root / script for script in SOURCED_SCRIPTS):
        if script.exists() and read_text(str(script), decode_ascii_format) != EMPTY_SCRIPT:
            environment = _sourced(script, {**environment, **assigned})
    return {**environment, **assigned}


def _sourced(script: Path, environment: Mapping[str, str]) -> dict[str, str]:
    command = ["/bin/bash", "-ec", '. "$0" >&2; /usr/bin/env -0', str(script)]
    done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=False)
    if done.returncode or not done.stdout:
        raise ConfigError(f"{script}: the script ended early. Correct it, or use variables.")
    entries = (os.fsdecode(variable).partition("=") for variable in done.stdout.split(b"\0") if variable)
    return {name: text for name, _, text in entries}
