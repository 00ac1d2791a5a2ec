"""The work of one `delay()`, in counts. The median leaves out what other tasks of the loop do meanwhile."""

import sys
from collections import Counter
from statistics import median_low
from types import FrameType

import pytest

from kraft.sync import threads
from tests.sdk.celery.test_sending import Namespace, space  # noqa: F401
from tests.waiting import PATIENCE

pytestmark = pytest.mark.cluster

MOST_CALLS = 185
"""Calls of this project's Python functions on both threads, without the record kernels."""
MOST_POLLS = 2
"""The loop waits for the caller, and for the broker."""


def nothing() -> None:
    pass


def test_a_call_keeps_its_budget(space: Namespace, monkeypatch: pytest.MonkeyPatch) -> None:  # noqa: F811
    app = space.app()
    called = []
    works = []
    task = app.task(name="nothing", ignore_result=True, shared=False)(nothing)
    task.delay()
    monkeypatch.setattr(threads, "POLL_INTERVAL", PATIENCE)

    def note(frame: FrameType, event: str, _: object) -> None:
        if event == "call":
            called.append(f"{frame.f_globals.get('__name__')}:{frame.f_code.co_name}")

    with app.pool.acquire() as connection:
        loop = connection.connect().shared.loop
    loop.apply(sys.setprofile, note)
    sys.setprofile(note)
    try:
        for _ in range(50):
            begin = len(called)
            task.delay()
            works.append(Counter(called[begin:]))
    finally:
        sys.setprofile(None)
        loop.apply(sys.setprofile, None)

    def own_calls(work: Counter[str]) -> int:
        own = (each for each in work if each.startswith(("kraft.", "kafkawire.")))
        return sum(work[each] for each in own if not each.startswith("kafkawire.kernels"))

    assert median_low(map(own_calls, works)) <= MOST_CALLS
    assert min(work["selectors:select"] for work in works if work["selectors:select"]) <= MOST_POLLS
    assert "kraft.client.producing.dispatcher:_end_linger" not in called
