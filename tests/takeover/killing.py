"""Runs a takeover, a release or a discard, and dies before a given change of the disk.

A line of the input has the verb, the directories, and the number of the fatal change or 0, in JSON. The
answer has the outcome, and the kinds of the changes so far. Each line gets a fork, which saves the imports.
"""

import importlib
import json
import os
import re
import sys
import traceback
from typing import Any

from kraft.system.files import skip_syncs

_CHANGES = {
    "os.link",
    "os.mkdir",
    "os.rename",
    "os.remove",
    "os.rmdir",
    "os.truncate",
    "os.utime",
    "os.chmod",
}


def _run(verb: str, directories: str, fatal: int, answers: int) -> None:
    from cli.frame.changes import ChangeMode
    from cli.plain_arguments import read_arguments
    from cli.run import node_config, read_start
    from cli.takeover.running import NodeFlags, run_discard, run_release

    changes: list[str] = []

    def end(outcome: str) -> None:
        os.write(answers, json.dumps([outcome, changes]).encode() + b"\n")
        os._exit(0)

    def note(event: str, arguments: tuple[Any, ...]) -> None:
        if event in _CHANGES or (event == "open" and arguments[2] & (os.O_WRONLY | os.O_RDWR | os.O_CREAT)):
            subject = re.search(r"__cluster_metadata-.$|[.][a-z-]+$", str(arguments[0]))
            changes.append(f"{event} {subject[0] if subject else ''}")
            if len(changes) == fatal:
                end("killed")

    sys.addaudithook(note)
    try:
        if verb == "run":
            options = read_arguments(
                ["--take-over", "--log-dirs", directories, "--set", "log.retention.ms=-1"]
            )
            assert options is not None
            node_config(read_start(options, {}))
        else:
            command = run_release if verb == "release" else run_discard
            assert command(NodeFlags(None, directories, ()), ChangeMode(True, execute=True, yes=True)) == 0
    except Exception:  # noqa: BLE001 - the test shows it
        end(traceback.format_exc())
    end("done")


if __name__ == "__main__":
    skip_syncs()
    for module in ("cli.plain_arguments", "cli.takeover.running", "kraft.server.node_process"):
        importlib.import_module(module)
    pipe = os.dup(1)
    os.dup2(2, 1)
    for line in sys.stdin:
        wanted, paths, number = json.loads(line)
        if (child := os.fork()) == 0:
            _run(wanted, paths, number, pipe)
        os.waitpid(child, 0)
