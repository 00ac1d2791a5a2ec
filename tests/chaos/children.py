"""Runs simulations in other processes."""

import multiprocessing
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from chaos.simulation.layers import ignore_finalizer_errors


def chaos(*arguments: str, hash_seed: str = "0") -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "chaos", *arguments],
        capture_output=True,
        text=True,
        check=False,
        cwd=Path(__file__).parents[2],
        env=os.environ | {"PYTHONHASHSEED": hash_seed, "COLUMNS": "200", "NO_COLOR": "1"},
    )


def in_a_child(function: Callable[..., Any], *args: object) -> Any:
    """Call a function in a forked process, which takes the garbage of dead nodes with it."""
    with multiprocessing.get_context("fork").Pool(1, ignore_finalizer_errors) as pool:
        return pool.apply(function, args)
