"""Serves the page and its files from memory, in a node and in `kraft console` alike.

The page names all modules, so a browser need not discover them import by import. Their URLs contain a
checksum of all files, so a browser keeps the files until a file changes.
"""

import re
import zlib
from pathlib import Path, PurePosixPath
from typing import Final

from aiohttp import web

from kraft.admin.console.guard import SECURITY_HEADERS

STATIC: Final = Path(__file__).parent / "static"
_MEDIA_TYPES: Final = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
}
_PAGE: Final = "index.html"
_FILE_PATH: Final = re.compile(r"/static/(?:(?P<version>[0-9a-f]{8})/)?(?P<name>.+)")
_KEEP: Final = "private, max-age=31536000, immutable"
_REVALIDATE: Final = "no-cache"


class PageFiles:
    """The files of a directory, which are read once. Raises OSError."""

    def __init__(self, directory: Path = STATIC) -> None:
        self._files = {
            path.relative_to(directory).as_posix(): path.read_bytes()
            for path in sorted(directory.rglob("*"))
            if path.suffix in _MEDIA_TYPES
        }
        checksum = zlib.crc32(b"".join(name.encode() + body for name, body in self._files.items()))
        self._version = f"{checksum:08x}"
        modules = (name for name in self._files if name.endswith(".js"))
        links = "".join(f'<link rel="modulepreload" href="static/{name}">\n' for name in modules)
        page = (directory / _PAGE).read_text("utf-8").replace("</head>", f"{links}</head>")
        self._page = page.replace('"static/', f'"static/{self._version}/').encode()

    def respond(self, request: web.BaseRequest) -> web.Response | None:
        """The response to a request for the page or a file, or None for any other request."""
        if request.method not in ("GET", "HEAD"):
            return None
        if request.path == "/":
            return self._response(request, _PAGE, self._page, _REVALIDATE)
        found = _FILE_PATH.fullmatch(request.path)
        if found is None or (name := found["name"]) not in self._files:
            return None
        # Behind a load balancer, the page may come from a node of another version.
        caching = _KEEP if found["version"] == self._version else _REVALIDATE
        return self._response(request, name, self._files[name], caching)

    def _response(self, request: web.BaseRequest, name: str, body: bytes, caching: str) -> web.Response:
        headers = SECURITY_HEADERS | {"Cache-Control": caching, "ETag": f'"{self._version}"'}
        if any(tag.value == self._version for tag in request.if_none_match or ()):
            return web.Response(status=304, headers=headers)
        headers["Content-Type"] = _MEDIA_TYPES[PurePosixPath(name).suffix]
        return web.Response(body=body, headers=headers)
