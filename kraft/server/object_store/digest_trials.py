"""Finds out which digest a store verifies. Some S3 servers accept any digest, and store whatever arrives.

A trial sends an object with a wrong checksum. Only a store that refuses this put is known to verify that kind
of digest. The trial uses the name and the bytes of an object that is about to be put anyway, so it leaves
nothing behind in a store that accepts the wrong checksum.
"""

import contextlib
import math
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, NamedTuple

from kafkawire.aliases import Buffer
from kraft.server.object_store.confirming import Receipt, RefusedError, WrongDigestError
from logstore.remote.extents import BucketError

TRUSTED_FOR: Final = 3600.0
"""Seconds between two trials. Another server may have taken over the endpoint."""
RETRY_AFTER: Final = 60.0
"""Seconds after a trial without a result."""

type Put = Callable[[str, Buffer], Awaitable[str]]
"""Sends an object, and returns its ETag. Raises BucketError."""


class Digest(NamedTuple):
    """The puts with one kind of digest. `put_wrong` is None if no wrong checksum can be sent."""

    put: Put
    put_wrong: Put | None


class DigestChoice:
    """Sends objects with the cheapest of `digests` that the store verifies.

    `digests` begins with the cheapest. The last one is used until a trial has a result.
    """

    def __init__(self, digests: Sequence[Digest]) -> None:
        self._digests = digests
        self._chosen = digests[-1]
        self._is_verified = False
        self._next_trial = -math.inf if any(digest.put_wrong for digest in digests) else math.inf

    async def send(self, name: str, data: Buffer) -> Receipt:
        """Put an object once, after a trial if one is due. Raises BucketError."""
        if time.monotonic() >= self._next_trial and len(data):  # a store need not check an empty object
            self._next_trial = time.monotonic() + RETRY_AFTER
            with contextlib.suppress(BucketError):  # the put itself reports a lasting failure
                self._chosen, self._is_verified = await self._choose(name, data)
                self._next_trial = time.monotonic() + TRUSTED_FOR
        return Receipt(self._is_verified, await self._chosen.put(name, data))

    async def _choose(self, name: str, data: Buffer) -> tuple[Digest, bool]:
        """The digest to use, and whether the store verifies that digest."""
        for digest in self._digests:
            if await _notices_wrong(digest, name, data) and await _accepts(digest, name, data):
                return digest, True
        for digest in self._digests:
            if await _accepts(digest, name, data):
                return digest, False
        raise BucketError("the store accepts no digest")


async def _notices_wrong(digest: Digest, name: str, data: Buffer) -> bool:
    try:
        if digest.put_wrong is not None:
            await digest.put_wrong(name, data)
    except RefusedError as refusal:
        return isinstance(refusal, WrongDigestError)
    return False


async def _accepts(digest: Digest, name: str, data: Buffer) -> bool:
    """A server may not know the checksum, and a bucket's policy may demand a signed payload."""
    try:
        await digest.put(name, data)
    except RefusedError:
        return False
    return True
