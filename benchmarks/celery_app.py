"""The Celery app of the benchmark `celery_tasks`, for either broker. As a program, it is the client.

Each completed task appends a byte to a file, whose size is therefore the count. The client reads a number of
tasks from each line of its input, sends them, and prints the seconds that the calls took.
"""

from __future__ import annotations

import os
import sys
import time

from celery import Celery

app = Celery("benchmark", broker=os.environ["BENCHMARK_BROKER"])
app.conf.update(task_acks_late=True, task_ignore_result=True, worker_hijack_root_logger=False)

_COMPLETED = os.open(os.environ["BENCHMARK_COUNT"], os.O_WRONLY | os.O_APPEND | os.O_CREAT)


@app.task(name="count")
def count(_: int) -> None:
    """Count one task."""
    os.write(_COMPLETED, b".")


if __name__ == "__main__":
    for line in sys.stdin:
        began = time.perf_counter()
        for number in range(int(line)):
            count.delay(number)
        print(time.perf_counter() - began, flush=True)
