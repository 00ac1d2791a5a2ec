"""A client in its own process: `python -m chaos.harness.clients.client_process TASK`.

SIGTERM asks the client to finish and exit with status 0. A producer waits for its in-flight records, and a
reader stops. A group member or copier continues until everything is committed. Status 3 means that the
library failed or hung, and a new process should take over.
"""

import argparse
import importlib
import os
import signal
import sys
from pathlib import Path

from chaos.harness.clients.journal import ClientJournal
from chaos.harness.clients.tasks import Library, decode_task
from kraft.process.readiness import NodeAddresses, announce_ready
from kraft.system.parent_exit import die_with_parent

GAVE_UP = 3

_MODULES = {
    Library.CONFLUENT: "chaos.harness.clients.confluent_client",
    Library.AIOKAFKA: "chaos.harness.clients.aiokafka_client",
    Library.KRAFT: "chaos.harness.clients.kraft_client",
}


class Stop:
    """Set by SIGTERM."""

    def __init__(self) -> None:
        self.asked = False
        signal.signal(signal.SIGTERM, self._ask)
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is for the harness, which stops us

    def _ask(self, *_: object) -> None:
        self.asked = True


def main() -> int:
    """Run one task to its end."""
    parser = argparse.ArgumentParser(prog="chaos.harness.clients.client_process")
    parser.add_argument("task", type=decode_task)
    parser.add_argument("--ready-fd", type=int, required=True)
    parser.add_argument("--parent-pid", type=int, required=True)
    arguments = parser.parse_args()
    die_with_parent(arguments.parent_pid)
    stop = Stop()
    task = arguments.task
    library = importlib.import_module(_MODULES[task.library])
    journal = ClientJournal(Path(task.journal))
    announce_ready(arguments.ready_fd, NodeAddresses(0, (task.name, 0)))
    try:
        library.run(task, journal, stop)
    except library.FAILURES as failure:
        journal.note(f"gave up: {failure!r}")
        print(f"{task.name} gave up: {failure!r}", flush=True)
        return GAVE_UP
    finally:
        journal.close()
    return 0


if __name__ == "__main__":
    status = main()
    sys.stdout.flush()
    os._exit(status)  # do not wait for the library's threads
