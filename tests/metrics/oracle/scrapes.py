"""Runs Apache Kafka with the JMX exporter and kafka_exporter, and reads the series of any exporter."""

import asyncio
import contextlib
import os
import re
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Mapping
from pathlib import Path
from typing import NamedTuple

import aiohttp

from interop import apache_kafka
from interop.jvm import SHORT_LIVED, fetch, serving
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import HOST
from tests.metrics.scraping import SETTINGS
from tests.sdk.servers.apache import CACHE, jars_of

HERE = Path(__file__).parent
NODE_IDS = (1, 2)
"""Each node is a broker and a controller, so there are followers and a standby controller."""
SHARED_SETTINGS = SETTINGS | {
    "offsets.topic.replication.factor": "2",
    "auto.create.topics.enable": "false",
    "auto.leader.rebalance.enable": "false",
}

Labels = frozenset[tuple[str, str]]
Series = dict[str, dict[Labels, list[float]]]
"""The values of all nodes, by name and labels."""

_SAMPLE = re.compile(r"^([a-zA-Z_]\w*)(\{.*\})? (\S+)", re.MULTILINE)
_LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


def parse(text: str) -> Series:
    """The series under their names in the text. prometheus-client's parser would add `_total` to some."""
    series: Series = defaultdict(lambda: defaultdict(list))
    for name, labels, value in _SAMPLE.findall(text):
        series[name][frozenset(_LABEL.findall(labels))].append(float(value))
    return {name: dict(each) for name, each in series.items()}


async def read(urls: Iterable[str]) -> str:
    """The texts of some exporters, one after the other."""
    texts = []
    for url in urls:
        async with aiohttp.request("GET", url, raise_for_status=True) as response:
            texts.append(await response.text())
    return "".join(texts)


async def read_series(urls: Iterable[str]) -> Series:
    return parse(await read(urls))


class ScrapedKafka(NamedTuple):
    """A running Apache Kafka. `urls` has the exporters of all nodes, for each set of rules."""

    version: str
    bootstrap: str
    urls: dict[str, list[str]]


@contextlib.asynccontextmanager
async def scraped_kafka(directory: Path, rules: Mapping[str, Path]) -> AsyncIterator[ScrapedKafka]:
    """Run two nodes, each in its own JVM: nodes in one JVM would share their MBeans."""
    jars = await jars_of(4)
    exporter = await asyncio.to_thread(fetch, HERE / "jmx-exporter.xml", CACHE / "jmx-exporter" / "jars")
    brokers, voters = ({each: f"{HOST}:{reserve_port(HOST)}" for each in NODE_IDS} for _ in range(2))
    cluster_id = apache_kafka.new_cluster_id()
    urls = defaultdict(list)
    servers = []
    for node_id in NODE_IDS:
        folder = directory / f"kafka-{node_id}"
        settings = SHARED_SETTINGS | {
            "process.roles": "broker,controller",
            "node.id": f"{node_id}",
            "log.dirs": f"{folder / 'data'}",
            "controller.quorum.voters": ",".join(f"{each}@{address}" for each, address in voters.items()),
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.fetch.timeout.ms": "20000",
            "listeners": f"PLAINTEXT://{brokers[node_id]},CONTROLLER://{voters[node_id]}",
            "log.cleaner.dedupe.buffer.size": "4000000",
        }
        command = ["java", "-Xmx512m", *SHORT_LIVED, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
        command += ["-cp", f"{jars}/*{os.pathsep}{exporter}/*", str(HERE / "ScrapedNode.java"), cluster_id]
        command.append(str(apache_kafka.write_properties(folder, settings)))
        for name, path in rules.items():
            port = reserve_port(HOST)
            command += [str(port), str(path)]
            urls[name].append(f"http://{HOST}:{port}/metrics")
        servers.append(serving(command, folder / "server.log", b"The node has started"))
    async with contextlib.AsyncExitStack() as stack:
        await asyncio.gather(*map(stack.enter_async_context, servers))  # neither voter starts alone
        yield ScrapedKafka(apache_kafka.version(jars), ",".join(brokers.values()), dict(urls))


async def read_kafka_exporter(bootstrap: str, directory: Path) -> Series:
    """One scrape by the program `kafka_exporter`."""
    address = f"{HOST}:{reserve_port(HOST)}"
    servers = [f"--kafka.server={each}" for each in bootstrap.split(",")]
    command = ["kafka_exporter", f"--web.listen-address={address}", *servers]
    async with serving(command, directory / "kafka_exporter.log", b"Listening on"):
        return await read_series([f"http://{address}/metrics"])
