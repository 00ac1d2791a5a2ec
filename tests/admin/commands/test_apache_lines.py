"""The documented command lines that need Apache Kafka. The cluster is shared, so each name gets a prefix."""

import asyncio
import re
from pathlib import Path

import pytest

from cli.embedded import run
from kraft.admin.operations.target import Target
from tests.admin.commands.clients.scenes import fill_topic, write_without_coordinator
from tests.admin.support import CommandRunner, only_apache
from tests.docs.command_lines import APACHE_NEEDS, all_scripts, need_of
from tests.docs.shell import run_lines


@only_apache
@pytest.mark.parametrize("need", APACHE_NEEDS)
async def test_the_lines_run(
    need: str, cli: CommandRunner, target: Target, name: str, is_kafka_3: bool, tmp_path: Path
) -> None:
    if is_kafka_3 and need == "Apache Kafka 4":
        pytest.skip(f"needs {need}")
    lines = [
        re.sub(r"(--(topic|group|principal) '?)", rf"\1{name}-", line)
        for script in all_scripts().values()
        for line in script
        if need_of(line) == need
    ]
    assert lines
    if need == "a hanging one":
        await fill_topic(target, f"{name}-orders")
        await write_without_coordinator(target, f"{name}-orders")
        lines.append(f"kraft topics delete {name}-orders")
    elif need == "an authorizer":
        lines.append(f"kraft acls delete --principal {name}-shop --execute")
    await asyncio.to_thread(run_lines, lines, tmp_path, run)
