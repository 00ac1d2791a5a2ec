"""The cookie of a session."""

import zlib
from collections.abc import Mapping

from aiohttp import web


def read_cookie(request: web.BaseRequest) -> str | None:
    """The value of this console's cookie, if the request has one."""
    return request.cookies.get(_name(request.headers))


def cookie_header(headers: Mapping[str, str], value: str) -> str:
    """The Set-Cookie header for a request with `headers`. An empty value deletes the cookie.

    The page's origin tells whether the browser uses TLS, even where a proxy or a node has ended TLS.
    """
    secure = "; Secure" if headers.get("Origin", "").startswith("https:") else ""
    return (
        f"{_name(headers)}={value}; Path=/; HttpOnly; SameSite=Strict{secure}{'' if value else '; Max-Age=0'}"
    )


def _name(headers: Mapping[str, str]) -> str:
    """A name for each host and port. Browsers share cookies between the ports of a host."""
    return f"kraft-session-{zlib.crc32(headers.get('Host', '').encode(errors='replace')):08x}"
