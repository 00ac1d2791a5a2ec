"""A forked cluster with a folder as its bucket, driven by commands and by other projects' clients."""

import asyncio
import contextlib
import itertools
import json
import re
import struct

from confluent_kafka import Producer
from pyiceberg.catalog import load_catalog

from kraft.launch.local_cluster import plan_cluster
from tests.admin.support import CommandRunner
from tests.forked_nodes import forked_cluster
from tests.mirrors.sides import SETTINGS
from tests.sdk.servers.entering import entered
from tests.waiting import PATIENCE, eventually

QUICK = {
    "http.api.enable": "true",
    "backup.interval.ms": "200",
    "log.initial.task.delay.ms": "0",
    "log.retention.check.interval.ms": "100",
    "log.cleaner.backoff.ms": "100",
}
OWN = ("_key", "_kafka_partition", "_offset", "_timestamp", "_headers", "_error", "_value")


def running_lake(directory, brokers=1, settings=(), *, secure=False):
    """A context manager. An empty `object.storage.url` gives a cluster without a bucket."""

    @contextlib.asynccontextmanager
    async def running():
        (folder := directory / "bucket").mkdir(parents=True, exist_ok=True)
        keys = SETTINGS | QUICK | {"object.storage.url": folder.as_uri()} | dict(settings)
        plan = plan_cluster(1, brokers, directory / "nodes")
        async with forked_cluster(
            plan, {key: text for key, text in keys.items() if text}, secure=secure
        ) as nodes:
            await nodes.start(PATIENCE)
            yield Lake(nodes, folder, asyncio.get_running_loop())
            logs = "".join(process.log_path.read_text() for process in nodes.processes.values())
            assert "Traceback" not in logs, logs[logs.index("Traceback") :][:5000]

    return entered(running())


class Lake:
    def __init__(self, nodes, folder, loop):
        self.nodes = nodes
        self.folder = folder
        self.bootstrap = nodes.plan.bootstrap
        self.login = []
        self._loop = loop
        self._numbers = itertools.count()

    def run(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()

    def kraft(self, line, *arguments, **options):
        return CommandRunner()(line, *arguments, *self._connection(), **options)

    def json(self, line, *arguments, **options):
        return CommandRunner().json(line, *arguments, *self._connection(), **options)

    def _connection(self):
        return "-b", self.bootstrap, "--timeout", f"{PATIENCE}s", *self.login

    def topic(self, *configs, name=None, partitions=1, enabled=True):
        name = name or f"topic{next(self._numbers)}"
        flags = [f"-c{each}" for each in (*configs, *["iceberg.enable=true"] * enabled)]
        self.kraft("topics create", name, "--partitions", partitions, *flags)
        return name

    def set(self, topic, *configs):
        self.kraft("configs set --execute --yes --topic", topic, *configs)

    def produce(self, topic, *values, **fields):
        """A value is bytes, a document for JSON, or a pair of a key and either."""
        producer = Producer({"bootstrap.servers": self.bootstrap, "enable.idempotence": True, "log_level": 0})
        failures = []
        for each in values:
            key, value = each if isinstance(each, tuple) else (None, each)
            data = value if value is None or isinstance(value, bytes) else json.dumps(value).encode()
            producer.produce(topic, data, key, on_delivery=lambda error, _: failures.append(error), **fields)
        assert producer.flush(PATIENCE) == 0
        assert not any(failures)

    def register(self, topic, suffix, text):
        """Returns the prefix of the schema's values."""
        (file := self.folder.parent / f"schema.{suffix}").write_text(
            text if isinstance(text, str) else json.dumps(text)
        )
        self.kraft("schemas alter :.: --compatibility none --execute --yes")
        return struct.pack(">bI", 0, self.json("schemas register", f"{topic}-value", file)["id"])

    def flush(self, topic):
        return self.json(f"iceberg flush --wait {PATIENCE}s", topic)

    def status(self, topic):
        tables = self.json("iceberg status", status=None)["tables"]
        return next((table for table in tables if table["topic"] == topic), None)

    def problem(self, topic):
        return eventually(lambda: (self.status(topic) or {}).get("problem"))

    def url(self, broker=1, scheme="http"):
        (port,) = (node.node_port for node in self.nodes.plan.nodes if node.node_id == broker)
        return f"{scheme}://127.0.0.1:{port}/iceberg"

    def load(self, topic, broker=1):
        with contextlib.closing(load_catalog("kraft", type="rest", uri=self.url(broker))) as catalog:
            return catalog.load_table(("topics", topic))

    def arrow(self, topic):
        self.flush(topic)
        return (
            self.load(topic)
            .scan()
            .to_arrow()
            .sort_by([("_kafka_partition", "ascending"), ("_offset", "ascending")])
        )

    def rows(self, topic, *own):
        """The flushed table's rows, with those of the own columns that are named."""
        table = self.arrow(topic)
        return table.drop_columns([name for name in OWN if name not in own]).to_pylist()

    def column(self, topic, name):
        return self.arrow(topic)[name].to_pylist()

    def sql(self, query):
        return self.json("sql", query)

    def writer_pids(self, broker=1):
        log = self.nodes.processes[broker].log_path.read_text()
        return [int(pid) for pid in re.findall(r"iceberg\.writer_started\D+(\d+)", log)]
