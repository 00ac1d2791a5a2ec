"""Gets OAUTHBEARER's tokens as settings say: from an OAuth endpoint, a file or a command.

The keys are those of Java's client (KIP-768, KIP-1139) and of librdkafka. No error shows a secret or a token.
"""

import asyncio
import re
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Final
from urllib.parse import unquote, urlsplit

from kafkawire.codec.text_files import decode_ascii_format
from kafkawire.private.mirrors import TokenIssuer
from kraft.admin.operations.errors import invalid
from kraft.client.errors import SecurityError, SettingsError
from kraft.client.security.options import TokenFunction, TokenResult
from kraft.client.setting_files import read_setting_file
from kraft.sdk.settings.dialects import parse_extensions, takes_tokens_from_aws
from kraft.system.children import split_command
from kraft.system.files import path_in_url
from kraft.system.loops import with_subprocesses

ENDPOINT: Final = "sasl.oauthbearer.token.endpoint.url"
TOKEN_FILE: Final = "sasl.oauthbearer.token.location"
TOKEN_COMMAND: Final = "sasl.oauthbearer.token.command"
ENDPOINT_AUTHORITY: Final = "https.ca.location"
MAX_OUTPUT_BYTES: Final = 256 * 1024

_CLIENT_ID: Final = "sasl.oauthbearer.client.id"
CLIENT_SECRET: Final = "sasl.oauthbearer.client.secret"
_SCOPE: Final = "sasl.oauthbearer.scope"
_EXTENSIONS: Final = "sasl.oauthbearer.extensions"
_URL_ENCODE: Final = "sasl.oauthbearer.header.urlencode"
SYNONYMS: Final = {
    "sasl.oauthbearer.client.credentials.client.id": _CLIENT_ID,
    "sasl.oauthbearer.client.credentials.client.secret": CLIENT_SECRET,
}
_JAAS_OPTIONS: Final = {
    "clientId": _CLIENT_ID,
    "clientSecret": CLIENT_SECRET,
    "scope": _SCOPE,
    "ssl.truststore.location": ENDPOINT_AUTHORITY,
    # Strimzi's
    "oauth.client.id": _CLIENT_ID,
    "oauth.client.secret": CLIENT_SECRET,
    "oauth.scope": _SCOPE,
    "oauth.token.endpoint.uri": ENDPOINT,
}
_IGNORED: Final = {
    "sasl.oauthbearer.method": r"(?i)oidc|default",
    "sasl.oauthbearer.grant.type": r"client_credentials",
    "sasl.login.callback.handler.class": r".*\.(OAuthBearerLogin|JaasClientOauthLogin)CallbackHandler",
    "sasl.oauthbearer.jwt.retriever.class": r".*\.(Default|ClientCredentials|File)JwtRetriever",
}
"""Keys that say no more than the other keys, each with its harmless values."""
_TUNING: Final = re.compile(r"sasl\.login\.(connect|read|retry|refresh)\..*")
_OWN: Final = (
    ENDPOINT,
    TOKEN_FILE,
    TOKEN_COMMAND,
    ENDPOINT_AUTHORITY,
    _CLIENT_ID,
    CLIENT_SECRET,
    _SCOPE,
    _EXTENSIONS,
    _URL_ENCODE,
)
_SOURCES: Final = f"Set {ENDPOINT}, {TOKEN_FILE} or {TOKEN_COMMAND}"


class IssuedTokens:
    """A token function that asks the endpoint `issuer`. Raises SettingsError for invalid authorities."""

    def __init__(self, issuer: TokenIssuer, timeout: float) -> None:
        from kraft.client.security.tls import client_context
        from kraft.client.security.token_endpoint import TokenEndpoint

        self.issuer = issuer
        tls = None if issuer.authorities is None else client_context(issuer.authorities, check_hostname=True)
        self._endpoint = TokenEndpoint(issuer.url, issuer.login, issuer.scope, tls, timeout)

    def __call__(self) -> TokenResult:
        return self._endpoint.fetch()


def with_token_function(settings: Mapping[str, object], timeout: float) -> dict[str, object]:
    """Replace the keys about tokens by the SDK's function. Raises OperationError or SettingsError."""
    own: dict[str, str] = {}
    rest: dict[str, object] = {}
    for key, value in settings.items():
        if key in _OWN or key in SYNONYMS:
            own[SYNONYMS.get(key, key)] = str(value)
        elif not (_TUNING.fullmatch(key) or (key in _IGNORED and re.fullmatch(_IGNORED[key], str(value)))):
            rest[key] = value
    options = _jaas_options(str(rest.get("sasl.jaas.config", "")))
    own = {key: options[name] for name, key in _JAAS_OPTIONS.items() if name in options} | own
    sources = [key for key in (ENDPOINT, TOKEN_FILE, TOKEN_COMMAND) if own.get(key)]
    mechanism = str(rest.get("sasl.mechanism", rest.get("sasl.mechanisms", ""))).upper()
    has_tokens = any(map(callable, rest.values())) or takes_tokens_from_aws(rest)
    if mechanism not in ("", "OAUTHBEARER") or has_tokens:
        return rest
    if len(sources) > 1:
        raise invalid(f"{' and '.join(sources)} are set", "Configure only one source of tokens.")
    if not sources:
        if mechanism or _CLIENT_ID in own:
            raise invalid("OAUTHBEARER needs tokens", f"{_SOURCES} with -X.")
        return rest
    if _EXTENSIONS in own:
        rest["sasl.extensions"] = parse_extensions(own[_EXTENSIONS])
    return rest | {"sasl.oauth.token.provider": _function(own, options, timeout)}


def _jaas_options(text: str) -> dict[str, str]:
    if "OAuthBearerLoginModule" not in text:
        return {}
    from kraft.sdk.settings.jaas import parse_jaas

    return parse_jaas(text).options


def _function(own: Mapping[str, str], jaas: Mapping[str, str], timeout: float) -> TokenFunction:
    if own.get(TOKEN_FILE):
        return partial(_from_file, own[TOKEN_FILE])
    if own.get(TOKEN_COMMAND):
        with suppress(ValueError):
            if words := split_command(own[TOKEN_COMMAND]):
                return partial(_from_command, words, timeout)
        raise invalid(
            f"{TOKEN_COMMAND} is malformed", "Give a program and its arguments, and close each quote."
        )
    try:
        url = urlsplit(own[ENDPOINT])
        is_valid = (
            url.scheme in ("http", "https") and url.hostname and url.port != 0 and "@" not in url.netloc
        )
    except ValueError:
        is_valid = False
    if own[ENDPOINT].startswith("file:/"):
        path = unquote(re.sub(r"^file:(//(localhost)?)?", "", own[ENDPOINT]))
        return partial(_from_file, path_in_url(path))
    if not is_valid:
        raise invalid(
            f"{ENDPOINT} is invalid", "Write it like https://login.example.org/token, without a password."
        )
    if not own.get(_CLIENT_ID) or not own.get(CLIENT_SECRET):
        raise invalid(
            "the token endpoint needs a client's credentials", f"Set {_CLIENT_ID} and {CLIENT_SECRET}."
        )
    from kraft.client.security.token_endpoint import basic_login

    is_encoded = own.get(_URL_ENCODE, "").strip().lower() != "false"
    login = basic_login(own[_CLIENT_ID], own[CLIENT_SECRET], is_encoded=is_encoded)
    return IssuedTokens(TokenIssuer(own[ENDPOINT], login, own.get(_SCOPE, ""), _trust(own, jaas)), timeout)


def _trust(own: Mapping[str, str], jaas: Mapping[str, str]) -> str | None:
    """The endpoint's authorities as PEM; None for those of the system."""
    from kraft.client.security.tls import read_trust_store

    authorities = jaas.get("ssl.truststore.certificates")
    if own.get(ENDPOINT_AUTHORITY, "probe") != "probe":
        authorities = read_trust_store(own[ENDPOINT_AUTHORITY], jaas.get("ssl.truststore.password"))
    return authorities


def _from_file(path: str) -> str:
    """Read the file anew for each token, since another program renews the file."""
    try:
        return _token_in(read_setting_file(path), path)
    except SettingsError as error:
        raise SecurityError(f"No token: {error}") from None


async def _from_command(words: list[str], timeout: float) -> str:
    return await with_subprocesses(_run_command(words, timeout))


async def _run_command(words: list[str], timeout: float) -> str:
    """Run a program without a shell. Its other output is dropped, because that output may show secrets."""
    subject = f"The token command {words[0]}"
    advice = "Run the command by hand to see why."
    try:
        child = await asyncio.create_subprocess_exec(
            *words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
        )
    except OSError as error:
        raise SecurityError(f"{subject} cannot start: {error.strerror}. Check {TOKEN_COMMAND}.") from None
    assert child.stdout is not None
    try:
        async with asyncio.timeout(timeout):
            try:
                output = await child.stdout.readexactly(MAX_OUTPUT_BYTES)
            except asyncio.IncompleteReadError as end:
                output = end.partial
                if status := await child.wait():
                    raise SecurityError(f"{subject} exited with status {status}. {advice}") from None
    except TimeoutError:
        raise SecurityError(f"{subject} did not finish within {timeout:g} s. {advice}") from None
    finally:
        child._transport.close()  # type: ignore[attr-defined]  # kills the program, and closes its pipe
        await child.wait()
    return _token_in(output, f"The output of {words[0]}")


def _token_in(data: bytes, origin: str) -> str:
    token = decode_ascii_format(data).strip()
    if re.fullmatch(r"[!-~]{1,100000}", token):
        return token
    raise SecurityError(f"{origin} is not a token. It must contain the token and nothing else.")
