"""The program of a worker. A socket to the node carries jobs and outcomes with their sizes.

The arguments are the limits: CPU seconds for each job, and bytes of memory. The worker ends with its socket.
"""

import sys

from kraft.server.broker.registry.jobs import perform
from kraft.system import children


def main(cpu_seconds: float, memory: int) -> None:
    """Serve jobs. The kernel ends the process at the limit of CPU, even within a library's C code."""
    children.limit_memory(memory)
    with children.parent_socket() as node, node.makefile("rb") as jobs:
        while size := int.from_bytes(jobs.read(4)):
            job = jobs.read(size)
            children.limit_cpu(cpu_seconds)
            outcome = perform(job)
            node.sendall(len(outcome).to_bytes(4) + outcome)


if __name__ == "__main__":
    main(float(sys.argv[1]), int(sys.argv[2]))
