"""A shielded future goes on, and reports nothing, when its waiter leaves."""

import asyncio

import pytest

from kraft.system.shielding import shielded


async def test_a_failure_after_a_waiter_has_left_reaches_only_the_other_waiter():
    loop = asyncio.get_running_loop()
    reports = []
    loop.set_exception_handler(lambda _, context: reports.append(context))
    inner = loop.create_future()
    leaving = shielded(inner)
    staying = shielded(inner)
    leaving.cancel()
    await asyncio.wait([leaving])
    inner.set_exception(LookupError())
    with pytest.raises(LookupError):
        await staying
    assert reports == []


async def test_a_result_and_a_cancellation_are_passed_on():
    loop = asyncio.get_running_loop()
    answered = loop.create_future()
    cancelled = loop.create_future()
    outers = shielded(answered), shielded(cancelled)
    answered.set_result(7)
    cancelled.cancel()
    await asyncio.wait(outers)
    assert (outers[0].result(), outers[1].cancelled()) == (7, True)
