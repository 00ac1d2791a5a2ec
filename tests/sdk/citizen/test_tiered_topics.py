"""The commands on a topic with remote segments, which DescribeLogDirs does not count."""

import pytest

from kafkawire.apis import ApiKey
from tests.admin.support import CommandRunner, isolate
from tests.sdk.citizen.gateway import Gateway
from tests.waiting import PATIENCE

pytestmark = pytest.mark.cluster

TOPIC_CONFIG = 1
"""The source of a config that is set on its topic."""


def enable_remote_storage(response) -> None:
    for config in (each for result in response.results for each in result.configs):
        if config.name == "remote.storage.enable":
            config.value = "true"
            config.config_source = TOPIC_CONFIG


@pytest.mark.parametrize(("command", "bound"), [("list", " >="), ("describe", " at least ")])
async def test_remote_storage_makes_a_size_a_lower_bound(
    gateway: Gateway, numbers, monkeypatch, tmp_path, command: str, bound: str
) -> None:
    isolate(monkeypatch, tmp_path)
    monkeypatch.setenv("KRAFT_BOOTSTRAP", gateway.address)
    monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
    line = f"topics {command} {numbers.name} -o table"
    assert bound not in (await CommandRunner().run(line)).stdout
    gateway.edits[ApiKey.DESCRIBE_CONFIGS] = enable_remote_storage
    shown = await CommandRunner().run(line)
    assert bound in shown.stdout
    assert "remote segments" in shown.stderr
