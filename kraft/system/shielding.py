"""Awaits a future without passing a cancellation on to it."""

import asyncio


def shielded[T](inner: asyncio.Future[T]) -> asyncio.Future[T]:
    """Like `asyncio.shield`, but a waiter that has left takes no further interest in the outcome.

    On Python 3.14, `asyncio.shield` reports a later exception as an error of the event loop, even if the
    future's owner or another waiter handles that exception.
    """
    if inner.done():
        return inner
    outer: asyncio.Future[T] = inner.get_loop().create_future()

    def pass_on(_: object) -> None:
        error = None if inner.cancelled() else inner.exception()
        if outer.done():
            return
        if inner.cancelled():
            outer.cancel()
        elif error is not None:
            outer.set_exception(error)
        else:
            outer.set_result(inner.result())

    inner.add_done_callback(pass_on)
    outer.add_done_callback(lambda _: inner.remove_done_callback(pass_on))
    return outer
