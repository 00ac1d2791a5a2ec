"""Creates the files of the image that callers of Kafka's images expect. The Containerfile runs `install`."""

import shutil
import sys
from pathlib import Path
from typing import Final

from cli.image.programs import (
    ENTRY_POINT,
    JAVA_PROGRAMS,
    OWN_COMMANDS,
    PYTHON_OPTION,
    REPLACED_TOOLS,
    TOOLS,
    ZOOKEEPER,
)
from cli.image.start_scripts import EMPTY_SCRIPT, SOURCED_SCRIPTS
from cli.image.stock_files import STOCK_FILES

# Linux drops a signal for which process 1 has no handler, unless the signal is blocked. `env` blocks SIGTERM
# for the time that Python takes to start.
_LAUNCHER: Final = """\
#!/usr/bin/env -S --block-signal=TERM "{python}" {option}
import sys

from kraft.__main__ import find_server

find_server()
from cli.image.programs import main

sys.exit(main(sys.argv))
"""
_ALL_STEPS: Final = """\
#!/bin/bash
set -e
trap 'exit 143' TERM
. "${0%/*}/bash-config"
for each; do [[ $each =~ ^[A-Za-z_][A-Za-z0-9_]*= ]] && export "$each"; done
"${0%/*}/configure"
"${0%/*}/ensure"
exec "${0%/*}/launch" "$@"
"""
_SCRIPTS: Final = {
    # Testcontainers and many Compose files edit Confluent's steps, and append commands to them.
    "etc/confluent/docker/run": _ALL_STEPS,
    "etc/confluent/docker/configure": EMPTY_SCRIPT,
    "etc/confluent/docker/ensure": EMPTY_SCRIPT,
    "opt/bitnami/scripts/kafka/setup.sh": EMPTY_SCRIPT,
    **dict.fromkeys(SOURCED_SCRIPTS, EMPTY_SCRIPT),
}
_STARTERS: Final = (
    "etc/confluent/docker/launch",
    "etc/kafka/docker/launch",
    "etc/kafka/docker/run",
    "__cacert_entrypoint.sh",
    "opt/bitnami/scripts/kafka/entrypoint.sh",
    "opt/bitnami/scripts/kafka/run.sh",
    "entrypoint.sh",
    "run.sh",
    "usr/bin/start-kafka.sh",
)
_TOOL_FOLDERS: Final = ("usr/bin", "opt/kafka/bin", "opt/bitnami/kafka/bin")
_OWN_FOLDER: Final = "usr/libexec/kraft/bin"
_MOUNT_POINTS: Final = (
    "bitnami",
    "bitnami/kafka",
    "bitnami/kafka/config",
    "bitnami/kafka/data",
    "etc/kafka/secrets",
    "home/appuser",
    "kafka",
    "mnt/shared/config",
    "opt/bitnami/kafka/config/certs",
    "opt/bitnami/kafka/logs",
    "opt/kafka",
    "opt/kafka/logs",
    "tmp/kafka-logs",
    "tmp/kraft-combined-logs",
    "usr/logs",
    "var/lib/kafka",
    "var/lib/kafka/data",
    "var/lib/kraft",
    "var/log/kafka",
)
"""A new volume takes the mode of the image's directory. Files for Kafka run as user 1000, 1001 or 0."""


def install(root: Path = Path("/")) -> None:
    """Write the launcher, its links, the scripts, the stock files and the mount points below `root`."""
    launcher = root / "usr/local/bin" / ENTRY_POINT
    launcher.parent.mkdir(parents=True, exist_ok=True)
    launcher.write_text(_LAUNCHER.format(python=sys.executable, option=PYTHON_OPTION))
    launcher.chmod(0o755)
    for path, text in _SCRIPTS.items():
        _write_editable(root / path, text, 0o777)
    links = [*_STARTERS, *(f"{_OWN_FOLDER}/{name}" for name in OWN_COMMANDS)]
    for name in (*TOOLS, *REPLACED_TOOLS, *JAVA_PROGRAMS, ZOOKEEPER):
        if name.startswith(("kafka-", "connect-", "zookeeper-")):
            links += [f"usr/bin/{name}", *(f"{folder}/{name}.sh" for folder in _TOOL_FOLDERS)]
        elif not shutil.which(name, path=f"{root}/usr/bin:{root}/bin"):  # the base image may have a real nc
            links.append(f"usr/bin/{name}")
    for link in links:
        (root / link).parent.mkdir(parents=True, exist_ok=True)
        (root / link).symlink_to(launcher)
    for folder in _MOUNT_POINTS:
        (root / folder).mkdir(parents=True, exist_ok=True)
        (root / folder).chmod(0o777)  # with the sticky bit, no other user could replace the node's files
    for path, text in STOCK_FILES.items():
        _write_editable(root / path, text, 0o666)


def _write_editable(path: Path, text: str, mode: int) -> None:
    """Write a file that each of the image's users may edit. `sed -i` replaces the file within its folder."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.parent.chmod(0o777)
    path.write_text(text)
    path.chmod(mode)
