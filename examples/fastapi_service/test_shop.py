import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

import kraft
from kraft.testing import Cluster


@contextmanager
def uvicorn(**environment: str) -> Iterator[tuple[subprocess.Popen[str], int]]:
    """The server and its port. Requests wait in the socket's backlog until the server has started."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = subprocess.Popen(
            [sys.executable, "-m", "uvicorn", "shop:app", "--fd", str(listener.fileno())],
            cwd=Path(__file__).parent,
            env={**os.environ, **environment},
            pass_fds=[listener.fileno()],
            stderr=subprocess.PIPE,
            text=True,
        )
        port = listener.getsockname()[1]
    with server:
        try:
            yield server, port
        finally:
            server.kill()


def status(port: int, path: str, body: str | None = None) -> int:
    with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("POST" if body else "GET", path, body, {"Content-Type": "application/json"})
        return connection.getresponse().status


def test_orders_get_receipts_until_a_broken_record_ends_the_service(kafka: Cluster) -> None:
    kafka.topic("orders", partitions=1)
    kafka.topic("receipts")
    with (
        uvicorn(BOOTSTRAP_SERVERS=kafka.bootstrap_servers, SEND_TIMEOUT="60") as (server, port),
        kraft.sync.connect(kafka.bootstrap_servers) as k,
    ):
        assert status(port, "/orders", '{"id": "A-1", "cents": 1250}') == 202
        with k.topic("receipts", value=str).read() as receipts:
            assert next(receipts).value == "A-1: 12.50 EUR"

        k.topic("orders").send(b"not an order")
        log = server.communicate(timeout=60)[1]
        assert "the handler of orders has died" in log
        with k.topic("orders").read(group="receipts", enable_auto_commit=False) as records:
            assert next(records).value == b"not an order"  # the first order is committed


def test_the_service_starts_and_stops_without_kafka() -> None:
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{refusing.getsockname()[1]}"
        with uvicorn(BOOTSTRAP_SERVERS=address, SEND_TIMEOUT="0.1") as (server, port):
            assert status(port, "/ready") == 503
            assert status(port, "/orders", '{"id": "A-1", "cents": 1250}') == 503
            server.terminate()
            assert "Application shutdown complete" in server.communicate(timeout=60)[1]
