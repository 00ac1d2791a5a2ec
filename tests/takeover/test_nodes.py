"""Nodes take over directories that Apache Kafka has written, and show what Kafka shows."""

import asyncio
import io
import re
import subprocess
import sys
from pathlib import Path

import pytest

from cli.embedded import run
from cli.terminal.streams import Terminal
from kafkawire.records import build_batch, headers
from kraft.launch.children import StartError
from kraft.server.config.taken_over import OWN_FOLDER
from kraft.server.takeover.directories import kafka_folders
from tests.takeover.kafka_files import (
    ONE_NODE,
    THREE_NODES,
    Nodes,
    command,
    digests,
    kafkas_view,
    largest_log,
    unpack,
)
from tests.takeover.oracle.view import bounds_in, differences, observe
from tests.waiting import PATIENCE, until

pytestmark = [pytest.mark.long, pytest.mark.cluster, pytest.mark.linux]


async def assert_as_kafka(nodes: Nodes, sample: str) -> None:
    """Compare all that does not expire. Weeks after Kafka's stop, a node aborts the open transactions.

    The histories of `tests/takeover/oracle/` compare producers and transactions too.
    """
    expected = kafkas_view(sample)
    seen = await observe(nodes.bootstrap, bounds_in(expected))
    bounds = {name: expected[f"offsets of {name}"] for name in bounds_in(expected)}
    undecided = [name for name, offsets in bounds.items() if offsets["stable"] < offsets["end"]]
    expiring = {f"{subject} of {name}" for name in undecided for subject in ("offsets", "committed")}

    def lasting(view: dict) -> dict:
        kept = (each for each in view if not each.startswith(("producers of ", "transaction")))
        return {subject: view[subject] for subject in kept if subject not in expiring}

    assert not differences(lasting(expected), lasting(seen))


async def kraft(nodes: Nodes, *words: str) -> str:
    output = io.StringIO()
    await asyncio.to_thread(run, [*words, "-b", nodes.bootstrap], Terminal(output, output, io.StringIO()))
    return output.getvalue()


def append_as_kafka(directory: Path) -> None:
    path = max(each for each in largest_log(directory).glob("*.log") if each.stat().st_size)
    *_, (position, last) = headers(path.read_bytes())
    with path.open("r+b") as file:
        file.seek(position + last.size)
        file.write(build_batch([(0, None, b"later" * 99)], base_offset=last.next_offset, leader_epoch=99))


async def test_a_node_serves_kafkas_data_until_and_after_the_release(tmp_path: Path) -> None:
    directories = unpack(ONE_NODE, tmp_path)
    kafkas = digests(*directories)
    async with Nodes(directories) as nodes:
        node = nodes.processes[1]
        await node.start(PATIENCE)
        await assert_as_kafka(nodes, ONE_NODE)
        assert not re.search("ERROR|damage", nodes.log_of(1))
        assert "Apache Kafka's files still hold" in await kraft(nodes, "doctor")
        assert "kraft takeover release" in await kraft(nodes, "backups", "status")
        as_java = "import fcntl; fcntl.lockf(open('.lock', 'w'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
        kafka = await asyncio.to_thread(
            subprocess.run, [sys.executable, "-c", as_java], cwd=directories[0], capture_output=True
        )
        assert b"BlockingIOError" in kafka.stderr
        assert "in use by another process" in command("discard", directories, "--execute")[1]
        assert "This is a preview" in command("release", directories)[1]
        assert digests(*directories) == kafkas

        assert command("release", directories, "--execute")[0] == 0
        assert not list(kafka_folders(directories[0]))
        assert all(each.stat().st_nlink == 1 for each in (directories[0] / OWN_FOLDER).rglob("*.log"))
        assert "Apache Kafka's files" not in await kraft(nodes, "doctor")
        await node.kill()
        assert "has the only data" in command("discard", directories, "--execute")[1]
        await node.start(PATIENCE)
        await assert_as_kafka(nodes, ONE_NODE)


async def test_a_node_refuses_to_start_after_kafka_has_run_until_one_side_is_chosen(tmp_path: Path) -> None:
    directories = unpack(ONE_NODE, tmp_path)
    async with Nodes(directories) as nodes:
        node = nodes.processes[1]
        await node.start(PATIENCE)
        await node.kill()
        append_as_kafka(directories[0])
        with pytest.raises(StartError, match="Kafka has run since the takeover"):
            await node.start(PATIENCE)
        assert "What it has written is lost" in command("release", directories, "--execute")[1]
        await node.start(PATIENCE)
        await assert_as_kafka(nodes, ONE_NODE)
        assert not re.search("ERROR|damage|log.cut", nodes.log_of(1))


async def test_three_nodes_wait_for_each_other_whatever_is_killed(tmp_path: Path) -> None:
    directories = unpack(THREE_NODES, tmp_path)
    kafkas = digests(*directories)
    async with Nodes(directories) as nodes:
        starts = {each: asyncio.create_task(nodes.processes[each].start(PATIENCE)) for each in (1, 2)}
        await until(lambda: re.search(r"takeover.waiting .*nodes=3\b", nodes.log_of(1)))
        assert not any((each / OWN_FOLDER).exists() for each in directories)
        await nodes.processes[1].kill()
        with pytest.raises(StartError):
            await starts.pop(1)
        await asyncio.gather(starts[2], *(nodes.processes[each].start(PATIENCE) for each in (1, 3)))
        await assert_as_kafka(nodes, THREE_NODES)
    assert digests(*directories) == kafkas


async def test_a_node_that_is_left_out_takes_over_later(tmp_path: Path) -> None:
    directories = unpack(THREE_NODES, tmp_path)
    async with Nodes(directories, {"takeover.without.nodes": "1"}) as nodes:
        await asyncio.gather(*(nodes.processes[each].start(PATIENCE) for each in (2, 3)))
        await nodes.processes[1].start(PATIENCE)
        await assert_as_kafka(nodes, THREE_NODES)


def test_dev_takes_over_only_on_request(tmp_path: Path) -> None:
    (directory,) = unpack(ONE_NODE, tmp_path)
    kafkas = digests(directory)
    program = [sys.executable, "-m", "kraft"]

    def dev(*flags: str) -> subprocess.CompletedProcess[str]:
        words = ["dev", f"--data-dir={directory}", "--port=0", "--set=log.retention.ms=-1", *flags]
        listing = [*program, *words, "--", *program, "topics", "list"]
        return subprocess.run(listing, capture_output=True, text=True, check=False)

    assert "add --take-over" in dev().stderr
    assert largest_log(directory).name.rpartition("-")[0] in dev("--take-over").stdout
    assert digests(directory) == kafkas


def test_a_later_start_without_the_setting_keeps_the_retention(tmp_path: Path) -> None:
    (directory,) = unpack(ONE_NODE, tmp_path)
    program = [sys.executable, "-m", "kraft"]
    dev = [*program, "dev", f"--data-dir={directory}", "--port=0"]
    subprocess.run(
        [*dev, "--take-over", "--set=log.retention.ms=-1", "--", *program, "--version"], check=True
    )
    asked = ["configs", "get", "--topic", "__consumer_offsets", "retention.ms"]
    shown = subprocess.run([*dev, "--", *program, *asked], capture_output=True, text=True, check=True)
    assert shown.stdout.split()[-1] == "-1"
