"""Gives each request of a backup's life each kind of wrong answer, one at a time."""

import asyncio
import gc
import os
import traceback
from collections import Counter
from itertools import count

import pytest

from chaos.bucket.false_answers import Answer
from tests.bucket.rounds.scripts import forked
from tests.bucket.sweep.life import Life

pytestmark = [pytest.mark.cluster, pytest.mark.simulation]


class Sweep:
    """Forks at each request, so a trial costs only the rest of the life. The parent gets the true answers."""

    def __init__(self, stride):
        self.requests = Counter()
        self.trials = 0
        self.failures = []
        self._stride = stride
        self._numbers = count()
        self._pipe = None
        """In a trial's process, the pipe for the verdict."""

    def choose(self, request):
        if self._pipe is not None:
            return None
        self.requests[request.partition("/")[0]] += 1
        gc.freeze()
        for answer in Answer:
            if next(self._numbers) % self._stride == 0 and self._fork(f"{request}, {answer.value}"):
                return answer
        return None

    def _fork(self, trial):
        """Returns True in the child, and False in the parent when the child has ended."""
        loop = asyncio.get_running_loop()
        task = asyncio.current_task()
        readable, writable = os.pipe()
        if not (pid := os.fork()):
            # asyncio forgets the loop and the task in a child.
            asyncio._set_running_loop(loop)
            asyncio._enter_task(loop, task)
            self._pipe = writable
            return True
        os.close(writable)
        with os.fdopen(readable) as pipe:
            verdict = pipe.read()
        os.waitpid(pid, 0)
        self.trials += 1
        if verdict != "passed":
            self.failures.append(f"request {self.requests.total()} ({trial}): {verdict}")
        return False

    def run(self):
        verdict = "passed"
        try:
            Life(self.choose).run()
        except BaseException:
            verdict = traceback.format_exc()[-1500:]
            raise
        finally:
            if self._pipe is not None:
                os.write(self._pipe, verdict.encode())
                os._exit(0)


@pytest.mark.parametrize("stride", [37, pytest.param(1, marks=pytest.mark.histories)])
@forked
def test_no_wrong_answer_loses_a_record_or_a_kept_point(stride):
    sweep = Sweep(stride)
    sweep.run()
    summary = f"{len(sweep.failures)} of {sweep.trials} trials have failed"
    assert not sweep.failures, "\n".join([summary, *sweep.failures])
    kinds = {
        f"{verb} {folder}" for verb in ("put", "get", "list", "delete") for folder in ("catalogs", "data")
    }
    assert sweep.requests.keys() >= {"put owners", "list alive", *kinds}
