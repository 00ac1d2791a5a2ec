"""The digests that a put to S3 may carry, as obstore's options. `digest_trials` chooses among them."""

import base64
import ipaddress
from collections.abc import Mapping
from typing import Final, NamedTuple
from urllib.parse import urlsplit

_CHECKSUM_BYTES: Final = {"crc64nvme": 8, "sha256": 32}
_WEAKER_TLS: Final = ("allow_http", "allow_invalid_certificates")
_PROXIES: Final = ("proxy_url", "http_proxy", "all_proxy")


class S3Digest(NamedTuple):
    """An empty `algorithm` leaves the checksum header out. A signed payload costs a SHA-256."""

    algorithm: str
    unsigned_payload: str

    @property
    def options(self) -> dict[str, str]:
        """The store's options for puts with this digest."""
        checksum = {"checksum_algorithm": self.algorithm} if self.algorithm else {}
        return checksum | {"unsigned_payload": self.unsigned_payload}

    @property
    def wrong_header(self) -> dict[str, str]:
        """A header with a checksum that matches no object. Empty without a known algorithm."""
        if (size := _CHECKSUM_BYTES.get(algorithm := self.algorithm.lower())) is None:
            return {}
        return {f"x-amz-checksum-{algorithm}": base64.b64encode(b"\x01" * size).decode()}


_CRC: Final = S3Digest("crc64nvme", unsigned_payload="true")
_SHA: Final = S3Digest("sha256", unsigned_payload="false")
"""A bucket with Object Lock demands a checksum header, also beside the signed payload."""


def take_digests(store: dict[str, str], *, is_protected: bool) -> tuple[S3Digest, ...]:
    """Remove the digest's options from `store`, and return the allowed digests, the cheapest first.

    Anybody can alter bytes so that they keep their CRC. So a CRC replaces the signature only on a path that
    `is_protected`.
    """
    algorithm = store.pop("aws_checksum_algorithm", store.pop("checksum_algorithm", None))
    unsigned = store.pop("aws_unsigned_payload", store.pop("unsigned_payload", None))
    if algorithm is None and unsigned is None:
        return (_CRC, _SHA) if is_protected else (_SHA,)
    return (S3Digest(_SHA.algorithm if algorithm is None else algorithm, unsigned or _SHA.unsigned_payload),)


def is_path_protected(endpoint: str, *sources: Mapping[str, str]) -> bool:
    """Whether requests use TLS with a checked certificate, or stay on this machine.

    `endpoint` is empty for AWS itself. `sources` are the options and the environment.
    """
    switched_on = {
        name.lower().removeprefix("aws_")
        for source in sources
        for name, value in source.items()
        if value.lower() not in {"", "false"}
    }
    url = urlsplit(endpoint or "https://")
    if url.scheme == "https":
        return switched_on.isdisjoint(_WEAKER_TLS)
    try:
        return ipaddress.ip_address(url.hostname or "").is_loopback and switched_on.isdisjoint(_PROXIES)
    except ValueError:  # a name may lead anywhere
        return False
