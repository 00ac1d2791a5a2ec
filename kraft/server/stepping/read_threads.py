"""Threads for work that changes nothing. Neither a stop nor the exit of the process waits for them."""

import threading
from collections.abc import Callable
from concurrent.futures import Executor, Future
from functools import partial
from queue import SimpleQueue
from typing import Any


class ReadThreads(Executor):
    """Up to `most` threads that call `prepare` first.

    These are daemon threads. Python joins a ThreadPoolExecutor at its exit, so a read from a hanging disk
    would keep the process alive.
    """

    def __init__(self, most: int, name: str, prepare: Callable[[], object] = lambda: None) -> None:
        self._queue: SimpleQueue[tuple[Future[Any], Callable[[], Any]]] = SimpleQueue()
        self._new_thread = partial(threading.Thread, target=self._serve, name=name, daemon=True)
        self._unstarted = most
        self._prepare = prepare

    def submit[T](self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        """See `Executor`."""
        future: Future[T] = Future()
        self._queue.put((future, partial(fn, *args, **kwargs)))
        if self._unstarted > 0:
            self._new_thread().start()
            self._unstarted -= 1
        return future

    def _serve(self) -> None:
        self._prepare()
        while True:
            _run(*self._queue.get())


def _run[T](future: Future[T], work: Callable[[], T]) -> None:
    if future.set_running_or_notify_cancel():
        try:
            future.set_result(work())
        except BaseException as error:  # noqa: BLE001 - the caller gets the error through the future
            future.set_exception(error)
