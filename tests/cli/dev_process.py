"""Runs `kraft-node dev` as a process and reads its output."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

KRAFT = (sys.executable, "-m", "kraft")
WITH_HANGUPS = ("env", "--default-signal=HUP") if sys.platform == "linux" else ()
"""The tests may run under nohup, and child processes inherit ignored signals. The flag is GNU's."""


@contextmanager
def dev_cluster(
    *arguments: str, temporary: Path, program: Sequence[str | Path] = KRAFT
) -> Iterator[tuple[subprocess.Popen[str], list[str]]]:
    """A `dev` that runs in the folder `temporary`, and its output up to the bootstrap address."""
    command = [*WITH_HANGUPS, *program, "dev", "--port", "0", *arguments]
    environment = {**os.environ, "TMPDIR": str(temporary)}
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=environment, cwd=temporary
    ) as process:
        try:
            assert process.stdout is not None
            printed: list[str] = []
            for line in process.stdout:
                printed.append(line)
                if line.startswith("bootstrap: "):
                    break
            assert printed[-1].startswith("bootstrap: "), "".join(printed)
            yield process, printed
        finally:
            process.send_signal(signal.SIGINT)
            process.wait(30)


def bootstrap_in(printed: list[str]) -> str:
    return printed[-1].split()[1]


def pids_in(printed: list[str]) -> list[int]:
    return [int(pid) for line in printed for pid in re.findall(r"pid (\d+)", line)]
