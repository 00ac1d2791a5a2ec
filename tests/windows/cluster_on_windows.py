"""The installed wheel works on Windows: the README's examples, a user's tests, and files beside a reader."""

import contextlib
import json
import re
import shlex
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import psutil
import pytest

import kraft
from kraft.launch.children import reserve_pair
from tests.waiting import PATIENCE, equal_to, eventually
from tests.windows.programs import running

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text(encoding="utf-8")
BOOTSTRAP = re.compile(r"^bootstrap: (\S+)\s", re.MULTILINE)
REGISTRY = re.compile(r"^schema registry: (\S+)", re.MULTILINE)
CONSOLE = re.compile(r"^console: (\S+)", re.MULTILINE)
QUICK = ("log.retention.check.interval.ms=200", "log.cleaner.backoff.ms=200")


def readme_commands(*starts: str) -> list[list[str]]:
    lines = "".join(re.findall(r"(?s)```sh\n(.*?)```", README)).splitlines()
    commands = [shlex.split(line, comments=True) for line in lines if line.startswith(starts)]
    assert commands
    return commands


def output_of(command: list[str]) -> str:
    ran = subprocess.run(
        command, capture_output=True, encoding="utf-8", input="", check=False, timeout=PATIENCE
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


class DevCluster(NamedTuple):
    bootstrap: str
    registry: str
    console: str
    data: Path


@pytest.fixture(scope="module")
def dev(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DevCluster]:
    """The README's cluster, which the commands then use. No node may outlive the kill of its parent."""
    data = tmp_path_factory.mktemp("data")
    screen = tmp_path_factory.mktemp("screen") / "output"
    command = readme_commands("kraft-node dev --brokers")[0]
    command += ["--port", "0", "--registry-port", "0", "--data-dir", str(data)]
    command += [f"--set={setting}" for setting in QUICK]
    with running(command, screen, ready="bootstrap: ") as printed:
        (bootstrap,) = BOOTSTRAP.findall(printed)
        nodes = [psutil.Process(int(pid)) for pid in re.findall(r"pid (\d+)", printed)]
        assert len(nodes) >= 3, printed
        with pytest.MonkeyPatch.context() as environment:
            environment.setenv("KRAFT_BOOTSTRAP", bootstrap)
            environment.setenv("KRAFT_TIMEOUT", f"{PATIENCE:g}s")
            yield DevCluster(bootstrap, REGISTRY.findall(printed)[0], CONSOLE.findall(printed)[0], data)
        assert [node for node in nodes if not node.is_running()] == []
    assert psutil.wait_procs(nodes, timeout=PATIENCE)[1] == []
    for log in data.glob("*.log"):
        assert "Traceback" not in log.read_text(encoding="utf-8")


def test_the_first_example_of_the_readme(dev: DevCluster) -> None:
    commands = readme_commands("kraft topics create orders", "kraft produce orders", "kraft consume orders")
    assert sorted([output_of(each) for each in commands][-1].split()) == ["milk", "tea"]


def test_a_cluster_of_several_machines_mirrors_a_topic(dev: DevCluster, tmp_path: Path) -> None:
    with kraft.sync.connect(dev.bootstrap) as client:
        client.topic("moving").create(partitions=1)
        client.topic("moving").send(b"tea")
    token = tmp_path / "node-0/join-token"
    ports = []
    with contextlib.ExitStack() as nodes:
        for number, flags in enumerate([["--init"], ["--join", str(token)], ["--join", str(token)]]):
            ports.append(reserve_pair(1))
            words = ["kraft-node", "run", *flags, "--log-dirs", str(tmp_path / f"node-{number}")]
            words += ["--host=127.0.0.1", f"--port={ports[-1]}"]
            nodes.enter_context(running(words, tmp_path / f"node-{number}.log", ready="node.ready"))
        at_copy = ["--bootstrap-server", f"127.0.0.1:{ports[0]}"]
        for words in (["create", "old", "--source", dev.bootstrap, "--all"], ["promote", "old"]):
            output_of(["kraft", "mirrors", *words, "--execute", *at_copy])
        output_of(["kraft", "produce", "moving", "milk", *at_copy])
        assert output_of(["kraft", "consume", "moving", "--exit", *at_copy]).split() == ["tea", "milk"]


POLICIES = {
    "expiring": {"retention.bytes": "1"},  # keeps the newest record, for which the reader waits
    "compacted": {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"},
    "truncated": {},
}


@pytest.mark.parametrize("name", POLICIES)
def test_a_record_and_then_its_topic_leave_the_disks_beside_a_reader(dev: DevCluster, name: str) -> None:
    config = {"segment.ms": "1", "file.delete.delay.ms": "0"} | POLICIES[name]
    with kraft.sync.connect(dev.bootstrap) as client:
        topic = client.topic(name, key=str, value=str)
        topic.create(partitions=1, replicas=3, config=config)
        with topic.read() as reader:

            def send_and_read(value: str) -> None:
                topic.send(value, key="key")
                assert [record.value for record in eventually(reader.poll)] == [value]

            def copies_of_oldest() -> list[Path]:
                segments = dev.data.glob(f"broker-*/{name}-0/*.log")
                return [segment for segment in segments if may_hold(segment, b"oldest")]

            def copies_after_a_newer_record() -> list[Path]:
                send_and_read("newer")
                return copies_of_oldest()

            send_and_read("oldest")
            eventually(copies_of_oldest, lambda copies: len(copies) == 3)
            if name == "truncated":
                send_and_read("newer")
                output_of(["kraft", "topics", "truncate", name, "--before-offset", "1", "--execute"])
            eventually(copies_after_a_newer_record, equal_to([]))
            output_of(["kraft", "topics", "delete", name, "--yes"])
            eventually(lambda: list(dev.data.glob(f"broker-*/{name}-0*")), equal_to([]))


def may_hold(segment: Path, value: bytes) -> bool:
    """This read is in the node's way, as a virus scanner would be."""
    try:
        return value in segment.read_bytes()
    except FileNotFoundError:
        return False
    except PermissionError:
        return True


def test_names_that_windows_cannot_hold_are_refused(dev: DevCluster) -> None:
    with kraft.sync.connect(dev.bootstrap) as client:
        for name in ("Invoices", "con", "long" * 50):
            client.topic(name).create()
            client.topic(name).send(b"stored")
        for name, reason in (("invoices", "ignore case"), ("con.events", "for a device")):
            with pytest.raises(kraft.KafkaError, match=reason):
                client.topic(name).create()


def test_the_schemas_of_the_readme(dev: DevCluster, tmp_path: Path) -> None:
    schema = tmp_path / "order.proto"
    schema.write_text('syntax = "proto3"; message Order { string item = 1; }')
    output_of(["kraft", "schemas", "register", "tea-value", str(schema)])
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def subjects() -> list[str]:
        with without_proxy.open(f"{dev.registry}/subjects", timeout=PATIENCE) as response:
            return json.load(response)

    eventually(subjects, equal_to(["tea-value"]))


def test_a_backup_to_a_folder(dev: DevCluster, tmp_path: Path) -> None:
    bucket = (tmp_path / "bucket").as_uri()
    (tmp_path / "bucket").mkdir()
    output_of(["kraft", "configs", "set", "--cluster", f"object.storage.url={bucket}"])
    output_of(["kraft", "backups", "create", "--execute"])
    output_of(["kraft", "backups", "verify", bucket])


def test_the_console_gets_its_connections_from_the_node(dev: DevCluster) -> None:
    """The node passes each connection to the console's process, and waits for the receipt."""
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def page() -> bytes:
        with without_proxy.open(dev.console, timeout=PATIENCE) as response:
            return response.read()

    assert b"<html" in eventually(page, despite=(OSError,))
    with ThreadPoolExecutor(4) as browsers:
        assert all(b"<html" in each.result() for each in [browsers.submit(page) for _ in range(8)])


def test_a_feature_for_linux_says_so_in_one_line() -> None:
    for command in (["kraft", "chaos", "demo"], ["kraft-node", "run", "--processes", "2"]):
        ran = subprocess.run(command, capture_output=True, text=True, input="", check=False, timeout=PATIENCE)
        (line,) = ran.stderr.splitlines()
        assert ran.returncode != 0
        assert "Linux" in line


def test_the_quick_start_of_the_sdk(dev: DevCluster) -> None:
    page = (ROOT / "docs/sdk/README.md").read_text(encoding="utf-8")
    program = re.findall(r"(?s)```python\n(.*?)```", page)[0].replace('"orders"', '"sales"')
    program = program.replace('"invoices"', '"bills"').replace("localhost:9092", dev.bootstrap)
    assert output_of([sys.executable, "-c", program]) == "A-1: 12.50\n"
