"""A thread that calls the synchronous client while another thread ends the client's event loop."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

import pytest

import kraft
from kraft.sync.loop_thread import LoopThread
from kraft.sync.threads import ClientLoop


def test_a_call_in_the_last_pass_of_the_loop_leaves_no_task(monkeypatch: pytest.MonkeyPatch) -> None:
    thread = LoopThread(kraft.connect("127.0.0.1:1").runtime)  # never connects
    post = thread._post
    posted = threading.Event()
    calls: list[Future[int]] = []

    def noting_post(callback: Callable[[], object]) -> bool:
        try:
            return post(callback)
        finally:
            posted.set()

    async def last_step(loop: ClientLoop, *_: object) -> None:
        if loop is thread._loop:
            monkeypatch.setattr(thread, "_post", noting_post)
            calls.append(caller.submit(thread.apply, int))
            posted.wait(60)

    monkeypatch.setattr(ClientLoop, "shutdown_default_executor", last_step)
    with ThreadPoolExecutor(1) as caller:
        thread.stop()
    assert isinstance(calls[0].exception(), kraft.ClientClosedError)
    assert not asyncio.all_tasks(thread._loop)
