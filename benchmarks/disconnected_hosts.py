"""Write outage of a librdkafka producer when the network around its leader breaks.

    sudo .venv/bin/python -m benchmarks.disconnected_hosts [--combined] [--trials N] [DISCONNECT ...]

Needs Linux, root, `ip` and `nft`. Three hosts run a controller and a broker each.
A fourth host has the producer and the bridge. Each host is a network namespace, and no packet leaves them.
The command fails if a wait exceeds the bound, or an acknowledged record is missing at the end.
"""

import argparse
import itertools
import os
import secrets
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

BOUND = 10.0
"""Seconds within which the producer must write again."""
PATIENCE = 60.0
HOLD = 5.0
"""Seconds for which a disconnect lasts after the first write."""
HOSTS = (1, 2, 3)
CLIENT = 4
BOOTSTRAP = ",".join(f"10.23.0.{each}:9092" for each in HOSTS)
CLIENTS: dict[str, Any] = {"bootstrap.servers": BOOTSTRAP, "log_level": 0}
NODES = "{ 10.23.0.2, 10.23.0.3 }"
"""The other hosts, as seen from host 1, which leads."""
RESET = "reject with tcp reset"

DISCONNECTS: dict[str, tuple[list[str], list[str]]] = {
    "all-nodes": ([f"ip saddr {NODES} drop"], [f"ip daddr {NODES} drop"]),
    "all-nodes-refused": (
        [f"ip saddr {NODES} meta l4proto tcp {RESET}"],
        [f"ip daddr {NODES} tcp flags & rst == 0 {RESET}"],
    ),
    "all-nodes-one-way": ([f"ip saddr {NODES} drop"], []),
    "followers": ([f"ip saddr {NODES} tcp dport $port drop"], [f"ip daddr {NODES} tcp dport $port drop"]),
    "port": ([f"ip saddr {NODES} tcp dport $port drop"], []),
    "port-refused": ([f"ip saddr {NODES} tcp dport $port {RESET}"], []),
    "one-follower": (["ip saddr 10.23.0.2 tcp dport $port drop"], []),
    "controllers": ([], ["tcp dport 9093 drop"]),
}
"""Rules for the incoming and the outgoing packets of host 1. `$port` is the brokers' `node.listener`."""


def run(command: str, given: str | None = None) -> None:
    """Run a command whose arguments have no spaces."""
    subprocess.run(command.split(), input=given, text=True, check=True)


@contextmanager
def namespaces(prefix: str) -> Iterator[None]:
    """Four hosts on one bridge."""
    with ExitStack() as stack:
        for host in (*HOSTS, CLIENT):
            run(f"ip netns add {prefix}{host}")
            stack.callback(run, f"ip netns delete {prefix}{host}")
            run(f"ip -n {prefix}{host} link set lo up")
        hub = f"ip -n {prefix}{CLIENT}"
        run(f"{hub} link add hub up type bridge")
        run(f"{hub} address add 10.23.0.{CLIENT}/24 dev hub")
        for host in HOSTS:
            run(f"{hub} link add to{host} type veth peer name eth0 netns {prefix}{host}")
            run(f"{hub} link set to{host} master hub up")
            run(f"ip -n {prefix}{host} address add 10.23.0.{host}/24 dev eth0")
            run(f"ip -n {prefix}{host} link set eth0 up")
        yield


def node_settings(host: int, *, combined: bool) -> Iterator[dict[str, object]]:
    """The settings of a host's nodes. No timeout is changed."""
    first = 0 if combined else 100
    shared = {
        "controller.quorum.voters": ",".join(f"{first + each}@10.23.0.{each}:9093" for each in HOSTS),
        "min.insync.replicas": 2,
    }
    port = 9093 if combined else 9094
    if not combined:
        yield shared | {"process.roles": "controller", "node.id": first + host}
    yield shared | {
        "process.roles": "broker,controller" if combined else "broker",
        "node.id": host,
        "listeners": "PLAINTEXT://:9092",
        "advertised.listeners": f"PLAINTEXT://10.23.0.{host}:9092",
        "node.listener": f":{port}",
        "advertised.node.listener": f"10.23.0.{host}:{port}",
    }


@contextmanager
def nodes(prefix: str, directory: Path, *, combined: bool) -> Iterator[None]:
    """Run the nodes. Their logs go to `directory`."""
    secret = directory / "secret"
    secret.touch(0o600)
    secret.write_text(secrets.token_hex(32))
    with ExitStack() as stack:
        for host in HOSTS:
            for settings in node_settings(host, combined=combined):
                home = directory / str(settings["node.id"])
                lines = settings | {"log.dirs": home, "cluster.secret.file": secret}
                config = home.with_suffix(".properties")
                config.write_text("".join(f"{key}={value}\n" for key, value in lines.items()))
                log = stack.enter_context(home.with_suffix(".log").open("w"))
                node = [str(Path(sys.executable).with_name("kraft-node")), "run", "--config", str(config)]
                command = ["ip", "netns", "exec", f"{prefix}{host}", *node]
                process = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
                stack.callback(process.kill)
        yield


def until(what: str, condition: Callable[[], object], pause: Callable[[float], object] = time.sleep) -> None:
    """Wait for the condition. Exits after PATIENCE seconds."""
    deadline = time.monotonic() + PATIENCE
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"waited {PATIENCE:g} s for {what}")
        pause(0.02)


def health(host: int, port: int) -> int | None:
    """The status of a broker's `/health`."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with direct.open(f"http://10.23.0.{host}:{port}/health", timeout=2) as response:
            return int(response.status)
    except urllib.error.HTTPError as error:
        return error.code
    except OSError:
        return None


class SteadyProducer:
    """Writes numbered records to one partition, with librdkafka's defaults."""

    def __init__(self, topic: str) -> None:
        self.topic = topic
        self.sent = 0
        self.acknowledged: dict[int, float] = {}
        self._producer = Producer(CLIENTS | {"acks": "all"})

    def write(self, seconds: float) -> None:
        """Send a record, and take reports for some time."""
        self._producer.produce(self.topic, str(self.sent), partition=0, on_delivery=self._report)
        self.sent += 1
        time.sleep(seconds)
        self._producer.poll(0)

    def _report(self, error: object, message: Any) -> None:
        if error is None:
            self.acknowledged[int(message.value())] = time.monotonic()

    def wait_for_next(self) -> float:
        """Go on writing until the next record and all before it are acknowledged. Returns the time."""
        count = self.sent + 1
        until("a write", lambda: all(each in self.acknowledged for each in range(count)), self.write)
        return max(self.acknowledged[each] for each in range(count))

    def missing(self) -> set[int]:
        """The acknowledged records that a consumer does not get."""
        self._producer.flush(PATIENCE)
        consumer = Consumer(CLIENTS | {"group.id": "-", "enable.auto.commit": False})
        consumer.assign([TopicPartition(self.topic, 0, 0)])
        missing = set(self.acknowledged)
        deadline = time.monotonic() + PATIENCE
        while missing and time.monotonic() < deadline:
            missing -= {int(each.value() or -1) for each in consumer.consume(1000, 0.2) if not each.error()}
        consumer.close()
        return missing


def create(topic: str) -> None:
    """Create a topic that host 1 leads, with all replicas in sync."""
    admin = AdminClient(CLIENTS)
    admin.create_topics([NewTopic(topic, 1, replica_assignment=[list(HOSTS)])])[topic].result()

    def is_ready() -> bool:
        try:
            partition = admin.list_topics(timeout=5).topics[topic].partitions[0]
        except KafkaException, KeyError:
            return False
        return bool(partition.leader == 1 and len(partition.isrs) == len(HOSTS))

    until("the topic", is_ready)


def trial(prefix: str, disconnect: str, topic: str, port: int) -> bool:
    """Disconnect, measure and heal. Returns whether the bound held and no record is missing."""
    until("healthy brokers", lambda: all(health(each, port) == 200 for each in HOSTS))
    time.sleep(3)  # links that the last disconnect broke are dialled again
    create(topic)
    producer = SteadyProducer(topic)
    producer.wait_for_next()
    chains = "".join(
        f"chain {hook} {{ type filter hook {hook} priority 0; {''.join(f'{rule}; ' for rule in rules)}}}\n"
        for hook, rules in zip(("input", "output"), DISCONNECTS[disconnect], strict=True)
    )
    nft = f"ip netns exec {prefix}1 nft"
    began = time.monotonic()
    run(f"{nft} -f -", f"define port = {port}\ntable ip disconnect {{\n{chains}}}\n")
    producer.wait_for_next()
    ends = time.monotonic() + HOLD  # with some disconnects, writes stop only later
    until("the end of the disconnect", lambda: time.monotonic() > ends, producer.write)
    producer.wait_for_next()
    times = sorted([began, *(each for each in producer.acknowledged.values() if each > began)])
    wait = max(later - earlier for earlier, later in itertools.pairwise(times))
    statuses = [health(each, port) for each in HOSTS]
    run(f"{nft} delete table ip disconnect")
    missing = producer.missing()
    print(
        f"{disconnect:18} longest wait {wait:4.1f} s   /health {statuses}   missing {len(missing)}",
        flush=True,
    )
    return wait <= BOUND and not missing


def main() -> int:
    """Make the hosts, and run this module again on the client's host."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument(
        "disconnects", nargs="*", metavar="DISCONNECT", help=f"{', '.join(DISCONNECTS)}; all by default"
    )
    parser.add_argument("--combined", action="store_true", help="one node on each host, with both roles")
    parser.add_argument("--trials", type=int, default=1)
    parser.add_argument("--directory", type=Path, help="an empty directory that keeps the nodes' logs")
    parser.add_argument("--inside", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.disconnects) - DISCONNECTS.keys():
        parser.error(f"unknown disconnects: {', '.join(sorted(unknown))}")
    if options.inside:
        disconnects = [
            disconnect for disconnect in options.disconnects or DISCONNECTS for _ in range(options.trials)
        ]
        port = 9093 if options.combined else 9094
        held = [
            trial(options.inside, disconnect, f"t{number}", port)
            for number, disconnect in enumerate(disconnects)
        ]
        return 0 if all(held) else 1
    if os.geteuid() != 0:
        parser.error("network namespaces need root")
    prefix = f"kraft-{os.getpid()}-"
    with (
        tempfile.TemporaryDirectory() as directory,
        namespaces(prefix),
        nodes(prefix, options.directory or Path(directory), combined=options.combined),
    ):
        again = [sys.executable, "-m", "benchmarks.disconnected_hosts", "--inside", prefix, *sys.argv[1:]]
        return subprocess.run(["ip", "netns", "exec", f"{prefix}{CLIENT}", *again], check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
