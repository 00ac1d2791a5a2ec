"""A broker names each client that is too old or asks for streams groups, within a limit."""

import logging

from kafkawire.apis import ApiKey
from kafkawire.headers import RequestHeader
from kraft.server.broker.network.unsupported_clients import MAX_CLIENTS, REMEMBERED_FOR, UnsupportedClients


def header(client_id, version=1, key=ApiKey.OFFSET_COMMIT):
    return RequestHeader(key, version, 0, client_id, 0)


def test_only_old_versions_and_streams_groups_count():
    clients = UnsupportedClients(float)
    for each in (
        header("new", 99),
        header("odd", -1),
        header("unknown", 0, 999),
        header("old"),
        header("s", 0, 88),
    ):
        clients.note("10.0.0.1", each)
    assert [(each.client_id, each.request) for each in clients.recent()] == [
        ("old", "OffsetCommit 1"),
        ("s", "StreamsGroupHeartbeat"),
    ]


def test_warnings_have_a_budget_that_returns(caplog):
    now = [0.0]
    clients = UnsupportedClients(lambda: now[0])
    with caplog.at_level(logging.WARNING, "kraft"):
        for number in [0, 0, *range(2 * MAX_CLIENTS)]:
            clients.note("10.0.0.1", header(f"client-{number}"))
        assert len(caplog.records) == len(clients.recent()) == MAX_CLIENTS
        now[0] += REMEMBERED_FOR
        clients.note("10.0.0.1", header("late"))
    assert len(caplog.records) == MAX_CLIENTS + 1
    assert [each.client_id for each in clients.recent()] == ["late"]
