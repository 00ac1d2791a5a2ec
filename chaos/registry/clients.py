"""The registry's clients, which send REST requests over the Kafka port."""

from http import HTTPStatus
from typing import Any

import msgspec

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.clients import ClientContext, SimulatedClient
from chaos.registry.ledger import Entry, Ledger, Stage
from kafkawire.apis import ApiKey
from kafkawire.errors import KafkaError
from kafkawire.private.registry import ASK_REGISTRY, RegistryRequest
from kafkawire.protocol.cluster.private_call import PrivateCallRequest
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES

TIMEOUT = 3.0
RECENT = 4
"""The newest schemas, which most reads are about."""


class RegistryClient(SimulatedClient):
    """Reports each response to the ledger."""

    def __init__(self, context: ClientContext, number: int, ledger: Ledger) -> None:
        super().__init__(context, number)
        self.ledger = ledger

    def broker(self) -> int:
        """The broker for the next request."""
        return self.rng.choice(self.context.bootstrap)

    async def ask(self, cluster: ClusterClient, request: RegistryRequest) -> Any:
        """The body of the response, or None if the outcome is unknown."""
        call = PrivateCallRequest(ASK_REGISTRY.name, msgspec.json.encode(request))
        try:
            if (broker := self.broker()) not in cluster.brokers:
                await cluster.refresh()
            answered = await cluster.call(broker, ApiKey.PRIVATE_CALL, call, TIMEOUT)
        except (KafkaError, *CONNECTION_FAILURES):
            return None
        response = ASK_REGISTRY.decode_reply(answered.reply)
        if response.status == HTTPStatus.INTERNAL_SERVER_ERROR:
            return None
        if response.status != HTTPStatus.OK and (request.method, response.status) != (
            "GET",
            HTTPStatus.NOT_FOUND,
        ):
            raise ViolationError(f"{request.method} {request.target}: {response.body.decode()}")
        return msgspec.json.decode(response.body)

    async def read(self, cluster: ClusterClient, entry: Entry, *, by_id: bool) -> bool:
        """Returns whether the registry has answered."""
        before = entry.known
        by_id = by_id and entry.id is not None
        path = f"/schemas/ids/{entry.id}" if by_id else f"/subjects/{entry.subject}/versions/-1?deleted=true"
        if (body := await self.ask(cluster, RegistryRequest("GET", path))) is None:
            return False
        if "error_code" in body:
            self.ledger.saw_stage(entry, before, Stage.ABSENT, Stage.PURGED)
            return True
        self.ledger.saw_id(entry, body["id"], body["schema"])
        if not by_id:  # an id that is found needs no roll call, so a delete may show late
            self.ledger.saw_stage(entry, before, Stage.DELETED if "deleted" in body else Stage.REGISTERED)
        return True


class SchemaWriter(RegistryClient):
    """Takes each new schema to some stage, and reads each step back. Gives up at an unknown outcome."""

    async def work(self, cluster: ClusterClient) -> None:
        while not self.stopping.is_set():
            entry = self.ledger.add()
            path = f"/subjects/{entry.subject}"
            steps = (
                RegistryRequest("POST", f"{path}/versions", msgspec.json.encode({"schema": entry.text})),
                RegistryRequest("DELETE", path + self.rng.choice(("", "/versions/latest"))),
                RegistryRequest("DELETE", f"{path}{self.rng.choice(('', '/versions/1'))}?permanent=true"),
            )
            for number, request in enumerate(steps[: self.rng.choice((1, 2, 3, 3))], 1):
                entry.asked = Stage(number)
                if (body := await self.ask(cluster, request)) is None:
                    break
                if entry.asked is Stage.REGISTERED:
                    self.ledger.saw_id(entry, body["id"], body["schema"])
                self.ledger.saw_stage(entry, entry.known, entry.asked)
                await self.read(cluster, entry, by_id=self.rng.random() < 0.5)
            await self.pause(0.2)


class SchemaReader(RegistryClient):
    """Keeps to one broker, even if that broker is disconnected or behind."""

    def broker(self) -> int:
        """See `RegistryClient`."""
        return self.context.bootstrap[self.machine % len(self.context.bootstrap)]

    async def work(self, cluster: ClusterClient) -> None:
        while not self.stopping.is_set():
            await self.pause(0.15)
            if entries := self.ledger.entries[self.rng.choice((0, -RECENT, -RECENT)) :]:
                await self.read(cluster, self.rng.choice(entries), by_id=self.rng.random() < 0.3)


class LastSchemaReader(RegistryClient):
    """Reads every schema from the healed cluster."""

    async def work(self, cluster: ClusterClient) -> None:
        for entry in self.ledger.entries:
            while not await self.read(cluster, entry, by_id=False):
                await self.pause(0.1)
