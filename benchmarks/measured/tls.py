"""The delay that a storm of TLS connections causes, beside Apache Kafka.

Both brokers run at once, from the same properties, with a certificate for an RSA key of 2,048 bits.

During a storm, waves of 500 clients connect at once. An established client sends one small request after
another, and the figure is its longest wait. Apache Kafka needs Java 17 and Maven.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import sys
import threading
import time
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import NamedTuple

import trustme
from confluent_kafka.admin import (
    AdminClient,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from cryptography.hazmat.primitives import serialization

from benchmarks import clients
from benchmarks.bench import CACHE, Bench
from benchmarks.clients import ClientFailedError
from benchmarks.figures import Figure, percentile
from interop import apache_kafka
from interop.targets import Unavailable
from kraft.launch.children import ManagedProcess, reserve_port
from kraft.launch.local_cluster import HOST

STORM_BOUND = 50.0
"""Milliseconds."""
USER = "storm"
_API_VERSIONS = bytes.fromhex("0000000a 0012 0000 00000007 0000")


class Broker(NamedTuple):
    """A running broker, with its ports by listener."""

    title: str
    ports: dict[str, int]

    def address(self, listener: str) -> str:
        """`host:port` of a listener."""
        return f"{HOST}:{self.ports[listener]}"


async def measure(bench: Bench) -> Sequence[Figure]:
    """Measure both brokers; without Java, only ours."""
    with bench.directory() as directory:
        authority = write_certificates(directory)
        async with contextlib.AsyncExitStack() as stack:
            brokers = [await stack.enter_async_context(_ours(directory))]
            try:
                brokers.append(await stack.enter_async_context(_apache(directory)))
            except Unavailable as error:
                bench.say(f"without Apache Kafka: {error}")
            return await _storms(bench, brokers, authority)


# -- the brokers ----------------------------------------------------------------------------------


def write_certificates(directory: Path) -> Path:
    """Write the key store, and return the authority's file."""
    authority = trustme.CA()
    issued = authority.issue_cert(HOST, key_type=trustme.KeyType.RSA)
    key = serialization.load_pem_private_key(issued.private_key_pem.bytes(), None).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    (directory / "broker.pem").write_bytes(key + issued.cert_chain_pems[0].bytes())
    (directory / "ca.pem").write_bytes(authority.cert_pem.bytes())
    return directory / "ca.pem"


def _settings(directory: Path) -> tuple[dict[str, int], dict[str, str]]:
    ports = {name: reserve_port(HOST) for name in ("PLAINTEXT", "SSL", "SASL_SSL")}
    scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
    return ports, {
        **apache_kafka.quorum_settings(",".join(f"{name}://{HOST}:{port}" for name, port in ports.items())),
        "listener.security.protocol.map": ",".join(
            ["CONTROLLER:PLAINTEXT", *(f"{each}:{each}" for each in ports)]
        ),
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(directory / "broker.pem"),
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": scram,
        "socket.listen.backlog.size": "512",
    }


@contextlib.asynccontextmanager
async def _ours(directory: Path) -> AsyncIterator[Broker]:
    home, (ports, settings) = directory / "ours", _settings(directory)
    own = {"log.dirs": str(home / "data"), "cluster.secret": "only for this benchmark"}
    properties = apache_kafka.write_properties(home, settings | own)
    command = [sys.executable, "-P", "-m", "kraft", "run", "--config", str(properties)]
    process = ManagedProcess("node", command, home / "node.log")
    await process.start()
    try:
        yield Broker("broker", ports)
    finally:
        await process.kill()


@contextlib.asynccontextmanager
async def _apache(directory: Path) -> AsyncIterator[Broker]:
    home, (ports, settings) = directory / "apache", _settings(directory)
    jars = await asyncio.to_thread(apache_kafka.download, CACHE)
    # The heap and the collector of Kafka's start script.
    async with apache_kafka.broker(
        jars, home, settings, ("-Xms1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20")
    ):
        yield Broker(f"Apache Kafka {apache_kafka.version(jars)}", ports)


# -- storms ---------------------------------------------------------------------------------------


async def _storms(bench: Bench, brokers: Sequence[Broker], authority: Path) -> list[Figure]:
    figures = []
    for broker in brokers:
        await asyncio.to_thread(_add_user, broker)
    for kind, listener, user in (("TLS", "SSL", ()), ("SCRAM", "SASL_SSL", (USER,))):
        for broker in brokers:
            bench.say(f"storm of {kind} connections, {broker.title}")
            for waves in (1, bench.rounds(4, 1)):  # the first wave warms up
                rate, waits = await _storm(
                    broker, authority, str(broker.ports[listener]), str(authority), str(waves), *user
                )
            figures.append(
                Figure(
                    f"storm of {kind} connections: an established client's longest wait, {broker.title}",
                    max(waits) * 1000,
                    "ms",
                    STORM_BOUND if broker is brokers[0] else None,
                    f"{rate:,.0f} connections/s, p99 {percentile(waits, 0.99) * 1000:.1f} ms",
                )
            )
    return figures


def _add_user(broker: Broker) -> None:
    admin = AdminClient(clients.quiet(broker.address("PLAINTEXT")))
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
    admin.alter_user_scram_credentials([UserScramCredentialUpsertion(USER, info, USER.encode())])[
        USER
    ].result()


async def _storm(broker: Broker, authority: Path, *arguments: str) -> tuple[float, list[float]]:
    """The connections a second, and the waits of an established client in seconds."""
    context = ssl.create_default_context(cafile=authority)
    with context.wrap_socket(
        socket.create_connection((HOST, broker.ports["SSL"])), server_hostname=HOST
    ) as client:
        is_over = threading.Event()
        probing = asyncio.create_task(asyncio.to_thread(_probe, client, is_over))
        try:
            command = (sys.executable, "-m", "benchmarks.storm", *arguments)
            process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
            output, _ = await process.communicate()
        finally:
            is_over.set()
            waits = await probing
    if process.returncode:
        raise ClientFailedError(f"connections to {broker.title} have failed")
    return float(output), waits


def _probe(client: ssl.SSLSocket, is_over: threading.Event) -> list[float]:
    waits = []
    with client.makefile("rb") as responses:
        while not is_over.wait(0.001):
            started = time.perf_counter()
            client.sendall(_API_VERSIONS)
            if not responses.read(int.from_bytes(responses.read(4))):
                raise ClientFailedError("the established connection was closed")
            waits.append(time.perf_counter() - started)
    return waits
