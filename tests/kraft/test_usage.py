"""A thread's wait for a core counts as its runnable time, so that it is not blamed on a disk."""

import subprocess
import sys
from pathlib import Path

import pytest

SHARING_A_CORE = """
import os, time
from kraft.server.system.usage import runnable_time

os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
is_parent = os.fork()
waited, until = runnable_time() - time.thread_time(), time.thread_time() + 0.1
while time.thread_time() < until:
    pass
if is_parent:
    print(runnable_time() - time.thread_time() - waited)
    os.wait()
"""


@pytest.mark.cluster
@pytest.mark.skipif(not Path("/proc/thread-self/schedstat").exists(), reason="needs Linux's scheduler counts")
def test_a_wait_for_a_core_is_runnable_time() -> None:
    waited = subprocess.run([sys.executable, "-c", SHARING_A_CORE], capture_output=True, check=True).stdout
    assert float(waited) > 0.001
