"""Checks of an HTTP request that the console and a broker's APIs share: host name, origin and body."""

import asyncio
import re
from collections.abc import Iterable, Mapping
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final
from urllib.parse import quote

from aiohttp import web

BODY_SECONDS: Final = 10.0
_HOST: Final = re.compile(r"(?:\[([0-9a-f:.]+)\]|([a-z0-9._-]+))(?::[0-9]{1,5})?")


class HttpRefusalError(Exception):
    """Ends a request with an error status. Each API puts the one-line message into its own kind of body."""

    def __init__(self, status: int, message: str, headers: Mapping[str, str] | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.headers = dict(headers or {})


def parsed_address(text: str) -> IPv4Address | IPv6Address | None:
    """The IP address, or None for any other text."""
    try:
        address = ip_address(text)
    except ValueError:
        return None
    return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address


def is_known_host(host: str, names: Iterable[str]) -> bool:
    """Whether a Host header in lower case has one of `names`, `localhost` or an IP address.

    DNS rebinding needs a name of the other site.
    """
    found = _HOST.fullmatch(host)
    if found is None:
        return False
    name = (found[1] or found[2]).removesuffix(".")
    return name in ("localhost", *map(str.lower, names)) or parsed_address(name) is not None


def public_origin(request: web.BaseRequest) -> str:
    """The scheme, host and port that the caller has used, such as `https://kafka.example.com`.

    A proxy reports them in `Forwarded`, or in `X-Forwarded-Proto` and `X-Forwarded-Host`. Any caller can send
    these headers, so use the result only for URLs in that caller's response, and never to grant access.
    """

    def forwarded(name: str) -> str:
        standard = request.forwarded[0].get(name) if request.forwarded else None
        return (standard or request.headers.get(f"X-Forwarded-{name}", "")).partition(",")[0].strip().lower()

    scheme = forwarded("proto")
    host = forwarded("host")
    lacks_only_port = request.host.lower().startswith(f"{host}:")
    if lacks_only_port or not _HOST.fullmatch(host):
        host = quote(request.host, safe=":[]", errors="replace")
    return f"{scheme if scheme in ('http', 'https') else request.scheme}://{host}"


def is_from_other_origin(request: web.BaseRequest, *, may_be_link: bool = False) -> bool:
    """Whether a page of another origin has caused the request. Links and images have no Origin header."""
    host = request.headers.get("Host", "").lower()
    if request.headers.get("Origin") not in (None, f"http://{host}", f"https://{host}"):
        return True
    return not may_be_link and request.headers.get("Sec-Fetch-Site") not in (None, "none", "same-origin")


def is_from_browser(request: web.BaseRequest) -> bool:
    """Whether the request has a browser's headers. Over plain HTTP, a GET may have only the User-Agent."""
    headers = request.headers
    has_page = "Origin" in headers or "Referer" in headers or "Sec-Fetch-Site" in headers
    return has_page or headers.get("User-Agent", "").startswith("Mozilla/")


def refuse_compressed(request: web.BaseRequest) -> None:
    """Raise HttpRefusalError with status 415 if the body is compressed."""
    if request.headers.get("Content-Encoding", "identity").lower() != "identity":
        raise HttpRefusalError(415, "the body is compressed")


async def read_bounded(request: web.BaseRequest, limit: int) -> bytes:
    """Read the body. Raises HttpRefusalError: 413 above `limit` bytes, 400 if slow, 415 if compressed."""
    refuse_compressed(request)
    try:
        async with asyncio.timeout(BODY_SECONDS):
            await request.content.readexactly(limit + 1)
    except asyncio.IncompleteReadError as end:
        return end.partial
    except TimeoutError, web.RequestPayloadError:
        raise HttpRefusalError(400, "the body did not arrive intact") from None
    raise HttpRefusalError(413, f"the body is longer than {limit:,} bytes")
