"""The command lines of each page and of each `--help` run in bash, against a new cluster of three brokers.

The cluster has the topic `orders` and the group `billing`, unless the lines create `orders` themselves.
Before a line that ends in `# needs …`, the stage prepares what the line needs. The outputs in
`console` blocks are compared.
"""

import io
import re
import subprocess
import sys
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest

from cli.embedded import run
from cli.frame.execution import DEGRADED, INTERRUPTED, UNAVAILABLE
from cli.terminal.streams import Terminal
from kraft.launch.children import reserve_port
from tests.admin.frame.keyboard import on_terminal
from tests.admin.support import isolate
from tests.cli.dev_process import dev_cluster
from tests.docs import command_reference
from tests.docs.command_lines import (
    APACHE_NEEDS,
    REFERENCE,
    ShownLine,
    all_commands,
    all_scripts,
    need_of,
)
from tests.docs.outputs import IS_WRITING, as_shown, check_outputs
from tests.docs.shell import ON_SCREEN, run_lines
from tests.docs.snippets import ROOT
from tests.docs.stage import PREPARATIONS, Stage, new_stage
from tests.quorum.survivor import survivor_flags
from tests.sdk.servers.entering import entered
from tests.takeover.kafka_files import run_on_sample
from tests.waiting import PATIENCE

COMMANDS = all_commands()
ADDRESS = re.compile(r"[A-Za-z0-9][\w.-]*:\d{4,5}\b|\w+://\S+|/mnt/disk\d")
KRAFT = (sys.executable, "-m", "kraft")
FILES = {"secret": "0" * 32, "server.properties": "node.id=1\n", "orders.properties": "retention.ms=1000\n"}
COMPOSE_FILE = """\
services:
  kafka:
    image: apache/kafka:4.1.0
    ports: ["127.0.0.1:{port}:9092"]
"""
SMALL_CHAOS = {
    "sim": "--histories 1",
    "search": "--for 1s --seed 0",
    "run": "--for 1s --nodes 1+1 --seed 1 --workload produce --clients kraft",
}
"""Flags that shorten the documented runs, which take minutes."""
ONE_FAILOVER = "--failovers 1 --for 1m --nodes 1+3"
"""Further flags for a run that counts failovers, which one broker cannot have."""
RUNNABLE = {
    name: kept
    for name, lines in all_scripts().items()
    if (kept := [line for line in lines if need_of(line) not in APACHE_NEEDS])
}
SHOWING = [name for name, lines in RUNNABLE.items() if any(isinstance(each, ShownLine) for each in lines)]


class Machine:
    """Serves the calls of a script. Nodes with a file in /etc run on loopback until `stack` closes."""

    def __init__(self, script: str, stage: Stage, stack: ExitStack) -> None:
        self._page = ROOT / script
        self._stage = stage
        self._stack = stack
        self._controller = f"127.0.0.1:{reserve_port()}"

    def __call__(self, arguments: list[str], terminal: Terminal) -> int:
        match arguments:
            case ["prepare", need]:
                self._stage.prepare(need)
            case ["run", "--config", path] if path.startswith("/etc/"):
                command = [*KRAFT, "run", "--config", self._local_copy(Path(path))]
                self._stack.enter_context(on_terminal(command, {})).expect("node.ready")
            case _:
                return kraft(arguments, terminal)
        return 0

    def _local_copy(self, path: Path) -> str:
        """Write the file as the page shows it, with this test's addresses and paths."""
        block = self._page.read_text(encoding="utf-8").partition(f"`{path}`")[2].split("\n\n")[1]
        shown = dict(line.split("=", 1) for line in block.split() if not line.startswith("```"))
        node = f"127.0.0.1:{reserve_port()}"
        listener = f"PLAINTEXT://127.0.0.1:{reserve_port()}"
        own = {
            "controller.quorum.voters": f"101@{self._controller}",
            "log.dirs": path.stem,
            "cluster.secret.file": "secret",
            **dict.fromkeys(("node.listener", "advertised.node.listener"), node),
            **dict.fromkeys(("listeners", "advertised.listeners"), listener),
        }
        Path(path.name).write_text("".join(f"{key}={own.get(key, value)}\n" for key, value in shown.items()))
        return path.name


def staged(line: str, stage: Stage) -> str:
    """The line with the stage's addresses, after the preparation that the line needs."""
    command = ADDRESS.sub(lambda found: stage.addresses[found[0]], line.partition(" # ")[0])
    need = need_of(line)
    if isinstance(line, ShownLine):
        command = f"{ON_SCREEN} {command}"
    if need == "a password":
        return f"echo s3cret | {command}"
    return f"kraft prepare '{need}'; {command}" if need in PREPARATIONS else command


def kraft(arguments: list[str], terminal: Terminal) -> int:
    """Run a command. A server runs on free ports of loopback until it is ready, and a tail gets Ctrl-C."""
    match arguments:
        case [*_, "--help"]:
            return run(arguments, terminal)
        case ["dev", *words] if "--" in words:  # the pages' commands need other languages' tools
            flags = words[: words.index("--")]
            if "--compose" in flags:
                named = Path(flags[flags.index("--compose") + 1])
                file = named / "compose.yaml" if named.is_dir() else named
                file.write_text(COMPOSE_FILE.format(port=reserve_port()))
            else:
                flags.append("--port=0")
            command = [*KRAFT, "dev", *flags, "--", *KRAFT, "--version"]
            return subprocess.run(command, stdout=terminal.out, stderr=terminal.err, check=False).returncode
        case ["dev", *flags]:
            flags += [f"--registry-port={reserve_port()}"] if "--registry-port" in flags else []
            with dev_cluster(*flags, "--port", "0", temporary=Path.cwd()) as (process, _):
                pass
            return process.returncode
        case ["run", *_]:
            own = f"--listeners=PLAINTEXT://127.0.0.1:0 --node-listener=127.0.0.1:{reserve_port()}"
            return run_until("node.ready", *arguments, *own.split(), "--log-dirs=data")
        case ["takeover", verb, *flags]:
            return run_on_sample(verb, {"--execute"} & {*flags}, terminal)
        case ["recover", *_]:
            return run(["recover", *survivor_flags(Path.cwd()), *{"--execute"} & {*arguments}], terminal)
        case ["chaos", "app", *flags]:  # tests/chaos_app runs the guide's program
            command = [*KRAFT, "chaos", "app", *flags[: flags.index("--")], "--help"]
            return subprocess.run(command, stdout=terminal.out, stderr=terminal.err, check=False).returncode
        case ["chaos", *flags] if {"--soak", "soak"} & {*flags}:  # other tests run the shortest soaks
            command = [*KRAFT, *arguments, "--help"]
            return subprocess.run(command, stdout=terminal.out, stderr=terminal.err, check=False).returncode
        case ["chaos", verb, *_]:
            command = [*KRAFT, *arguments, *SMALL_CHAOS[verb].split()]
            command += ONE_FAILOVER.split() if "--failovers" in arguments else []
            return subprocess.run(command, stdout=terminal.out, stderr=terminal.err, check=False).returncode
        case ["console", *_]:
            return run_until("http://", *arguments, "--port=0", "--listen=127.0.0.1")
        case ["copy", *flags] if {"--follow", "--execute"} <= {*flags}:
            return run_until("Following the source", *arguments)
        case ["top", *_]:
            return run_until("brokers", *arguments)
        case ["cluster" | "doctor", *_] | ["backups", "status"]:  # the verdict depends on disk and load
            status = run([*arguments, f"--timeout={PATIENCE}"], terminal)
            return 0 if status in (DEGRADED, UNAVAILABLE) else status
        case ["consume", *flags] if not {"--exit", "-e", "--file", "-f"} & {*flags}:
            ctrl_c = threading.Timer(0.3, terminal.interrupt)
            ctrl_c.start()
            status = run(arguments, terminal)
            ctrl_c.cancel()
            return 0 if status == INTERRUPTED else status
    return run(arguments, terminal)


def run_until(text: str, *arguments: str) -> int:
    with on_terminal([*KRAFT, *arguments], {"TERM": "xterm", "LINES": "24"}) as screen:
        screen.expect(text)
    return 0


@pytest.mark.cluster
@pytest.mark.long
@pytest.mark.parametrize("script", SHOWING if IS_WRITING else list(RUNNABLE))
def test_the_lines_run(script: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    lines = RUNNABLE[script]
    isolate(monkeypatch, tmp_path)
    monkeypatch.chdir(tmp_path)
    for name, content in FILES.items():
        (tmp_path / name).write_text(content)
    (tmp_path / "bin").mkdir()
    with_orders = not re.search(r"topics create orders(?!\S)", "\n".join(lines))
    with entered(new_stage(tmp_path, with_orders=with_orders)) as stage, ExitStack() as stack:
        monkeypatch.setenv("KRAFT_BOOTSTRAP", stage.plan.bootstrap)
        monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
        machine = Machine(script, stage, stack)
        screens = run_lines([staged(line, stage) for line in lines], tmp_path / "bin", machine)
    if script in SHOWING:
        check_outputs(ROOT / script, [as_shown(each, stage.page_addresses()) for each in screens])


def test_each_help_explains_every_flag_and_has_an_example() -> None:
    for name, command in COMMANDS.items():
        terminal = Terminal(io.StringIO(), io.StringIO(), io.StringIO())
        assert run([*name.split(), "--help"], terminal) == 0
        assert f"kraft {name}" in terminal.out.getvalue().partition("Examples:")[2]
        assert [each.name for each in command.params if not each.help and not each.hidden] == [], name


def test_the_readme_has_lines_and_the_reference_is_current() -> None:
    assert RUNNABLE["README.md"]
    assert REFERENCE.read_text(encoding="utf-8") == command_reference.page(), "run make generate"
