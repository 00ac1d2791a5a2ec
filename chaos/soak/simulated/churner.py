"""The client of a simulated soak: the churn of `chaos.soak`, with logins, tokens and quotas."""

import asyncio
from base64 import b64encode
from collections.abc import Callable
from dataclasses import replace
from itertools import count
from random import Random
from typing import Final

from chaos.cluster.machines.nodes import KAFKA_PORT, LOGIN_PORT, host
from chaos.cluster.machines.streams import Streams, StreamTransport
from chaos.simulation.virtual_time import SimulatedClock
from chaos.soak.churn import PATIENCE, Churn, ChurnError, Kind
from chaos.soak.churn_kafka import EVENTS, KafkaChurn
from kafkawire.apis import ApiKey
from kafkawire.protocol.configs.alter_client_quotas import AlterClientQuotasRequest
from kafkawire.protocol.security.create_delegation_token import CreateDelegationTokenRequest
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.connections import Connection
from kraft.client.consumer import EARLIEST
from kraft.client.consuming.membership import GroupOptions
from kraft.client.group_consumer import GroupConsumer
from kraft.client.producer import IdempotentProducer
from kraft.client.security.options import PLAINTEXT, Security
from kraft.client.security.passwords import ScramLogin
from kraft.client.sharing.member import ShareMember, ShareOptions
from kraft.client.transactions import TransactionalProducer, TransactionOptions
from kraft.server.config.sasl_model import SCRAM_SHA_256

MACHINE: Final = 1001
REPLICAS: Final = 3
THINGS_A_SECOND: Final = 1.5
"""The rate of each kind but the producers. Even a short soak must show a leak of one entry for each thing."""
PRODUCERS_A_SECOND: Final = 12.0
TRANSACTION_TIMEOUT: Final = 5.0
FIRST_FETCH: Final = 1.0
"""Seconds within which a worker gets its partition and fetches."""


class Churner:
    """All methods run on the client's event loop. Each connection has a client id of its own."""

    def __init__(self, streams: Streams, rng: Random) -> None:
        self._streams = streams
        self._client_numbers = count()
        self._cluster = self._connect()
        clock = SimulatedClock(streams.simulator)
        self._clock = clock
        self._kafka = KafkaChurn(
            self._cluster, self._connect, REPLICAS, clock_ms=clock.wall_ms, use_login=self._use_login
        )
        kinds = [
            *(_at_simulated_rate(kind) for kind in self._kafka.kinds()),
            Kind("abandoned transactions", THINGS_A_SECOND, self._abandon_transaction),
            Kind("topics with readers", THINGS_A_SECOND, self._topic_with_readers),
        ]
        self.churn = Churn(kinds, rng)

    async def prepare(self) -> None:
        """Create the lasting topics. Give each client id a quota, so that the brokers measure each client."""
        await self._kafka.prepare()
        entry = AlterClientQuotasRequest.EntryData
        quota = entry([entry.EntityData("client-id", None)], [entry.OpData("producer_byte_rate", 1e9)])
        response = await self._cluster.call_any(ApiKey.ALTER_CLIENT_QUOTAS, AlterClientQuotasRequest([quota]))
        if response.entries[0].error_code:
            raise ChurnError(f"the quota was refused: {response.entries[0].error_message}")

    def _connect(self, security: Security = PLAINTEXT) -> ClusterClient:
        port = KAFKA_PORT if security.sasl is None else LOGIN_PORT
        addresses = ",".join(f"{host(broker)}:{port}" for broker in range(1, REPLICAS + 1))
        options = ClusterOptions(client_id=f"client-{next(self._client_numbers)}", security=security)
        return ClusterClient(addresses, options, self._dial)

    async def _dial(self, make: Callable[[], Connection], name: str, port: int) -> None:
        end = await self._streams.connect(MACHINE, (name, port))
        StreamTransport(end, make(), (name, port))

    async def _use_login(self, user: str, password: str) -> None:
        """Log in, get a delegation token, and log in with the token. The token is left to expire."""
        async with self._connect(Security(sasl=ScramLogin(SCRAM_SHA_256, user, password))) as client:
            token = await client.call_any(ApiKey.CREATE_DELEGATION_TOKEN, CreateDelegationTokenRequest())
        if token.error_code:
            raise ChurnError(f"{user} got the error {token.error_code} instead of a token")
        login = ScramLogin(
            SCRAM_SHA_256, token.token_id, b64encode(token.hmac).decode(), {"tokenauth": "true"}
        )
        async with self._connect(Security(sasl=login)) as client:
            await client.metadata([])

    async def _abandon_transaction(self, number: int) -> None:
        """Lose the connections within a transaction, which the coordinator then aborts."""
        client = self._connect()
        producer = TransactionalProducer(
            client,
            f"abandoned-{number}",
            transactions=TransactionOptions(timeout=TRANSACTION_TIMEOUT),
            clock_ms=self._clock.wall_ms,
        )
        async with client, producer:
            await producer.init()
            producer.begin()
            await (await producer.send(EVENTS, b"abandoned", partition=0))

    async def _topic_with_readers(self, number: int) -> None:
        """Delete a topic of which a group has an offset, and a lasting queue has a state."""
        name = f"read-topic-{number}"
        async with self._connect() as client:
            admin = Admin(client, PATIENCE)
            await admin.create_topic(name, partitions=1, replication_factor=REPLICAS)
            worker = ShareMember(client, ShareOptions("lasting-queue"), _ignore, _ignore, _ignore)
            consumer = GroupConsumer(
                client, [name], GroupOptions(name, reset=EARLIEST, protocols=("consumer",))
            )
            try:
                worker.subscribe([name])
                await worker.start()
                worker.limit = 1
                async with IdempotentProducer(client, clock_ms=self._clock.wall_ms) as producer:
                    await producer.send(name, b"read", partition=0)
                while not await consumer.poll():
                    pass
                await consumer.commit()
                await asyncio.sleep(FIRST_FETCH)
            finally:
                await consumer.close()
                await worker.close(PATIENCE)
                await admin.delete_topic(name)


def _ignore(*_: object) -> None:
    return


def _at_simulated_rate(kind: Kind) -> Kind:
    return replace(kind, rate=PRODUCERS_A_SECOND if kind.name == "producers" else THINGS_A_SECOND)
