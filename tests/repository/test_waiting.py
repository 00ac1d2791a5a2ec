"""The one way in which tests wait."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from tests import waiting


@pytest.fixture(params=["blocking", "async"])
def wait(request: pytest.FixtureRequest) -> Callable[..., Any]:
    if request.param == "blocking":
        return waiting.eventually
    return lambda *arguments, **options: asyncio.run(waiting.until(*arguments, **options))


def test_the_first_accepted_result_is_returned(wait: Callable[..., Any]) -> None:
    assert wait(iter([0, None, 3, 4]).__next__) == 3
    assert wait(iter([3, 0]).__next__, lambda seen: seen == 0) == 0


def test_only_the_named_errors_are_retried(wait: Callable[..., Any]) -> None:
    divisors = iter([0, 0, 2, 0])
    assert wait(lambda: 4 / next(divisors), despite=(ZeroDivisionError,)) == 2
    with pytest.raises(ZeroDivisionError):
        wait(lambda: 4 / next(divisors))


def test_a_failed_wait_shows_the_condition_and_the_last_result(
    wait: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(waiting, "PATIENCE", 0.01)
    with pytest.raises(AssertionError, match=r"(?s)state == .Stable.*last saw: Empty$"):
        wait(lambda: "Empty", lambda state: state == "Stable")


async def test_a_call_that_hangs_ends_at_the_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting, "PATIENCE", 0.01)
    with pytest.raises(AssertionError, match="the first call did not return"):
        await waiting.until(asyncio.Event().wait)
