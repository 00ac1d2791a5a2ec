"""Builds a release into `dist/`, and tries each file as a user would: `python .ci/release.py`.

The files are the sdist, the plain wheel, and the compiled wheel for this platform and version of Python. Both
wheels are built from the sdist. Each file is installed into a new environment outside the checkout, where the
README's first example must work. `dist/` appears only if all three have passed. Nothing is uploaded.
The script builds nothing while a page of results is about another version.

The script needs only Python and a C compiler, and runs on Linux, macOS and Windows.
"""

from __future__ import annotations

import os
import re
import runpy
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import time
import venv
from collections.abc import Iterator
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[1]
START_TIMEOUT = 300
COMMAND_TIMEOUT = 120
"""Seconds in which the example's cluster must answer, and in which each command must end."""
ASK_KERNELS = "from kafkawire.kernels import IS_COMPILED; print(IS_COMPILED)"
RESULT_PAGES = {
    "docs/compatibility.md": "make interop ARGS=--write-table",
    "docs/registry/clients.md": "make interop ARGS=--write-table",
    "docs/clients.md": "make interop, and then edit the page",
    "docs/security/clients.md": "python -m interop.security.clients",
    "docs/security/matrix.md": "python -m interop.security.matrix",
    "docs/benchmarks.md": "make bench ARGS=--write-page",
    "benchmarks/README.md": "make bench ARGS=--write-page",
}
"""The pages of results that CI does not renew, each with the way to renew it."""


class Environment:
    """A new virtual environment, whose commands run in its own folder and see nothing of the checkout."""

    def __init__(self, folder: Path) -> None:
        venv.create(folder, with_pip=True)
        self.folder = folder
        self._programs = sysconfig.get_path("scripts", "venv", {"base": str(folder)})
        own_settings = ("KRAFT_", "PYTHONPATH", "HATCH_")
        self.variables = {
            name: value for name, value in os.environ.items() if not name.startswith(own_settings)
        }
        # A cluster that the developer's own context names must not get the example's records.
        self.variables["KRAFT_BOOTSTRAP"] = "localhost:9092"

    def command(self, words: list[str]) -> list[str]:
        """The words, with the path of this environment's program."""
        program = shutil.which(words[0], path=self._programs)
        if program is None:
            sys.exit(f"error: the installation has no program {words[0]}")
        return [program, *words[1:]]

    def run(self, *words: str, timeout: float | None = None, **variables: str) -> str:
        """The output of a command. A failure ends the release."""
        done = subprocess.run(
            self.command(list(words)),
            cwd=self.folder,
            env=self.variables | variables,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=timeout,
            check=False,
        )
        if done.returncode:
            sys.exit(f"{done.stdout}{done.stderr}error: `{' '.join(words)}` has ended with {done.returncode}")
        return done.stdout


def stale_results(checkout: Path) -> Iterator[str]:
    """A line for each page of results that names another version than the checkout's, or no version."""
    version = runpy.run_path(str(checkout / "kraft" / "version.py"))["__version__"]
    for page, remedy in RESULT_PAGES.items():
        named = set(re.findall(r"kraft-node\s+(\d+\.\d+\.\d+)", (checkout / page).read_text("utf-8")))
        if named != {version}:
            others = ", ".join(sorted(named - {version})) or "no named version"
            yield f"error: {page} has results of {others}, and this is {version}. Run {remedy}"


def build(work: Path) -> Iterator[Path]:
    """The sdist, the plain wheel and the compiled wheel, one by one. The last takes minutes."""
    builder, files = Environment(work / "builder"), work / "dist"
    builder.run("python", "-m", "pip", "install", "build")
    builder.run("python", "-m", "build", "--sdist", "--outdir", str(files), str(CHECKOUT))
    (sdist,) = files.iterdir()
    yield sdist
    pip_wheel = ("python", "-m", "pip", "wheel", "--no-deps", "--no-cache-dir", "--wheel-dir", str(files))
    builder.run(*pip_wheel, str(sdist), HATCH_BUILD_NO_HOOKS="1")
    (plain,) = files.glob("*.whl")
    yield plain
    builder.run(*pip_wheel, str(sdist), HATCH_BUILD_HOOKS_ENABLE="1")
    (compiled,) = set(files.glob("*.whl")) - {plain}
    yield compiled


def first_example() -> list[list[str]]:
    """The README's commands before its first heading. The first of them starts the cluster."""
    first_screen = (CHECKOUT / "README.md").read_text("utf-8").partition("\n## ")[0]
    return [
        shlex.split(line, comments=True) for line in first_screen.splitlines() if line.startswith("kraft")
    ]


def try_example(environment: Environment) -> None:
    """Run the example, which must read back the records that it has written."""
    start, *commands = first_example()
    log = environment.folder / "cluster.log"
    with (
        log.open("wb") as output,
        subprocess.Popen(
            environment.command(start),
            cwd=environment.folder,
            env=environment.variables,
            stdout=output,
            stderr=output,
        ) as cluster,
    ):
        try:
            await_cluster(cluster, log)
            printed = [environment.run(*words, timeout=COMMAND_TIMEOUT) for words in commands]
        finally:
            cluster.terminate()
    (written,) = (words[3:] for words in commands if words[1] == "produce")
    if sorted(printed[-1].split()) != sorted(written):
        sys.exit(f"error: the example has written {written}, and has read {printed[-1]!r}")


def await_cluster(cluster: subprocess.Popen[bytes], log: Path) -> None:
    """Wait for the cluster's own word. Another cluster at the same port would answer a command too."""
    deadline = time.monotonic() + START_TIMEOUT
    while " ready in " not in (text := log.read_text("utf-8", errors="replace")):
        if cluster.poll() is not None or time.monotonic() > deadline:
            sys.exit(f"{text}error: the example's cluster has not started")
        time.sleep(0.2)


def main() -> None:
    """Build, try, and only then fill `dist/`."""
    if stale := list(stale_results(CHECKOUT)):
        sys.exit("\n".join(stale))
    shutil.rmtree(CHECKOUT / "dist", ignore_errors=True)
    with tempfile.TemporaryDirectory(prefix="kraft-release-", ignore_cleanup_errors=True) as temporary:
        work = Path(temporary)
        for number, file in enumerate(build(work)):
            environment = Environment(work / f"user-{number}")
            environment.run("python", "-m", "pip", "install", "--no-compile", str(file))
            version = environment.run("kraft", "--version").strip()
            is_for_one_platform = file.suffix == ".whl" and not file.name.endswith("-none-any.whl")
            if version.endswith("(compiled)") != is_for_one_platform:
                sys.exit(f"error: {file.name} reports {version}")
            has_kernels = environment.run("python", "-c", ASK_KERNELS).strip() == "True"
            if has_kernels == file.name.endswith("-none-any.whl"):
                sys.exit(f"error: {file.name} installs {'' if has_kernels else 'un'}compiled record kernels")
            try_example(environment)
            print(f"{file.name}: {version} has run the README's first example", flush=True)
        shutil.copytree(work / "dist", CHECKOUT / "dist")


if __name__ == "__main__":
    main()
