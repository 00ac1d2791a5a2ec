"""Reading helpers shared by the roles of our client."""

from collections.abc import Iterable

from chaos.harness.clients.logins import login_of
from chaos.harness.clients.tasks import Task
from chaos.judge.history import Read, record_of
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.consuming.fetcher import Fetched, FetchOptions
from kraft.client.security.options import PLAINTEXT

COMMITTED = FetchOptions(committed_only=True)


def connect(task: Task) -> ClusterClient:
    """The cluster as this client knows it."""
    return ClusterClient(task.bootstrap, options_of(task))


def options_of(task: Task) -> ClusterOptions:
    """The client's id and login."""
    login = login_of(task)
    security = PLAINTEXT if login is None else login.security()
    return ClusterOptions(client_id=task.name, security=security)


def reads_of(fetched: Iterable[Fetched]) -> list[Read]:
    """Convert a poll's result to journal form."""
    return [
        Read(*part.partition, record.offset, record_of(record.value, record.key or b""))
        for part in fetched
        for record in part.records
    ]
