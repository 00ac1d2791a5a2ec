"""Checks that the nodes of this interpreter's kraft-node run the compiled build, and that its clients do not.

The script needs Linux.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

LIBRARY = "kafkawire._compiled__mypyc"
IN_THE_CLUSTER = f"""
import os, pathlib, sys
import kraft.sdk.client

def has_library(pid):
    return {LIBRARY!r} in pathlib.Path(f"/proc/{{pid}}/maps").read_text()

def children(pid):
    threads = pathlib.Path(f"/proc/{{pid}}/task").iterdir()
    return [child for each in threads for child in (each / "children").read_text().split()]

nodes = [node for server in children(os.getppid()) for node in children(server)]  # they are forked
print(has_library("self"), bool(nodes) and all(map(has_library, nodes)))
"""


def main() -> None:
    """Ask a client under `kraft-node dev` which processes have loaded the library."""
    with tempfile.TemporaryDirectory() as folder:
        program = str(Path(sys.executable).with_name("kraft-node"))
        command = [program, "dev", "--port", "0", "--", sys.executable, "-P", "-c", IN_THE_CLUSTER]
        client, nodes = subprocess.check_output(command, cwd=folder, text=True, timeout=300).split()[-2:]
    if (client, nodes) != ("False", "True"):
        sys.exit(f"error: the library is loaded by the client: {client}; by all nodes: {nodes}")
    print("only the nodes run compiled modules", flush=True)


if __name__ == "__main__":
    main()
