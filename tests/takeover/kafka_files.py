"""Unpacks the directories that Apache Kafka has written, and runs commands and nodes on them."""

import asyncio
import contextlib
import hashlib
import io
import json
import os
import tarfile
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from cli.embedded import run
from cli.run import RunOptions, node_config, read_start
from cli.terminal.streams import Terminal
from kafkawire.records import build_batch, headers
from kraft.launch.children import ManagedProcess, reserve_port
from kraft.server.config import NodeConfig
from kraft.server.config.taken_over import OWN_FOLDER
from metadata.configs.takeover_keys import TAKE_OVER
from tests.forked_nodes import FORKS
from tests.takeover.oracle.settings import AS_STOPPED
from tests.waiting import PATIENCE

SAMPLES = Path(__file__).with_name("samples")
ONE_NODE = "kafka-4.4"
THREE_NODES = "kafka-4.4-three"
KEEPS_ALL = "log.retention.ms=-1"
"""As in Kafka's file. The samples grow older than the default retention."""
_SETTINGS = {
    **AS_STOPPED,
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "transaction.state.log.min.isr": "1",  # as in the file of the samples
    "share.coordinator.state.topic.min.isr": "1",
}


def unpack(sample: str, folder: Path) -> list[Path]:
    """The log directory of each node. The empty 20 MB of the metadata log's indexes are left out."""
    with tarfile.open(SAMPLES / f"{sample}.tar.gz") as archive:
        for member in archive:
            is_unused = "__cluster_metadata" in member.name and member.name.endswith("index")
            if not is_unused and (content := archive.extractfile(member)) is not None:
                path = folder / member.name
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(content.read())
    return sorted(folder.glob("*/disk0"))


def kafkas_view(sample: str) -> dict[str, Any]:
    """What Kafka itself shows after a restart, without the logins, which need a further listener."""
    view = json.loads((SAMPLES / f"{sample}.json").read_text())
    view.pop("logins", None)
    return view


def digests(*directories: Path, with_own: bool = False) -> dict[Path, bytes]:
    """The content of Kafka's files. The node may put back the empty file `.lock`."""
    own = [] if with_own else [f"{OWN_FOLDER[:-1]}{number}" for number in range(1, 5)]
    return {
        path: hashlib.sha256(path.read_bytes()).digest()
        for directory in directories
        for path in directory.rglob("*")
        if path.is_file() and path.name != ".lock" and path.relative_to(directory).parts[0] not in own
    }


def largest_log(directory: Path) -> Path:
    """The folder of a user's partition with the most segments."""
    folders = (each for each in sorted(directory.iterdir()) if each.is_dir() and each.name[0] != "_")
    live = (each for each in folders if each.name.rpartition("-")[2].isdecimal())
    return max(live, key=lambda each: len(list(each.glob("*.log"))))


def append_records(
    log: Path, pairs: Sequence[tuple[bytes, bytes | None]], *, in_new_segment: bool = False
) -> None:
    """Write a batch behind the log's last batch."""
    path = max(each for each in log.glob("*.log") if each.stat().st_size)
    *_, (position, last) = headers(path.read_bytes())
    records = [(last.max_timestamp, *each) for each in pairs]
    batch = build_batch(records, base_offset=last.next_offset, leader_epoch=last.partition_leader_epoch)
    if in_new_segment:
        (log / f"{last.next_offset:020}.log").write_bytes(batch)
        return
    with path.open("r+b") as file:
        file.seek(position + last.size)
        file.write(batch)


def config_of(
    directory: Path, *assignments: str, file: Path | None = None, is_asked: bool = True
) -> NodeConfig:
    """Do all that `kraft-node run` does before the node starts, and so take over if that `is_asked`."""
    flags = {"log.dirs": ("--log-dirs", str(directory)), TAKE_OVER: ("--take-over", str(is_asked))}
    options = RunOptions(file, flags, (KEEPS_ALL, *assignments), "human", None, None)
    with pytest.MonkeyPatch.context() as patch:  # this process keeps its log handlers and its libraries
        patch.setattr("kraft.server.takeover.start.configure_logging", lambda *_, **__: None)
        patch.setattr("cli.kafka_data.import_node", lambda: None)
        return node_config(read_start(options, {}))


def assert_refused(directories: list[Path], reason: str, *flags: str) -> None:
    before = digests(*directories, with_own=True)
    status, output = command("check", directories, *flags)
    assert (status, len(output.splitlines())) == (1, 1), output
    assert reason in output
    assert digests(*directories, with_own=True) == before


def command(verb: str, directories: Sequence[Path], *flags: str, keeps_all: bool = True) -> tuple[int, str]:
    """The exit status and the output of `kraft takeover VERB`."""
    output = io.StringIO()
    retention = [f"--set={KEEPS_ALL}"] if keeps_all else []
    words = ["takeover", verb, "--log-dirs", ",".join(map(str, directories)), *retention, *flags]
    with contextlib.redirect_stderr(output):
        return run(words, Terminal(output, output, io.StringIO())), output.getvalue()


def run_on_sample(verb: str, flags: Iterable[str], terminal: Terminal) -> int:
    """Run `kraft takeover VERB` on a new copy of the sample, in the state that the verb needs."""

    async def take_over() -> None:
        async with Nodes([directory]) as nodes:
            await nodes.processes[1].start(PATIENCE)

    with tempfile.TemporaryDirectory() as folder:
        (directory,) = unpack(ONE_NODE, Path(folder))
        if verb != "check":
            asyncio.run(take_over())
        return run(["takeover", verb, f"--log-dirs={directory}", f"--set={KEEPS_ALL}", *flags], terminal)


class Nodes:
    """A process for each of Kafka's nodes, by its id. None of them runs yet."""

    def __init__(self, directories: Sequence[Path], settings: Mapping[str, str] = {}) -> None:
        ids = range(1, len(directories) + 1)
        self.ports = {each: reserve_port() for each in ids}
        voters = ",".join(f"{each}@127.0.0.1:{reserve_port()}" for each in ids)
        environment = {name: text for name, text in os.environ.items() if not name.startswith("KRAFT_")}
        self.processes = {
            each: ManagedProcess(
                f"node-{each}",
                [
                    *("kraft-node", "run", "--take-over", f"--log-dirs={directory}"),
                    f"--listeners=PLAINTEXT://127.0.0.1:{self.ports[each]}",
                    f"--controller-quorum-voters={voters}",
                    *(f"--set={key}={text}" for key, text in {**_SETTINGS, **settings}.items()),
                ],
                directory.with_name("node.log"),
                environment | {"KRAFT_CLUSTER_SECRET": "the secret of a takeover"},
                FORKS.spawn,
            )
            for each, directory in zip(ids, directories, strict=True)
        }

    @property
    def bootstrap(self) -> str:
        return ",".join(f"127.0.0.1:{port}" for port in self.ports.values())

    def log_of(self, node: int) -> str:
        path = self.processes[node].log_path
        return path.read_text() if path.exists() else ""

    async def __aenter__(self) -> Nodes:
        return self

    async def __aexit__(self, *_: object) -> None:
        for process in self.processes.values():
            await process.kill()
