"""Runs a node as an operator of 20c9c22 would."""

import json
import os
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from kraft.launch.local_cluster import HOST, plan_cluster

OFFERED = Path(__file__).with_name("offered")
NODE_ID = 7
PATIENCE = 60.0


def properties(kind: str) -> dict[str, str]:
    """The released keys of a node, a topic or a group, each with a value."""
    return dict(line.split("=") for line in (OFFERED / f"{kind}.properties").read_text().splitlines())


class RunningNode:
    """The addresses and files of a node. `ready` has the fields of the readiness line."""

    def __init__(self, directory: Path) -> None:
        (plan,) = plan_cluster(1, 1, directory).nodes
        self.port = plan.kafka_port
        self.node_port = plan.node_port
        self.bootstrap = f"{HOST}:{self.port}"
        self.listener = f"{HOST}:{self.node_port}"
        self.directory = directory
        self.log = directory / "log"
        self.ready: dict[str, object] = {}
        self.settings = {
            key: value.format(kafka=self.bootstrap, node=self.listener, directory=directory)
            for key, value in properties("node").items()
        }

    @contextmanager
    def running(self, line: str) -> Iterator[None]:
        """Run a command line that writes its readiness line to stdout."""
        clean = {key: value for key, value in os.environ.items() if not key.startswith(("KRAFT_", "KAFKA_"))}
        command = [sys.executable, "-m", *shlex.split(line)]
        with (
            self.log.open("w") as log,
            subprocess.Popen(
                command, stdout=subprocess.PIPE, stderr=log, text=True, cwd=self.directory, env=clean
            ) as process,
        ):
            try:
                ready = process.stdout.readline()
                assert ready.startswith("KRAFT READY "), self.log.read_text()
                self.ready = json.loads(ready.removeprefix("KRAFT READY "))
                yield
            finally:
                process.terminate()
        assert process.returncode == 0, self.log.read_text()
