"""The Celery app of the benchmark `celery_tasks`, for either broker. As a program, it is the client.

Each counted task appends a byte to a file, whose size is therefore the count. Each line of the client's input
has the name of an action and a number. The client does the action, and prints its result.
"""

import os
import statistics
import sys
import time

from celery import Celery

app = Celery("benchmark", broker=os.environ["BENCHMARK_BROKER"], backend=os.environ["BENCHMARK_RESULTS"])
app.conf.update(
    task_acks_late=True,
    task_ignore_result=True,
    worker_hijack_root_logger=False,
    worker_disable_prefetch="BENCHMARK_NO_PREFETCH" in os.environ,
)

DEEP_QUEUE = "deep"
_LOWEST_PRIORITY = 9
_SLOW = 0.1
"""Seconds for which a task of the deep queue runs."""
_PATIENCE = 60.0
_COMPLETED = os.open(os.environ["BENCHMARK_COUNT"], os.O_WRONLY | os.O_APPEND | os.O_CREAT)


@app.task(name="count")
def count(_: int) -> None:
    """Count one task."""
    os.write(_COMPLETED, b".")


@app.task(name="slow")
def slow() -> None:
    """Count one task at its start."""
    os.write(_COMPLETED, b".")
    time.sleep(_SLOW)


@app.task(name="counted", ignore_result=False)
def counted() -> int:
    """Return the count."""
    return os.fstat(_COMPLETED).st_size


def send(tasks: int) -> float:
    """Send tasks one by one, and return the seconds that the calls took."""
    began = time.perf_counter()
    for number in range(tasks):
        count.delay(number)
    return time.perf_counter() - began


def round_trips(tasks: int) -> float:
    """The median seconds from `delay()` to the return of `get()`, at an idle worker."""
    times = []
    for _ in range(tasks):
        time.sleep(0.02)
        began = time.perf_counter()
        counted.delay().get(_PATIENCE)
        times.append(time.perf_counter() - began)
    return statistics.median(times)


def fill(tasks: int) -> float:
    """Fill the deep queue with tasks of the lowest priority, and return their number."""
    with app.connection_for_write(transport_options={"confirm_publish": False}) as connection:
        producer = app.amqp.Producer(connection)
        for _ in range(tasks):
            slow.apply_async(queue=DEEP_QUEUE, priority=_LOWEST_PRIORITY, producer=producer)
    return tasks


def urge(tasks: int) -> float:
    """The median number of other tasks that start while an urgent task waits in the deep queue."""
    passed = []
    for number in range(tasks):
        time.sleep(_SLOW * (2 + number / tasks))  # the worker has prefetched again, at each phase of a task
        result = counted.apply_async(queue=DEEP_QUEUE, priority=0)
        before = counted.run()
        passed.append(max(0, result.get(_PATIENCE) - before))
    return statistics.median(passed)


if __name__ == "__main__":
    actions = {each.__name__: each for each in (send, round_trips, fill, urge)}
    for line in sys.stdin:
        action, number = line.split()
        print(actions[action](int(number)), flush=True)
