"""A node process does not import modules that it does not need."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from kraft.launch.local_cluster import LocalCluster, plan_cluster

PROGRAM = """
import json, os, sys
import cli.run
assert "aiohttp" not in sys.modules, "too early: the configuration is read without it"
from cli.node_import import import_node
assert callable(import_node())
assert "cryptography" not in sys.modules
assert "kraft.server.processes" not in sys.modules
from aiohttp import connector
print(json.dumps([
    connector._SSL_CONTEXT_VERIFIED.cert_store_stats()["x509_ca"],
    {name: os.environ.get(name) for name in ("SSL_CERT_FILE", "SSL_CERT_DIR")},
]))
"""


@pytest.mark.parametrize("given", [{}, {"SSL_CERT_FILE": "/nowhere"}, {"SSL_CERT_DIR": "/nowhere"}])
@pytest.mark.cluster
def test_a_node_loads_no_certificate_authorities(given: dict[str, str]) -> None:
    names = ("SSL_CERT_FILE", "SSL_CERT_DIR")
    environment = {name: value for name, value in os.environ.items() if name not in names}
    ran = subprocess.run(
        [sys.executable, "-c", PROGRAM],
        check=True,
        capture_output=True,
        text=True,
        cwd=Path(__file__).parents[2],
        env=environment | given,
    )
    loaded, left = json.loads(ran.stdout)
    assert loaded == 0
    assert left == {name: given.get(name) for name in names}, "as it was before"


NOT_WHILE_IDLE = (
    # libraries of other features
    "cryptography",
    "jwt",
    "prometheus_client",
    "pydantic_core",
    "rich",
    "typer",
    "yaml",
    # imported by libraries, for features that a node does not use
    "argparse",
    "email.parser",
    "email.policy",
    "frozenlist._frozenlist",
    "html",
    "http.client",
    "idna",
    "importlib.metadata",
    "urllib.request",
    "zipfile",
    # the node's own code for later
    "kraft.sdk",
    "kraft.server.metrics",
    "kraft.server.joining.entry",
    "kraft.server.broker.network.login",
    "kraft.server.broker.network.tls_handshakes",
    "kraft.server.broker.handlers.configs.client_quotas",
    "kraft.server.broker.handlers.groups.join_group",
    "kraft.server.broker.handlers.security.delegation_tokens",
    "kraft.server.broker.handlers.topics.delete_topics",
    "kraft.server.broker.handlers.transactions.end_txn",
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


@pytest.mark.cluster
def test_libraries_work_with_their_deferred_modules() -> None:
    program = """
from cli.deferred_modules import import_checksums
import_checksums()
from cli.node_import import import_node
import_node()
import importlib.metadata, crc32c, yarl
from aiohttp import helpers, web_protocol
assert crc32c.crc32c(b"123456789") == 0xE3069283
assert importlib.metadata.version("crc32c")[0].isdigit()
assert web_protocol.html_escape("<") == "&lt;"
assert isinstance(helpers.proxies_from_env(), dict)
assert yarl.URL("http://b\\u00fccher.example").raw_host == "xn--bcher-kva.example"
typed = type("Typed", (helpers.HeadersMixin,), {"_headers": {"Content-Type": "text/plain; charset=utf-8"}})()
assert (typed.content_type, typed.charset) == ("text/plain", "utf-8")
"""
    subprocess.run([sys.executable, "-c", program], check=True, cwd=Path(__file__).parents[2])
