"""Finds the proxy for an identity provider's URL: in Java's properties, else in the usual variables."""

import re
from base64 import b64encode
from collections.abc import Mapping
from contextlib import suppress
from fnmatch import fnmatchcase
from ipaddress import ip_address, ip_network
from typing import Final, NamedTuple
from urllib.parse import unquote, urlsplit

_PROPERTY: Final = re.compile(r"""-D(https?\.\w+)=["']?([^\s"']*)""")
_PORTS: Final = {"http": "80", "https": "443"}


class Proxy(NamedTuple):
    """An HTTP proxy. `address` is host and port, and `headers` have the login, if there is one."""

    address: str
    headers: Mapping[str, str]

    def __repr__(self) -> str:
        return f"Proxy({self.address})"


def proxy_for(url: str, environment: Mapping[str, str]) -> Proxy | None:
    """The proxy, or None for a direct connection. Raises ValueError.

    As in Java, loopback is reached directly unless `http.nonProxyHosts` is set and empty.
    """
    parts = urlsplit(url)
    java = dict(_PROPERTY.findall(environment.get("KAFKA_OPTS", "")))
    scheme = parts.scheme
    host = parts.hostname or ""
    excepted = java.get("http.nonProxyHosts")
    if excepted != "" and _is_among(host, "localhost,127.0.0.0/8,::1"):
        return None
    if given := java.get(f"{scheme}.proxyHost"):
        if any(fnmatchcase(host, pattern) for pattern in (excepted or "").lower().split("|")):
            return None
        return _parsed(f"{given}:{java.get(f'{scheme}.proxyPort') or _PORTS[scheme]}", "KAFKA_OPTS")
    given = _variable(environment, f"{scheme}_proxy")
    if not given or _is_among(host, _variable(environment, "no_proxy")):
        return None
    return _parsed(given, f"{scheme}_proxy")


def _variable(environment: Mapping[str, str], name: str) -> str:
    return environment.get(name, environment.get(name.upper(), ""))


def _is_among(host: str, listed: str) -> bool:
    """Whether a list in the form of `no_proxy` has the host, a domain of the host, or its network."""
    for exception in listed.lower().replace(",", " ").split():
        with suppress(ValueError):
            if ip_address(host) in ip_network(exception, strict=False):
                return True
        if exception == "*" or f".{host}".endswith(f".{exception.lstrip('*.').partition(':')[0]}"):
            return True
    return False


def _parsed(text: str, source: str) -> Proxy:
    """No error quotes the text, which may hold a password."""
    with suppress(ValueError):
        url = urlsplit(text if "://" in text else f"http://{text}")
        if url.scheme == "http" and url.hostname:
            host = f"[{url.hostname}]" if ":" in url.hostname else url.hostname
            login = b64encode(f"{unquote(url.username or '')}:{unquote(url.password or '')}".encode())
            headers = {"Proxy-Authorization": f"Basic {login.decode()}"} if url.username else {}
            return Proxy(f"{host}:{url.port or _PORTS['http']}", headers)
    raise ValueError(f"the proxy in {source} is not of the form http://host:port")
