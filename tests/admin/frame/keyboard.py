"""Runs a process on a pseudo-terminal."""

import os
import pty
import select
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import BinaryIO

from tests.waiting import PATIENCE


class Keyboard:
    def __init__(self, device: BinaryIO) -> None:
        self._device = device

    def type(self, text: str) -> None:
        self._device.write(text.encode())

    def expect(self, text: str) -> None:
        """Read until the process has shown `text`."""
        seen = b""
        while text.encode() not in seen:
            assert select.select([self._device], [], [], PATIENCE)[0], seen
            seen += self._device.read(4096)


@contextmanager
def on_terminal(command: Sequence[object], variables: Mapping[str, str]) -> Iterator[Keyboard]:
    """Start a process with more environment variables. The process and its children are killed at the end."""
    ours, theirs = pty.openpty()
    with (
        open(ours, "r+b", buffering=0) as device,
        open(theirs, "r+b", buffering=0) as tty,
        subprocess.Popen(
            list(map(str, command)),
            stdin=tty,
            stdout=tty,
            stderr=tty,
            env=os.environ | variables,
            start_new_session=True,
        ) as process,
    ):
        try:
            yield Keyboard(device)
        finally:
            os.killpg(process.pid, signal.SIGKILL)
