"""OAuth tokens, the provider's keys, and the checks for HTTP logins."""

import asyncio
import contextlib
import hashlib
import hmac
import json
import ssl
import threading
from base64 import b64encode, urlsafe_b64encode
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import jwt
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from kafkawire.errors import ErrorCode
from kraft.credentials.certificates import LOOPBACK, Validity, issue_node, make_authority
from kraft.process.clock import SystemClock
from kraft.server.config import Secret
from kraft.server.config.sasl_model import KeySource, ListenerSasl, OAuthConfig, SaslConfig
from kraft.server.security.sasl import derivations, provider_keys
from kraft.server.security.sasl.authenticator import Authenticator
from kraft.server.security.sasl.signed_tokens import parse_key_set, verify
from kraft.server.security.sasl.steps import LoginIdentity, LoginRefused
from metadata.image import EMPTY_IMAGE
from tests.security.sasl.logins import TIMEOUT, RefusedError
from tests.waiting import until

NOW = 1_800_000_000
KEYS = {name: ec.generate_private_key(ec.SECP256R1()) for name in ("old", "new")}
CONFIG = OAuthConfig(KeySource("file:/unused"), "me", ("kafka", "events"))


def key_set(*names: str) -> bytes:
    to_jwk = jwt.algorithms.ECAlgorithm.to_jwk
    return json.dumps(
        {"keys": [{**to_jwk(KEYS[each].public_key(), True), "kid": each} for each in names]}
    ).encode()


def token(key: str = "old", kid: str | None = "", now: int = NOW, **changes: Any) -> str:
    claims = {"iss": "me", "aud": "kafka", "sub": "ann", "iat": now, "exp": now + 600, **changes}
    payload = json.dumps({name: value for name, value in claims.items() if value is not None}).encode()
    return jwt.api_jws.encode(
        payload, jwt.Key.load(KEYS[key], "ES256"), "ES256", {} if kid is None else {"kid": kid or key}
    )


def fresh(key: str = "old", **changes: Any) -> str:
    return token(key, now=SystemClock().wall_ms() // 1000, **changes)


def forged(header: object, secret: bytes | None = None) -> str:
    def encoded(data: bytes) -> str:
        return urlsafe_b64encode(data).decode().rstrip("=")

    signed = f"{encoded(json.dumps(header).encode())}.{token().split('.')[1]}"
    return f"{signed}.{encoded(hmac.digest(secret, signed.encode(), hashlib.sha256)) if secret else ''}"


PUBLIC_PEM = KEYS["old"].public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
REFUSED = {
    "algorithm none is not": forged({"alg": "none", "kid": "old"}),
    "algorithm nOnE is not": forged({"alg": "nOnE"}),
    "algorithm HS256 is not": forged({"alg": "HS256", "kid": "old"}, PUBLIC_PEM),
    "RS256 is not that of its key": forged({"alg": "RS256", "kid": "old"}, b"x"),
    "critical extensions": forged({"alg": "ES256", "kid": "old", "crit": ["x"]}),
    "header is malformed": forged({"alg": ["ES256"]}),
    "signature is wrong": token("new", "old"),
    "token's signature is": forged({"alg": "ES256", "kid": "old"}),
    "has no key new": token("new"),
    "not a JWT": "opaque",
    "has no audience": token(aud=None),
    "audience is 'kaf'": token(aud="kaf"),
    "audience is [{}]": token(aud=[{}]),
    "issuer is 'm'": token(iss="m"),
    "issuer is None": token(iss=None),
    "expired 30 s ago": token(exp=NOW - 30),
    "claim exp is missing": token(exp=None),
    "exp is missing, or not": token(exp=10**400),
    "claim iat is missing": token(iat=None),
    "valid only in 31 s": token(nbf=NOW + 31),
    "sub names no user": token(sub=" "),
    "claim sub names": token(sub=["ann"]),
}


@pytest.mark.parametrize("reason", REFUSED)
def test_a_bad_token_is_refused(reason: str) -> None:
    verdict = verify(REFUSED[reason], parse_key_set(key_set("old")), CONFIG, NOW * 1000)
    assert isinstance(verdict, LoginRefused)
    assert reason in verdict.reason


def test_a_good_token_names_its_user_and_its_end() -> None:
    def verdict(text: str, config: OAuthConfig = CONFIG) -> LoginIdentity | LoginRefused:
        return verify(text, parse_key_set(key_set("new", "old")), config, NOW * 1000)

    ann = LoginIdentity("User:ann", (NOW + 600) * 1000)
    assert (
        verdict(token())
        == verdict(token(kid=None))
        == verdict(token(aud=["x", "events"], nbf=NOW + 30))
        == ann
    )
    assert verdict(token(exp=NOW - 10)) == LoginIdentity("User:ann", (NOW + 20) * 1000)
    by_mail = OAuthConfig(CONFIG.keys, "me", ("kafka",), "email")
    assert verdict(token(email="a@b", sub=None), by_mail).principal == "User:a@b"


@pytest.mark.parametrize("field", ["x5t", "x5t#S256"])
@pytest.mark.parametrize("has_certificate", [False, True])
def test_a_token_may_name_its_key_by_a_thumbprint(field: str, *, has_certificate: bool) -> None:
    digest = hashlib.new("sha1" if field == "x5t" else "sha256", b"certificate").digest()
    thumbprint = urlsafe_b64encode(digest).decode().rstrip("=")
    *others, own = json.loads(key_set(*["new"] * 5, "old"))["keys"]
    own |= {"x5c": [b64encode(b"certificate").decode()]} if has_certificate else {field: thumbprint}
    keys = parse_key_set(json.dumps({"keys": [*(each | {field: "other"} for each in others), own]}).encode())

    def verdict(header: dict[str, str]) -> LoginIdentity | LoginRefused:
        payload = jwt.api_jws.decode(token(), options={"verify_signature": False})
        return verify(
            jwt.api_jws.encode(payload, jwt.Key.load(KEYS["old"], "ES256"), "ES256", header),
            keys,
            CONFIG,
            NOW * 1000,
        )

    assert verdict({field: thumbprint}).principal == "User:ann"
    assert verdict({field: "newer"}).reason == "the provider has no key newer"
    assert "names none of 6 keys" in verdict({}).reason


@pytest.mark.parametrize(("of_key", "of_token"), [("x5t", "x5t#S256"), ("x5t#S256", "x5t")])
def test_a_thumbprint_of_another_kind_does_not_rule_out_a_key(of_key: str, of_token: str) -> None:
    (own,) = json.loads(key_set("old"))["keys"]
    keys = parse_key_set(json.dumps({"keys": [own | {of_key: "one"}]}).encode())
    payload = jwt.api_jws.decode(token(), options={"verify_signature": False})
    signed = jwt.api_jws.encode(payload, jwt.Key.load(KEYS["old"], "ES256"), "ES256", {of_token: "other"})
    assert verify(signed, keys, CONFIG, NOW * 1000) == LoginIdentity("User:ann", (NOW + 600) * 1000)


def test_only_strong_public_keys_for_signatures_are_kept() -> None:
    (good,) = json.loads(key_set("old"))["keys"]
    weak = jwt.algorithms.RSAAlgorithm.to_jwk(rsa.generate_private_key(65537, 1024).public_key(), True)
    others = [{"kty": "oct", "k": "c2VjcmV0"}, weak, {}, {**good, "x": 1}, {**good, "kid": 1}]
    others += [{**good, "use": "enc"}, {**good, "alg": "HS256"}]
    assert [each.key_id for each in parse_key_set(json.dumps({"keys": [*others, good]}).encode())] == ["old"]
    for data in (
        b"<html>",
        b"[]",
        b'{"keys": [{"x":' + b"[" * 100_000,
        json.dumps({"keys": [good] * 101}).encode(),
    ):
        with pytest.raises(ValueError, match="keys"):
            parse_key_set(data)


class Endpoint:
    """Serves `body`, or fails while that is None."""

    def __init__(self) -> None:
        self.body: bytes | None = key_set("old")
        self.requests = 0

    async def serve(self, _: web.Request) -> web.Response:
        self.requests += 1
        return web.Response(status=503) if self.body is None else web.Response(body=self.body)


@contextlib.asynccontextmanager
async def serving(endpoint: Endpoint, context: ssl.SSLContext | None = None) -> AsyncIterator[str]:
    app = web.Application()
    app.router.add_get("/keys", endpoint.serve)
    server = TestServer(app)
    await server.start_server(ssl=context)
    try:
        yield str(server.make_url("/keys"))
    finally:
        await server.close()


@contextlib.asynccontextmanager
async def checking(source: KeySource) -> AsyncIterator[Authenticator]:
    config = SaslConfig(http=ListenerSasl(oauth=OAuthConfig(source, "me", ("kafka",))))
    authenticator = Authenticator(config, lambda: EMPTY_IMAGE, SystemClock(), Secret("s"))
    task = asyncio.create_task(authenticator.run())
    try:
        yield authenticator
    finally:
        task.cancel()
        await asyncio.wait([task])


@pytest.fixture(autouse=True)
def _short_gaps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(provider_keys, "MIN_READ_GAP", 0.01)
    monkeypatch.setattr(provider_keys, "MAX_WAIT", TIMEOUT)


async def test_an_unknown_key_costs_one_reading_for_all_tokens() -> None:
    endpoint = Endpoint()
    async with serving(endpoint) as url, checking(KeySource(url)) as authenticator:
        assert isinstance(await authenticator.check_bearer(fresh()), LoginIdentity)
        endpoint.body = key_set("new")
        tokens = [fresh("new"), *(fresh(kid=f"made-up-{number}") for number in range(50))]
        verdicts = await asyncio.gather(*map(authenticator.check_bearer, tokens))
        assert [isinstance(each, LoginIdentity) for each in verdicts] == [True] + [False] * 50
        assert endpoint.requests == 2
        assert isinstance(await authenticator.check_bearer(fresh()), LoginRefused)


async def test_the_last_keys_outlast_an_outage(logged: Any) -> None:
    endpoint = Endpoint()
    async with serving(endpoint) as url, checking(KeySource(url, backoff=0.001)) as authenticator:
        await authenticator.check_bearer(fresh())
        for endpoint.body in (None, b"<html>", bytes(2 * provider_keys.MAX_BYTES)):
            assert (await authenticator.check_bearer(fresh("new"))).is_temporary
            assert isinstance(await authenticator.check_bearer(fresh()), LoginIdentity)
        assert [each["reason"] for each in logged("oauth.keys_failed")] == ["HTTP status 503"]
        endpoint.body = key_set("new")
        assert isinstance(await authenticator.check_bearer(fresh("new")), LoginIdentity)


async def test_a_refresh_drops_a_key_that_left_the_file(tmp_path: Path) -> None:
    path = tmp_path / "the keys.json"
    path.write_text(key_set("old", "new").decode(), "utf-8-sig")
    async with checking(KeySource(path.as_uri(), refresh=0.01)) as authenticator, asyncio.timeout(TIMEOUT):
        assert isinstance(await authenticator.check_bearer(fresh()), LoginIdentity)
        (draft := tmp_path / "draft").write_bytes(key_set("new"))
        draft.replace(path)
        await until(
            lambda: authenticator.check_bearer(fresh()), lambda seen: not isinstance(seen, LoginIdentity)
        )


async def test_an_endpoint_with_tls_needs_a_trusted_certificate(tmp_path: Path) -> None:
    authority = make_authority("test", Validity.days(1))
    (tmp_path / "server.pem").write_text(issue_node(authority, "keys", LOOPBACK, Validity.days(1)).pem)
    (tmp_path / "ca.pem").write_text(authority.certificate_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    async with serving(Endpoint(), context) as url:
        async with checking(KeySource(url, trust_store=str(tmp_path / "ca.pem"))) as authenticator:
            assert isinstance(await authenticator.check_bearer(fresh()), LoginIdentity)
        other = make_authority("other", Validity.days(1)).certificate_pem
        async with checking(KeySource(url, trusted_certificates=other)) as authenticator:
            assert "certificate verify failed" in (await authenticator.check_bearer(fresh())).reason


async def test_a_listener_explains_a_refusal_and_waits_for_its_provider(
    start: Callable[..., Any], logged: Any
) -> None:
    async def log_in(text: str, acts_as: str = "") -> tuple[Any, bytes]:
        client = await node.connect()
        await client.handshake("OAUTHBEARER")
        return client, await client.exchange(
            f"n,{acts_as},\1auth=Bearer {text}\1logicalCluster=x\1\1".encode()
        )

    endpoint = Endpoint()
    endpoint.body = None
    async with serving(endpoint) as url:
        oauth = {"jwks.endpoint.url": url, "expected.issuer": "me", "expected.audience": "kafka"}
        oauth["jwks.endpoint.retry.backoff.max.ms"] = "10"
        keys = {f"sasl.oauthbearer.{name}": value for name, value in oauth.items()}
        node = await start({"sasl.enabled.mechanisms": "OAUTHBEARER", **keys})
        with pytest.raises(asyncio.IncompleteReadError):  # an error code would end the client's attempts
            await log_in(fresh())
        endpoint.body = key_set("old")
        await until(lambda: logged("oauth.keys_read"))
        client, reply = await log_in(fresh(), "a=ann")
        assert (reply, await client.is_served()) == (b"", True)
        assert 500_000 < client.lifetime_ms <= 600_000
        with pytest.raises(RefusedError, match="authorization id"):
            await log_in(fresh(), "a=admin")
        client, reply = await log_in(bad := fresh(aud=None))
        assert reply == b'{"status":"invalid_token"}'
        with pytest.raises(RefusedError) as refused:
            await client.exchange(b"\1")
    assert refused.value.code == ErrorCode.SASL_AUTHENTICATION_FAILED
    assert len(logged("audit.login_failed")) == 3
    assert bad.split(".")[2] not in str(logged("audit.login_failed"))


async def test_derivations_beyond_the_limit_are_refused_even_if_their_callers_left(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(derivations, "MAX_WAITING", 2)
    thread = derivations.Derivations()
    may_end = threading.Event()
    callers = [asyncio.create_task(thread.run(lambda: may_end.wait(TIMEOUT))) for _ in range(3)]
    with pytest.raises(derivations.TooManyLoginsError):
        await callers[2]
    callers[0].cancel()
    await asyncio.wait(callers[:1])
    with pytest.raises(derivations.TooManyLoginsError):
        await thread.run(int)
    may_end.set()
    assert await callers[1]
    assert await thread.run(int) == 0
    thread.close()
