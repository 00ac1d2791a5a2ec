"""A kill before any change of the disk leaves Kafka's data usable, and the next attempt succeeds."""

import json
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from kraft.server.config.taken_over import DRAFT_FOLDER, OWN_FOLDER
from kraft.server.takeover.space import LINK_TRIAL
from kraft.server.takeover.way_back import RELEASED_FOLDER
from tests.takeover.kafka_files import ONE_NODE, command, digests, largest_log, unpack

pytestmark = [pytest.mark.cluster, pytest.mark.linux]

Attempt = Callable[..., tuple[str, list[str]]]
EVERY_STEP = pytest.mark.parametrize("is_thorough", [False, pytest.param(True, marks=pytest.mark.long)])


@pytest.fixture(scope="module")
def attempt() -> Iterator[Attempt]:
    words = [sys.executable, "-m", "tests.takeover.killing"]
    root = Path(__file__).parents[2]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
    with subprocess.Popen(words, cwd=root, text=True, **pipes) as server:

        def run(verb: str, directories: list[Path], fatal: int = 0) -> tuple[str, list[str]]:
            print(json.dumps([verb, ",".join(map(str, directories)), fatal]), file=server.stdin, flush=True)
            return tuple(json.loads(server.stdout.readline()))

        yield run


def two_disks(folder: Path) -> list[Path]:
    """The sample, with one log on a second disk."""
    (first,) = unpack(ONE_NODE, folder)
    second = first.with_name("disk1")
    second.mkdir()
    for path in (first / "meta.properties", *first.glob("*-checkpoint"), *first.glob(".kafka_clean*")):
        shutil.copy(path, second)
    shutil.move(largest_log(first), second)
    return [first, second]


def steps_of(changes: list[str], *, is_thorough: bool) -> list[int]:
    """The numbers of all changes, or of the last change of each kind."""
    last_of_kind = {kind: number for number, kind in enumerate(changes, 1)}
    return list(range(1, len(changes) + 1)) if is_thorough else sorted(last_of_kind.values())


def own_segments(directories: list[Path]) -> dict[Path, bytes]:
    found = digests(*(each / OWN_FOLDER for each in directories), with_own=True)
    return {path: it for path, it in found.items() if not path.parent.name.startswith("__cluster_metadata")}


@EVERY_STEP
def test_a_takeover_is_killed_at_each_step(attempt: Attempt, is_thorough: bool, tmp_path: Path) -> None:
    directories = two_disks(tmp_path)
    kafkas = digests(*directories)
    names = {each: {*each.iterdir()} for each in directories}
    outcome, changes = attempt("run", directories)
    assert outcome == "done"
    whole = own_segments(directories)
    renamed = set()
    for step in steps_of(changes, is_thorough=is_thorough):
        for directory in directories:
            shutil.rmtree(directory / OWN_FOLDER)
            if directory / ".lock" not in names[directory]:
                (directory / ".lock").unlink()
        assert attempt("run", directories, step)[0] == "killed"
        found = {path: it for path, it in digests(*directories).items() if path.name != LINK_TRIAL}
        assert found == kafkas, changes[step - 1]
        for directory in directories:  # Kafka would stop at any other folder
            added = {each.name for each in {*directory.iterdir()} - names[directory]}
            assert added <= {OWN_FOLDER, DRAFT_FOLDER, ".lock", LINK_TRIAL}
        renamed.add(sum((each / OWN_FOLDER).exists() for each in directories))
        assert attempt("run", directories)[0] == "done", changes[step - 1]
        assert not any((each / LINK_TRIAL).exists() for each in directories)
        assert own_segments(directories) == whole, changes[step - 1]
    assert renamed >= {0, 1}
    assert digests(*directories) == kafkas


def test_a_release_needs_no_space(attempt: Attempt, tmp_path: Path) -> None:
    directories = two_disks(tmp_path)
    assert attempt("run", directories)[0] == "done"
    outcome, changes = attempt("release", directories)
    assert outcome == "done"
    assert {each.split()[0] for each in changes} == {"os.rename", "os.remove", "os.rmdir", "os.link"}


@pytest.mark.parametrize("verb", ["release", "discard"])
def test_the_end_of_a_takeover_survives_a_kill(attempt: Attempt, verb: str, tmp_path: Path) -> None:
    def taken_over() -> list[Path]:
        shutil.rmtree(tmp_path / "node", ignore_errors=True)
        directories = two_disks(tmp_path / "node")
        assert attempt("run", directories)[0] == "done"
        return directories

    directories = taken_over()
    kafkas = digests(*directories)
    whole = own_segments(directories)
    outcome, changes = attempt(verb, directories)
    assert outcome == "done"
    renames = [number for number, kind in enumerate(changes, 1) if kind.startswith("os.rename")]
    for step in sorted({renames[0], renames[-1], len(changes) // 3}):
        assert attempt(verb, taken_over(), step)[0] == "killed"
        if verb == "discard":
            assert digests(*directories) == kafkas
            command("discard", directories, "--execute")
            assert not any((each / OWN_FOLDER).exists() for each in directories)
        else:
            is_barred = (directories[0] / RELEASED_FOLDER).exists()
            assert is_barred or digests(*directories) == kafkas
        assert attempt("run", directories)[0] == "done", changes[step - 1]
        assert verb == "discard" or attempt(verb, directories)[0] == "done"
        assert own_segments(directories) == whole
