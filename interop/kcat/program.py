"""Runs kcat, to completion or in the background."""

import json
import os
import re
import subprocess
import threading
from functools import partial
from typing import Any

from interop.shared.reporting import TIMEOUT, Unexpected
from kafkawire.errors import ErrorCode
from kraft.system.parent_exit import die_with_parent

SEPARATOR = "|"
"""Separates key and value in input and output lines."""


class KcatError(Exception):
    """kcat failed. The message is its error output."""

    @property
    def code(self) -> int | None:
        """The Kafka error code, for the errors that the steps provoke."""
        text = str(self)
        if "fenced" in text:
            return ErrorCode.PRODUCER_FENCED
        if "Unknown topic or partition" in text:
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        return None


def command(bootstrap: str, *words: str) -> list[str]:
    """The command line; names are resolved to IPv4 only, since a broker may listen there alone."""
    return ["kcat", "-b", bootstrap, "-X", "broker.address.family=v4", *words]


def settings(**more: object) -> list[str]:
    """Build kcat settings; underscores in keys become dots."""
    return [word for name, value in more.items() for word in ("-X", f"{name.replace('_', '.')}={value}")]


def once(bootstrap: str, *words: str, given: str = "") -> str:
    """Run kcat and return its output. Raises KcatError."""
    done = subprocess.run(
        command(bootstrap, *words), input=given, capture_output=True, text=True, timeout=TIMEOUT, check=False
    )
    if done.returncode != 0:
        raise KcatError(done.stderr.strip())
    return done.stdout


def messages(printed: str) -> list[dict[str, Any]]:
    """The envelopes that `-J` prints."""
    return [json.loads(line) for line in printed.splitlines()]


class Running:
    """A background kcat whose stdout and stderr are read continuously."""

    def __init__(self, bootstrap: str, *words: str) -> None:
        self._process = subprocess.Popen(
            command(bootstrap, *words),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            # kcat must exit with this process, even if this process is killed.
            preexec_fn=partial(die_with_parent, os.getpid()),  # noqa: PLW1509 - it only calls prctl
        )
        self.lines: list[str] = []
        self.stderr: list[str] = []
        self._readers = [
            threading.Thread(target=self.lines.extend, args=(self._process.stdout,), daemon=True),
            threading.Thread(target=self.stderr.extend, args=(self._process.stderr,), daemon=True),
        ]
        for reader in self._readers:
            reader.start()

    def give(self, lines: list[str]) -> None:
        """Write to kcat's standard input."""
        assert self._process.stdin is not None
        self._process.stdin.writelines(f"{line}\n" for line in lines)
        self._process.stdin.flush()

    def end_of_input(self) -> None:
        """Close kcat's standard input, and wait. Raises KcatError if kcat fails."""
        assert self._process.stdin is not None
        self._process.stdin.close()
        self._wait()

    def terminate(self) -> None:
        """Ask kcat to exit, and wait. Idempotent."""
        self._process.terminate()
        self._wait(expect_success=False)

    def kill(self) -> None:
        """Kill kcat without a clean shutdown."""
        self._process.kill()
        self._wait(expect_success=False)

    def _wait(self, *, expect_success: bool = True) -> None:
        try:
            status = self._process.wait(TIMEOUT)
        except subprocess.TimeoutExpired:
            self._process.kill()
            raise Unexpected(f"kcat did not end in {TIMEOUT:g} s") from None
        for reader in self._readers:
            reader.join()
        if expect_success and status != 0:
            raise KcatError("".join(self.stderr).strip())


_TOPIC = re.compile(r"(\S+) \[\d+\]")


def rebalances(stderr: list[str]) -> list[tuple[bool, bool, set[str]]]:
    """Parse each logged rebalance into (incremental, revoking, topics)."""
    logged = [line for line in list(stderr) if " rebalanced" in line]
    return [
        ("incremental" in line, "revoke" in line, set(_TOPIC.findall(line.rpartition("): ")[2])))
        for line in logged
    ]
