"""The command line: its output, and one-line errors."""

import socket
import subprocess
import sys
from pathlib import Path

import pytest
from typer.testing import CliRunner

from cli.app import app
from cli.dev import DevOptions, run_dev
from cli.run import RunOptions, gather_config
from kraft import __version__
from kraft.process.events import LogFormat
from kraft.server.config import ConfigError

INSTEAD = "Use --port or --data-dir, or `kraft-node run`."
SECRET = "a secret of the cluster"


def options(
    config: Path | None = None, flags: dict[str, tuple[str, str | None]] | None = None, *assignments: str
) -> RunOptions:
    return RunOptions(config, flags or {}, assignments, "json", 7, None)


def test_flags_win_over_the_environment_over_the_file(tmp_path: Path) -> None:
    file = tmp_path / "server.properties"
    file.write_text(f"node.id=1\nnum.partitions=2\nbroker.rack=file\ncluster.secret={SECRET}\nlog.dirs=/a\n")
    environment = {"KRAFT_NODE_ID": "2", "KRAFT_BROKER_RACK": "environment", "HOME": "/root"}
    flags = {"node.id": ("--node-id", "3"), "log.dirs": ("--log-dirs", None)}
    config = gather_config(options(file, flags, "broker.rack=set", "node.id=4"), environment)
    assert (config.node_id, config.rack, config.log_dirs) == (3, "set", ("/a",))
    assert config.settings["num.partitions"] == 2
    assert (config.process.log_format, config.process.ready_fd) == (LogFormat.JSON, 7)


def test_a_mistake_names_where_it_was_made(tmp_path: Path) -> None:
    file = tmp_path / "server.properties"
    file.write_text("node.id=x")
    with pytest.raises(ConfigError, match=r"server\.properties:1: node\.id=x: not a node id"):
        gather_config(options(file), {})
    with pytest.raises(ConfigError, match=r"^KRAFT_NODE_ID: "):
        gather_config(options(), {"KRAFT_NODE_ID": "x"})
    with pytest.raises(ConfigError, match=r"^--role: "):
        gather_config(options(None, {"process.roles": ("--role", "x")}), {"KRAFT_NODE_ID": "1"})
    with pytest.raises(ConfigError, match=r"nowhere: No such file or directory\. Check"):
        gather_config(options(tmp_path / "nowhere"), {})


@pytest.mark.parametrize(
    ("arguments", "message", "status"),
    [
        (
            ["run", "--node-id", "1", "--set", "a.b=c"],
            "--set: a.b: unknown setting. See docs/configuration.md for all settings.",
            2,
        ),
        (["run", "--node-id", "1", "--set", "a.b"], "--set a.b: not of the form key=value", 2),
        (["run"], "node.id: not set. Set it in the file, with --set node.id=1 or with KRAFT_NODE_ID.", 2),
        (
            ["topics", "list", "--bootstrap-server", "nowhere"],
            "--bootstrap-server: 'nowhere' is not host:port. Write it like localhost:9092.",
            2,
        ),
        (["topics", "create", "t", "--config", "x"], "--config x: not of the form key=value", 2),
        (
            ["dev", "--brokers", "0"],
            "a cluster must have 1 to 100 controllers and 1 to 100 brokers. Choose counts in that range.",
            2,
        ),
        (["dev", "--set", "x"], "--set x: not of the form key=value", 2),
        (
            ["dev", "--brokers", "0", "--set", "log.dirs=/d"],
            "--set log.dirs: dev sets this separately for each node. " + INSTEAD,
            2,
        ),
        (
            ["dev", "--brokers", "0", "--set", "process.roles=broker"],
            "--set process.roles: dev sets this separately for each node. " + INSTEAD,
            2,
        ),
        (["dev", "--port", "65536"], "port 65536: out of range. Choose a --port up to 65535.", 2),
    ],
)
def test_a_wrong_command_is_one_line(arguments: list[str], message: str, status: int) -> None:
    result = CliRunner().invoke(app, arguments)
    lines = result.stderr.splitlines()
    assert (lines, result.exit_code) == ([f"error: {message}"], status)


def test_the_version_is_the_installed_one() -> None:
    result = CliRunner().invoke(app, ["--version"])
    assert (result.stdout, result.exit_code) == (f"{__version__}\n", 0)


@pytest.mark.parametrize(("flag", "number"), [("--partitions", 1 << 31), ("--replication-factor", 1 << 15)])
def test_a_number_that_no_request_can_hold_is_refused(flag: str, number: int) -> None:
    result = CliRunner().invoke(app, ["topics", "create", "t", flag, str(number)])
    assert result.exit_code == 2
    assert f"Invalid value for '{flag}'" in result.stderr


def test_dev_says_which_port_is_taken(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        other.listen()
        port = other.getsockname()[1]
        assert run_dev(DevOptions(1, 1, tmp_path, port, ())) == 1
    expected = f"error: cannot listen on port {port}: address already in use. Choose another with --port.\n"
    assert capsys.readouterr().err == expected


@pytest.mark.parametrize(("controllers", "brokers"), [(1, 1), (1, 2), (5, 3)])
def test_dev_does_not_change_the_controllers_of_what_was_kept(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, controllers: int, brokers: int
) -> None:
    for name in ("controller-101", "controller-102", "controller-103", "broker-1"):
        (tmp_path / name).mkdir()
        text = f"version=1\nnode.id={name.rpartition('-')[2]}\ncluster.id=c\ndirectory.id=d\n"
        (tmp_path / name / "meta.properties").write_text(text)
    assert run_dev(DevOptions(controllers, brokers, tmp_path, 0, ())) == 2
    expected = (
        f"error: {tmp_path}: has data of controller-101, controller-102, controller-103, "
        "and the set of controllers is fixed at the start. Use the earlier counts, or another --data-dir.\n"
    )
    assert capsys.readouterr().err == expected


@pytest.mark.cluster
def test_help_does_not_load_the_server() -> None:
    program = (
        "import sys; from typer.testing import CliRunner; from cli.app import app;"
        "result = CliRunner().invoke(app, ['--help']); assert result.exit_code == 0;"
        "print([name for name in ('aiohttp', 'pysyncobj', 'kraft.server.node') if name in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout == "[]\n"
