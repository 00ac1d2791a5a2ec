"""The short-lived things that need real sockets: TLS, logins, HTTP calls and the console."""

import asyncio
import contextlib
import socket
from base64 import b64encode
from collections.abc import AsyncIterator
from typing import Any, Final

import aiohttp

from chaos.soak.churn import PATIENCE, ChurnError, Kind
from chaos.soak.churn_kafka import EVENTS, TASKS
from kafkawire.errors import KafkaError
from kraft.client.connections import dial_tcp, open_connection
from kraft.client.security.options import SaslMechanism, Security
from kraft.client.security.passwords import ScramLogin
from kraft.client.security.tls import client_context
from kraft.credentials.client_forms import MECHANISM, ClientLogin
from kraft.launch.local_cluster import HOST, ClusterPlan, NodePlan
from kraft.server.transport.limits import Limits

HALF_WAVE: Final = Limits().tls_connections - 8
"""Connections that fit into a node's HTTPS port. The second half of a wave evicts most of the first."""
WAVE_HOLD: Final = 2.0
"""Seconds for which the first half stays open, so that its connections survive garbage collections."""
WAVE_INTERVAL: Final = 60.0

_CONSOLE_PAGES: Final = ("/", "/api/cluster", "/api/topics", "/api/groups", f"/api/topics/{TASKS}/records")
_LOGIN_ATTEMPTS: Final = 20


class SecureChurn:
    """Makes things on the TLS ports of a secure cluster, as the user of `login`.

    The first broker gets the waves. The last broker gets the other HTTP requests, which a wave would evict.
    """

    def __init__(self, plan: ClusterPlan, login: ClientLogin) -> None:
        self._brokers = [node for node in plan.nodes if node.serves]
        self._login = login
        self._tls = client_context(login.authority.read_text(), check_hostname=True)
        self._scram = ScramLogin(MECHANISM, login.user, login.password)
        self._basic = {
            "Authorization": f"Basic {b64encode(f'{login.user}:{login.password}'.encode()).decode()}"
        }

    def kinds(self) -> list[Kind]:
        """All kinds, at their usual rates."""
        return [
            Kind("TLS connections", 1, lambda number: self._connect(number, None)),
            Kind("logins", 1, lambda number: self._connect(number, self._scram)),
            Kind("HTTPS connections in waves", 1 / WAVE_INTERVAL, self._wave, things=2 * HALF_WAVE),
            Kind("HTTP calls", 0.5, self._http_calls, things=2),
            Kind("console pages", 0.3, self._console_page),
            Kind("console logins", 0.05, self._console_login),
        ]

    async def use_login(self, user: str, password: str) -> None:
        """Log in as a new user, whom the broker may not know yet."""
        login = ScramLogin(MECHANISM, user, password)
        for _ in range(_LOGIN_ATTEMPTS):
            with contextlib.suppress(KafkaError):
                return await self._connect(0, login)
            await asyncio.sleep(0.5)
        return await self._connect(0, login)

    async def metrics(self, node: NodePlan) -> dict[str, float]:
        """A node's metrics without labels. Raises ChurnError or one of CONNECTION_FAILURES."""
        async with self._session(node) as session:
            text = await _fetch(session, "GET", "/metrics", headers=self._basic)
        samples = (line.split() for line in text.splitlines() if line and "{" not in line and line[0] != "#")
        return {name: float(value) for name, value, *_ in samples}

    async def _connect(self, number: int, login: SaslMechanism | None) -> None:
        port = self._brokers[number % len(self._brokers)].kafka_port
        assert port is not None
        connection = await open_connection(dial_tcp, HOST, port, "soak", PATIENCE, Security(self._tls, login))
        connection.close()

    async def _wave(self, _: int) -> None:
        with contextlib.ExitStack() as connections:
            for _ in range(HALF_WAVE):
                connections.enter_context(await asyncio.to_thread(self._visit))
            await asyncio.sleep(WAVE_HOLD)
            for _ in range(HALF_WAVE):
                connections.enter_context(await asyncio.to_thread(self._visit))

    def _visit(self) -> socket.socket:
        """Ask for `/health`, and return the open connection.

        Nobody reads the socket afterwards, so the node's TLS shutdown at an eviction gets no answer. An
        asyncio connection would answer.
        """
        address = (HOST, self._brokers[0].node_port)
        with contextlib.ExitStack() as on_failure, socket.create_connection(address, PATIENCE) as plain:
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connection = on_failure.enter_context(self._tls.wrap_socket(plain, server_hostname=HOST))
            connection.sendall(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n")
            status = connection.recv(4096).partition(b"\r\n")[0].decode(errors="replace")
            if not status.startswith("HTTP/1.1 200"):
                raise ChurnError(f"GET /health: {status or 'no response'}")
            on_failure.pop_all()
        return connection

    async def _http_calls(self, number: int) -> None:
        async with self._session(self._brokers[-1]) as session:
            headers = {**self._basic, "Content-Type": "application/vnd.kafka.json.v2+json"}
            records = {"records": [{"value": number}]}
            response = await _fetch(session, "POST", f"/topics/{EVENTS}", headers=headers, json=records)
            if '"error_code":null' not in response.replace(" ", ""):
                raise ChurnError(f"POST /topics/{EVENTS}: {response}")
            path = f"/topics/{TASKS}/partitions/0/records?offset=earliest"
            await _fetch(session, "GET", path, headers=self._basic)

    async def _console_page(self, number: int) -> None:
        """Poll as a program does. The console keeps one session for all these requests."""
        async with self._session(self._brokers[-1]) as session:
            await _fetch(session, "GET", _CONSOLE_PAGES[number % len(_CONSOLE_PAGES)], headers=self._basic)

    async def _console_login(self, _: int) -> None:
        async with self._session(self._brokers[-1]) as session:
            credentials = {"user": self._login.user, "password": self._login.password}
            await _fetch(session, "POST", "/api/login", json=credentials)
            await _fetch(session, "GET", "/api/topics")
            await _fetch(session, "POST", "/api/logout", json={})

    @contextlib.asynccontextmanager
    async def _session(self, node: NodePlan) -> AsyncIterator[aiohttp.ClientSession]:
        """A new caller with its own connection and cookies."""
        try:
            async with aiohttp.ClientSession(
                f"https://{HOST}:{node.node_port}",
                connector=aiohttp.TCPConnector(ssl=self._tls),
                cookie_jar=aiohttp.CookieJar(unsafe=True),  # keeps the cookies of an IP address
                timeout=aiohttp.ClientTimeout(PATIENCE),
            ) as session:
                yield session
        except aiohttp.ClientError as failure:
            raise ChurnError(f"{node.name}: {failure}") from failure


async def _fetch(session: aiohttp.ClientSession, method: str, path: str, **options: Any) -> str:
    async with session.request(method, path, **options) as response:
        text = await response.text()
    if response.status != 200:
        raise ChurnError(f"{method} {path}: status {response.status}: {text.strip()[:200]}")
    return text
