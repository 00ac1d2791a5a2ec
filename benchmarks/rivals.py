"""Runs a cluster of kraft-node or of Apache Kafka from the same properties, at equal durability."""

import asyncio
import contextlib
import os
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import cast

import trustme
from cryptography.hazmat.primitives import serialization

from benchmarks import clients
from benchmarks.loads import Client
from benchmarks.machine import CpuMeter
from interop import apache_kafka
from interop.jvm import java, tail
from kraft.launch.children import StartError, reserve_port
from kraft.launch.development import NO_WAITS_FOR_SYNCS
from kraft.launch.local_cluster import HOST
from kraft.system.parent_exit import die_with_parent

JVM_OPTIONS = (
    "-Xmx1G",
    "-Xms1G",
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-XX:MaxInlineLevel=15",
    "-Djava.awt.headless=true",
)
"""The defaults of Kafka's `kafka-server-start.sh` and `kafka-run-class.sh`."""
START_TIMEOUT = 180.0
_READY = {"kraft-node": b"node.ready", "kafka": b"Kafka Server started"}
QUIET = 0.1
LONGEST_SETTLING = 0.5
"""`settle` waits for at most these seconds until the nodes use less than QUIET cores."""


@dataclass(frozen=True, slots=True)
class Rival:
    """A running cluster. `started_in` is the seconds from its processes' start to the first record."""

    title: str
    processes: Mapping[int, subprocess.Popen[bytes]]
    bootstrap: str
    tls: Client
    started_in: float
    logs: Mapping[int, Path]

    @property
    def pids(self) -> dict[str, int]:
        """The process ids, by the names of the nodes."""
        return {f"{self.title}-{node_id}": process.pid for node_id, process in self.processes.items()}

    @property
    def is_kafka(self) -> bool:
        """Whether this is Apache Kafka."""
        return self.title == "kafka"

    def client(self, *, is_encrypted: bool) -> Client:
        """The settings with which a client reaches one of the listeners."""
        return self.tls if is_encrypted else clients.quiet(self.bootstrap)

    def settle(self) -> None:
        """Wait for the end of work that follows a turn, such as a JVM's compilations."""
        step = 0.1
        for _ in range(round(LONGEST_SETTLING / step)):
            meter = CpuMeter(self.pids)
            time.sleep(step)
            if sum(cpu.total for cpu in meter.read().values()) < QUIET * step:
                return


@contextlib.asynccontextmanager
async def running(
    directory: Path,
    nodes: int,
    authority: Path | None,
    jars: Path | None,
    python: str | None = None,
    properties: Mapping[str, str] | None = None,
    *,
    syncs: bool = False,
    variables: Mapping[str, str] | None = None,
) -> AsyncIterator[Rival]:
    """Run nodes with both roles: Apache Kafka from `jars`, else the kraft-node of `python`.

    `authority` is the file that `write_certificates` has returned. None leaves out the TLS listener. `syncs`
    says whether a single node syncs its records before it acknowledges them. Raises StartError.
    """
    listeners = ("PLAINTEXT", "CONTROLLER", "SSL") if authority else ("PLAINTEXT", "CONTROLLER")
    ports = {1 + index: {name: reserve_port() for name in listeners} for index in range(nodes)}
    title = "kraft-node" if jars is None else "kafka"
    homes = {node_id: directory / f"{title}-{node_id}" for node_id in ports}
    cluster_id = apache_kafka.new_cluster_id()
    commands = {}
    for node_id, home in homes.items():
        settings = _settings(node_id, ports, home) | dict(properties or {})
        if nodes == 1 and (python is None or _syncs_by_default(python)):
            settings |= _durability(is_kafka=jars is not None, syncs=syncs)
        if authority:
            settings |= {
                "ssl.keystore.type": "PEM",
                "ssl.keystore.location": str(authority.with_name("broker.pem")),
            }
        if jars is None:
            file = apache_kafka.write_properties(
                home, settings | {"cluster.secret": "only for this benchmark"}
            )
            commands[node_id] = [python or sys.executable, "-P", "-m", "kraft", "run", "--config", str(file)]
        else:
            file = apache_kafka.write_properties(home, settings)
            await apache_kafka.format_storage(jars, file, cluster_id)
            commands[node_id] = java(jars, "kafka.Kafka", str(file), options=JVM_OPTIONS)
    plain, secured = (
        ",".join(f"{HOST}:{own[name]}" for own in ports.values() if name in own)
        for name in ("PLAINTEXT", "SSL")
    )
    tls = {**clients.quiet(secured), "security.protocol": "SSL", "ssl.ca.location": str(authority)}
    with contextlib.ExitStack() as stack:
        began = time.perf_counter()
        processes = {}
        for node_id, home in homes.items():
            processes[node_id] = stack.enter_context(_spawn(commands[node_id], home / "node.log", variables))
            stack.callback(processes[node_id].kill)
        logs = {node_id: home / "node.log" for node_id, home in homes.items()}
        for node_id, log in logs.items():
            await _wait_for(_READY[title], log, processes[node_id])
        await asyncio.to_thread(clients.first_record, plain, nodes)
        yield Rival(title, processes, plain, tls, time.perf_counter() - began, logs)


@contextlib.asynccontextmanager
async def started_again(stopped: Rival) -> AsyncIterator[Rival]:
    """Start all nodes on their data. `started_in` ends when all accept clients. Raises StartError."""
    with contextlib.ExitStack() as stack:
        began = time.perf_counter()
        processes = {}
        for node_id, log in stopped.logs.items():
            command = cast("Sequence[str]", stopped.processes[node_id].args)
            processes[node_id] = stack.enter_context(_spawn(command, log))
            stack.callback(processes[node_id].kill)
        for node_id, log in stopped.logs.items():
            await _wait_for(_READY[stopped.title], log, processes[node_id])
        yield replace(stopped, processes=processes, started_in=time.perf_counter() - began)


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


def _settings(node_id: int, ports: Mapping[int, Mapping[str, int]], home: Path) -> dict[str, str]:
    return {
        "process.roles": "broker,controller",
        "node.id": str(node_id),
        "controller.quorum.voters": ",".join(
            f"{each}@{HOST}:{own['CONTROLLER']}" for each, own in ports.items()
        ),
        "controller.listener.names": "CONTROLLER",
        "listeners": ",".join(f"{name}://{HOST}:{port}" for name, port in ports[node_id].items()),
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL",
        "log.dirs": str(home / "data"),
        "offsets.topic.replication.factor": str(len(ports)),
        "transaction.state.log.replication.factor": str(len(ports)),
        "transaction.state.log.min.isr": str(min(2, len(ports))),
        "share.coordinator.state.topic.replication.factor": str(len(ports)),
        "share.coordinator.state.topic.min.isr": str(min(2, len(ports))),
    }


def _syncs_by_default(python: str) -> bool:
    """Whether another install knows the setting. Releases before 0.22.0 never wait for a sync."""
    program = "from kraft.launch.development import NO_WAITS_FOR_SYNCS"
    return subprocess.run([python, "-P", "-c", program], capture_output=True, check=False).returncode == 0


def _durability(*, is_kafka: bool, syncs: bool) -> dict[str, str]:
    """A single node of kraft-node syncs by default, and one of Apache Kafka does not."""
    if is_kafka:
        return {"log.flush.interval.messages": "1"} if syncs else {}
    return {} if syncs else dict(NO_WAITS_FOR_SYNCS)


def _spawn(
    command: Sequence[str], log: Path, variables: Mapping[str, str] | None = None
) -> subprocess.Popen[bytes]:
    inherited = {
        name: value for name, value in os.environ.items() if not name.startswith(("KRAFT_", "KAFKA_"))
    }
    parent = os.getpid()
    with log.open("wb") as output:
        return subprocess.Popen(
            command,
            cwd=log.parent,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            env=inherited | dict(variables or {}),
            preexec_fn=lambda: die_with_parent(parent),  # noqa: PLW1509 - one system call, without locks
        )


async def _wait_for(text: bytes, log: Path, process: subprocess.Popen[bytes]) -> None:
    deadline = time.monotonic() + START_TIMEOUT
    while text not in (output := await asyncio.to_thread(log.read_bytes)):
        if process.poll() is not None or time.monotonic() > deadline:
            raise StartError(f"{log.parent.name} did not start: {tail(output)}")
        await asyncio.sleep(0.02)
