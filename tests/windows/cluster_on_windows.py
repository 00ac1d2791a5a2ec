"""The installed wheel works on Windows: the README's examples, a user's tests, and files beside a reader."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

import kraft
from tests.waiting import eventually

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text(encoding="utf-8")
QUICK = ("log.retention.check.interval.ms=200", "log.cleaner.backoff.ms=200")


def readme_commands(*starts: str) -> list[list[str]]:
    lines = [line.strip() for line in README.splitlines() if line.startswith("    ")]
    commands = [shlex.split(line, comments=True) for line in lines if line.startswith(starts)]
    assert commands
    return commands


def output_of(command: list[str]) -> str:
    ran = subprocess.run(command, capture_output=True, encoding="utf-8", input="", check=False)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


@pytest.fixture(scope="module")
def dev(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The README's cluster, with its data directory. No node may outlive the kill of its parent."""
    data = tmp_path_factory.mktemp("data")
    command = readme_commands("kraft-node dev --brokers")[0]
    command += ["--registry-port", "8081", "--data-dir", str(data), *(f"--set={each}" for each in QUICK)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        printed = ""
        for line in process.stdout:
            printed += line
            if line.startswith("bootstrap:"):
                break
        try:
            assert "bootstrap:" in printed, printed
            nodes = [psutil.Process(int(pid)) for pid in re.findall(r"pid (\d+)", printed)]
            yield data
            assert [node for node in nodes if not node.is_running()] == []
        finally:
            process.kill()
    assert psutil.wait_procs(nodes, timeout=120)[1] == []
    for log in data.glob("*.log"):
        assert "Traceback" not in log.read_text(encoding="utf-8")


def test_the_first_example_of_the_readme(dev: Path) -> None:
    commands = readme_commands("kraft topics create orders", "kraft produce orders", "kraft consume orders")
    assert sorted([output_of(each) for each in commands][-1].split()) == ["milk", "tea"]


def test_retention_compaction_and_deletion_beside_a_reader(dev: Path) -> None:
    small = {"segment.ms": "1", "file.delete.delay.ms": "0"}
    policies = {
        "expiring": {"retention.bytes": "1"},  # keeps the newest record, for which the reader waits
        "compacted": {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"},
    }
    with kraft.sync.connect("127.0.0.1:9092") as client:
        for name, policy in policies.items():
            topic = client.topic(name, key=str, value=str)
            topic.create(partitions=1, replicas=3, config=small | policy)
            with topic.read() as reader:

                def first_record_is_gone(topic=topic, name=name, reader=reader) -> bool:
                    topic.send("newer", key="key")
                    next(reader)
                    segments = list(dev.glob(f"broker-*/{name}-0/{0:020}.log"))
                    return not any(b"oldest" in content_of(each) for each in segments)

                topic.send("oldest", key="key")
                assert next(reader).value == "oldest"
                eventually(first_record_is_gone)
                output_of(["kraft", "topics", "delete", name, "--yes"])
                eventually(lambda name=name: list(dev.glob(f"broker-*/{name}-0*")), lambda left: not left)


def content_of(segment: Path) -> bytes:
    """This read is in the node's way, as a virus scanner would be."""
    try:
        return segment.read_bytes()
    except (FileNotFoundError, PermissionError):
        return b""


def test_names_that_windows_cannot_hold_are_refused(dev: Path) -> None:
    with kraft.sync.connect("127.0.0.1:9092") as client:
        for name in ("Invoices", "con", "long" * 50):
            client.topic(name).create()
            client.topic(name).send(b"stored")
        for name, reason in (("invoices", "ignore case"), ("con.events", "for a device")):
            with pytest.raises(kraft.KafkaError, match=reason):
                client.topic(name).create()


def test_the_schemas_of_the_readme(dev: Path, tmp_path: Path) -> None:
    schema = tmp_path / "order.proto"
    schema.write_text('syntax = "proto3"; message Order { string item = 1; }')
    output_of(["kraft", "schemas", "register", "tea-value", str(schema)])
    assert "tea-value" in output_of(["kraft", "schemas", "list"])


def test_the_backup_of_the_readme(dev: Path) -> None:
    Path("/tmp/bucket").mkdir(parents=True, exist_ok=True)
    for command in readme_commands("kraft configs set --cluster object.storage.url", "kraft backups create"):
        output_of(command)
    output_of(["kraft", "backups", "verify", "file:///tmp/bucket"])


def test_a_feature_for_linux_says_so_in_one_line() -> None:
    for command in (["kraft", "chaos", "demo"], ["kraft-node", "run", "--processes", "2"]):
        ran = subprocess.run(command, capture_output=True, text=True, input="", check=False)
        (line,) = ran.stderr.splitlines()
        assert ran.returncode != 0
        assert "Linux" in line


def test_the_quick_start_of_the_sdk(dev: Path) -> None:
    page = (ROOT / "docs/sdk/README.md").read_text(encoding="utf-8")
    program = re.findall(r"(?s)```python\n(.*?)```", page)[0].replace('"orders"', '"sales"')
    assert output_of([sys.executable, "-c", program.replace('"invoices"', '"bills"')]) == "A-1: 12.50\n"
