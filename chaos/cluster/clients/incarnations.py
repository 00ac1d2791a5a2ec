"""Topics that are deleted and recreated under the same name. Each incarnation has its own alias.

Clients and the history use the alias; requests use the topic id. A topic name on the wire would prove
nothing. A broker with stale metadata answers for an earlier incarnation, and a late request reaches a later
incarnation. Kafka behaves the same way.
"""

import asyncio
from collections.abc import Iterable
from functools import partial
from typing import Any, NamedTuple

from kafkawire.apis import ApiKey
from kraft.client.cluster import ClusterClient, ClusterOptions, Leader
from kraft.client.connections import Connection, Dial, DisconnectedError

BY_ID = {ApiKey.PRODUCE: 13, ApiKey.FETCH: 13}
"""The versions that refer to topics by their ids (KIP-516)."""
NAMED = {ApiKey.LIST_OFFSETS: "name", ApiKey.OFFSET_FOR_LEADER_EPOCH: "topic"}
"""APIs that identify topics only by name, and the field that holds the name."""


class Incarnation(NamedTuple):
    """One topic id. `alias` is its name in the history; `topic` is the name shared by all incarnations."""

    alias: str
    topic: str
    topic_id: bytes
    partitions: int


class IncarnationCluster(ClusterClient):
    """A client's view of the cluster, limited to one incarnation under its alias."""

    def __init__(
        self, bootstrap: str, options: ClusterOptions | None, dial: Dial, incarnation: Incarnation
    ) -> None:
        super().__init__(bootstrap, options, dial)
        self._incarnation = incarnation

    async def refresh(self, topics: Iterable[str] = ()) -> None:
        """See `ClusterClient`."""
        del topics  # there is only one topic
        await super().refresh([self._incarnation.topic])

    def known_leader(self, topic: str, partition: int) -> Leader | None:
        """See `ClusterClient`. None while the latest metadata maps the name to another topic id."""
        incarnation = self._incarnation
        assert topic == incarnation.alias
        known = self.topics.get(incarnation.topic)
        if known is None or known.topic_id != incarnation.topic_id:
            return None
        return super().known_leader(incarnation.topic, partition)

    def connected(self, node_id: int, purpose: str = "") -> Connection | None:
        """See `ClusterClient`."""
        connection = super().connected(node_id, purpose)
        return None if connection is None else _AliasConnection(connection, self._incarnation)

    async def connection(self, node_id: int, purpose: str = "") -> Connection:
        """See `ClusterClient`."""
        return _AliasConnection(await super().connection(node_id, purpose), self._incarnation)


class _AliasConnection(Connection):
    """A broker connection that translates the alias to the topic's real id or name."""

    def __init__(self, connection: Connection, incarnation: Incarnation) -> None:
        super().__init__("")
        self._connection = connection
        self._incarnation = incarnation

    @property
    def is_open(self) -> bool:
        """See `Connection`."""
        return self._connection.is_open

    def close(self) -> None:
        """See `Connection`."""
        self._connection.close()

    def send(self, key: ApiKey, request: Any, newest: int | None = None) -> asyncio.Future[Any]:
        """See `Connection`."""
        if not self.is_open:
            raise DisconnectedError("the connection is closed")
        if key in BY_ID:
            # The real client, including its `send`, identifies topics by name.
            sent = self._connection._send(key, BY_ID[key], self._with_id(request))
        elif key in NAMED:
            self._rename(key, request, self._incarnation.topic)
            sent = self._connection.send(key, request, newest)
        else:
            return self._connection.send(key, request, newest)
        translated: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        sent.add_done_callback(partial(self._translate, key, translated))
        return translated

    def _with_id(self, request: Any) -> Any:
        """A Produce or a Fetch that names the topic by its id."""
        topic_id = self._incarnation.topic_id
        return request._replace(
            partitions=[partition._replace(topic=topic_id) for partition in request.partitions]
        )

    @staticmethod
    def _rename(key: ApiKey, message: Any, name: str) -> None:
        for topic in message.topics:
            setattr(topic, NAMED[key], name)

    def _translate(self, key: ApiKey, translated: asyncio.Future[Any], sent: asyncio.Future[Any]) -> None:
        failure = sent.exception()
        if translated.done():
            return
        if failure is not None:
            translated.set_exception(failure)
            translated.exception()  # suppress asyncio's warning if the caller has stopped waiting
            return
        response = sent.result()
        alias = self._incarnation.alias
        if key in BY_ID:
            response = response._replace(
                results=[result._replace(topic=alias) for result in response.results]
            )
        else:
            self._rename(key, response, alias)
        translated.set_result(response)
