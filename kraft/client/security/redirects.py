"""Decides which redirects of an identity provider are followed."""

from typing import Final
from urllib.parse import urljoin, urlsplit

MAX_REDIRECTS: Final = 5
REDIRECTS: Final = frozenset({301, 302, 303, 307, 308})


def redirected(url: str, location: str, *, has_secret: bool) -> str:
    """The next URL. A secret stays with its host, and TLS is never given up. Raises ValueError."""
    target = urljoin(url, location)
    before = urlsplit(url)
    after = urlsplit(target)
    if after.scheme not in {"https", before.scheme} or not after.hostname:
        raise ValueError(f"a redirect leads away from {before.scheme}")
    if has_secret and after.hostname != before.hostname:
        raise ValueError(f"a redirect leads to another host, {after.hostname:.100}")
    return target
