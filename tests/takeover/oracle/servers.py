"""Runs Apache Kafka, or nodes, on the directories of a case."""

import asyncio
import contextlib
import os
import signal
import sys
import tempfile
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from pathlib import Path

from interop.apache_kafka import format_storage, new_cluster_id, write_properties
from interop.jvm import SHORT_LIVED, java, serving
from kraft.launch.children import ManagedProcess, concurrently
from tests.sdk.servers.apache import jars_of, zookeeper
from tests.takeover.oracle.settings import Case, Ports, broker_settings, quorum_settings, zookeeper_settings
from tests.waiting import PATIENCE, until

OUR_FOLDER = "__cluster_metadata-1"
_PROGRAM = (sys.executable, "-m", "kraft")
_QUIET = (
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
    "-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaServer=info",
    "-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info",
)
_STOP_SECONDS = 40.0


@contextlib.asynccontextmanager
async def zookeeper_of(case: Case, directory: Path) -> AsyncIterator[str | None]:
    """Run the case's ZooKeeper, if it has one, and give the address."""
    if case.has_zookeeper:
        async with zookeeper(await jars_of(case.release), directory) as address:
            yield address
    else:
        yield None


class Kafka:
    """The brokers of Apache Kafka. The exit of the context kills those that still run."""

    def __init__(self, case: Case, directory: Path, ports: Ports, zookeeper_address: str | None) -> None:
        self._case = case
        self._directory = directory
        self._ports = ports
        self._zookeeper = zookeeper_address
        self._running: dict[int, tuple[int, contextlib.AsyncExitStack]] = {}

    async def __aenter__(self) -> Kafka:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop(signal.SIGKILL)

    @property
    def running(self) -> list[int]:
        return sorted(self._running)

    async def format(self) -> None:
        if not self._case.has_zookeeper:
            jars = await jars_of(self._case.release)
            cluster_id = new_cluster_id()
            for node in self._case.node_ids:
                await format_storage(jars, self._properties(node, {}), cluster_id)

    async def start(self, settings: Mapping[str, str] | None = None, options: Sequence[str] = ()) -> None:
        """Start all brokers, with further `settings`, and with `options` instead of the shared classes."""
        jars = await jars_of(self._case.release)
        options = [
            "-Xmx256m",
            *SHORT_LIVED,
            *_QUIET,
            *(options or [f"-XX:SharedArchiveFile={_classes(jars)}"]),
        ]
        ready = b"] started" if self._case.has_zookeeper else b"Kafka Server started"

        async def start_broker(node: int) -> None:
            properties = self._properties(node, settings or {})
            stack = contextlib.AsyncExitStack()
            command = java(jars, "kafka.Kafka", str(properties), options=options)
            pid = await stack.enter_async_context(serving(command, properties.with_name("kafka.log"), ready))
            self._running[node] = pid, stack

        await concurrently([start_broker(node) for node in self._case.node_ids])

    async def stop(self, how: signal.Signals, nodes: Iterable[int] | None = None) -> None:
        """Signal the brokers at once. A broker that has lost its quorum may hang, and is then killed."""
        chosen = [self._running.pop(node) for node in (self.running if nodes is None else nodes)]
        for pid, _ in chosen:
            _signal(pid, how)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_STOP_SECONDS):
                await until(lambda: not any(_signal(pid, 0) for pid, _ in chosen))
        await asyncio.gather(*(stack.aclose() for _, stack in chosen))

    def _properties(self, node: int, further: Mapping[str, str]) -> Path:
        settings = broker_settings(self._case, self._directory, self._ports, node)
        if self._zookeeper is None:
            settings |= quorum_settings(self._case, self._ports, node, settings)
            settings["controller.quorum.fetch.timeout.ms"] = "6000"  # for a busy machine
        else:
            settings |= zookeeper_settings(self._case, self._zookeeper, node)
        return write_properties(self._directory / str(node), {**settings, **further})


def _signal(pid: int, number: int) -> bool:
    """Send a signal. False if the process has ended."""
    try:
        os.kill(pid, number)
    except ProcessLookupError:
        return False
    return True


def _classes(jars: Path) -> Path:
    return jars / "classes.jsa"


async def share_classes(release: int) -> None:
    """Let a broker store its parsed classes, which halves the CPU time of later starts."""
    archive = _classes(await jars_of(release))
    if archive.exists():
        return
    case = Case(0, release, release < 4, 1, is_killed=False, has_running_clients=False)
    with tempfile.TemporaryDirectory(prefix="takeover-") as name:
        directory = Path(name)
        async with (
            zookeeper_of(case, directory) as address,
            Kafka(case, directory, Ports.reserve(case), address) as kafka,
        ):
            await kafka.format()
            await kafka.start(options=[f"-XX:ArchiveClassesAtExit={archive}"])
            await kafka.stop(signal.SIGTERM)


class Nodes:
    """The nodes, with Kafka's settings. The exit of the context kills them."""

    def __init__(self, case: Case, directory: Path, ports: Ports, zookeeper_address: str | None) -> None:
        self._case = case
        self._directory = directory
        self._ports = ports
        self._zookeeper = zookeeper_address
        self._processes: list[ManagedProcess] = []

    async def __aenter__(self) -> Nodes:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.kill()

    async def start(self, *arguments: str) -> None:
        """Start all nodes. Raises StartError."""
        self._processes = [
            ManagedProcess(
                f"node {node}",
                [*_PROGRAM, "run", "--config", str(self._properties(node)), *arguments],
                self._directory / str(node) / "node.log",
            )
            for node in self._case.node_ids
        ]
        await concurrently([each.start(PATIENCE) for each in self._processes])

    async def kill(self) -> None:
        await asyncio.gather(*(each.kill() for each in self._processes if each.running))

    async def command(self, node: int, *words: str, omits: str = "", status: int = 0) -> str:
        """The output of `kraft-node takeover WORDS`. The node's file `omits` a key. Demands `status`."""
        process = await asyncio.create_subprocess_exec(
            *(*_PROGRAM, "takeover", *words, "--config", str(self._properties(node, omits))),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        output = (await process.communicate())[0].decode()
        assert process.returncode == status, f"`takeover {' '.join(words)}` of node {node}: {output}"
        return output

    def have_logged(self, text: str) -> bool:
        return any(text in line for line in self._log_lines())

    def _log_lines(self) -> list[str]:
        logs = (self._directory / str(node) / "node.log" for node in self._case.node_ids)
        return [line for log in logs for line in log.read_text().splitlines()]

    def complaints(self) -> list[str]:
        """The log lines which say that a node has failed, or has found damage."""
        signs = (" ERROR ", " CRITICAL ", "Traceback", "damage", "corrupt")
        return [line for line in self._log_lines() if any(sign in line for sign in signs)]

    def _properties(self, node: int, omits: str = "") -> Path:
        settings = broker_settings(self._case, self._directory, self._ports, node)
        settings.pop(omits, None)
        settings |= quorum_settings(self._case, self._ports, node, settings)
        if self._zookeeper is not None:
            settings |= zookeeper_settings(self._case, self._zookeeper, node)
        settings["cluster.secret"] = "a secret for the oracle's nodes"
        return write_properties(self._directory / str(node) / "node", settings)
