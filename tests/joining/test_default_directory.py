"""The data directory of a node whose settings name none."""

import os
from pathlib import Path

import pytest

from cli.format import format_directories
from cli.plain_arguments import read_arguments
from cli.run import gather_config, read_start
from kraft.server.config import ConfigError, build
from kraft.server.config.build import directories_in
from kraft.system.files import HOME_VARIABLE
from kraft.system.user_folders import state_folder

LASTING = "home/.local/state/kraft-node/data"
TEMPORARY = "tmp/kafka-logs"
MEMBER = ("membership.json", "meta.properties")
PLAIN = ("meta.properties", "cluster.properties")


@pytest.fixture(autouse=True)
def own_tmp(monkeypatch, tmp_path):
    monkeypatch.setattr(build, "DEFAULT_LOG_DIR", str(tmp_path / TEMPORARY))


def directory_of(line, environment):
    start = read_start(read_arguments(line.split()), environment)
    assert directories_in(start.given, environment) == (start.log_dirs, start.directory)
    return Path(start.directory)


@pytest.mark.parametrize(
    ("line", "stored", "expected"),
    [
        ("--init", {}, LASTING),
        ("--join token", {}, LASTING),
        ("--set join.secret=0123456789abcdef", {}, LASTING),
        ("--node-id 1", {}, TEMPORARY),
        ("--init", {TEMPORARY: MEMBER}, TEMPORARY),
        ("--init", {TEMPORARY: PLAIN}, TEMPORARY),
        ("", {TEMPORARY: MEMBER}, TEMPORARY),
        ("", {LASTING: MEMBER}, LASTING),
        ("", {LASTING: MEMBER, TEMPORARY: MEMBER}, LASTING),
        ("--init", {LASTING: MEMBER, TEMPORARY: PLAIN}, LASTING),
        ("--node-id 1", {LASTING: MEMBER, TEMPORARY: PLAIN}, TEMPORARY),
    ],
)
def test_a_member_lives_outside_tmp_unless_its_data_are_there(line, stored, expected, tmp_path):
    for folder, names in stored.items():
        (tmp_path / folder).mkdir(parents=True)
        for name in names:
            (tmp_path / folder / name).touch()
    assert directory_of(line, {HOME_VARIABLE: str(tmp_path / "home")}) == tmp_path / expected


@pytest.mark.parametrize("line", ["--init", "--join token"])
def test_a_new_member_refuses_a_directory_that_was_formatted_in_tmp(line, tmp_path):
    environment = {HOME_VARIABLE: str(tmp_path / "home")}
    config = gather_config(read_arguments(["--node-id", "1"]), environment)
    format_directories(config, [], ignore_formatted=False)
    assert directory_of("", environment) == tmp_path / TEMPORARY
    with pytest.raises(ConfigError, match="Move the directory"):
        directory_of(line, environment)
    (tmp_path / LASTING).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / TEMPORARY).rename(tmp_path / LASTING)
    assert directory_of(line, environment) == tmp_path / LASTING


@pytest.mark.parametrize("flag", ["--log-dirs=data", "--set=log.dir=data", "--set=metadata.log.dir=data"])
def test_a_named_directory_wins(flag, tmp_path):
    assert directory_of(f"--init {flag}", {HOME_VARIABLE: str(tmp_path)}) == Path("data")


def test_only_an_absolute_state_folder_counts(tmp_path):
    home = {HOME_VARIABLE: str(tmp_path / "home")}
    assert directory_of("--init", home | {"XDG_STATE_HOME": str(tmp_path)}) == tmp_path / "kraft-node/data"
    assert directory_of("--init", home | {"XDG_STATE_HOME": "state"}) == tmp_path / LASTING


@pytest.mark.parametrize("environment", [{}, {HOME_VARIABLE: "/home/a,b"}])
def test_a_user_without_a_usable_home_must_name_a_directory(environment):
    with pytest.raises(ConfigError, match="Pass --log-dirs"):
        directory_of("--init", environment)


def test_no_test_has_its_state_in_the_real_home():
    assert state_folder(os.environ).parent.name.startswith("kraft-state-")
