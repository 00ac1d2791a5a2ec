"""Runs the README's examples with the kraft-node of this interpreter, in the working directory.

The examples need free ports from 9092 on. The script imports only the standard library.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import time
from pathlib import Path

FIRST_SCREEN = (Path(__file__).resolve().parents[2] / "README.md").read_text("utf-8").partition("\n## ")[0]
START_TIMEOUT = 300
COMMAND_TIMEOUT = 120
"""Seconds in which the example's cluster must answer, and in which each command must end."""


def first_example() -> list[list[str]]:
    """The README's commands before its first heading. The first of them starts the cluster.

    `kraft chaos app` is an example of its own, with the program and the cluster of its guide.
    """
    lines = (line for line in FIRST_SCREEN.splitlines() if line.startswith("kraft"))
    commands = (shlex.split(line, comments=True) for line in lines)
    return [words for words in commands if words[1] != "chaos"]


def installed(program: str) -> str:
    """The path of a program of this interpreter's environment."""
    return shutil.which(program, path=sysconfig.get_path("scripts")) or sys.exit(f"error: no {program}")


def output_of(*words: str) -> str:
    """What a command prints. Its errors go to this script's stderr."""
    return subprocess.check_output(words, encoding="utf-8", timeout=COMMAND_TIMEOUT)


def await_cluster(cluster: subprocess.Popen[bytes], log: Path) -> None:
    """Wait for the cluster's own word. Another cluster at the same port would answer a command too."""
    deadline = time.monotonic() + START_TIMEOUT
    while " ready in " not in (text := log.read_text("utf-8", errors="replace")):
        if cluster.poll() is not None or time.monotonic() > deadline:
            sys.exit(f"{text}error: the example's cluster has not started")
        time.sleep(0.2)


def try_commands(commands: list[list[str]]) -> None:
    """The last command must read back the records that an earlier command has written."""
    printed = [output_of(installed(program), *arguments) for program, *arguments in commands]
    (written,) = (words[3:] for words in commands if words[1] == "produce")
    if sorted(printed[-1].split()) != sorted(written):
        sys.exit(f"error: the example has written {written}, and has read {printed[-1]!r}")


def try_program() -> None:
    """The example in Python must print the payments that it has sent."""
    (program,) = re.findall(r"(?s)```python\n(.*?)```", FIRST_SCREEN)
    printed = output_of(sys.executable, "-P", "-c", program)
    if sorted(printed.splitlines()) != ["ann 450", "bob 120"]:
        sys.exit(f"error: the example in Python has printed {printed!r}")


def main() -> None:
    """Start the cluster, run both examples, and stop the cluster."""
    # A cluster that the developer's own context names must not get the example's records.
    for name in [name for name in os.environ if name.startswith("KRAFT_")]:
        del os.environ[name]
    os.environ["KRAFT_BOOTSTRAP"] = "localhost:9092"
    (program, *arguments), *commands = first_example()
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        log = Path(folder, "cluster.log")
        with (
            log.open("wb") as output,
            subprocess.Popen([installed(program), *arguments], stdout=output, stderr=output) as cluster,
        ):
            try:
                await_cluster(cluster, log)
                try_commands(commands)
                try_program()
            finally:
                cluster.terminate()
    print("the README's examples work", flush=True)


if __name__ == "__main__":
    main()
