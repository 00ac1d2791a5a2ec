"""A blocking client works during and after an application's test that freezes the time."""

import datetime
from dataclasses import dataclass
from functools import partial
from queue import Queue

import freezegun
import pytest
import time_machine

import kraft
from tests.waiting import PATIENCE


@dataclass
class Visit:
    at: datetime.datetime
    day: datetime.date


@pytest.mark.parametrize(
    "freeze",
    [freezegun.freeze_time, partial(time_machine.travel, tick=False)],
    ids=["freezegun", "time-machine"],
)
def test_a_background_handler_outlasts_a_freeze(bootstrap: str, name: str, freeze) -> None:
    handled = Queue()
    moment = datetime.datetime(2024, 1, 1, tzinfo=datetime.UTC)
    with kraft.sync.connect(bootstrap, fetch_max_wait_ms=20) as k:
        k.topic(name).create(config={"retention.ms": "-1"})
        with k.topic(name, value=Visit).read(group=name).handle_in_background(handled.put):
            with freeze(moment):
                visits = k.topic(name, value=Visit)
                visits.send(Visit(datetime.datetime.now(datetime.UTC), moment.date()))
                assert handled.get(timeout=PATIENCE).value == Visit(moment, moment.date())
                # A loop that follows the frozen clock would wait for decades after the freeze.
                assert k._loops.current()._loop.time() < moment.timestamp()
            visits.send(Visit(moment, moment.date()))
            assert handled.get(timeout=PATIENCE).offset == 1
