import logging
from collections.abc import Iterator
from typing import Any

import pytest

from tests.waiting import until


class Log(logging.Handler):
    """The node's log events, which a test can wait for."""

    def __init__(self) -> None:
        super().__init__()
        self.records: list[logging.LogRecord] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.records.append(record)

    def of(self, event: str) -> list[dict[str, Any]]:
        return [vars(each)["kraft_fields"] for each in self.records if each.getMessage() == event]

    async def until(self, event: str, count: int = 1) -> list[dict[str, Any]]:
        return await until(lambda: self.of(event), lambda found: len(found) >= count)


@pytest.fixture
def log(caplog: pytest.LogCaptureFixture) -> Iterator[Log]:
    """No client may make the node or its event loop log an error."""
    caplog.set_level(logging.INFO, "kraft")
    logging.getLogger().addHandler(handler := Log())
    yield handler
    logging.getLogger().removeHandler(handler)
    errors = [each.getMessage() for each in handler.records if each.levelno >= logging.ERROR]
    assert set(errors) <= {"listener.failed"}
