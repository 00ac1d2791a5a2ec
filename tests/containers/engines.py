"""Runs commands where a container engine is: beside the user's own engine, or inside the rig."""

import contextlib
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]
RIG_SCRIPTS = CHECKOUT / "tests/containers/rig"
IMAGE = "localhost/kraft-node:test"
SLIM_IMAGE = f"{IMAGE}-slim"
COMMAND_TIMEOUT = 600
BUILD_TIMEOUT = 1800


@dataclass(frozen=True)
class Engine:
    """A container engine. `shared` and `source` have the same path for the tests and for the commands."""

    program: str
    """`docker` or `podman`."""
    compose: tuple[str, ...]
    python: str
    """An interpreter that has confluent-kafka and testcontainers."""
    shared: Path
    source: Path
    """The checkout, or a copy of it."""
    image: str
    entrance: tuple[str, ...] = ()
    """The words that lead a command into the rig."""

    @property
    def is_rig(self) -> bool:
        return bool(self.entrance)

    def new_folder(self) -> Path:
        """An empty folder that commands and containers can read."""
        folder = Path(tempfile.mkdtemp(dir=self.shared))
        folder.chmod(0o755)
        return folder

    def command(
        self, *words: str | Path, variables: Mapping[str, str] | None = None, folder: Path | None = None
    ) -> list[str]:
        """The command line that runs `words` beside the engine, for `subprocess.Popen`."""
        assignments = [f"{name}={value}" for name, value in (variables or {}).items()]
        in_folder = ("sh", "-c", 'cd "$0" && exec "$@"', str(folder or self.shared))
        return [*self.entrance, "env", *assignments, *in_folder, *map(str, words)]

    def run(
        self,
        *words: str | Path,
        variables: Mapping[str, str] | None = None,
        folder: Path | None = None,
        stdin: str = "",
        check: bool = True,
        timeout: float = COMMAND_TIMEOUT,
    ) -> subprocess.CompletedProcess[str]:
        """Run a command beside the engine. With `check`, a failure shows the command's output."""
        line = self.command(*words, variables=variables, folder=folder)
        done = subprocess.run(line, input=stdin, capture_output=True, text=True, timeout=timeout, check=False)
        if check and done.returncode:
            said = f"{done.stdout}{done.stderr}"
            raise AssertionError(f"{shlex.join(map(str, words))} exited with {done.returncode}:\n{said}")
        return done

    def build(self, image: str, source: Path, *options: str) -> None:
        """Build an image from a tree of the project."""
        words = ("build", *options, "-f", "deploy/Containerfile", "-t", image, ".")
        self.run(self.program, *words, folder=source, timeout=BUILD_TIMEOUT)


def own_program() -> str | None:
    """The client of the user's engine, if an engine answers."""
    for program in filter(shutil.which, ("docker", "podman")):
        if subprocess.run([program, "info"], capture_output=True, check=False).returncode == 0:
            return program
    return None


@contextlib.contextmanager
def own_engine(program: str, image: str) -> Iterator[Engine]:
    # Docker Desktop shares the home folder with its machine, and not every temporary folder.
    (CHECKOUT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=CHECKOUT / "build", ignore_cleanup_errors=True) as shared:
        Path(shared).chmod(0o755)
        yield Engine(program, (program, "compose"), sys.executable, Path(shared), CHECKOUT, image)


@contextlib.contextmanager
def rig_engine(folder: Path, image: str) -> Iterator[Engine]:
    """Prepare the rig in `folder`, and start it. A rig that is up already stays up."""
    assert os.geteuid() == 0, "the rig needs root, to map the users of its namespace"
    assert Path("/sys/fs/cgroup/cpu/tasks").exists(), "the rig needs Linux with cgroup v1"
    at_folder = ("env", f"RIG={folder}")
    box = (*at_folder, str(RIG_SCRIPTS / "box.sh"))
    subprocess.run([*at_folder, RIG_SCRIPTS / "prepare.sh"], cwd=CHECKOUT, check=True)
    shared = folder / "srv/shared"
    source = folder / "srv/source"
    engine = Engine("podman", ("docker-compose",), "python3", shared, source, image, (*box, "run"))
    with contextlib.ExitStack() as stack:
        if subprocess.call([*box, "is-up"]):
            stack.callback(shutil.rmtree, shared)
            subprocess.run([*box, "up"], check=True)
            stack.callback(subprocess.run, [*box, "down"], check=True)
            engine.run("engine.sh")
        yield engine
