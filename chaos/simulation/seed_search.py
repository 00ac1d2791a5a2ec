"""Runs new seeds of several simulations for a given time, and gives each simulation an equal share of it."""

import multiprocessing
import signal
import time
from collections.abc import Generator, Sequence
from dataclasses import dataclass
from multiprocessing.connection import wait
from typing import NamedTuple

from chaos.simulation.layers import LAYERS, set_up_worker
from chaos.simulation.scenario import RANDOM
from kraft.system import START_METHOD, posix

TURN_SECONDS = 5.0
"""The time after which a worker begins no further history, so that another layer gets its turn."""
HISTORY_CPU_SECONDS = 900.0
"""A history that uses more CPU time than this counts as an endless loop."""


class Outcome(NamedTuple):
    """The result of one history. `problem` is None if all checks have passed."""

    layer: str
    seed: int
    problem: str | None


@dataclass
class _Progress:
    """How far the search has come in one layer."""

    layer: str
    next_seed: int
    seconds: float = 0.0


class _Worker:
    """A process that runs consecutive seeds of one layer for one turn, and sends each result at once."""

    def __init__(self, progress: _Progress, deadline: float) -> None:
        self._progress = progress
        self._seed = progress.next_seed
        self._began = time.monotonic()
        progress.next_seed += LAYERS[progress.layer].chunk
        progress.seconds += TURN_SECONDS  # an estimate until the turn ends
        context = multiprocessing.get_context(START_METHOD)
        self.results, self._sender = context.Pipe(duplex=False)
        turn_end = min(deadline, self._began + TURN_SECONDS)
        self._process = context.Process(target=self._run_turn, args=(turn_end,))  # type: ignore[attr-defined, unused-ignore]
        self._process.start()
        self._sender.close()

    def _run_turn(self, turn_end: float) -> None:
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent handles Ctrl-C
        set_up_worker()
        layer = LAYERS[self._progress.layer]
        for seed in range(self._seed, self._seed + layer.chunk):
            posix.signal.setitimer(posix.signal.ITIMER_PROF, HISTORY_CPU_SECONDS)
            self._sender.send(layer.run(seed, RANDOM).problem)
            if time.monotonic() >= turn_end:
                break

    def receive(self) -> Outcome | None:
        """The next history's result, or None after the last. A history that ends its process has failed."""
        try:
            problem = self.results.recv()
        except EOFError:
            self._process.join()
            self.close()
            if self._process.exitcode == 0:
                return None
            if self._process.exitcode == -posix.signal.SIGPROF:
                problem = f"the history did not end within {HISTORY_CPU_SECONDS:g} s of CPU time"
            else:
                problem = f"the history ended its process with status {self._process.exitcode}"
        self._seed += 1
        return Outcome(self._progress.layer, self._seed - 1, problem)

    def close(self) -> None:
        """End the process, and charge its time to its layer."""
        self._process.kill()
        self._process.join()
        self.results.close()
        self._progress.seconds += time.monotonic() - self._began - TURN_SECONDS


def search_seeds(layers: Sequence[str], first_seed: int, seconds: float, jobs: int) -> Generator[Outcome]:
    """Yield the results as they arrive. The histories that are running at the deadline are finished."""
    deadline = time.monotonic() + seconds
    all_progress = [_Progress(layer, first_seed) for layer in layers]
    workers: list[_Worker] = []
    try:
        while True:
            while len(workers) < jobs and time.monotonic() < deadline:
                workers.append(_Worker(min(all_progress, key=lambda progress: progress.seconds), deadline))
            if not workers:
                return
            ready = wait([worker.results for worker in workers])
            for worker in workers:
                if worker.results in ready and (outcome := worker.receive()) is not None:
                    yield outcome
            workers = [worker for worker in workers if not worker.results.closed]
    finally:
        for worker in workers:
            worker.close()
