"""A Compose project for one test, with clients on the host and in the project's network."""

import contextlib
import os
import signal
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any

import yaml

from tests.containers.engines import Engine

NUMBERS = list(range(100))
CLIENT = "tests/containers/compose/numbered_records.py"
TOPIC = ("--topic", "numbers")


@dataclass(frozen=True)
class Project:
    engine: Engine
    folder: Path

    @property
    def name(self) -> str:
        return f"kraft-{self.folder.name.replace('_', '0')}"

    def write(self, document: Mapping[str, Any]) -> None:
        path = self.folder / "compose.yaml"
        path.unlink(missing_ok=True)
        path.write_text(yaml.safe_dump(dict(document)))

    def compose(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        line = (*self.engine.compose, "--project-name", self.name, *words)
        return self.engine.run(*line, variables={"IMAGE": self.engine.image}, folder=self.folder, check=check)

    def log(self, *services: str) -> str:
        done = self.compose("logs", "--no-color", "--no-log-prefix", *services)
        return done.stdout + done.stderr

    def until_started(self, *services: str) -> None:
        """Follow the log, since each look at it would start three programs."""
        words = (
            *self.engine.compose,
            "--project-name",
            self.name,
            "logs",
            "--follow",
            "--no-color",
            *services,
        )
        line = self.engine.command(*words, variables={"IMAGE": self.engine.image}, folder=self.folder)
        with subprocess.Popen(
            line, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, start_new_session=True
        ) as log:
            outcomes = (each for each in log.stdout if "Kafka Server started" in each or "| error: " in each)
            lines = list(islice(outcomes, len(services)))
            with contextlib.suppress(ProcessLookupError):
                os.killpg(log.pid, signal.SIGKILL)
        assert ["Kafka Server started" in each for each in lines] == [True] * len(services), lines

    def exit_status(self, service: str) -> int:
        (container,) = self.compose("ps", "--all", "--quiet", service).stdout.split()
        return int(self.engine.run(self.engine.program, "wait", container).stdout)

    def on_host(self, verb: str, servers: str, settings: Mapping[str, str] = {}) -> list[int]:
        pairs = (f"{key}={value}" for key, value in settings.items())
        line = (self.engine.python, self.engine.source / CLIENT, verb, servers, *pairs)
        return list(map(int, self.engine.run(*line, folder=self.folder).stdout.split()))

    def in_network(self, verb: str, servers: str) -> list[int]:
        """As `on_host`, with the tools of the image."""
        if verb == "put":
            lines = "".join(f"{each}\n" for each in NUMBERS)
            self.tool("kafka-console-producer", "--bootstrap-server", servers, *TOPIC, stdin=lines)
            return []
        printed = self.tool("consume", "numbers", "--from=beginning", "--exit", "-b", servers)
        return sorted(map(int, printed.split()))

    def tool(self, *words: str, stdin: str = "") -> str:
        flags = ("--rm", "--interactive", f"--network={self.name}_default")
        return self.engine.run(
            self.engine.program, "run", *flags, self.engine.image, *words, stdin=stdin
        ).stdout


@contextlib.contextmanager
def project_in(engine: Engine) -> Iterator[Project]:
    project = Project(engine, engine.new_folder())
    try:
        yield project
    finally:
        print(project.compose("logs", "--no-color", "--tail=40", check=False).stdout)
        project.compose("down", "--volumes", "--timeout=0", "--remove-orphans", check=False)
