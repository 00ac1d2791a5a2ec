"""The SASL mechanisms, message by message."""

import asyncio

import aiohttp
import pytest

from kraft import SecurityError
from kraft.client.security.passwords import ScramLogin
from kraft.client.security.tokens import TokenLogin
from tests.sdk.security.jwt import jwt

NONCE = b"rOprNGfwEbeRWgbNEkqO"
BOTH_NONCES = NONCE + b"%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
CHALLENGE = b"r=" + BOTH_NONCES + b",s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
VERIFIER = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="


async def messages(login, *responses: bytes) -> list[bytes]:
    sent = []

    async def exchange(message: bytes) -> bytes:
        sent.append(message)
        return responses[len(sent) - 1]

    await login.prepare()
    await login.authenticate(exchange)
    return sent


def scram() -> ScramLogin:
    return ScramLogin("SCRAM-SHA-256", "user", "pencil", nonce=lambda: NONCE)


async def test_scram_follows_the_example_of_rfc_7677() -> None:
    assert await messages(scram(), CHALLENGE, VERIFIER) == [
        b"n,,n=user,r=" + NONCE,
        b"c=biws,r=" + BOTH_NONCES + b",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
    ]


@pytest.mark.parametrize(
    ("responses", "message"),
    [
        ([CHALLENGE, VERIFIER.replace(b"6", b"7")], "did not prove"),
        ([CHALLENGE, b""], "did not prove"),
        ([CHALLENGE.replace(b"rOpr", b"abcd")], "replayed"),
        ([CHALLENGE.replace(b"==", b"")], "malformed"),
        ([CHALLENGE.replace(b"4096", b"4095")], "iterations"),
        ([CHALLENGE.replace(b"4096", b"65537")], "iterations"),
    ],
)
async def test_scram_distrusts_a_wrong_response(responses, message: str) -> None:
    with pytest.raises(SecurityError, match=message):
        await messages(scram(), *responses)


class Issuer:
    """Issues tokens that last 100 seconds, on its own clock."""

    def __init__(self) -> None:
        self.now = 0
        self.issued = 0
        self.down = False
        self.login = TokenLogin(self.token, clock=lambda: self.now)

    async def token(self) -> str:
        await asyncio.sleep(0)
        if self.down:
            raise ConnectionError("no issuer")
        self.issued += 1
        return jwt(self.now + 100)


async def test_connections_share_a_token_for_most_of_its_lifetime() -> None:
    issuer = Issuer()
    for now, issued in ((0, 1), (79, 1), (80, 2)):
        issuer.now = now
        await asyncio.gather(*(issuer.login.prepare() for _ in range(5)))
        assert issuer.issued == issued


async def test_a_valid_token_bridges_an_outage_of_its_issuer() -> None:
    issuer = Issuer()
    first = await messages(issuer.login, b"")
    issuer.now = 99
    issuer.down = True
    assert await messages(issuer.login, b"") == first
    issuer.now = 100
    with pytest.raises(SecurityError, match="no issuer"):
        await issuer.login.prepare()


async def test_a_refused_token_is_replaced() -> None:
    issuer = Issuer()
    with pytest.raises(SecurityError, match="refused"):
        await messages(issuer.login, b'{"status":"invalid_token"}', b"")
    await issuer.login.prepare()
    assert issuer.issued == 2


async def test_refusals_after_a_login_are_retried_with_new_tokens_for_a_while() -> None:
    issuer = Issuer()
    for began in (0, 1000):
        issuer.now = began
        await messages(issuer.login, b"")
        for waited, error in ((1, ConnectionError), (15, ConnectionError), (16, SecurityError)):
            issuer.now = began + waited
            with pytest.raises(error, match="refused"):
                await messages(issuer.login, b"refused", b"")
    assert issuer.issued == 6


async def test_another_thread_uses_the_current_token() -> None:
    issuer = Issuer()
    first = await messages(issuer.login, b"")
    issuer.now = 90
    assert await asyncio.to_thread(asyncio.run, messages(issuer.login, b"")) == first


async def test_extensions_follow_the_token() -> None:
    login = TokenLogin(lambda: ("opaque", 1.0, "alice", {"b": "2"}), {"a": "1"})
    assert await messages(login, b"") == [b"n,,\1auth=Bearer opaque\1a=1\1b=2\1\1"]


@pytest.mark.parametrize("result", [None, "", "two words", b"bytes", ("token", "soon")])
async def test_a_function_must_return_a_token(result) -> None:
    with pytest.raises(SecurityError, match="returned no token"):
        await TokenLogin(lambda: result).prepare()


async def test_a_function_that_hangs_is_given_up() -> None:
    with pytest.raises(SecurityError, match="TimeoutError"):
        await TokenLogin(asyncio.Event().wait, timeout=0).prepare()


async def test_a_failed_token_request_does_not_show_its_headers() -> None:
    async def token() -> str:
        request = aiohttp.RequestInfo("issuer", "POST", {"Authorization": "Basic hush"}, "issuer")
        raise aiohttp.ClientResponseError(request, (), status=503)

    with pytest.raises(SecurityError, match="503") as raised:
        await TokenLogin(token).prepare()
    assert "hush" not in str(raised.value)
