"""Links over TLS: what they carry, whom they refuse, and the change from plain links."""

import asyncio
import contextlib
import random
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import aiohttp
import msgspec
import pytest
from aiohttp import web

from kraft.credentials.certificates import CertifiedKey, Validity, issue_node, make_authority
from kraft.process.http_port import MAX_HEADER_BYTES
from kraft.server.config import Setting, build_config
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.transport import CallResult, Limits, PeerOptions
from kraft.server.transport.node_security import link_security, problem_with_peers
from kraft.server.transport.security import SECRET_ONLY, LinkSecurity
from kraft.server.transport.server.acceptor import BREAKS_OF_A_REFUSAL
from kraft.server.transport.server.routes import OWN_LOGIN, PROBES
from logstore.disk.storage import LocalStorage
from tests.transport.test_transport_slices import Slice

VALID = Validity.days(30)
AUTHORITY = make_authority("ours", VALID)
OWN = issue_node(AUTHORITY, "node", ["127.0.0.1"], VALID)
ELSEWHERE = issue_node(AUTHORITY, "node", ["elsewhere.example"], VALID)
EXPIRED = issue_node(
    AUTHORITY, "node", ["127.0.0.1"], Validity.days(1, datetime.now(UTC) - timedelta(days=9))
)
OTHER_AUTHORITY = make_authority("theirs", VALID)
FOREIGN = issue_node(OTHER_AUTHORITY, "node", ["127.0.0.1"], VALID)
MUTUAL = {"ssl.client.auth": "required"}
OPTIONAL = {"node.tls.optional": "true"}
DATA = b"a record that must not be seen. " * 100_000


def node_tls(keys: dict[str, str]) -> tuple[LinkSecurity, NodeTls]:
    keys = {
        "node.id": "1",
        "controller.quorum.voters": "1@127.0.0.1:9093",
        "advertised.listeners": "PLAINTEXT://127.0.0.1:9092",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,NODE:SSL",
        **keys,
    }
    config = build_config({key: Setting(text, "here") for key, text in keys.items()})
    tls = NodeTls(config)
    return link_security(config, tls), tls


def security(identity: CertifiedKey = OWN, keys: dict[str, str] | None = None) -> LinkSecurity:
    stores = {
        "ssl.keystore.key": identity.key_pem,
        "ssl.keystore.certificate.chain": identity.certificate_pem,
        "ssl.truststore.certificates": AUTHORITY.certificate_pem,
    }
    return node_tls(stores | (keys or {}))[0]


def dialling(with_security: LinkSecurity) -> PeerOptions:
    return PeerOptions(incarnation="0c" * 16, backoff_max=0.02, security=with_security)


async def serve(loopback: Any, with_security: LinkSecurity, **options: Any) -> tuple[Any, int]:
    async def page(request: web.Request) -> web.Response:
        return web.Response(text=request.scheme)

    server = loopback.server(security=with_security, **options)
    server.handlers.handle("echo", lambda link, value: CallResult(value))
    server.routes.add("GET", "/health", page, PROBES)
    server.routes.add("GET", "/page", page, OWN_LOGIN)
    return server, await server.start("127.0.0.1", 0)


class CountedWaits(random.Random):
    """A peer draws one number for the wait after each failed attempt."""

    def __init__(self) -> None:
        super().__init__()
        self.are_many = asyncio.Event()
        self._count = 0

    def random(self) -> float:
        self._count += 1
        if self._count == 4:
            self.are_many.set()
        return 0.0


def schemes(server: Any) -> set[bool]:
    """Whether each link is encrypted."""
    port = server._port
    trusted = set(port._runner.server.connections).difference(port._strangers.unanswered)
    transports = [each.transport for each in trusted if each.transport]
    return {each.get_extra_info("ssl_object") is not None for each in transports}


@pytest.mark.parametrize("name", ["asyncio", "uvloop"])
def test_calls_and_slices_of_files_cross_the_network_encrypted(
    loopback_class: Any, tmp_path: Path, name: str
) -> None:
    """`sendfile` would put the file's bytes on the socket, past TLS."""
    file = LocalStorage().open(f"{tmp_path}/segment", create=True)
    file.write_at(0, DATA)
    seen = bytearray()

    async def copy(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
        with contextlib.closing(target), contextlib.suppress(ConnectionError):
            while data := await source.read(1 << 16):
                seen.extend(data)
                target.write(data)
                await target.drain()

    async def main() -> None:
        loopback = loopback_class()
        server = loopback.server(security=security(keys=MUTUAL))
        server.handlers.handle("read", lambda link, value: CallResult(value, (Slice(file, 0, len(DATA)),)))
        port = await server.start("127.0.0.1", 0)

        async def tap(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            from_server, to_server = await asyncio.open_connection("127.0.0.1", port)
            group.create_task(copy(reader, to_server))
            group.create_task(copy(from_server, writer))

        async with asyncio.TaskGroup() as group, await asyncio.start_server(tap, "127.0.0.1") as wire:
            try:
                peer = await loopback.connect(wire.sockets[0].getsockname()[1], dialling(security()))
                reply = await peer.call("read", "must not be seen", timeout=60)
                assert bytes(reply.payload) == DATA
            finally:
                await loopback.close()
        assert loopback.bugs == []

    (asyncio.run if name == "asyncio" else pytest.importorskip("uvloop").run)(main())
    file.close()
    assert len(seen) > len(DATA)
    assert b"must not be seen" not in seen


@pytest.mark.parametrize(
    ("server_has", "client_has", "client_says", "server_says"),
    [
        ((FOREIGN,), (OWN,), "from an authority in this node's trust store", "may refuse this node's cert"),
        ((EXPIRED,), (OWN,), "certificate has expired. Renew", "may refuse this node's cert"),
        ((ELSEWHERE,), (OWN,), "not valid for '127.0.0.1'. Add the name", "may refuse this node's cert"),
        ((OWN, MUTUAL), (FOREIGN,), "refuse this node's certificate", "certificate of 127.0.0.1 is refused"),
        ((OWN, MUTUAL), (EXPIRED,), "refuse this node's certificate", "certificate has expired"),
        ((FOREIGN, OPTIONAL), (OWN, OPTIONAL), "is refused", "may refuse this node's cert"),
        ((OWN,), None, "needs TLS, and this node has none", "127.0.0.1 speaks plain HTTP"),
        (None, (OWN,), "does not speak TLS", "127.0.0.1 speaks TLS, and node.listener does not"),
    ],
    ids=["foreign", "expired", "name", "foreign client", "expired client", "optional", "plain", "TLS"],
)
async def test_a_wrong_peer_gets_one_line_on_both_sides(
    loopback: Any, watch: Any, server_has: Any, client_has: Any, client_says: str, server_says: str
) -> None:
    down = watch("peer.down")
    refused = watch("peer.refused")
    server, port = await serve(loopback, security(*server_has) if server_has else SECRET_ONLY)
    waits = CountedWaits()
    options = dialling(security(*client_has) if client_has else SECRET_ONLY)
    loopback.peer(port, msgspec.structs.replace(options, rng=waits)).start()
    await loopback.soon(waits.are_many)
    await refused.first()
    assert [client_says in each["reason"] for each in down.all] == [True], down.all
    assert [server_says in each["reason"] for each in refused.all] == [True], refused.all
    assert (server.links, loopback.bugs) == ((), [])


async def test_a_caller_that_stops_in_its_handshake_is_not_logged(loopback: Any, watch: Any) -> None:
    refused = watch("peer.refused")
    _, port = await serve(loopback, security())
    for _ in range(2):
        for _ in range(BREAKS_OF_A_REFUSAL - 1):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(b"\x16")
            writer.write_eof()
            await reader.read()
            writer.close()
        await loopback.connect(port, dialling(security()))
    assert refused.all == []


async def test_names_count_unless_the_algorithm_is_empty_or_a_node_dials_itself(loopback: Any) -> None:
    _, port = await serve(loopback, security(ELSEWHERE))
    await loopback.connect(port, dialling(security(keys={"ssl.endpoint.identification.algorithm": ""})))
    await loopback.connect(port, dialling(security(ELSEWHERE)), self_id=loopback.server_id)


def test_a_node_knows_at_its_start_that_its_peers_would_refuse_it() -> None:
    def problem(identity: CertifiedKey) -> str | None:
        tls = security(identity, MUTUAL).tls
        assert tls is not None
        return problem_with_peers(tls, "127.0.0.1")

    assert problem(OWN) is None
    assert "not valid for '127.0.0.1'" in str(problem(ELSEWHERE))
    assert "trust store" in str(problem(FOREIGN))


@pytest.mark.parametrize(
    ("server_has", "client_has", "is_encrypted"),
    [(None, OPTIONAL, False), (OPTIONAL, None, False), (OPTIONAL, OPTIONAL, True), ({}, OPTIONAL, True)],
)
async def test_optional_tls_is_used_wherever_both_nodes_have_it(
    loopback: Any, server_has: Any, client_has: Any, is_encrypted: bool
) -> None:
    server, port = await serve(loopback, SECRET_ONLY if server_has is None else security(OWN, server_has))
    peer = await loopback.connect(port, dialling(security(OWN, client_has) if client_has else SECRET_ONLY))
    assert (await peer.call("echo", 1, timeout=60)).value == 1
    assert schemes(server) == {is_encrypted}


async def test_only_probes_get_by_without_tls_and_without_a_certificate(loopback: Any) -> None:
    _, port = await serve(loopback, security(keys=MUTUAL))
    anonymous = ssl.create_default_context(cadata=AUTHORITY.certificate_pem)
    known = security().tls
    assert known is not None
    async with aiohttp.ClientSession() as http:

        async def statuses(scheme: str, context: ssl.SSLContext) -> list[int]:
            found = []
            for method, path in (("GET", "/health"), ("GET", "/page"), ("POST", "/kraft/hello")):
                async with http.request(
                    method, f"{scheme}://127.0.0.1:{port}{path}", ssl=context
                ) as response:
                    found.append(response.status)
            return found

        assert await statuses("http", anonymous) == [200, 426, 426]
        assert await statuses("https", anonymous) == [200, 403, 403]
        assert await statuses("https", known.client_context()) == [200, 200, 400]


async def test_an_open_link_makes_its_bulk_calls_with_the_reloaded_stores(
    loopback: Any, tmp_path: Path
) -> None:
    files = {"ssl.keystore.location": tmp_path / "key.pem", "ssl.truststore.location": tmp_path / "ca.pem"}
    (tmp_path / "key.pem").write_text(OWN.pem)
    (tmp_path / "ca.pem").write_text(AUTHORITY.certificate_pem)
    keys = {key: str(path) for key, path in files.items()} | MUTUAL
    (of_server, server_tls) = node_tls(keys)
    (of_client, client_tls) = node_tls(keys)
    server, port = await serve(loopback, of_server)
    peer = await loopback.connect(port, dialling(of_client))
    (link,) = server.links
    (tmp_path / "key.pem").write_text(FOREIGN.pem)
    (tmp_path / "ca.pem").write_text(OTHER_AUTHORITY.certificate_pem)
    for tls in (server_tls, client_tls) * 2:
        await tls.check_files()
    assert (await peer.call("echo", 1, timeout=60)).value == 1
    assert server.links == (link,)
    trusting = {"ssl.truststore.certificates": OTHER_AUTHORITY.certificate_pem}
    await loopback.connect(port, dialling(security(FOREIGN, trusting)))


@pytest.mark.parametrize("sent", [b"", b"\x16\x03\x01\x02\x00\x01"], ids=["silent", "half a hello"])
async def test_unfinished_handshakes_are_bounded_in_number_and_time(loopback: Any, sent: bytes) -> None:
    async def begin(port: int) -> asyncio.StreamReader:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        stack.callback(writer.close)
        writer.write(sent)
        return reader

    async def closed(reader: asyncio.StreamReader) -> None:
        with contextlib.suppress(ConnectionError):
            assert await reader.read() == b""

    _, few = await serve(loopback, security(), limits=Limits(arriving_connections=3, handshake_seconds=600))
    _, brief = await serve(loopback, security(), limits=Limits(handshake_seconds=0.05))
    async with asyncio.timeout(loopback.timeout), contextlib.AsyncExitStack() as stack:
        readers = [await begin(few) for _ in range(5)]
        for reader in (*readers[:2], await begin(brief)):
            await closed(reader)
        assert not any(reader.at_eof() for reader in readers[2:])
        await loopback.connect(few, dialling(security()))


async def test_the_previous_secret_joins_old_and_new_nodes_and_no_others(loopback: Any, watch: Any) -> None:
    old = loopback.secret
    new = b"the new secret of the cluster"
    down = watch("peer.down")
    changing = LinkSecurity(previous_secret=lambda: old)
    _, of_old = await serve(loopback, SECRET_ONLY)
    _, of_changing = await serve(loopback, changing, secret=new)
    _, of_new = await serve(loopback, SECRET_ONLY, secret=new)
    for port in (of_old, of_changing, of_new):
        peer = await loopback.connect(port, dialling(changing), secret=new)
        assert (await peer.call("echo", 1, timeout=60)).value == 1
    for secret in (old, new):
        await loopback.connect(of_changing, secret=secret)
    loopback.peer(of_changing, secret=b"a third secret").start()
    assert "different secrets" in (await down.first())["reason"]


async def test_a_route_without_a_permission_is_never_served(loopback: Any) -> None:
    async def page(request: web.Request) -> web.Response:
        return web.Response()

    server = loopback.server()
    server.app.router.add_get("/open", page)
    with pytest.raises(TypeError, match=r"/open.* declares no permission"):
        await server.start("127.0.0.1", 0)


async def test_a_malformed_request_is_not_quoted_in_the_log(
    loopback: Any, caplog: pytest.LogCaptureFixture
) -> None:
    _, port = await serve(loopback, SECRET_ONLY)
    for header in (b"Authorization: Bearer hush" + b"h" * MAX_HEADER_BYTES, b"Authorization : Basic hush"):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with contextlib.closing(writer):
            writer.write(b"GET /page HTTP/1.1\r\nHost: it\r\n" + header + b"\r\n\r\n")
            assert b" 400 " in await reader.readline()
    assert "Error handling request" in caplog.text
    assert "hush" not in caplog.text
