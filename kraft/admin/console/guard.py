"""Checks a request's caller, Host, Origin and size, in a node and in `kraft console` alike."""

from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final

import msgspec
from aiohttp import web

from kraft.process.http_requests import (
    HttpRefusalError,
    is_from_other_origin,
    is_known_host,
    parsed_address,
    read_bounded,
)

JSON: Final = "application/json"
LOOPBACK: Final = (ip_network("127.0.0.0/8"), ip_network("::1"))
MAX_BODY_BYTES: Final = 2 * 1024 * 1024
WRITE_SECONDS: Final = 60.0
"""Seconds after which a caller that reads nothing is disconnected."""
MAX_REQUESTS: Final = 64
"""Requests in progress. Further requests get status 429."""

SECURITY_HEADERS: Final = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; "
        "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"
    ),
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": "no-store",
}
_BODY_ADVICE: Final = {
    400: "Send the request again.",
    413: "Send long records with `kraft produce`.",
    415: "Send the body without Content-Encoding.",
}


class ApiProblem(msgspec.Struct, frozen=True):
    """The reason why a request failed, and the remedy."""

    kind: str
    reason: str
    next_step: str


class ApiFailure(msgspec.Struct, frozen=True):
    """The body of a response with a status of 400 or above."""

    error: ApiProblem


class ApiError(Exception):
    """Ends a request with an HTTP error status."""

    def __init__(self, status: int, kind: str, reason: str, next_step: str) -> None:
        super().__init__(reason)
        self.status = status
        self.problem = ApiProblem(kind, reason, next_step)
        self.headers = dict(SECURITY_HEADERS)

    def response(self) -> web.Response:
        """The ApiFailure in ASCII, since a reason may quote any input."""
        body = msgspec.to_builtins(ApiFailure(self.problem))
        response = web.json_response(body, status=self.status, headers=self.headers)
        response.text = f"{response.text}\n"
        return response


class AccessRules(msgspec.Struct, frozen=True):
    """The allowed callers and host names. Errors name the settings that widen these rules.

    `localhost` and IP addresses are always allowed as Host: DNS rebinding needs a name of the other site.
    """

    networks: tuple[IPv4Network | IPv6Network, ...] = LOOPBACK
    hosts: tuple[str, ...] = ()
    networks_setting: str = "--allow-network"
    hosts_setting: str = "--allow-host"

    def check(self, request: web.BaseRequest) -> None:
        """Raise ApiError for a caller or a host name that is not allowed, and for another site's page."""
        if not self.allows_caller(request.remote or ""):
            reason = f"the console does not accept requests from {request.remote}"
            advice = f"Use an ssh tunnel, or allow the address with {self.networks_setting}."
            raise ApiError(403, "denied", reason, advice)
        host = request.headers.get("Host", "").lower()
        if not self.allows_host(host):
            reason = f"the console does not accept the host name {host!r}"
            advice = f"Use an IP address or localhost, or allow the name with {self.hosts_setting}."
            raise ApiError(403, "denied", reason, advice)
        if is_from_other_origin(request, may_be_link=request.path == "/"):
            advice = "Open the console at its own address. A proxy must pass the Host header unchanged."
            raise ApiError(403, "denied", "the request comes from a page of another origin", advice)

    def allows_caller(self, caller: str) -> bool:
        address = parsed_address(caller)
        return address is not None and any(address in network for network in self.networks)

    def allows_host(self, host: str) -> bool:
        return is_known_host(host, self.hosts)


class RequestSlots:
    """A context manager that refuses to be entered more than `limit` times at once."""

    def __init__(self, limit: int = MAX_REQUESTS, noun: str = "requests") -> None:
        self._limit = limit
        self._noun = noun
        self.taken = 0

    def __enter__(self) -> None:
        if self.taken >= self._limit:
            reason = f"the console is at its limit of {self._limit} {self._noun}"
            raise ApiError(429, "busy", reason, "Close other pages of the console, or try again later.")
        self.taken += 1

    def __exit__(self, *_: object) -> None:
        self.taken -= 1


async def read_body(request: web.BaseRequest) -> bytes:
    """Read a request's body. Raises ApiError if the body is too long, too slow or compressed."""
    try:
        return await read_bounded(request, MAX_BODY_BYTES)
    except HttpRefusalError as error:
        raise ApiError(error.status, "invalid", str(error), _BODY_ADVICE[error.status]) from None


def disconnect(request: web.BaseRequest) -> None:
    """Abort the connection, so that the caller does not take a partial response for a complete response."""
    if request.transport is not None:
        request.transport.abort()
