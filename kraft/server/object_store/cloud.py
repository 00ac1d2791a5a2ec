"""The stores of `s3://`, `gs://` and `az://` URLs, by obstore. `opening` imports this module late."""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Awaitable, Mapping, Sequence
from datetime import timedelta
from functools import partial
from typing import Any, Final

from obstore.exceptions import BaseError
from obstore.store import AzureStore, GCSStore, S3Store

from kafkawire.aliases import Buffer
from kraft.server.object_store.cloud_credentials import without_other_logins
from kraft.server.object_store.cloud_errors import CloudFailure
from kraft.server.object_store.cloud_options import CloudOptions, cloud_options
from kraft.server.object_store.cloud_threads import start_threads
from kraft.server.object_store.confirming import RefusedError, WrongDigestError, put_confirmed
from kraft.server.object_store.digest_trials import Digest, DigestChoice
from kraft.server.object_store.s3_digests import S3Digest
from kraft.server.object_store.store import StoredObject, check_name
from logstore.remote.extents import BucketError, MissingObjectError, StoreFullError, UnreadableObjectError
from metadata.configs.store_urls import StoreUrl

type _Client = S3Store | GCSStore | AzureStore

TIMEOUT = 180.0
"""Seconds for a call with all its attempts, whatever the options say."""
NAMES_PER_CALL: Final = 1000

_STORES: Final[Mapping[str, Any]] = {"s3": S3Store, "gs": GCSStore, "az": AzureStore}
_RETRIES: Final = {
    "max_retries": 3,
    "retry_timeout": timedelta(seconds=10),
    "backoff": {"init_backoff": timedelta(seconds=0.1), "max_backoff": timedelta(seconds=2), "base": 3},
}
"""Covers a single bad response. Callers outlast a longer outage, and report it meanwhile."""


class _PastEndError(BucketError):
    """A range begins at or after the object's end."""


def _new_client(url: StoreUrl, options: CloudOptions, digest: Mapping[str, str], **http: object) -> _Client:
    client: _Client = _STORES[url.scheme](
        url.bucket,
        prefix=url.prefix or None,
        config={**options.store, **digest},
        client_options={**options.client, **http},
        retry_config=_RETRIES,
    )
    return client


class CloudStore:
    """See `ObjectStore`. Create the store in a thread: the library's threads inherit that thread's policy."""

    def __init__(self, url: StoreUrl, settings: Mapping[str, str]) -> None:
        self.url = str(url)
        if start_threads() != os.getpid():  # each request would hang
            raise BucketError(
                f"cannot open {url}: this process was forked after its parent had used a bucket"
            )
        try:
            options = cloud_options(url.scheme, settings, os.environ)
        except ValueError as error:
            raise BucketError(f"cannot open {url}: {error}") from None
        self._endpoint = options.endpoint
        try:
            with without_other_logins(url.scheme, options.store):
                clients = {digest: _new_client(url, options, digest.options) for digest in options.digests}
                self._store = clients[options.digests[-1]] if clients else _new_client(url, options, {})
                digests = [
                    self._puts_with(digest, client, url, options) for digest, client in clients.items()
                ]
        except (BaseError, OSError, ValueError) as error:
            reason = str(error)
            for value in (*options.store.values(), *options.client.values()):
                reason = reason.replace(value.strip('"'), "***") if len(value) > 5 else reason
            raise BucketError(f"cannot open {url}: {reason.splitlines()[0][:200]}") from None
        self._choice = DigestChoice(digests or [Digest(partial(self._send, self._store), None)])

    def _puts_with(self, digest: S3Digest, client: _Client, url: StoreUrl, options: CloudOptions) -> Digest:
        """obstore computes each checksum itself, so a wrong checksum needs a client with a fixed header."""
        if not digest.wrong_header:
            return Digest(partial(self._send, client), None)
        without_checksum = digest._replace(algorithm="").options
        wrong = _new_client(url, options, without_checksum, default_headers=digest.wrong_header)
        return Digest(partial(self._send, client), partial(self._send, wrong))

    async def put(self, name: str, data: Buffer) -> None:
        """See `ObjectStore`."""
        check_name(name)
        await put_confirmed(self, name, data, partial(self._choice.send, name, data))

    async def _send(self, client: _Client, name: str, data: Buffer) -> str:
        """One request, since the parts of an abandoned multipart upload would be billed for ever."""
        stored = await self._call("write to", client.put_async(name, data, use_multipart=False))
        return stored["e_tag"] or ""

    async def get(self, name: str, position: int = 0, size: int | None = None) -> Buffer:
        """See `ObjectStore`."""
        check_name(name)
        try:
            return (await self._call("read", self._get(name, position, size), name))[:size]
        except _PastEndError:
            return b""

    async def _get(self, name: str, position: int, size: int | None) -> memoryview:
        if size is not None:
            return memoryview(await self._store.get_range_async(name, start=position, length=max(1, size)))
        found = await self._store.get_async(name, options={"range": {"offset": position}} if position else {})
        return memoryview(await found.buffer_async())

    async def list(self, folder: str) -> AsyncIterator[StoredObject]:
        """See `ObjectStore`."""
        check_name(folder)
        pages = self._store.list(folder, chunk_size=NAMES_PER_CALL)
        while page := await self._call("list", anext(pages, None)):
            for entry in page:
                yield StoredObject(entry["path"], entry["size"])

    async def delete(self, names: Sequence[str]) -> None:
        """See `ObjectStore`."""
        for at in range(0, len(names), NAMES_PER_CALL):
            some = names[at : at + NAMES_PER_CALL]
            for name in some:
                check_name(name)
            try:
                await self._call("delete in", self._store.delete_async(some), some[0])
            except MissingObjectError:  # Google and Azure stop at a missing object
                for name in some:
                    with contextlib.suppress(MissingObjectError):
                        await self._call("delete in", self._store.delete_async(name), name)

    async def _call[T](self, verb: str, request: Awaitable[T], name: str | None = None) -> T:
        """Await a request. `name` is the object that the request expects."""
        try:
            async with asyncio.timeout(TIMEOUT):
                return await request
        except Exception as error:  # noqa: BLE001 - a panic of the library has no class that can be imported
            failure = CloudFailure.of(error)
        if name is not None and failure.is_missing_object:
            raise MissingObjectError(f"{name} is missing in {self.url}")
        if failure.is_wrong_digest:
            raise WrongDigestError(f"cannot {verb} {self.url}: the request was altered in transit")
        if failure.is_full:
            raise StoreFullError(f"cannot {verb} {self.url}: {failure.cause(self._endpoint)}")
        if verb == "read" and failure.is_lasting_refusal:
            raise UnreadableObjectError(f"cannot read {name} in {self.url}: {failure.cause(self._endpoint)}")
        is_refused = failure.is_lasting_refusal or failure.is_unsupported
        kind: type[Exception]
        if failure.is_past_end:
            kind = _PastEndError
        elif is_refused:
            kind = RefusedError
        else:
            kind = BucketError
        raise kind(f"cannot {verb} {self.url}: {failure.cause(self._endpoint)}")
