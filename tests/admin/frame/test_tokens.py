"""Contexts get OAUTHBEARER's tokens from an endpoint, a file or a command."""

import shlex
import ssl
from base64 import b64decode
from collections.abc import AsyncIterator
from urllib.parse import unquote_plus

import pytest
from aiohttp import web

from kraft.admin.operations.tokens import ENDPOINT, TOKEN_COMMAND, TOKEN_FILE
from kraft.credentials.certificates import LOOPBACK, Validity, issue_node, make_authority
from kraft.launch.local_cluster import HOST
from tests.waiting import PATIENCE

pytestmark = pytest.mark.cluster

SECRET = "hush+/:&=%"
MODULE = "org.apache.kafka.common.security.oauthbearer"
FILES = {
    "java": (
        "sasl.mechanism=OAUTHBEARER\n"
        f"sasl.login.callback.handler.class={MODULE}.OAuthBearerLoginCallbackHandler\n"
        "sasl.login.connect.timeout.ms=15000\n"
        f'sasl.jaas.config={MODULE}.OAuthBearerLoginModule required clientId="shop" \\\n'
        f'  clientSecret="{SECRET}" scope="kafka" ssl.truststore.location="{{authority}}";\n'
    ),
    "java-4.1": (
        "sasl.mechanism=OAUTHBEARER\n"
        f"sasl.oauthbearer.jwt.retriever.class={MODULE}.ClientCredentialsJwtRetriever\n"
        "sasl.oauthbearer.client.credentials.client.id=shop\n"
        f"sasl.oauthbearer.client.credentials.client.secret={SECRET}\n"
        "sasl.oauthbearer.scope=kafka\n"
        f"sasl.jaas.config={MODULE}.OAuthBearerLoginModule required "
        'ssl.truststore.location="{authority}";\n'
    ),
    "librdkafka": (
        "sasl.mechanisms=OAUTHBEARER\nsasl.oauthbearer.method=oidc\nsasl.oauthbearer.client.id=shop\n"
        f"sasl.oauthbearer.client.secret={SECRET}\nsasl.oauthbearer.scope=kafka\n"
        "sasl.oauthbearer.extensions=logicalCluster=a,pool=b\nhttps.ca.location={authority}\n"
    ),
}


@pytest.fixture
async def provider(secured, tmp_path) -> AsyncIterator[str]:
    """The URL of a provider with TLS, whose authority is in `provider.pem`. `shop` gets admin's token."""

    async def grant(request: web.Request) -> web.Response:
        login = b64decode(request.headers["Authorization"].removeprefix("Basic ")).decode()
        if [*map(unquote_plus, login.split(":"))] != ["shop", SECRET]:
            return web.json_response({"error": "invalid_client", "error_description": login}, status=401)
        assert dict(await request.post()) == {"grant_type": "client_credentials", "scope": "kafka"}
        return web.json_response({"access_token": secured.token("admin"), "expires_in": "3600"})

    async def moved(_: web.Request) -> web.Response:
        raise web.HTTPTemporaryRedirect("https://localhost/token")

    authority = make_authority("provider", Validity.days(1))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    for name, pem in (
        ("provider", authority.certificate_pem),
        ("key", issue_node(authority, "p", LOOPBACK, Validity.days(1)).pem),
    ):
        (tmp_path / f"{name}.pem").write_text(pem, encoding="ascii")
    context.load_cert_chain(tmp_path / "key.pem")
    app = web.Application()
    app.add_routes([web.post("/token", grant), web.post("/moved", moved)])
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, HOST, 0, ssl_context=context).start()
    yield f"https://{HOST}:{runner.addresses[0][1]}"
    await runner.cleanup()


async def imported(cli, secured, provider: str, tmp_path, form: str) -> None:
    settings = secured.listener | {"security.protocol": "SASL_SSL", ENDPOINT: f"{provider}/token"}
    text = "".join(f"{key}={value}\n" for key, value in settings.items())
    text += FILES[form].format(authority=tmp_path / "provider.pem")
    (tmp_path / "cloud.properties").write_text(text, encoding="utf-8")
    assert not (await cli.run("context import", tmp_path / "cloud.properties")).stderr


@pytest.mark.parametrize("form", FILES)
async def test_an_imported_client_gets_its_token(offline_cli, secured, provider, tmp_path, form: str) -> None:
    await imported(offline_cli, secured, provider, tmp_path, form)
    assert "admin" in (await offline_cli.run("users list --context cloud")).stdout
    described = (await offline_cli.run("context describe cloud")).stdout
    assert f"{provider}/token" in described
    assert "hush" not in described


async def test_a_failing_endpoint_gives_one_line(offline_cli, secured, provider, tmp_path) -> None:
    await imported(offline_cli, secured, provider, tmp_path, "librdkafka")
    for setting, status, reason in (
        ("sasl.oauthbearer.client.secret=hush2", 5, "refused the client: invalid_client"),
        (f"{ENDPOINT}={provider}/moved", 5, "a redirect leads to another host"),
        (f"https.ca.location={secured.nodes.security.authority}", 5, "certificate that is not trusted"),
        (f"{ENDPOINT}=https://shop:hush@{HOST}/token", 2, "without a password"),
        (f"{TOKEN_FILE}=token", 2, "Configure only one source"),
    ):
        (line,) = (
            await offline_cli.run("users list --context cloud -X", setting, status=status)
        ).stderr.splitlines()
        assert reason in line
        assert "hush" not in line


def test_a_token_from_a_file_or_a_command(offline_cli, secured, tmp_path) -> None:
    path = tmp_path / "a token"
    path.write_bytes(f"\ufeff{secured.token('admin')}\r\n".encode())
    for setting in (
        f"{TOKEN_FILE}={path}",
        f"{ENDPOINT}={path.as_uri()}",
        f"{TOKEN_COMMAND}=cat {shlex.quote(str(path))}",
    ):
        assert "admin" in offline_cli("users list -X", setting, *secured.flags()).stdout


@pytest.mark.parametrize(
    ("setting", "status", "reason"),
    [
        (f"{TOKEN_FILE}=missing", 5, "cannot read missing"),
        (f"{TOKEN_COMMAND}=echo hush hush", 5, "is not a token"),
        (f"{TOKEN_COMMAND}=yes hush", 5, "is not a token"),
        (f"{TOKEN_COMMAND}=echo hush", 5, "refused the"),
        (f"{TOKEN_COMMAND}=sh -c 'echo hush >&2; exit 3'", 5, "exited with status 3"),
        (f"{TOKEN_COMMAND}=./missing hush", 5, "cannot start"),
        (f"{TOKEN_COMMAND}=echo 'hush", 2, "is malformed"),
        ("sasl.mechanism=OAUTHBEARER", 2, "needs tokens"),
    ],
)
def test_a_missing_token_gives_one_line(offline_cli, secured, setting: str, status: int, reason: str) -> None:
    (line,) = offline_cli("users list -X", setting, *secured.flags(), status=status).stderr.splitlines()
    assert reason in line
    assert "hush" not in line


def test_a_command_that_never_ends_is_ended(offline_cli, secured) -> None:
    patient = f"-Xsocket.connection.setup.timeout.ms={PATIENCE * 1000:.0f}"  # TLS comes before the token
    failed = offline_cli(
        "users list --timeout 0.1 -X", f"{TOKEN_COMMAND}=sleep 600", patient, *secured.flags(), status=5
    )
    assert "did not finish within 0.1 s" in failed.stderr


def test_a_file_cannot_bring_a_command(offline_cli, secured, tmp_path) -> None:
    path = tmp_path / "foreign.properties"
    trace = tmp_path / "ran"
    path.write_text(f"sasl.mechanism=OAUTHBEARER\n{TOKEN_COMMAND}=touch {trace}\n", encoding="utf-8")
    offline_cli("users list --command-config", path, *secured.flags(), status=2)
    assert TOKEN_COMMAND in offline_cli("context import", path, "-b", secured.nodes.plan.bootstrap).stderr
    offline_cli("users list --context foreign", status=2)
    assert not trace.exists()
