"""A node that cannot start prints a one-line reason and changes nothing."""

import json
import re
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import plan_cluster
from tests.own_nodes import OwnNodes

FLAGS = {"node_id", "listeners", "node_listener", "log_dirs", "log_format"}

Run = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture
def run(tmp_path: Path) -> Run:
    """Runs a node that should exit by itself; `settings` override a working configuration."""

    def start(**settings: str) -> subprocess.CompletedProcess[str]:
        given = {
            "node_id": "1",
            "listeners": f"PLAINTEXT://127.0.0.1:{reserve_port()}",
            "node_listener": f"127.0.0.1:{reserve_port()}",
            "log_dirs": str(tmp_path / "data"),
        } | settings
        command = [sys.executable, "-m", "kraft", "run"]
        for name, value in given.items():
            if name in FLAGS:
                command += [f"--{name.replace('_', '-')}", value]
            else:
                command += ["--set", f"{name.replace('_', '.')}={value}"]
        return subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)

    return start


def only_line(ended: subprocess.CompletedProcess[str]) -> str:
    """Check that the node failed, and return its only non-log line."""
    assert ended.returncode == 1, ended
    assert "Traceback" not in ended.stderr
    said = [line for line in ended.stderr.splitlines() if line.startswith("error: ")]
    assert len(said) == 1, ended.stderr
    return said[0].removeprefix("error: ")


@pytest.fixture
def listening() -> Iterator[socket.socket]:
    """A socket that occupies a port."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server


@pytest.mark.parametrize("setting", ["listeners", "node_listener"])
def test_a_port_in_use(run: Run, listening: socket.socket, setting: str) -> None:
    port = listening.getsockname()[1]
    scheme = "PLAINTEXT://" if setting == "listeners" else ""
    line = only_line(run(**{setting: f"{scheme}127.0.0.1:{port}"}))
    assert f"127.0.0.1:{port}" in line
    assert "address already in use" in line.lower()


def test_an_address_of_another_machine(run: Run) -> None:
    line = only_line(run(listeners=f"PLAINTEXT://192.0.2.1:{reserve_port()}"))
    assert line.startswith("cannot listen on 192.0.2.1")


def test_a_file_where_the_directory_should_be(run: Run, tmp_path: Path) -> None:
    (tmp_path / "data").write_text("mine")
    assert only_line(run()).startswith(str(tmp_path / "data"))
    assert (tmp_path / "data").read_text() == "mine"


def test_a_directory_below_a_file(run: Run, tmp_path: Path) -> None:
    (tmp_path / "file").write_text("mine")
    assert str(tmp_path / "file" / "data") in only_line(run(log_dirs=str(tmp_path / "file" / "data")))


def stored(node_id: int = 1, cluster_id: str = "AAAAAAAAAAAAAAAAAAAAAA") -> str:
    return f"version=1\nnode.id={node_id}\ncluster.id={cluster_id}\ndirectory.id=BBBBBBBBBBBBBBBBBBBBBB\n"


@pytest.mark.parametrize(
    ("content", "settings", "reason"),
    [
        (stored(node_id=7), {}, "belongs to node 7, this is node 1"),
        (stored(), {"cluster_id": "CCCCCCCCCCCCCCCCCCCCCC"}, "belongs to cluster AAAAAAAAAAAAAAAAAAAAAA"),
        ("version=1\n", {}, "meta.properties"),
        ("\x00\x01 no properties", {}, "meta.properties"),
    ],
)
def test_a_directory_of_somebody_else(
    run: Run, tmp_path: Path, content: str, settings: dict[str, str], reason: str
) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "meta.properties").write_text(content)
    assert reason in only_line(run(**settings))
    assert (tmp_path / "data" / "meta.properties").read_text() == content
    assert {path.name for path in (tmp_path / "data").iterdir()} <= {"meta.properties", ".lock"}


async def test_other_voters(run: Run, tmp_path: Path) -> None:
    """A cluster of one node is given two more controllers. Its addresses may change."""
    plan = plan_cluster(1, 1, tmp_path)
    async with AsyncExitStack() as stack:
        await OwnNodes(plan, stack, tmp_path).start(plan.nodes)
    ports = [reserve_port() for _ in range(3)]
    ended = run(
        log_dirs=str(tmp_path / plan.nodes[0].name),
        node_listener=f"127.0.0.1:{ports[0]}",
        controller_quorum_voters=",".join(f"{n}@127.0.0.1:{port}" for n, port in enumerate(ports, 1)),
        cluster_secret="0" * 32,
    )
    assert "belongs to the voters 1, but controller.quorum.voters has 1,2,3." in only_line(ended)
    moved = plan_cluster(1, 1, tmp_path)
    async with AsyncExitStack() as stack:
        await OwnNodes(moved, stack, tmp_path).start(moved.nodes)


def test_a_fatal_error_is_an_event_of_the_log(run: Run, tmp_path: Path) -> None:
    (tmp_path / "data").write_text("mine")
    assert re.search(r"^[-\d]+ [:.\d]+ ERROR +\[1\] node node.failed reason=", run().stderr, re.MULTILINE)
    ended = run(log_format="json")
    *_, last = map(json.loads, ended.stderr.splitlines())
    assert (ended.returncode, last["level"], last["event"]) == (1, "error", "node.failed")
    assert last["reason"].startswith(str(tmp_path / "data"))
