"""The four programs of the stack. Each program turns the fed numbers into the same numbers in its output."""

import contextlib
import importlib.metadata
import json
import sys
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from pathlib import Path

from interop import clients
from interop.jvm import SHORT_LIVED, fetch, serving
from interop.move import database
from interop.stack.programs import connect_worker, counting_streams, version
from interop.targets import Target
from kraft.launch.children import concurrently

INPUT = "numbers"
"""The input of all programs but Debezium, which reads the database."""
REPARTITION = "counting-KSTREAM-AGGREGATE-STATE-STORE-0000000002-repartition"
FAUST_CHANGELOG = "faust-counts-changelog"
FAUST_LEADER = "faust-__assignor-__leader"
GROUPS = ("counting", "faust", "relay")

_HERE = Path(__file__).parent
_OLD_KAFKA_PYTHON = clients.load(_HERE / "old_kafka_python")
_JVM_OPTIONS = ("-Xmx384m", *SHORT_LIVED)
_DEBEZIUM_OUTPUT = "mariadb.shop.numbers"
_STREAMS_OUTPUT = "streams-output"
_FAUST_OUTPUT = "faust-output"
_RELAY_OUTPUT = "relay-output"
_STREAMS_SETTINGS = {
    "repartition.purge.interval.ms": "1000",  # in place of 30 s, so that a short pause is enough
    "transaction.timeout.ms": "60000",
}


@dataclass(frozen=True, slots=True)
class Program:
    """A program's title with its version, its output topic, and the way to read a value of that topic."""

    title: str
    output: str
    number_in: Callable[[bytes], int] = int


def install() -> Path:
    """Fetch what the programs need, and return the folder of the jars. Raises Unavailable or InstallError."""
    database.check_installed()
    jars = fetch(_HERE / "move.xml", clients.CACHE / "move" / "jars")
    clients.prepare(_OLD_KAFKA_PYTHON)
    return jars


def every_program(jars: Path) -> list[Program]:
    """The programs that `running` starts."""
    (connector,) = jars.glob("debezium-connector-mariadb-*.jar")
    debezium = connector.stem.removeprefix("debezium-connector-mariadb-").removesuffix(".Final")
    return [
        Program(f"Debezium {debezium}", _DEBEZIUM_OUTPUT, _number_of_row),
        Program(f"Kafka Streams {version(jars)}", _STREAMS_OUTPUT),
        Program(f"Faust {importlib.metadata.version('faust-streaming')}", _FAUST_OUTPUT),
        Program(_OLD_KAFKA_PYTHON.title, _RELAY_OUTPUT),
    ]


@contextlib.asynccontextmanager
async def running(
    jars: Path, directory: Path, cluster: Target, database_port: int, *, creates_connector: bool
) -> AsyncIterator[None]:
    """Run all programs at a cluster, and stop them with SIGTERM. Raises StartError.

    `directory` is new, so the programs take all their state from the cluster. That includes the connector's
    config, unless `creates_connector` is set.
    """
    directory.mkdir()
    connectors = {"shop": _debezium_config(database_port)} if creates_connector else {}
    worker = _worker_settings(cluster)
    faust = [sys.executable, "-P", str(_HERE / "faust_counting.py"), cluster.bootstrap, "faust"]
    relay = _OLD_KAFKA_PYTHON.command(cluster.bootstrap, "relay")
    programs: list[contextlib.AbstractAsyncContextManager[object]] = [
        connect_worker(jars, directory / "connect", cluster, connectors, worker, _JVM_OPTIONS),
        counting_streams(
            jars, directory / "streams", cluster, INPUT, _STREAMS_OUTPUT, _STREAMS_SETTINGS, _JVM_OPTIONS
        ),
        serving([*faust, INPUT, _FAUST_OUTPUT], directory / "faust.log", b"Worker ready"),
        serving([*relay, INPUT, _RELAY_OUTPUT], directory / "relay.log", b"with kafka-python 2.0.2"),
    ]
    async with contextlib.AsyncExitStack() as started:
        await concurrently([started.enter_async_context(program) for program in programs])
        yield


def _worker_settings(cluster: Target) -> dict[str, str]:
    stores = ("config.storage", "offset.storage", "status.storage")
    return {
        **{f"{store}.replication.factor": str(cluster.replication_factor) for store in stores},
        "config.providers": "file",
        "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
        "session.timeout.ms": "30000",
    }


def _debezium_config(database_port: int) -> dict[str, str]:
    return {
        "connector.class": "io.debezium.connector.mariadb.MariaDbConnector",
        "exactly.once.support": "required",
        "database.hostname": database.HOST,
        "database.port": str(database_port),
        "database.user": database.USER,
        "database.password": database.PASSWORD,
        "database.server.id": "2",
        "database.include.list": "shop",
        "topic.prefix": "mariadb",
        "include.schema.changes": "false",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter.schemas.enable": "false",
        "schema.history.internal.kafka.topic": "schema-history",
        # This config moves with Connect's topics. A literal address would still name the old cluster,
        # so the address comes from the worker's own properties file.
        "schema.history.internal.kafka.bootstrap.servers": "${file:server.properties:bootstrap.servers}",
        "schema.history.internal.kafka.query.timeout.ms": "60000",
    }


def _number_of_row(change_event: bytes) -> int:
    return int(json.loads(change_event)["after"]["number"])
