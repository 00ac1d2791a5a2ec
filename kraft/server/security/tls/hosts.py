"""Says whether a certificate is for a host, by the rules of Java's clients and of OpenSSL."""

import ipaddress
import re
from collections.abc import Collection


def is_for_host(host: str, subject: str, alternative_names: Collection[str]) -> bool:
    """An address needs an alternative name. The common name counts only without any alternative host name."""
    if (address := _address(host)) is not None:
        return address in map(_address, alternative_names)
    names = [name for name in alternative_names if _address(name) is None]
    names = names or re.findall(r"(?:^|,)CN=([^,]*)", subject)
    host = host.lower().removesuffix(".")
    return any(name.lower() in {host, f"*.{host.partition('.')[2]}"} for name in names)


def _address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None
