"""Runs a cluster's supervisor on a thread, so that tests with any event loop, or none, can call it."""

import asyncio
import concurrent.futures
import contextlib
import os
import threading
from collections.abc import Awaitable, Callable

from kafkawire.errors import KafkaError
from kraft.launch.children import StartError
from kraft.system.loops import EventLoop
from kraft.testing.real.errors import ClusterError
from kraft.testing.real.layout import ClusterLayout
from kraft.testing.real.supervisor import TIMEOUT, ClusterSupervisor, supervised


class SupervisorThread:
    """Starts a cluster, and carries out calls one at a time. The nodes end when the thread ends."""

    def __init__(self, layout: ClusterLayout) -> None:
        self._pid = os.getpid()
        self._loop = EventLoop()
        self._one_call = asyncio.Lock()
        started: concurrent.futures.Future[ClusterSupervisor] = concurrent.futures.Future()
        self._main_task = self._loop.create_task(self._supervise(layout, started))
        self._thread = threading.Thread(target=self._run, name="kraft-test-cluster", daemon=True)
        self._thread.start()
        try:
            self.supervisor = started.result()
        except BaseException as error:
            self.stop()
            if isinstance(error, StartError | OSError):
                raise ClusterError(f"cannot start a cluster on {layout.host}: {error}") from None
            raise

    def _run(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(asyncio.wait([self._main_task]))

    async def _supervise(
        self, layout: ClusterLayout, started: concurrent.futures.Future[ClusterSupervisor]
    ) -> None:
        try:
            async with supervised(layout) as supervisor:
                started.set_result(supervisor)
                await self._loop.create_future()
        except Exception as error:  # the root of the thread: the caller gets the error
            if started.done():
                raise
            started.set_exception(error)

    def call[T](self, action: str, work: Callable[[ClusterSupervisor], Awaitable[T]]) -> T:
        """Run `work` on the thread, and wait for the result. Raises ClusterError, which names `action`."""
        if os.getpid() != self._pid:
            raise ClusterError(f"cannot {action} in a forked process. Call from the process of the cluster.")
        if self._main_task.done():
            raise ClusterError(f"cannot {action}: the cluster has stopped. Call inside the `with` block.")

        async def alone() -> T:
            async with self._one_call:
                return await work(self.supervisor)

        result = asyncio.run_coroutine_threadsafe(alone(), self._loop)
        try:
            return result.result()
        except TimeoutError:
            raise ClusterError(
                f"cannot {action} within {TIMEOUT:.0f} s. See logs() for the reason."
            ) from None
        except (KafkaError, StartError, OSError) as error:
            raise ClusterError(f"cannot {action}: {error}") from error
        finally:
            result.cancel()  # after Ctrl-C

    def stop(self) -> None:
        """Kill the nodes and remove their files. Does nothing in a forked process."""
        if os.getpid() == self._pid:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(self._main_task.cancel)
            self._thread.join()
