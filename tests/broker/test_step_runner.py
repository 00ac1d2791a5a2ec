"""The one runner takes each kind of step, and nobody else drives a generator by hand."""

import re
import threading

import pytest

from kafkawire.steps import advance, run_to_end, take_while
from kraft.server.stepping.runner import StepPolicy, run_steps
from logstore.segments.loads import DiskLoad, Loads
from logstore.steps import BlockingCall, BlockingRead, RemoteLoad
from tests.repository.test_tidy import sources


class ArrivedLoad(RemoteLoad):
    def request(self):
        self.is_done = True

    def join(self, waiter):
        self.request()
        waiter()

    def leave(self, waiter):
        pass


async def test_the_default_policy_takes_every_kind_of_step():
    thread_work = [
        BlockingCall(threading.get_ident),
        BlockingRead(threading.get_ident),
        DiskLoad(Loads(), "data/t-0/0.log", "subject", threading.get_ident),
    ]
    remote = ArrivedLoad()

    def work():
        yield from (None, *thread_work, remote)
        return "result"

    assert await run_steps(work(), StepPolicy()) == "result"
    assert threading.get_ident() not in [step.result for step in thread_work]
    assert remote.is_done


async def test_work_that_a_policy_ends_can_be_finished_later():
    class GivesUp(StepPolicy):
        async def pause(self):
            raise TimeoutError

    def work():
        yield
        return "result"

    steps = work()
    with pytest.raises(TimeoutError):
        await run_steps(steps, GivesUp())
    assert advance(steps).result == "result"


def test_work_that_is_no_longer_wanted_is_closed():
    events = []

    def work():
        try:
            while True:
                events.append("step")
                yield
        finally:
            events.append("closed")

    steps = work()
    assert run_to_end(take_while(steps, lambda: len(events) < 2)) is None
    assert events == ["step", "step", "closed"]


def test_only_one_module_sees_the_end_of_stepped_work():
    packages = (
        "kafkawire",
        "logstore",
        "metadata",
        "replication",
        "coordinator",
        "kraft/server",
        "kraft/schemas",
    )
    found = [name for name, path in sources(*packages) if re.search("except StopIteration", path.read_text())]
    assert found == ["kafkawire/steps.py"]
