"""A plan is refused if a value that it overwrites changes while the user reads the preview."""

import json
import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest

from cli.embedded import run
from kraft.admin.operations.configs.changes import apply_config_change, plan_config_change
from kraft.admin.operations.configs.reading import ConfigScope
from tests.admin.frame.screen import seated
from tests.admin.support import only_kraft

pytestmark = only_kraft

CHANGES = {
    "topics alter @ -c segment.ms=1d": "configs set --topic @ segment.ms=2d",
    "topics alter @ --unset retention.ms": "configs set --topic @ retention.ms=2d",
    "topics alter @ -p 5 -c segment.ms=1d": "topics alter @ -p 2",
    "configs set --topic @ retention.ms=3d": "configs unset --topic @ retention.ms",
    "configs set --group @ share.auto.offset.reset=latest": (
        "configs set --group @ share.auto.offset.reset=earliest"
    ),
    "apply topic.yaml --execute": "configs set --topic @ retention.ms=2d",
    "groups reset @ --to end --execute": "groups reset @ --to 1 --execute",
    "groups delete @": "groups reset @ --to 1 --execute",
    "groups delete-offsets @ @": "groups reset @ --to 1 --execute",
    "quotas delete --user @": "quotas set --user @ request_percentage=6",
    "quotas set --user @ request_percentage=7": "quotas set --user @ request_percentage=6",
    "reassign apply to-2.json": "reassign apply to-3.json",
}
"""A command, and the change that somebody else makes before its confirmation. `@` is the test's name."""


@pytest.mark.parametrize(("planned", "meanwhile"), CHANGES.items())
def test_a_change_after_the_preview_is_kept(protected_cli, name, tmp_path, monkeypatch, planned, meanwhile):
    def cli(line):
        return protected_cli(line.replace("@", name), "--confirm", "live")

    def state():
        offsets = protected_cli.json("groups describe", name)["offsets"]
        replicas = protected_cli.json("topics describe", name)["partitions"][0]["replicas"]
        return protected_cli("export", name).stdout, offsets[0]["committed"], replicas

    monkeypatch.chdir(tmp_path)
    (tmp_path / "topic.yaml").write_text(f"topics: {{{name}: {{configs: {{retention.ms: 3d}}}}}}")
    for broker in (1, 2, 3):
        partitions = [{"topic": name, "partition": 0, "replicas": [broker]}]
        (tmp_path / f"to-{broker}.json").write_text(json.dumps({"partitions": partitions}))
    cli("topics create @ -p 1 -r 1 -c retention.ms=1d")
    cli("produce @ first second")
    cli("groups reset @ --topic @ --to 0 --execute")
    if planned.startswith("quotas"):
        cli("quotas set --user @ request_percentage=5")
    if planned.startswith("reassign"):
        cli("reassign apply to-1.json")
    states = []

    def answer_late(*_):
        with ThreadPoolExecutor() as threads:  # a command needs an event loop of its own
            threads.submit(cli, meanwhile).result()
            states.append(threads.submit(state).result())
        return "live\n"

    terminal = seated()
    terminal.stdin.readline = answer_late
    assert run(shlex.split(planned.replace("@", name)), terminal) == 1
    assert "since the preview" in terminal.err.getvalue()
    assert states == [state()]
    if planned.startswith("quotas"):
        cli("quotas delete --user @")


async def test_other_keys_and_the_same_change_are_no_conflict(cli, target, name):
    await cli.run("topics create", name)
    plan = await plan_config_change(target, ConfigScope.TOPIC, [name], {"retention.ms": "3d"})
    await cli.run("configs set segment.ms=1d retention.ms=3d --topic", name)
    await apply_config_change(target, plan)
