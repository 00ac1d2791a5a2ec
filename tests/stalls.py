"""Makes a real event loop believe that it was stalled, without waiting."""

import asyncio

import pytest


def skip_loop_time(monkeypatch: pytest.MonkeyPatch, seconds: float) -> None:
    """Advance the running loop's clock."""
    loop = asyncio.get_running_loop()
    time = loop.time
    monkeypatch.setattr(loop, "time", lambda: time() + seconds)
