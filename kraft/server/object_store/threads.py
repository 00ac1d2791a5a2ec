"""Threads for calls that may never return, as on a lost network volume. An exit does not wait for them."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future

from kraft.server.system.threads import give_way


def in_own_thread[T](work: Callable[[], T]) -> asyncio.Future[T]:
    """Run `work` in a new thread that gives way to the event loop. The caller limits the number."""
    result: Future[T] = Future()
    result.set_running_or_notify_cancel()

    def run(result: Future[T]) -> None:
        give_way()
        try:
            result.set_result(work())
        except BaseException as error:  # noqa: BLE001 - the caller gets the error through the future
            result.set_exception(error)

    threading.Thread(target=run, args=(result,), name="bucket", daemon=True).start()
    return asyncio.wrap_future(result)
