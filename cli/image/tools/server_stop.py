"""`kafka-server-stop`: asks the container's nodes to stop."""

import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from cli.image.programs import PYTHON_OPTION, runs_node
from cli.image.tools.frame import ToolParser
from kraft.process.complaints import FAILURE
from kraft.server.config.sources import IMAGE_ROOT


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    ToolParser("kafka-server-stop", "kill").read(arguments)
    parents = dict(_launched_nodes())
    # The first process of a node passes the signal on to its children.
    first = [process for process, parent in parents.items() if parent not in parents]
    for process in first:
        os.kill(process, signal.SIGTERM)
    if not first:
        print("No kafka server to stop")
    return 0 if first else FAILURE


def _launched_nodes() -> Iterator[tuple[int, int]]:
    """The id and the parent's id of each process that this image's launcher runs as a node."""
    own_image = os.fsencode(f"{IMAGE_ROOT}={os.environ.get(IMAGE_ROOT)}")
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # the process has ended, or belongs to another user
            words = os.fsdecode((process / "cmdline").read_bytes()).split("\0")[:-1]
            is_node = words[1:2] == [PYTHON_OPTION] and len(words) > 2 and runs_node(words[2], words[3:])
            if is_node and own_image in (process / "environ").read_bytes().split(b"\0"):
                yield int(process.name), int((process / "stat").read_text().rpartition(")")[2].split()[1])
