"""An outcome that a callback delivers: without a task, and without a further pass of the event loop."""

import asyncio
from collections.abc import Callable, Generator
from functools import partial
from typing import Any

from kafkawire.errors import KafkaError


def resolve(future: asyncio.Future[Any], outcome: Any) -> None:
    """Complete `future` with a result or a KafkaError, unless it is already done."""
    if future.done():
        return
    if isinstance(outcome, KafkaError):
        future.set_exception(outcome)
        future.exception()  # avoids asyncio's warning if the client has left
    else:
        future.set_result(outcome)


class Later[T]:
    """A result or a KafkaError that has one receiver. A coroutine may await it like a future.

    A future calls back in the next pass of the event loop, but `resolve` calls the receiver at once. So the
    receiver runs inside the code that has the outcome, such as a partition whose high watermark is rising. It
    may send a response, or start or wake a task. It must not append to a log, and must not raise.
    """

    __slots__ = ("_early", "_receiver")

    def __init__(self) -> None:
        self._early: tuple[T | KafkaError] | None = None
        """The outcome, if it has come before the receiver."""
        self._receiver: Callable[[T | KafkaError], object] | None = None

    @staticmethod
    def of[U](result: U) -> Later[U]:
        """A result that is known already."""
        known: Later[U] = Later()
        known.resolve(result)
        return known

    def resolve(self, outcome: T | KafkaError) -> None:
        """Deliver the outcome. Call this once."""
        if self._receiver is None:
            self._early = (outcome,)
        else:
            self._receiver(outcome)

    def then(self, receiver: Callable[[T | KafkaError], object]) -> None:
        """Pass the outcome to `receiver`, at once if it is known."""
        if self._early is None:
            self._receiver = receiver
        else:
            receiver(self._early[0])

    def map[U](self, convert: Callable[[T | KafkaError], U]) -> Later[U]:
        """The converted outcome. `convert` is this outcome's receiver."""
        converted: Later[U] = Later()
        self.then(lambda outcome: converted.resolve(convert(outcome)))
        return converted

    def __await__(self) -> Generator[Any, None, T]:
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self.then(partial(resolve, future))
        return future.__await__()
