"""The program of a worker. Its standard input is a socket, which carries jobs and outcomes with their sizes.

The arguments are the limits: CPU seconds for each job, and bytes of memory. The worker ends with its socket.
"""

from __future__ import annotations

import contextlib
import os
import resource
import signal
import socket
import sys

from kraft.server.broker.registry.jobs import perform


def main(cpu_seconds: float, memory: int) -> None:
    """Serve jobs. The kernel ends the process at the limit of CPU, even within a library's C code."""
    for limit, value in ((resource.RLIMIT_DATA, memory), (resource.RLIMIT_CORE, 0)):
        with contextlib.suppress(ValueError, OSError):  # the limit is lower already
            resource.setrlimit(limit, (value, value))
    with socket.socket(fileno=os.dup(0)) as node, node.makefile("rb") as jobs:
        while size := int.from_bytes(jobs.read(4)):
            job = jobs.read(size)
            signal.setitimer(signal.ITIMER_PROF, cpu_seconds)
            outcome = perform(job)
            node.sendall(len(outcome).to_bytes(4) + outcome)


if __name__ == "__main__":
    main(float(sys.argv[1]), int(sys.argv[2]))
