"""The web pages of other origins that may call a broker's registry and HTTP API (CORS)."""

from collections.abc import Callable, Iterable

from aiohttp import web

_ANY = "*"
_PREFLIGHT = {
    "Access-Control-Allow-Methods": "GET, HEAD, POST, PUT, DELETE",
    "Access-Control-Max-Age": "600",
}


class AllowedOrigins:
    """`*` counts only without logins: a browser adds its stored login to the requests of any page."""

    def __init__(self, origins: Iterable[str], has_logins: Callable[[], bool]) -> None:
        self._origins = {origin.lower().removesuffix("/") for origin in origins}
        self._has_logins = has_logins

    def allows(self, request: web.BaseRequest) -> bool:
        """Whether the request names an allowed origin."""
        origin = request.headers.get("Origin", "")
        if not (origin and origin.isascii() and origin.isprintable()):
            return False
        return origin.lower() in self._origins - {_ANY} or (_ANY in self._origins and not self._has_logins())

    def headers(self, request: web.BaseRequest) -> dict[str, str]:
        """The headers that let an allowed page read a response."""
        if not self._origins:
            return {}
        if not self.allows(request):
            return {"Vary": "Origin"}
        return {
            "Vary": "Origin",
            "Access-Control-Allow-Origin": request.headers["Origin"],
            "Access-Control-Allow-Credentials": "true",
            "Access-Control-Expose-Headers": "Retry-After, Warning",
        }

    def preflight(self, request: web.BaseRequest) -> web.Response | None:
        """The response if the browser of an allowed page asks for permission. That request has no login."""
        if request.method != "OPTIONS" or not self.allows(request):
            return None
        wanted = request.headers.get("Access-Control-Request-Headers", "")
        allowed = (
            {"Access-Control-Allow-Headers": wanted} if wanted.isascii() and wanted.isprintable() else {}
        )
        return web.Response(status=204, headers=self.headers(request) | _PREFLIGHT | allowed)
