"""Reaches a registry by its URL. Calls are rare, so no connection stays open."""

import asyncio
import time
from base64 import b64encode
from collections.abc import Mapping
from http import HTTPStatus
from ssl import SSLContext
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

import aiohttp

from kraft.client.connections import failure_reason
from kraft.client.errors import SettingsError
from kraft.client.events import RETRIES
from kraft.client.retries import HTTP_ATTEMPTS, HTTP_RETRIES, Backoff, is_passing_status, retry_after
from kraft.sdk.schemas.errors import RegistryError, RegistryOutageError
from kraft.sdk.schemas.transport import refusal_in
from kraft.system.steady_clock import steady_time

MAX_RESPONSE_BYTES = 16 << 20
_MEDIA_TYPE = "application/vnd.schemaregistry.v1+json"


class _Address(NamedTuple):
    """A URL without credentials, which messages may show, and the headers for its requests."""

    url: str
    headers: dict[str, str]


def _address(url: str, credentials: str | None, headers: Mapping[str, str]) -> _Address:
    try:
        parts = urlsplit(url.strip().rstrip("/"))
        valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
    except ValueError:
        valid = False
    if not valid:
        raise SettingsError('the registry\'s URL is invalid. Write a URL like "http://localhost:8081".')
    if "@" in parts.path + parts.query + parts.fragment:
        raise SettingsError(
            "the registry's URL has '/', '?' or '#' before '@'. Pass username= and password=."
        )
    user, _, host = parts.netloc.rpartition("@")
    own = {"Content-Type": _MEDIA_TYPE, "Accept": f"{_MEDIA_TYPE}, application/json"}
    if credentials := credentials or unquote(user):
        own["Authorization"] = f"Basic {b64encode(credentials.encode()).decode()}"
    return _Address(parts._replace(netloc=host).geturl(), {**own, **headers})


class HttpTransport:
    """Tries the comma-separated `urls` in turn. `credentials` is `user:password`."""

    def __init__(
        self,
        urls: str,
        credentials: str | None,
        headers: Mapping[str, str],
        tls: SSLContext | None,
        timeout: float,
    ) -> None:
        self._addresses = [_address(url, credentials, headers) for url in urls.split(",")]
        self._busy_until: dict[str, float] = {}
        """The `steady_time` at which the `Retry-After` of each URL ends. All calls wait for that time."""
        self._tls = tls
        self._timeout = aiohttp.ClientTimeout(total=timeout)
        self._longest_wait = 3 * timeout
        """Seconds of `Retry-After` that a call waits out. With a longer time, calls fail until it is over."""

    async def exchange(self, method: str, path: str, body: bytes | None) -> tuple[int, bytes]:
        """See `RegistryTransport`."""
        backoff = Backoff(HTTP_RETRIES)
        reason = "the registry is busy"
        for attempt in range(1, HTTP_ATTEMPTS + 1):
            wait, earliest = min((self._wait_of(address), address.url) for address in self._addresses)
            if wait > self._longest_wait:
                raise RegistryOutageError(
                    f"The schema registry at {earliest} asks for a pause of {wait:.0f} s. Try again then."
                )
            if attempt > 1:
                RETRIES.info("retrying %s %s at the registry: %s (attempt %d)", method, path, reason, attempt)
                await backoff.pause(wait)
            elif wait:
                await asyncio.sleep(wait)
            for address in self._addresses:
                if address.url != earliest and self._wait_of(address):
                    continue
                try:
                    status, content = await self._request(address, method, path, body)
                except (aiohttp.ClientError, OSError) as error:
                    reason = failure_reason(error)
                    continue
                # Apicurio also reports a conflict when two clients register the same schema at once.
                may_be_race = status == HTTPStatus.CONFLICT and attempt < HTTP_ATTEMPTS
                if not is_passing_status(status) and not may_be_race:
                    return status, content
                _, reason = refusal_in(status, content)
        urls = ", ".join(address.url for address in self._addresses)
        raise RegistryOutageError(
            f"No schema registry responds at {urls}: {reason}. Check the URL and the registry."
        )

    def _wait_of(self, address: _Address) -> float:
        return max(0.0, self._busy_until.get(address.url, 0.0) - steady_time())

    async def _request(
        self, address: _Address, method: str, path: str, body: bytes | None
    ) -> tuple[int, bytes]:
        async with (
            aiohttp.ClientSession(timeout=self._timeout, headers=address.headers) as session,
            session.request(
                method, address.url + path, data=body, ssl=self._tls or True, allow_redirects=False
            ) as response,
        ):
            if is_passing_status(response.status):
                wait = retry_after(response.headers.get("Retry-After"), time.time())
                self._busy_until[address.url] = steady_time() + max(wait, self._wait_of(address))
            content = bytearray()
            async for chunk in response.content.iter_any():
                content += chunk
                if len(content) > MAX_RESPONSE_BYTES:
                    raise RegistryError(f"The response to {path} is larger than 16 MiB. Check the URL.")
            return response.status, bytes(content)
