"""The ways to an identity provider, for a node's keys and for a command's tokens. All are on loopback."""

import asyncio
import contextlib
import ssl
from base64 import b64decode, b64encode
from collections.abc import AsyncIterator, Awaitable, Callable
from urllib.parse import urlsplit

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer, TestServer
from cryptography import x509

from kraft.admin.operations.tokens import ENDPOINT, with_token_function
from kraft.client.errors import SecurityError
from kraft.client.security.proxies import proxy_for
from kraft.client.security.tls import load_identity
from kraft.credentials.certificates import issue_node
from kraft.launch.local_cluster import HOST, reserve_port
from kraft.server.config.sasl_model import KeySource
from kraft.server.security.sasl.steps import LoginIdentity
from tests.security.sasl.logins import TIMEOUT
from tests.security.sasl.test_oauth import checking, fresh, key_set
from tests.security.tls.support import VALID, authority, signed

ROOT = signed(None, "root", x509.BasicConstraints(ca=True, path_length=None))
ISSUING = signed(ROOT, "issuing", x509.BasicConstraints(ca=True, path_length=None))
OWN = issue_node(ISSUING, "provider", [HOST], VALID)
ALSO_FOR_LOOPBACK = "-Dhttp.nonProxyHosts="

Ask = Callable[[str, str], Awaitable[str]]


@pytest.fixture(autouse=True)
def _without_the_machines_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("http_proxy", "https_proxy", "no_proxy", "kafka_opts"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)


@pytest.fixture
async def provider() -> AsyncIterator[dict[str, str]]:
    """The provider's URL by scheme. `?to=` redirects, and a token is the client's login as it has arrived."""

    async def respond(request: web.Request) -> web.Response:
        if "to" in request.query:
            return web.Response(status=302, headers={"Location": request.query["to"] or request.path_qs})
        assert not (request.secure and "Proxy-Authorization" in request.headers)
        if request.method == "GET":
            return web.Response(body=key_set("old"))
        return web.json_response({"access_token": b64decode(request.headers["Authorization"][6:]).decode()})

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    urls = {}
    load_identity(context, OWN.pem + ISSUING.certificate_pem, None)
    async with contextlib.AsyncExitStack() as stack:
        for scheme, tls in (("http", None), ("https", context)):
            app = web.Application()
            app.router.add_route("*", "/", respond)
            await (server := TestServer(app)).start_server(ssl=tls)
            stack.push_async_callback(server.close)
            urls[scheme] = f"{scheme}://{HOST}:{server.port}/"
        yield urls


@contextlib.asynccontextmanager
async def proxy_to(url: str) -> AsyncIterator[tuple[int, list[bytes]]]:
    """A proxy that leads to this URL, whatever is asked. Gives its port, and the heads of its requests."""
    heads: list[bytes] = []

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while data := await reader.read(65_536):
                writer.write(data)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heads.append(head := await reader.readuntil(b"\r\n\r\n"))
        from_provider, to_provider = await asyncio.open_connection(HOST, urlsplit(url).port)
        if head.startswith(b"CONNECT"):
            writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        else:
            to_provider.write(head)
        await asyncio.gather(copy(reader, to_provider), copy(from_provider, writer))

    def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        group.create_task(serve(reader, writer))

    async with asyncio.TaskGroup() as group:
        with contextlib.closing(await asyncio.start_server(accept, HOST, 0)) as server:
            yield server.sockets[0].getsockname()[1], heads


async def keys(url: str, trusted: str) -> str:
    async with checking(KeySource(url, trusted_certificates=trusted)) as authenticator:
        verdict = await authenticator.check_bearer(fresh())
    return "served" if isinstance(verdict, LoginIdentity) else verdict.reason


async def fetch(url: str, trusted: str, **more: str) -> str:
    text = " ".join(trusted.split())
    options = f'clientId="shop" clientSecret="a+b/c=" ssl.truststore.certificates="{text}"'
    settings = {ENDPOINT: url, "sasl.jaas.config": f"OAuthBearerLoginModule required {options};", **more}
    return await asyncio.to_thread(with_token_function(settings, TIMEOUT)["sasl.oauth.token.provider"])


async def token(url: str, trusted: str) -> str:
    try:
        return "served" if await fetch(url, trusted) else ""
    except SecurityError as error:
        return str(error)


BOTH = pytest.mark.parametrize("ask", [keys, token])


@BOTH
async def test_any_certificate_of_the_chain_may_be_trusted(provider: dict[str, str], ask: Ask) -> None:
    for trusted in (ROOT, ISSUING, OWN):
        assert await ask(provider["https"], trusted.certificate_pem.replace("\n", " ")) == "served"
    assert "unable to get local issuer" in await ask(provider["https"], authority("other").certificate_pem)


@BOTH
async def test_a_redirect_is_followed_unless_it_gives_up_tls(provider: dict[str, str], ask: Ask) -> None:
    plain = provider["http"]
    encrypted = provider["https"]
    trusted = ROOT.certificate_pem
    for url in (f"{plain}?to=/", f"{plain}?to={encrypted}", f"{encrypted}?to=/"):
        assert await ask(url, trusted) == "served"
    assert "leads away from https" in await ask(f"{encrypted}?to={plain}", trusted)
    assert "leads away from http" in await ask(f"{plain}?to=file:/none", trusted)
    assert "more than 5 redirects" in await ask(f"{plain}?to=", trusted)


@BOTH
@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_the_proxy_is_used(
    provider: dict[str, str], ask: Ask, scheme: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    closed = f"{scheme}://{HOST}:{reserve_port(HOST)}/"
    async with proxy_to(provider[scheme]) as (port, heads):
        monkeypatch.setenv("KAFKA_OPTS", ALSO_FOR_LOOPBACK)
        monkeypatch.setenv(f"{scheme}_proxy", f"http://ann:a%40b@{HOST}:{port}")
        assert await ask(closed, ROOT.certificate_pem) == "served"
    assert b"Proxy-Authorization: Basic " + b64encode(b"ann:a@b") in heads[0]


@BOTH
async def test_a_dead_proxy_is_named_and_keeps_nobody_from_a_provider_in_reach(
    provider: dict[str, str], ask: Ask, monkeypatch: pytest.MonkeyPatch
) -> None:
    dead = f"{HOST}:{reserve_port(HOST)}"
    trusted = ROOT.certificate_pem
    monkeypatch.setenv("KAFKA_OPTS", ALSO_FOR_LOOPBACK)
    monkeypatch.setenv("https_proxy", f"ann:hush@{dead}")
    assert await ask(provider["https"], trusted) == "served"
    assert f"proxy {dead}" in (reason := await ask(f"https://{dead}", trusted))
    assert "hush" not in reason
    monkeypatch.setenv("https_proxy", f"socks5://{dead}")
    assert await ask(provider["https"], trusted) == "served"


@BOTH
@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("status", [403, 407, 503])
async def test_a_proxy_that_refuses_keeps_nobody_from_a_provider_in_reach(
    provider: dict[str, str], ask: Ask, scheme: str, status: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refuse(_: web.BaseRequest) -> web.Response:
        return web.Response(status=status, text="<html>")

    async with RawTestServer(refuse) as proxy:
        monkeypatch.setenv("KAFKA_OPTS", ALSO_FOR_LOOPBACK)
        monkeypatch.setenv(f"{scheme}_proxy", f"{HOST}:{proxy.port}")
        assert await ask(provider[scheme], ROOT.certificate_pem) == "served"
        assert str(status) in await ask(f"{scheme}://{HOST}:{reserve_port(HOST)}/", ROOT.certificate_pem)


@pytest.mark.parametrize(
    ("url", "environment", "address"),
    [
        ("https://id.test", {"HTTPS_PROXY": "p:1", "http_proxy": "q:2"}, "p:1"),
        ("https://id.test", {"http_proxy": "q:2"}, None),
        ("http://id.test", {"http_proxy": "http://[::1]/"}, "[::1]:80"),
        ("https://localhost", {"https_proxy": "p:1"}, None),
        ("https://id.corp.test", {"https_proxy": "p:1", "no_proxy": "a, .corp.test"}, None),
        ("https://notcorp.test", {"https_proxy": "p:1", "no_proxy": "corp.test"}, "p:1"),
        ("https://192.0.2.7", {"https_proxy": "p:1", "NO_PROXY": "192.0.2.0/24"}, None),
        ("https://id.test", {"https_proxy": "p:1", "KAFKA_OPTS": "-Dhttps.proxyHost=j"}, "j:443"),
        ("http://id.test", {"KAFKA_OPTS": "-Dhttp.proxyHost=j -Dhttp.proxyPort=3"}, "j:3"),
        ("https://id.test", {"KAFKA_OPTS": "-Dhttps.proxyHost=j -Dhttp.nonProxyHosts='a|*.test'"}, None),
    ],
)
def test_the_choice_of_a_proxy(url: str, environment: dict[str, str], address: str | None) -> None:
    proxy = proxy_for(url, environment)
    assert (proxy and proxy.address) == address


def test_a_wrong_proxy_is_not_quoted() -> None:
    with pytest.raises(ValueError, match=r"^the proxy in https_proxy is not of the form http://host:port$"):
        proxy_for("https://id.test", {"https_proxy": "socks5://ann:hush@p"})


async def test_the_secret_is_encoded_unless_the_file_says_no(provider: dict[str, str]) -> None:
    url = provider["http"]
    trusted = ROOT.certificate_pem
    key = "sasl.oauthbearer.header.urlencode"
    assert await fetch(url, trusted) == await fetch(url, trusted, **{key: "true"}) == "shop:a%2Bb%2Fc%3D"
    assert await fetch(url, trusted, **{key: "false"}) == "shop:a+b/c="
