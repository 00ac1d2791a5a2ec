"""Completion of commands, flags and live names."""

import asyncio
import os
import sys
from pathlib import Path

import pytest

from cli.embedded import complete
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.target import Target
from kraft.launch.children import reserve_port
from tests.admin.frame.keyboard import on_terminal
from tests.admin.support import CommandRunner
from tests.waiting import PATIENCE


def test_words_complete_without_a_cluster(offline_cli: CommandRunner) -> None:
    offline_cli(f"context add down --use -b 127.0.0.1:{reserve_port()}")
    assert complete([], "topi") == ["topics"]
    assert complete(["topics"], "de") == ["describe", "delete"]
    assert complete(["topics", "list"], "--und") == ["--under-replicated"]
    assert complete(["topics", "list", "-o"], "y") == ["yaml"]
    assert complete(["topics", "list", "--context"], "") == ["down"]
    assert complete(["topics", "describe"], "") == []


async def test_names_come_from_the_cluster_unless_they_need_quotes(
    cli: CommandRunner, target: Target, name: str
) -> None:
    await cli.run("topics create", name)
    for group in (f"{name}-readers", f"{name} $(words)"):
        await commit_offsets(target, group, {(name, 0): 0})
    assert await asyncio.to_thread(complete, ["topics", "delete"], name[:-1]) == [name]
    assert await asyncio.to_thread(complete, ["groups", "describe"], name) == [f"{name}-readers"]


@pytest.mark.cluster
@pytest.mark.long
def test_the_tab_key_in_bash(
    offline_cli: CommandRunner, kraft_bootstrap: str, name: str, tmp_path: Path
) -> None:
    """Bash splits the address at its colons before the program sees the words."""
    offline_cli(f"topics create {name}-whole --timeout {PATIENCE} -b {kraft_bootstrap}")
    (tmp_path / "rc").write_text('eval "$(kraft --show-completion)"; PS1="ready> "')
    environment = {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "KRAFT_BOOTSTRAP": f"127.0.0.1:{reserve_port()}",
        "TERM": "dumb",
    }
    with on_terminal(["bash", "--rcfile", tmp_path / "rc", "-i"], environment) as bash:
        bash.expect("ready> ")
        bash.type(f"kraft topi\tdesc\t--timeout={PATIENCE} -b {kraft_bootstrap} {name}\t-o json\n")
        bash.expect(f'"name": "{name}-whole"')
