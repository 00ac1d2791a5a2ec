"""`kraft-node dev` end to end: it prints its address, serves, and cleans up."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from cli.frame.execution import DEGRADED
from tests.cli.dev_process import bootstrap_in, dev_cluster, pids_in
from tests.pidfds import pidfd_open, pidfd_send_signal

pytestmark = [pytest.mark.xdist_group("processes")]


def kraft(bootstrap: str, *arguments: str) -> str:
    environment = {**os.environ, "KRAFT_BOOTSTRAP": bootstrap}
    done = subprocess.run(
        [sys.executable, "-m", "kraft", *arguments],
        capture_output=True,
        text=True,
        check=False,
        env=environment,
    )
    # `kraft cluster` may see a controller that has only just started, and is not yet linked to the others.
    assert done.returncode in (0, DEGRADED), done
    return done.stdout


@pytest.mark.linux
def test_one_node_by_default_and_nothing_is_left(tmp_path: Path) -> None:
    with dev_cluster(temporary=tmp_path) as (process, said):
        (pid,) = pids_in(said)
        ended = pidfd_open(pid)
        assert (
            kraft(bootstrap_in(said), "topics", "create", "orders", "--partitions", "3") == "created orders\n"
        )
        assert kraft(bootstrap_in(said), "topics", "list") == "orders\n"
        assert "3 partitions" in kraft(bootstrap_in(said), "topics", "describe", "orders")
        assert "1 topic, 3 partitions, 0 under-replicated" in kraft(
            bootstrap_in(said), "cluster", "--timeout", "30"
        )
        assert kraft(bootstrap_in(said), "topics", "delete", "orders") == "deleted orders\n"
        assert kraft(bootstrap_in(said), "topics", "list") == ""
    assert process.returncode == 0
    with pytest.raises(ProcessLookupError):
        pidfd_send_signal(ended, signal.SIGTERM)
    os.close(ended)
    assert list(tmp_path.iterdir()) == []


def test_nothing_is_left_when_the_terminal_is_closed(tmp_path: Path) -> None:
    with dev_cluster(temporary=tmp_path) as (process, _):
        process.send_signal(signal.SIGHUP)
        assert process.wait(30) == 0
    assert list(tmp_path.iterdir()) == []


def refused(bootstrap: str, *arguments: str) -> str:
    """The error line of a command that the cluster rejects."""
    command = [sys.executable, "-m", "kraft", *arguments, "--bootstrap-server", bootstrap]
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (ended.returncode, ended.stdout) == (1, "")
    (line,) = ended.stderr.splitlines()
    return line


def test_a_refused_command_prints_one_line_and_changes_nothing(tmp_path: Path) -> None:
    with dev_cluster(temporary=tmp_path) as (_, said):
        bootstrap = bootstrap_in(said)
        kraft(bootstrap, "topics", "create", "orders", "--partitions", "3")
        before = kraft(bootstrap, "topics", "describe", "orders")
        create = ("topics", "create")
        unknown = "UNKNOWN_TOPIC_OR_PARTITION"
        for arguments, code in (
            ((*create, "t", "--replication-factor", "2"), "INVALID_REPLICATION_FACTOR"),
            ((*create, "t", "--partitions", "0"), "INVALID_PARTITIONS"),
            ((*create, "a/b"), "INVALID_TOPIC_EXCEPTION"),
            ((*create, "t", "--config", "retention.ms=soon"), "INVALID_CONFIG"),
            ((*create, "orders"), "TOPIC_ALREADY_EXISTS"),
            (("topics", "describe", "nothing"), unknown),
            (("topics", "delete", "nothing"), unknown),
        ):
            found = refused(bootstrap, *arguments)
            assert re.fullmatch(rf"error: cannot {arguments[1]} topic '.+': .+ \({code}\)\. .+\.", found)
        assert kraft(bootstrap, "topics", "list") == "orders\n"
        assert kraft(bootstrap, "topics", "describe", "orders") == before


def test_several_nodes_are_processes_that_find_each_other(tmp_path: Path) -> None:
    data = tmp_path / "data"
    size = ["--controllers", "3", "--brokers", "2", "--data-dir", str(data)]
    with dev_cluster(*size, temporary=tmp_path) as (process, said):
        assert len(set(pids_in(said))) == 5
        arguments = ["topics", "create", "orders", "--replication-factor", "2"]
        assert kraft(bootstrap_in(said), *arguments) == "created orders\n"
        assert "0 under-replicated" in kraft(bootstrap_in(said), "cluster", "--timeout", "30")
    assert process.returncode == 0
    assert (data / "broker-1" / "meta.properties").exists()
    with dev_cluster(*size, temporary=tmp_path) as (_, said):
        assert kraft(bootstrap_in(said), "topics", "list") == "orders\n", "the data was kept"


def test_a_broker_can_be_added_to_what_was_kept(tmp_path: Path) -> None:
    data = ("--data-dir", str(tmp_path / "data"))
    with dev_cluster("--brokers", "2", *data, temporary=tmp_path) as (_, said):
        kraft(bootstrap_in(said), "topics", "create", "orders")
    with dev_cluster("--brokers", "3", *data, temporary=tmp_path) as (_, said):
        assert len(pids_in(said)) == 4
        assert kraft(bootstrap_in(said), "topics", "list") == "orders\n"


def test_a_node_cannot_have_a_directory_that_is_in_use(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with dev_cluster("--data-dir", str(data), temporary=tmp_path):
        second = subprocess.run(
            [sys.executable, "-m", "kraft", "dev", "--port", "0", "--data-dir", str(data)],
            capture_output=True,
            text=True,
            check=False,
        )
    assert second.returncode == 1
    assert "is in use by another process" in second.stderr
    assert second.stderr.count("\n") == 1


def test_nodes_shut_down_in_order_when_the_output_is_gone(tmp_path: Path) -> None:
    with dev_cluster("--data-dir", str(tmp_path), temporary=tmp_path) as (process, _):
        process.stdout.close()
        process.send_signal(signal.SIGHUP)
        assert process.wait(30) == 0
    assert "node.leaving" in (tmp_path / "controller-broker-1.log").read_text()


def test_sighup_shuts_a_node_down_and_dev_ends_with_its_last_node(tmp_path: Path) -> None:
    with dev_cluster("--data-dir", str(tmp_path), temporary=tmp_path) as (process, said):
        os.kill(*pids_in(said), signal.SIGHUP)
        assert "exited (status 0)" in process.stdout.readline()
        assert process.wait(30) == 1
        assert "error: the cluster has stopped: " in process.stdout.read()
    assert f"logs in {tmp_path}/*.log\n" in said
    assert "node.signalled signal=SIGHUP" in (tmp_path / "controller-broker-1.log").read_text()
