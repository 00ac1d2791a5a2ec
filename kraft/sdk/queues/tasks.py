"""A record as a queue hands it out."""

import sys
from collections.abc import Callable
from typing import Any, Literal, Self

import msgspec

from kraft.client.sharing.deliveries import Delivery
from kraft.client.sharing.priorities import split_priority
from kraft.sdk.errors import UsageError
from kraft.sdk.outputs import Outputs
from kraft.sdk.queues.error_text import error_text
from kraft.sdk.reading.decoded import DecodedTopic
from kraft.sdk.reading.records import ConsumerRecord

TaskOutcome = Literal["accepted", "released", "rejected"]


class QueueTask[K, V](ConsumerRecord[K, V], eq=False):
    """A `Record` that one worker holds until `accept`, `release` or `reject`. Only the first of these counts.

    The three methods do not wait, and any thread may call them. `with task:` accepts the task at the end of
    the block, and releases the task after an exception. `delivery_count` is 1 in the first attempt. `outcome`
    is None, "accepted", "released" or "rejected". A pickled task arrives as a plain `Record`.
    """

    delivery_count: int = 1
    outcome: TaskOutcome | None = None
    _delivery: Delivery | None = None
    _on_outcome: Callable[[Any], None] | None = None
    _outputs: Outputs | None = None

    def __repr__(self) -> str:
        return f"<Task {self.topic}-{self.partition} at offset {self.offset}>"

    def __reduce__(self) -> tuple[Any, ...]:
        source: DecodedTopic[K, V] = DecodedTopic()
        source.add(self.offset, self)
        return ConsumerRecord, (source, *msgspec.structs.astuple(self)[1:7])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._end("accepted" if error is None else "released", error)

    @property
    def priority(self) -> int:
        """The priority with which the task was sent. With a priority, `topic` is that priority's topic."""
        return split_priority(self.topic)[1]

    @property
    def is_lost(self) -> bool:
        """Whether the worker has lost the task's lock, as in a failover. The task will be delivered again."""
        return self._delivery is not None and self._delivery.is_lost

    def accept(self) -> None:
        """Finish the task, as soon as the records that its loop or handler has sent are stored."""
        self._end("accepted")

    def release(self, error: BaseException | str | None = None) -> None:
        """Give the task back for another attempt. After its last attempt, the task is set aside.

        The dead letter gets `error`, which is by default the exception that is being handled.
        """
        self._end("released", sys.exception() if error is None else error)

    def reject(self, error: BaseException | str | None = None) -> None:
        """Set the task aside in the dead letter topic, without another attempt. See `release` for `error`."""
        self._end("rejected", sys.exception() if error is None else error)

    def _check_outcome(self) -> None:
        """Refuse a loop that goes on without an outcome: the task would be held for ever."""
        if self.outcome is None:
            raise UsageError(
                f"{self!r} has no outcome. Call accept(), release() or reject() in the loop, "
                "or write `with task:`. To hold several tasks, use poll()."
            )

    def _end(self, outcome: TaskOutcome, error: BaseException | str | None = None) -> None:
        if self.outcome is None:
            self.outcome = outcome
            if error is not None and self._delivery is not None:
                self._delivery.error = error_text(error)
            if self._on_outcome is not None:
                self._on_outcome(self)


Task = QueueTask
