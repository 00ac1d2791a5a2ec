"""Owns the tasks that callbacks start. The event loop itself keeps only weak references to tasks."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any


class OwnedTasks:
    """Running tasks. A task's exception goes to `on_failure`, or else to the event loop's handler."""

    def __init__(self, on_failure: Callable[[BaseException], None] | None = None) -> None:
        self.is_closed = False
        self._on_failure = on_failure
        self._tasks: dict[asyncio.Task[Any], None] = {}  # ordered, to keep simulations deterministic

    def start[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Run `work`. After `close`, the task is cancelled before its first step."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._ended)
        if self.is_closed:
            task.cancel()
        return task

    def _ended(self, task: asyncio.Task[Any]) -> None:
        del self._tasks[task]
        if self._on_failure is None or task.cancelled():
            return
        failure = task.exception()
        if failure is not None:
            self._on_failure(failure)

    async def wait(self) -> None:
        """Wait for the end of the tasks that run now."""
        if self._tasks:
            await asyncio.wait(self._tasks)

    async def close(self) -> None:
        """Cancel the tasks, and wait for their end."""
        self.is_closed = True
        for task in self._tasks:
            task.cancel()
        await self.wait()
