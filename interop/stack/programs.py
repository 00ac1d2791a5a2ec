"""Each program runs within `async with`, with its files in `directory`, and raises StartError."""

import contextlib
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path

import aiohttp

from interop.apache_kafka import CACHE, write_properties
from interop.jvm import SHORT_LIVED, fetch, java, serving
from interop.targets import Target
from kraft.launch.children import StartError, reserve_port

_HERE = Path(__file__).parent
_OPTIONS = ("-Xmx768m", *SHORT_LIVED)
_STORES = ("config.storage", "offset.storage", "status.storage")
_WORKER = {"plugin.discovery": "service_load", "offset.storage.partitions": "3"}


def download() -> Path:
    """Return the folder with all jars, fetching them with Maven if needed. Raises Unavailable."""
    return fetch(_HERE / "stack.xml", CACHE / "stack" / "jars")


def download_flink() -> Path:
    """As `download`, for Flink."""
    return fetch(_HERE / "flink.xml", CACHE / "flink" / "jars")


def version(jars: Path) -> str:
    """The programs' version, read from a jar's name."""
    (runtime,) = (*jars.glob("connect-runtime-*.jar"), *jars.glob("flink-runtime-*.jar"))
    return runtime.stem.rpartition("-")[2]


def mirror_maker(
    jars: Path,
    directory: Path,
    source: Target,
    destination: Target,
    settings: Mapping[str, str] | None = None,
    options: Sequence[str] = _OPTIONS,
) -> contextlib.AbstractAsyncContextManager[int]:
    """Run MirrorMaker 2, which copies all topics under their names. Gives the process id once a task copies.

    The source needs a topic. The clusters are `old` and `new` in `settings`. A measurement should replace the
    JVM's `options`, which turn off the optimizing compiler.
    """
    replicas = str(destination.replication_factor)
    own = {
        "clusters": "old,new",
        "old.bootstrap.servers": source.bootstrap,
        "new.bootstrap.servers": destination.bootstrap,
        "old->new.enabled": "true",
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
        "emit.heartbeats.enabled": "false",
        "replication.factor": replicas,
        "checkpoints.topic.replication.factor": replicas,
        "heartbeats.topic.replication.factor": replicas,
        "offset-syncs.topic.replication.factor": str(source.replication_factor),
        **{f"{each}.replication.factor": replicas for each in _STORES},
        **{f"new.{key}": value for key, value in _WORKER.items()},
    }
    file = write_properties(directory, {**own, **(settings or {})})
    command = java(jars, "org.apache.kafka.connect.mirror.MirrorMaker", str(file), options=options)
    return serving(command, directory / "mirror-maker.log", b"topic-partitions old->new")


@contextlib.asynccontextmanager
async def connect_worker(
    jars: Path,
    directory: Path,
    cluster: Target,
    connectors: Mapping[str, Mapping[str, str]],
    settings: Mapping[str, str] | None = None,
    options: Sequence[str] = _OPTIONS,
) -> AsyncIterator[None]:
    """Run a distributed worker with exactly-once sources. `connectors` are configs by name."""
    address = f"http://127.0.0.1:{reserve_port()}"
    own = {
        "bootstrap.servers": cluster.bootstrap,
        "group.id": "connect",
        "listeners": address,
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
        "exactly.once.source.support": "enabled",
        "consumer.isolation.level": "read_committed",
        "offset.flush.interval.ms": "500",
        **{f"{each}.topic": f"connect.{each}" for each in _STORES},
        **_WORKER,
    }
    file = write_properties(directory, {**own, **(settings or {})})
    command = java(jars, "org.apache.kafka.connect.cli.ConnectDistributed", str(file), options=options)
    async with serving(command, directory / "connect.log", b"Kafka Connect started"):
        for name, config in connectors.items():
            async with aiohttp.request("PUT", f"{address}/connectors/{name}/config", json=config) as response:
                if not response.ok:
                    raise StartError(f"Connect refuses the connector {name}: {await response.text()}")
        yield


def counting_streams(
    jars: Path,
    directory: Path,
    cluster: Target,
    source: str,
    destination: str,
    settings: Mapping[str, str] | None = None,
    options: Sequence[str] = _OPTIONS,
) -> contextlib.AbstractAsyncContextManager[int]:
    """Run the Streams application of Counting.java between two topics, exactly once."""
    own = {
        "bootstrap.servers": cluster.bootstrap,
        "application.id": "counting",
        "processing.guarantee": "exactly_once_v2",
        "replication.factor": str(cluster.replication_factor),
        "state.dir": str(directory / "state"),
        "statestore.cache.max.bytes": "0",  # each count is sent
    }
    file = write_properties(directory, {**own, **(settings or {})})
    command = java(jars, str(_HERE / "Counting.java"), str(file), source, destination, options=options)
    return serving(command, directory / "streams.log", b"REBALANCING to RUNNING")


def flink_relay(
    jars: Path, directory: Path, cluster: Target, source: str, destination: str
) -> contextlib.AbstractAsyncContextManager[int]:
    """Run the Flink job of Relay.java between two topics, exactly once."""
    command = java(jars, str(_HERE / "Relay.java"), cluster.bootstrap, source, destination, options=_OPTIONS)
    return serving(command, directory / "flink.log", b"Completed checkpoint")
