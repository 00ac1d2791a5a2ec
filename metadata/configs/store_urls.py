"""The URLs of buckets. Two spellings of one place have the same normal form."""

import re
from typing import Final, NamedTuple
from urllib.parse import quote, unquote

MAX_URL_LENGTH: Final = 700
"""Leaves room for our names in S3's keys of 1,024 bytes."""

_URL: Final = re.compile(r"(?is)(s3|gs|az|file)://([^/]*)(.*)")
_BUCKET: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")


class StoreUrl(NamedTuple):
    """A parsed URL. `prefix` is decoded, and has no slash at either end. `str` gives the normal form."""

    scheme: str
    bucket: str
    prefix: str

    def __str__(self) -> str:
        return f"{self.scheme}://{self.bucket}/{quote(self.prefix)}".rstrip("/")

    @property
    def directory(self) -> str | None:
        """The path of a `file://` URL."""
        return f"/{self.prefix}" if self.scheme == "file" else None

    @classmethod
    def parse(cls, text: str) -> StoreUrl:
        """Raises ValueError, with a reason that does not quote the text."""
        found = _URL.fullmatch(text.strip())
        if found is None:
            raise ValueError("A bucket's URL begins with s3://, gs://, az:// or file://")
        scheme = found[1].lower()
        bucket = found[2]
        path = found[3]
        if "@" in bucket or (":" in bucket and "@" in path):
            raise ValueError(
                "A bucket's URL takes no credentials. Use object.storage.access.key and "
                "object.storage.access.secret"
            )
        if "?" in text or "#" in text:
            raise ValueError("A bucket's URL takes no options. In a name, write ? as %3F and # as %23")
        url = cls(scheme, "" if (scheme, bucket) == ("file", "localhost") else bucket, _prefix(path))
        if scheme == "file" and (url.bucket or not url.prefix):
            raise ValueError("Name a directory by its absolute path, as in file:///mnt/backup/shop")
        if scheme != "file" and not _BUCKET.fullmatch(bucket):
            raise ValueError(
                f"Name the bucket, as in {scheme}://logs/shop. "
                "Put the server's address in object.storage.endpoint"
            )
        if len(str(url)) > MAX_URL_LENGTH:
            raise ValueError(f"A bucket's URL may have at most {MAX_URL_LENGTH} characters")
        return url


def _prefix(path: str) -> str:
    decoded = unquote(path, errors="surrogateescape")
    parts = [segment for segment in decoded.split("/") if segment not in {"", "."}]
    if ".." in parts or not decoded.isprintable():
        raise ValueError("A bucket's URL must be printable UTF-8, without /../")
    return "/".join(parts)
