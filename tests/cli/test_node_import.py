"""A node process does not import modules that it does not need."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from kraft.credentials.certificates import Validity, make_authority
from kraft.launch.local_cluster import LocalCluster, plan_cluster

PROGRAM = """
import json, sys
import cli.run
assert "aiohttp" not in sys.modules, "too early: the configuration is read without it"
from cli.node_import import import_node
assert callable(import_node())
assert "cryptography" not in sys.modules
assert "kraft.server.processes" not in sys.modules
from aiohttp import connector
import crc32c, ssl
assert crc32c.crc32c(b"123456789") == 0xE3069283
print(json.dumps([
    each.get_ca_certs() for each in (connector._SSL_CONTEXT_VERIFIED, ssl.create_default_context())
]))
import cryptography.x509
"""


@pytest.mark.cluster
def test_a_node_has_the_default_certificate_authorities(tmp_path: Path) -> None:
    authority = tmp_path / "authority.pem"
    authority.write_text(make_authority("a store", Validity.days(1)).certificate_pem)
    ran = subprocess.run(
        [sys.executable, "-c", PROGRAM],
        check=True,
        capture_output=True,
        text=True,
        cwd=Path(__file__).parents[2],
        env=os.environ | {"SSL_CERT_FILE": str(authority)},
    )
    of_aiohttp, of_python = json.loads(ran.stdout)
    assert len(of_aiohttp) == 1
    assert of_aiohttp == of_python


NOT_WHILE_IDLE = (
    # libraries of other features
    "cryptography",
    "jwt",
    "prometheus_client",
    "pydantic_core",
    "rich",
    "typer",
    "yaml",
    # the node's own code for later
    "coordinator.schemas",
    "kraft.schemas",
    "kraft.sdk",
    "kraft.server.http_api.errors",
    "kraft.server.http_api.relay",
    "kraft.server.metrics",
    "kraft.server.joining.entry",
    "kraft.server.takeover",
)
LISTING_NODE = """
import atexit, json, sys
atexit.register(lambda: print("\\nmodules", json.dumps(list(sys.modules)), flush=True))
from kraft.__main__ import main
main()
"""


@pytest.mark.cluster
async def test_an_idle_node_imports_nothing_that_it_does_not_use(tmp_path: Path) -> None:
    program = (sys.executable, "-P", "-c", LISTING_NODE)
    async with LocalCluster(plan_cluster(1, 1, tmp_path), program=lambda _: program) as cluster:
        await cluster.start(timeout=120)
        (process,) = cluster.processes.values()
        assert await process.terminate(timeout=120) == 0
    loaded = json.loads(process.log_path.read_text().partition("\nmodules ")[2].partition("\n")[0])
    assert "kraft.server.node" in loaded
    assert [name for name in NOT_WHILE_IDLE if name in loaded] == []
