"""`localhost` leads to `dev` at both of its addresses, and the console's port follows from `--port`."""

import json
import socket
import urllib.request

import pytest

from kraft.launch.children import reserve_pair
from tests.cli.dev_process import dev_cluster
from tests.waiting import PATIENCE

pytestmark = pytest.mark.cluster


@pytest.fixture
def other_server():
    try:
        server = socket.create_server(("::1", reserve_pair(1000) + 1000), family=socket.AF_INET6)
    except OSError:
        pytest.skip("needs IPv6")
    with server:
        yield server


def test_a_port_that_is_taken_on_ipv6_is_refused(other_server, tmp_path):
    port = other_server.getsockname()[1]
    with (
        pytest.raises(AssertionError, match=f"port {port}: address already in use"),
        dev_cluster("--port", str(port), temporary=tmp_path),
    ):
        pass


def test_both_loopbacks_are_served_and_the_console_is_writable_at_a_fixed_port(other_server, tmp_path):
    port = other_server.getsockname()[1]
    other_server.close()
    with dev_cluster("--port", str(port), "--data-dir", "data", temporary=tmp_path) as (_, printed):
        for host in ("::1", "127.0.0.1"):
            socket.create_connection((host, port)).close()
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with without_proxy.open(f"http://127.0.0.1:{port - 1000}/api/session", timeout=PATIENCE) as response:
            assert json.load(response)["writable"]
    assert f"console: http://127.0.0.1:{port - 1000}/\n" in printed
    assert "listener.unreachable" not in (tmp_path / "data/controller-broker-1.log").read_text()
