"""A broker of a small cluster keeps links to exactly the registered brokers."""

import asyncio
from collections.abc import Callable
from uuid import UUID

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.cluster.broker_links import BrokerLinks
from kraft.server.transport.client.client import Peer
from kraft.server.transport.handshake import Identity, PeerSession
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.link import Link
from metadata.image import EMPTY_IMAGE, MetadataImage
from metadata.records import Endpoint, PeerEndpoint, RegisterBrokerRecord, UnregisterBrokerRecord
from metadata.replay import replay


def registered(image: MetadataImage, broker_id: int, port: int) -> MetadataImage:
    epoch = image.offset + 1
    endpoints = (Endpoint("PLAINTEXT", "127.0.0.1", 9092),)
    node = PeerEndpoint("127.0.0.1", port)
    record = RegisterBrokerRecord(broker_id, UUID(int=epoch + 1), epoch, endpoints, node, fenced=False)
    return replay(image, [record], epoch)


def unregistered(image: MetadataImage, broker_id: int) -> MetadataImage:
    record = UnregisterBrokerRecord(broker_id, image.brokers[broker_id].epoch)
    return replay(image, [record], image.offset + 1)


async def test_nobody_dials_a_broker_that_was_unregistered() -> None:
    dialled = asyncio.Semaphore(0)

    async def hang_up(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        dialled.release()
        writer.close()

    server = await asyncio.start_server(hang_up, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]

    def make_peer(
        broker_id: int, address: tuple[str, int], up: Callable[[], None], down: Callable[[], None]
    ) -> Peer:
        return Peer(1, "cluster", b"secret", broker_id, address, on_up=up, on_down=down)

    broker_links = BrokerLinks(1, make_peer, 0.5, asyncio.get_running_loop().time)
    image = registered(registered(EMPTY_IMAGE, 1, port), 2, port)
    broker_links.metadata_received(image)
    assert broker_links.peer(1) is None
    before = broker_links.peer(2)
    assert before is not None
    async with asyncio.timeout(10):
        await dialled.acquire()
    image = unregistered(image, 2)
    broker_links.metadata_received(image)
    assert broker_links.peer(2) is None
    assert broker_links.lost_at(2) is None
    assert before._task is not None
    async with asyncio.timeout(10):
        await asyncio.wait((before._task,))
    broker_links.metadata_received(registered(image, 2, port))
    assert broker_links.peer(2) not in (None, before)
    await broker_links.close()
    server.close()
    await server.wait_closed()


async def test_only_the_registered_process_of_a_broker_is_answered() -> None:
    """A restored cluster looks for its brokers at the original cluster's addresses."""
    broker_links = BrokerLinks(
        1, lambda *_: Peer(1, "cluster", b"secret", 2, ("127.0.0.1", 1)), 0.5, lambda: 0.0
    )
    image = registered(EMPTY_IMAGE, 2, 1)
    broker_links.metadata_received(image)
    await broker_links.close()
    handler = broker_links.registered_only(lambda link, value: CallResult(value))

    def ask(node_id: int, incarnation: str) -> object:
        identity = Identity(node_id, "cluster", "broker", incarnation)
        return handler(Link(PeerSession(b"", b"", identity), lambda: None), 5)

    assert ask(2, image.brokers[2].incarnation.hex) == ask(2, "") == ask(3, "new") == CallResult(5)
    with pytest.raises(KafkaError) as refused:
        ask(2, "copy")
    assert refused.value.code is ErrorCode.STALE_BROKER_EPOCH
