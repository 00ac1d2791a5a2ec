"""Keeps the public keys of one OAuth provider, from an endpoint or a file.

The keys are read at the start, at each refresh, and when a token names an unknown key. After a failure the
last keys stay in use, and the node goes on: a provider that is down must not take the cluster with it.
"""

import asyncio
import contextlib
import os
import ssl
from typing import Any, Final
from urllib.parse import unquote, urlsplit

import aiohttp

from kafkawire.codec.text_files import decode_text
from kraft.client.security.proxies import Proxy, proxy_for
from kraft.client.security.redirects import MAX_REDIRECTS, REDIRECTS, redirected
from kraft.client.security.tls import client_context, read_trust_store
from kraft.process.events import Events
from kraft.server.backoff import Backoff
from kraft.server.config.sasl_model import KeySource, OAuthConfig
from kraft.server.security.sasl.signed_tokens import PublicKey, lacks_key, parse_key_set, verify
from kraft.server.security.sasl.steps import LoginIdentity, LoginRefused
from kraft.system.files import path_in_url

MAX_BYTES: Final = 1024 * 1024
READ_TIMEOUT: Final = 10.0
MIN_READ_GAP: Final = 2.0
"""Seconds between two successful readings, however many tokens name unknown keys."""
MAX_WAIT: Final = 5.0
"""Seconds for which a login waits for new keys."""
_LONGEST_WAIT: Final = 365 * 86_400.0
_NOT_READ: Final = "not read yet"
_FAILURES: Final = (OSError, ValueError, aiohttp.ClientError)

_EVENTS = Events("logins")


class ProviderKeys:
    """The keys of one source. Listeners with the same source share them."""

    def __init__(self, source: KeySource) -> None:
        self.source = source
        self._keys: list[PublicKey] = []
        self._failure: str | None = _NOT_READ
        self._wanted = asyncio.Event()
        self._begun = 0
        self._ended = 0
        """Counts of readings."""
        self._reading_ends = asyncio.Event()

    def verify(self, token: str, config: OAuthConfig, now_ms: int) -> LoginIdentity | LoginRefused:
        """Verify a token with the keys at hand."""
        if self._failure is not None and lacks_key(token, self._keys):
            return LoginRefused(f"the provider's keys are missing: {self._failure}", is_temporary=True)
        return verify(token, self._keys, config, now_ms)

    async def prepare(self, token: str) -> None:
        """If the token's key is unknown, wait for the key, or for a reading that began after the token."""
        begun = self._begun
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(MAX_WAIT):
                while self._ended <= begun and lacks_key(token, self._keys):
                    self._wanted.set()
                    await self._reading_ends.wait()

    async def run(self) -> None:
        """Read the keys again and again, until cancelled."""
        source = self.source
        backoff = Backoff(source.backoff, source.max_backoff)
        while True:
            self._begun += 1
            self._wanted.clear()
            await self._refresh()
            self._ended += 1
            self._reading_ends.set()
            self._reading_ends = asyncio.Event()
            if self._failure is None:
                backoff.reset()
                gap = min(MIN_READ_GAP, source.refresh)
                await asyncio.sleep(gap)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(min(source.refresh - gap, _LONGEST_WAIT)):
                        await self._wanted.wait()
            else:
                await asyncio.sleep(backoff.next())

    async def _refresh(self) -> None:
        url = self.source.url
        try:
            data = await self._read()
            if len(data) > MAX_BYTES:
                raise ValueError(f"more than {MAX_BYTES} bytes")
            keys = await asyncio.to_thread(parse_key_set, decode_text(data).encode())
        except _FAILURES as error:
            self._fail(_reason(error))
            return
        is_new = self._failure is not None or [key.key_id for key in keys] != [
            key.key_id for key in self._keys
        ]
        self._keys = keys
        if not keys:
            self._fail("the set has no key for signatures. Use RSA with 2048 bits or more, EC or EdDSA")
            return
        self._failure = None
        if is_new:
            _EVENTS.info("oauth.keys_read", url=url, keys=len(keys))

    def _fail(self, reason: str) -> None:
        # One line for each outage.
        if self._failure in {None, _NOT_READ}:
            _EVENTS.warning("oauth.keys_failed", url=self.source.url, reason=reason, keys=len(self._keys))
        self._failure = reason

    async def _read(self) -> bytes:
        url = self.source.url
        if _is_file(url):
            async with asyncio.timeout(READ_TIMEOUT):
                return await asyncio.to_thread(_read_file, url)
        for _ in range(1 + MAX_REDIRECTS):
            found = await self._get(url)
            if isinstance(found, bytes):
                return found
            url = redirected(url, found, has_secret=False)
        raise ValueError(f"more than {MAX_REDIRECTS} redirects")

    async def _get(self, url: str) -> bytes | str:
        """The body, or the location of a redirect.

        A machine's proxy may be meant for other programs, so its failure leads to a direct connection.
        """
        trust = await asyncio.to_thread(_trust, self.source) if urlsplit(url).scheme == "https" else True
        proxy = None
        of_proxy = ""
        try:
            if proxy := proxy_for(url, os.environ):
                return await _download(url, trust, proxy)
        except _FAILURES as error:
            of_proxy = f"; by the proxy{f' {proxy.address}' if proxy else ''}: {_reason(error)}"
        try:
            return await _download(url, trust, None)
        except _FAILURES as error:
            raise ValueError(_reason(error) + of_proxy) from None


async def _download(url: str, trust: ssl.SSLContext | bool, proxy: Proxy | None) -> bytes | str:
    route: dict[str, Any] = {}
    if proxy is not None:  # only the proxy may see its login
        is_tunnel = urlsplit(url).scheme == "https"
        route = {
            "proxy": f"http://{proxy.address}",
            "proxy_headers" if is_tunnel else "headers": proxy.headers,
        }
    async with (
        asyncio.timeout(READ_TIMEOUT),
        aiohttp.ClientSession() as session,
        session.get(url, ssl=trust, allow_redirects=False, **route) as response,
    ):
        if response.status in REDIRECTS and "Location" in response.headers:
            return response.headers["Location"]
        if response.status != 200:
            raise ValueError(f"HTTP status {response.status}")
        data = bytearray()
        while len(data) <= MAX_BYTES and (chunk := await response.content.read(MAX_BYTES)):
            data += chunk
        return bytes(data)


def _reason(error: Exception) -> str:
    return str(error) or f"no response within {READ_TIMEOUT:g} s"


def _is_file(url: str) -> bool:
    return urlsplit(url).scheme == "file"


def _read_file(url: str) -> bytes:
    with open(path_in_url(unquote(urlsplit(url).path)), "rb") as file:
        return file.read(MAX_BYTES + 1)


def _trust(source: KeySource) -> ssl.SSLContext:
    """The authorities of the source, else those of the system."""
    authorities = source.trusted_certificates
    if source.trust_store:
        authorities = read_trust_store(source.trust_store, source.trust_password.reveal().decode() or None)
    return client_context(authorities or None, check_hostname=True)
