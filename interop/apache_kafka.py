"""The reference broker: one Apache Kafka node on loopback, from the jars on Maven Central.

`python -m interop.apache_kafka` runs the node until Ctrl-C. It needs Java 25 and Maven.
"""

import argparse
import asyncio
import base64
import contextlib
import signal
import tempfile
import uuid
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path

from interop.jvm import SHORT_LIVED, fetch, java, serving, tail
from interop.targets import SETTINGS, SHARE_SETTINGS, Target
from kraft.launch.children import StartError, reserve_port

POM = Path(__file__).parent / "shared" / "apache-kafka.xml"
CACHE = Path(__file__).parent.parent / ".interop"

_HOST = "127.0.0.1"
_HEAP = ("-Xms256m", "-Xmx1g")


@contextlib.asynccontextmanager
async def running(cache: Path, directory: Path, options: Sequence[str] = ()) -> AsyncIterator[Target]:
    """One KRaft node with its files in `directory`, stopped afterwards; jars are kept in `cache`.

    Raises Unavailable without Java or Maven, or if the download fails; StartError if the node does not start.
    """
    jars = await asyncio.to_thread(download, cache)
    port = reserve_port(_HOST)
    settings = {**quorum_settings(f"PLAINTEXT://{_HOST}:{port}"), **SHARE_SETTINGS}
    async with broker(jars, directory, settings, options):
        yield Target(f"Apache Kafka {version(jars)}", f"{_HOST}:{port}", 1)


@contextlib.asynccontextmanager
async def broker(
    jars: Path, directory: Path, settings: Mapping[str, str], options: Sequence[str] = ()
) -> AsyncIterator[None]:
    """Run the only broker of a cluster, with `options` for its JVM. Raises StartError."""
    properties = write_properties(directory, {**single_broker_settings(directory / "data"), **settings})
    if "zookeeper.connect" in settings:
        ready = b"] started"
    else:
        ready = b"Kafka Server started"
        await format_storage(jars, properties, new_cluster_id())
    command = java(jars, "kafka.Kafka", str(properties), options=[*_HEAP, *options])
    async with serving(command, directory / "server.log", ready):
        yield


def download(cache: Path) -> Path:
    """Return the folder with all jars, fetching them with Maven if needed. Raises Unavailable."""
    return fetch(POM, cache / "apache-kafka" / "jars")


def version(jars: Path) -> str:
    """Apache Kafka's version, read from a jar's name."""
    (server,) = jars.glob("kafka_2.13-*.jar")
    return server.stem.removeprefix("kafka_2.13-")


def write_properties(directory: Path, settings: Mapping[str, str]) -> Path:
    """Create the directory and write a server's properties file."""
    directory.mkdir(parents=True, exist_ok=True)
    properties = directory / "server.properties"
    properties.write_text("".join(f"{key}={value}\n" for key, value in settings.items()), encoding="utf-8")
    return properties


def quorum_settings(listeners: str) -> dict[str, str]:
    """The settings of a broker that is its own controller."""
    address = f"{_HOST}:{reserve_port(_HOST)}"
    return {
        "process.roles": "broker,controller",
        "node.id": "1",
        "controller.quorum.voters": f"1@{address}",
        "controller.listener.names": "CONTROLLER",
        "listeners": f"{listeners},CONTROLLER://{address}",
    }


def single_broker_settings(data: Path) -> dict[str, str]:
    """The settings of a cluster with one broker, whose logs lie in `data`."""
    return {
        "log.dirs": str(data),
        # A single node cannot hold the default three replicas of the internal topics.
        "offsets.topic.replication.factor": "1",
        "transaction.state.log.replication.factor": "1",
        "transaction.state.log.min.isr": "1",
        "share.coordinator.state.topic.replication.factor": "1",
        "share.coordinator.state.topic.min.isr": "1",
        **SETTINGS,
    }


def new_cluster_id() -> str:
    """A random cluster id in Kafka's notation."""
    return base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")


async def format_storage(jars: Path, properties: Path, cluster_id: str) -> None:
    """Format the data directory of a node. Raises StartError."""
    tool = ["format", f"--cluster-id={cluster_id}", "--config", str(properties)]
    process = await asyncio.create_subprocess_exec(
        *java(jars, "kafka.tools.StorageTool", *tool, options=["-Xmx256m", *SHORT_LIVED]),
        cwd=properties.parent,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    output, _ = await process.communicate()
    if process.returncode != 0:
        raise StartError(f"Apache Kafka could not format its storage: {tail(output)}")


async def _by_hand(directory: Path) -> None:
    stopped = asyncio.Event()
    async with running(CACHE, directory) as target:
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, stopped.set)
        print(f"{target.title} serves {target.bootstrap}; its files are in {directory}", flush=True)
        await stopped.wait()


def main() -> None:
    """Run one node until Ctrl-C."""
    parser = argparse.ArgumentParser(prog="python -m interop.apache_kafka", description=main.__doc__)
    parser.add_argument(
        "--directory", type=Path, help="keep the node's files here (default: a temporary directory)"
    )
    directory = parser.parse_args().directory
    with contextlib.ExitStack() as stack, contextlib.suppress(KeyboardInterrupt):
        if directory is None:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="apache-kafka-")))
        asyncio.run(_by_hand(directory.absolute()))


if __name__ == "__main__":
    main()
