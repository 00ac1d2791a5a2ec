"""Runs the move, and reports the counts."""

import asyncio
import shutil
import tempfile
from pathlib import Path

from interop.clients import InstallError
from interop.move import programs
from interop.move.commands import MoveError
from interop.move.counts import Count, table
from interop.move.trial import move_and_return
from kraft.admin.operations.errors import OperationError
from kraft.launch.children import StartError

NAME = "move"


def run_move() -> int:
    """Returns the exit status. A failed move keeps its files. Raises Unavailable."""
    try:
        jars = programs.install()
    except InstallError as error:
        print(error)
        return 1
    folder = Path(tempfile.mkdtemp(prefix="kraft-interop-"))
    print(f"Moving a stack from Apache Kafka and back. The logs are in {folder}", flush=True)
    counts: list[Count] = []
    try:
        asyncio.run(move_and_return(jars, folder, counts))
    except (MoveError, StartError, OperationError) as error:
        print(f"\n{table(counts)}\n\nThe move has failed: {error}\nThe logs are in {folder}")
        return 1
    print(f"\n{table(counts)}\n\nEach program has put out each number once, in all three phases.")
    shutil.rmtree(folder)
    return 0
