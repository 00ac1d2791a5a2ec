"""Gets tokens by OAuth's client credentials grant (RFC 6749, section 4.4). No error shows a secret."""

import os
import re
import ssl
import time
from base64 import b64encode
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPMessage, HTTPSConnection
from urllib.parse import SplitResult, quote_plus, urlencode, urlsplit

import msgspec

from kraft.client.connections import failure_reason
from kraft.client.errors import SecurityError
from kraft.client.retries import is_passing_status, retry_after
from kraft.client.security.options import TokenResult
from kraft.client.security.proxies import Proxy, proxy_for
from kraft.client.security.redirects import MAX_REDIRECTS, REDIRECTS, redirected
from kraft.client.security.tls import client_context
from kraft.client.security.tokens import IssuerBusyError

MAX_ANSWER_BYTES = 256 * 1024
_OF_PROXIES = frozenset({403, 404, 405, 407, 500, 502, 503, 504})
"""The statuses by which a proxy refuses a request that has no tunnel."""


class _Grant(msgspec.Struct):
    access_token: str = ""
    expires_in: float | None = None
    error: str = ""


def basic_login(client_id: str, secret: str, *, is_encoded: bool = True) -> str:
    """A client's credentials for HTTP. RFC 6749 encodes both parts, but some providers do not decode them."""
    parts = (client_id, secret)
    return b64encode(":".join(map(quote_plus, parts) if is_encoded else parts).encode()).decode()


class TokenEndpoint:
    """An HTTP or HTTPS endpoint, and a client's `basic_login`."""

    def __init__(self, url: str, login: str, scope: str, tls: ssl.SSLContext | None, timeout: float) -> None:
        self._headers = {
            "Authorization": f"Basic {login}",
            "Accept": "application/json",
            "Content-Type": "application/x-www-form-urlencoded",
        }
        self._form = urlencode({"grant_type": "client_credentials"} | ({"scope": scope} if scope else {}))
        self._url = url
        self._subject = f"The token endpoint at {urlsplit(url).netloc}"
        self._tls = tls
        self._timeout = timeout

    def fetch(self) -> TokenResult:
        """A new token. Blocks, and raises SecurityError."""
        status, headers, body = self._ask()
        if is_passing_status(status):
            wait = retry_after(headers.get("Retry-After"), time.time())
            raise IssuerBusyError(f"{self._subject} gave no token, and HTTP status {status}.", wait)
        try:
            grant = msgspec.json.decode(body, type=_Grant, strict=False)
        except msgspec.DecodeError, UnicodeError, RecursionError:
            grant = _Grant()
        if status == 200 and grant.access_token:
            token = grant.access_token
            return token if grant.expires_in is None else (token, time.time() + grant.expires_in)
        if re.fullmatch(r"[a-z_]{1,40}", grant.error):
            advice = "Check the client's id, secret and scope."
            raise SecurityError(f"{self._subject} refused the client: {grant.error}. {advice}")
        raise SecurityError(f"{self._subject} gave no token, and HTTP status {status}. Check the URL.")

    def _ask(self) -> tuple[int, HTTPMessage, bytes]:
        """The response at the end of the redirects. Raises SecurityError."""
        url = self._url
        try:
            for _ in range(1 + MAX_REDIRECTS):
                status, headers, body = self._reach(url)
                if status not in REDIRECTS or "Location" not in headers:
                    return status, headers, body
                url = redirected(url, headers["Location"], has_secret=True)
            reason = f"more than {MAX_REDIRECTS} redirects"
        except ValueError as error:
            reason = str(error)
        raise SecurityError(f"{self._subject} gave no token: {reason}. Check the URL and the proxy.")

    def _reach(self, url: str) -> tuple[int, HTTPMessage, bytes]:
        """A machine's proxy may be meant for other programs, so its failure leads to a direct connection."""
        parts = urlsplit(url)
        try:
            proxy = proxy_for(url, os.environ)
            response = proxy and self._post(parts, proxy)
        except SecurityError, ValueError:
            with suppress(SecurityError):
                return self._post(parts, None)
            raise
        if response and parts.scheme == "http" and response[0] in _OF_PROXIES:
            with suppress(SecurityError):
                return self._post(parts, None)
        return response or self._post(parts, None)

    def _post(self, url: SplitResult, proxy: Proxy | None) -> tuple[int, HTTPMessage, bytes]:
        try:
            with closing(self._connection(url, proxy)) as connection:
                path = (url.path or "/") + (f"?{url.query}" if url.query else "")
                headers = self._headers
                if proxy is not None and url.scheme == "http":
                    path = f"http://{url.netloc}{path}"
                    headers = {**headers, **proxy.headers}
                connection.request("POST", path, self._form, headers)
                with connection.getresponse() as response:
                    return response.status, response.headers, response.read(MAX_ANSWER_BYTES)
        except ssl.SSLCertVerificationError as error:
            raise SecurityError(
                f"{self._subject} has a certificate that is not trusted: {error.verify_message.rstrip('.')}. "
                "Pass its authority as https.ca.location."
            ) from None
        except (HTTPException, OSError, ValueError) as error:
            reason = failure_reason(error) if isinstance(error, OSError) else type(error).__name__
            advice = "Check the URL" if proxy is None else f"Check the URL and the proxy {proxy.address}"
            raise IssuerBusyError(f"{self._subject} does not respond: {reason}. {advice}.") from None

    def _connection(self, url: SplitResult, proxy: Proxy | None) -> HTTPConnection:
        address = url.netloc if proxy is None else proxy.address
        if url.scheme == "http":
            return HTTPConnection(address, timeout=self._timeout)
        tls = self._tls or client_context(None, check_hostname=True)
        connection = HTTPSConnection(address, timeout=self._timeout, context=tls)
        if proxy is not None:
            connection.set_tunnel(url.netloc, headers=proxy.headers)
        return connection
