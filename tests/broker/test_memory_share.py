"""The default budgets of a broker in a container with a limit of memory."""

from collections.abc import Iterator

import pytest

from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.monitoring.load_monitor import memory_budgets
from kraft.server.broker.network.connection_limits import connection_limits
from kraft.server.broker.network.request_memory import LIMIT, RequestMemory
from logstore.disk.memory_share import share_limit
from metadata.image import EMPTY_IMAGE

MIB = 1 << 20
CLEANER = "log.cleaner.dedupe.buffer.size"


@pytest.fixture(autouse=True)
def unlimited_afterwards() -> Iterator[None]:
    yield
    share_limit(None, 1)


def request_budget(configuration: BrokerConfiguration) -> int:
    return RequestMemory(connection_limits(configuration).max_request_memory).budget.limit


@pytest.mark.parametrize(("limit", "processes"), [(128, 1), (256, 1), (1024, 1), (1024, 4), (4096, 1)])
def test_the_defaults_fit_with_room_to_spare(limit: int, processes: int) -> None:
    share_limit(limit * MIB, processes)
    configuration = BrokerConfiguration(1, {})
    assert processes * memory_budgets(configuration, EMPTY_IMAGE) <= 0.75 * limit * MIB
    assert processes * request_budget(configuration) <= 0.25 * limit * MIB


@pytest.mark.parametrize("limit", [None, 2048 * MIB])
def test_enough_memory_keeps_the_defaults(limit: int | None) -> None:
    share_limit(limit, 1)
    assert request_budget(BrokerConfiguration(1, {})) == LIMIT


def test_settings_win_even_if_they_do_not_fit() -> None:
    share_limit(128 * MIB, 1)
    configuration = BrokerConfiguration(1, {"queued.max.request.bytes": str(LIMIT), CLEANER: str(128 * MIB)})
    assert request_budget(configuration) == LIMIT
    assert configuration.current_budget(EMPTY_IMAGE, CLEANER) == 128 * MIB
    assert memory_budgets(configuration, EMPTY_IMAGE) > LIMIT + 128 * MIB
