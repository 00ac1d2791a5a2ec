"""Notes the processes that a test starts, for the check of the `cluster` marker."""

import multiprocessing.process
import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from kraft.launch.forking import ForkServer

STARTERS = (
    (subprocess.Popen, "__init__"),
    (multiprocessing.process.BaseProcess, "start"),
    (ForkServer, "spawn"),
    *((os, name) for name in ("fork", "forkpty", "posix_spawn", "posix_spawnp", "system")),
)


@contextmanager
def noting_processes() -> Iterator[list[tuple[object, ...]]]:
    """Yield a list that gets the name and the arguments of each call that starts a process."""
    started: list[tuple[object, ...]] = []

    def noting(start: Callable[..., Any]) -> Callable[..., Any]:
        def noted(*arguments: Any, **options: Any) -> Any:
            started.append((start.__qualname__, *arguments))
            return start(*arguments, **options)

        return noted

    with pytest.MonkeyPatch.context() as patch:
        for owner, name in STARTERS:
            patch.setattr(owner, name, noting(getattr(owner, name)))
        yield started
