"""Makes a put count only after the store has confirmed its bytes.

A put's digest confirms the bytes if the store is known to verify that digest (`digest_trials`). obstore can
send no digest to Google or Azure. Google and most S3 servers respond with the object's MD5 as its ETag,
unless the bucket has its own encryption key. In all other cases, the object is read back and compared.
"""

import asyncio
import contextlib
import hashlib
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from kafkawire.aliases import Buffer
from kraft.server.object_store.store import ObjectStore
from logstore.remote.extents import BucketError

PUT_ATTEMPTS: Final = 3


class RefusedError(BucketError):
    """The store works, and refuses this request."""


class WrongDigestError(RefusedError):
    """The store has refused a request, because the bytes do not match their digest."""


class Receipt(NamedTuple):
    """The store's response to a put."""

    has_checked_digest: bool
    etag: str = ""


async def put_confirmed(
    store: ObjectStore, name: str, data: Buffer, send: Callable[[], Awaitable[Receipt]]
) -> None:
    """Call `send` until the store has exactly `data` as the object `name`. Raises BucketError."""
    for _ in range(PUT_ATTEMPTS):
        with contextlib.suppress(WrongDigestError):
            if await is_confirmed(store, name, data, await send()):
                return
    with contextlib.suppress(BucketError):  # a reader of the listing must not take the object for intact
        await store.delete([name])
    raise BucketError(
        f"cannot write to {store.url}: the data is altered in transit. Check the network and any proxy"
    )


async def is_confirmed(store: ObjectStore, name: str, data: Buffer, receipt: Receipt) -> bool:
    """Whether the store has `data`, by its receipt or else by a download."""
    if receipt.has_checked_digest or await asyncio.to_thread(_is_md5_of, receipt.etag, data):
        return True
    return await asyncio.to_thread(are_equal, await store.get(name), data)


def _is_md5_of(etag: str, data: Buffer) -> bool:
    digest = etag.strip('"').lower()
    return len(digest) == 32 and digest == hashlib.md5(data, usedforsecurity=False).hexdigest()


def are_equal(first: Buffer, second: Buffer) -> bool:
    """Whether two buffers have the same bytes."""
    return bytes(first) == bytes(second)  # memoryviews compare item by item, which is far slower
