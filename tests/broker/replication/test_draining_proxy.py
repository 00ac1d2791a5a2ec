"""A follower keeps fetching over its link while new connections to the leader fail."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

from aiokafka import AIOKafkaProducer

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import HOST, plan_cluster
from kraft.server.binding import close_server
from tests.own_nodes import OwnNodes


async def pipe(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        while data := await reader.read(1 << 16):
            writer.write(data)
    finally:
        writer.close()


async def proxy_to(port: int, stack: AsyncExitStack) -> asyncio.Server:
    relays: list[asyncio.Task[None]] = []

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            from_node, to_node = await asyncio.open_connection(HOST, port)
            await asyncio.gather(pipe(reader, to_node), pipe(from_node, writer), return_exceptions=True)
        finally:
            writer.close()

    proxy = await asyncio.start_server(lambda *ends: relays.append(asyncio.create_task(relay(*ends))), HOST)
    stack.push_async_callback(lambda: asyncio.gather(*relays, return_exceptions=True))
    stack.push_async_callback(close_server, proxy)
    return proxy


async def test_large_records_are_replicated_while_a_proxy_drains(tmp_path: Path) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    controller, *brokers = plan.nodes
    async with AsyncExitStack() as stack:
        proxies = [await proxy_to(broker.node_port, stack) for broker in brokers]
        await OwnNodes(plan, stack, tmp_path).start([controller])
        for broker, proxy in zip(brokers, proxies, strict=True):
            settings = {"advertised.node.listener": f"{HOST}:{proxy.sockets[0].getsockname()[1]}"}
            await OwnNodes(plan, stack, tmp_path, settings).start([broker])
        async with ClusterClient(plan.bootstrap) as cluster:
            await Admin(cluster).create_topic("t", replication_factor=2)
        async with AIOKafkaProducer(bootstrap_servers=plan.bootstrap, acks="all") as producer:
            await producer.send_and_wait("t", b"the link is open")
            for proxy in proxies:
                await close_server(proxy)
            async with asyncio.timeout(10):  # less than replica.lag.time.max.ms
                for offset in (1, 2, 3):
                    assert (await producer.send_and_wait("t", bytes(500_000))).offset == offset
