"""Calls Confluent's HTTP API of schema registries. Calls are rare, so no connection stays open."""

from __future__ import annotations

import asyncio
import re
import time
from base64 import b64encode
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Hashable, Mapping
from http import HTTPStatus
from ssl import SSLContext
from typing import NamedTuple, TypeVar
from urllib.parse import quote, unquote, urlsplit
from weakref import WeakValueDictionary

import aiohttp
import msgspec
from msgspec.structs import replace

from kraft.client.connections import failure_reason
from kraft.client.errors import SettingsError
from kraft.client.events import RETRIES
from kraft.client.retries import HTTP_ATTEMPTS, HTTP_RETRIES, Backoff, is_passing_status, retry_after
from kraft.sdk.schemas.errors import IncompatibleSchemaError, RegistryError

T = TypeVar("T")

MAX_RESPONSE_BYTES = 16 << 20
_MEDIA_TYPE = "application/vnd.schemaregistry.v1+json"
_CONTEXT = re.compile(r":\.[^:]*:")
_NOT_FOUND = (40401, 40402, 40403)
"""The error codes for a missing subject, version and schema. A plain 404 means a wrong address."""

MAX_IDS = 1000


class _Registering(asyncio.Lock):
    failure: RegistryError | None = None


class SchemaIds:
    """The ids of the newest registrations. Several threads and event loops may share the ids."""

    def __init__(self) -> None:
        self._ids: OrderedDict[Hashable, int] = OrderedDict()
        self._locks: WeakValueDictionary[Hashable, _Registering] = WeakValueDictionary()

    async def get(self, key: Hashable, register: Callable[[], Awaitable[int]]) -> int:
        """Return the id for `key`. Concurrent callers share one call of `register`, and its failure."""
        lock = self._locks.setdefault((asyncio.get_running_loop(), key), _Registering())
        earlier = lock.failure
        async with lock:
            if (schema_id := self._ids.get(key)) is not None:
                return schema_id
            if lock.failure is not None and lock.failure is not earlier:
                raise type(lock.failure)(lock.failure.message)
            try:
                schema_id = self._ids[key] = await register()
            except RegistryError as error:
                lock.failure = error
                raise
            if len(self._ids) > MAX_IDS:
                self._ids.popitem(last=False)
            return schema_id


class SchemaReference(msgspec.Struct, frozen=True):
    """A schema that another schema uses under `name`."""

    name: str
    subject: str
    version: int


class StoredSchema(msgspec.Struct, frozen=True, omit_defaults=True, rename="camel"):
    """A schema in requests and responses. Each response fills only some fields."""

    schema: str = ""
    schema_type: str = "AVRO"
    references: tuple[SchemaReference, ...] | None = None
    id: int = -1
    version: int = -1
    subject: str | None = None


def in_context_of(parent: str | None, subject: str) -> str:
    """Put a subject that names no context into the context of the subject `parent`, such as `:.eu:`."""
    context = _CONTEXT.match(parent or "")
    return subject if context is None or _CONTEXT.match(subject) else context[0] + subject


def _qualified(stored: StoredSchema | None, asked: str | None) -> StoredSchema | None:
    """Name the context in each reference. The registry may have found the schema in another context."""
    if stored is None or not stored.references:
        return stored
    parent = in_context_of(asked, stored.subject or "")
    references = (replace(each, subject=in_context_of(parent, each.subject)) for each in stored.references)
    return replace(stored, references=tuple(references))


class _Registration(msgspec.Struct):
    id: int


class _Config(msgspec.Struct, rename="camel"):
    compatibility_level: str | None = None


class _Verdict(msgspec.Struct):
    is_compatible: bool
    messages: list[str] | None = None


class _Refusal(msgspec.Struct):
    error_code: int = 0
    message: str | None = None


class _Address(NamedTuple):
    """A URL without credentials, which messages may show, and the headers for its requests."""

    url: str
    headers: dict[str, str]


def _address(url: str, credentials: str | None, headers: Mapping[str, str]) -> _Address:
    try:
        parts = urlsplit(url.strip().rstrip("/"))
        valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
    except ValueError:
        valid = False
    if not valid:
        raise SettingsError('the registry\'s URL is invalid. Write a URL like "http://localhost:8081".')
    if "@" in parts.path + parts.query + parts.fragment:
        raise SettingsError(
            "the registry's URL has '/', '?' or '#' before '@'. Pass username= and password=."
        )
    user, _, host = parts.netloc.rpartition("@")
    own = {"Content-Type": _MEDIA_TYPE, "Accept": f"{_MEDIA_TYPE}, application/json"}
    if credentials := credentials or unquote(user):
        own["Authorization"] = f"Basic {b64encode(credentials.encode()).decode()}"
    return _Address(parts._replace(netloc=host).geturl(), {**own, **headers})


class RegistryApi:
    """The requests to a registry. Each method raises RegistryError. `credentials` is `user:password`."""

    def __init__(
        self,
        urls: str,
        credentials: str | None,
        headers: Mapping[str, str],
        tls: SSLContext | None,
        timeout: float,
    ) -> None:
        self._addresses = [_address(url, credentials, headers) for url in urls.split(",")]
        self.ids = SchemaIds()
        self._busy_until: dict[str, float] = {}
        """The `time.monotonic` at which the `Retry-After` of each URL ends. All calls wait for that time."""
        self._tls = tls
        self._timeout = aiohttp.ClientTimeout(total=timeout)
        self._longest_wait = 3 * timeout
        """Seconds of `Retry-After` that a call waits out. With a longer time, calls fail until it is over."""

    async def by_id(self, schema_id: int, subject: str | None) -> StoredSchema | None:
        """The schema with an id, or None. Ids are unique only within a context, which `subject` selects."""
        query = "" if subject is None else f"?subject={quote(subject, safe='')}"
        stored = await self._call(StoredSchema, "GET", ("schemas", "ids", schema_id), query=query)
        return _qualified(stored, subject)

    async def referenced(self, reference: SchemaReference) -> StoredSchema | None:
        """The target of a reference, or None."""
        steps = ("subjects", reference.subject, "versions", reference.version)
        # Schemas that refer to a soft-deleted version stay readable.
        return _qualified(
            await self._call(StoredSchema, "GET", steps, query="?deleted=true"), reference.subject
        )

    async def look_up(self, subject: str, schema: StoredSchema) -> StoredSchema:
        """The id and version that a schema has in a subject."""
        found = await self.find(subject, schema)
        if found is None:
            raise RegistryError(
                f"Subject {subject!r} does not have this schema. Pass a registered text as schema=, "
                "or allow auto_register."
            )
        return found

    async def register(self, subject: str, schema: StoredSchema) -> int:
        """Add a schema to a subject unless the subject has the schema, and return the schema's id."""
        added = await self._call(_Registration, "POST", ("subjects", subject, "versions"), schema)
        if added is None:
            raise RegistryError(
                f"A schema that {subject!r} refers to is missing. Register that schema first."
            )
        return added.id

    async def set_compatibility(self, subject: str, level: str) -> bool:
        """Set a subject's compatibility level. Returns False if the registry needs the subject to exist."""
        return await self._call(object, "PUT", ("config", subject), {"compatibility": level}) is not None

    async def subjects(self) -> list[str]:
        """The names of all subjects."""
        return await self._call(list[str], "GET", ("subjects",)) or []

    async def versions(self, subject: str) -> list[int]:
        """The versions of a subject; none for a missing subject."""
        return await self._call(list[int], "GET", ("subjects", subject, "versions")) or []

    async def version(self, subject: str, version: int | None = None) -> StoredSchema | None:
        """A version of a subject, by default the latest, or None."""
        steps = ("subjects", subject, "versions", version or "latest")
        return _qualified(await self._call(StoredSchema, "GET", steps), subject)

    async def find(self, subject: str, schema: StoredSchema) -> StoredSchema | None:
        """As `look_up`, with None if the subject does not have the schema."""
        found = await self._call(StoredSchema, "POST", ("subjects", subject), schema)
        return None if found is None or found.id < 0 else found

    async def compatibility(self, subject: str) -> str | None:
        """The compatibility level of a subject, or else of the registry."""
        config = await self._call(_Config, "GET", ("config", subject), query="?defaultToGlobal=true")
        if config is None or config.compatibility_level is None:
            config = await self._call(_Config, "GET", ("config",))
        return None if config is None else config.compatibility_level

    async def conflicts(self, subject: str, schema: StoredSchema) -> list[str]:
        """The reasons why a schema cannot follow the latest version of a subject."""
        steps = ("compatibility", "subjects", subject, "versions", "latest")
        verdict = await self._call(_Verdict, "POST", steps, schema, "?verbose=true")
        return [] if verdict is None or verdict.is_compatible else verdict.messages or ["no reason is given"]

    async def delete(self, subject: str, version: int | None = None) -> None:
        """Delete a subject or a version softly: the schemas' ids stay readable."""
        steps = ("subjects", subject, *(() if version is None else ("versions", version)))
        await self._call(object, "DELETE", steps)

    async def _call(
        self, kind: type[T], method: str, steps: tuple[str | int, ...], body: object = None, query: str = ""
    ) -> T | None:
        path = "".join(f"/{quote(str(step), safe='')}" for step in steps)
        status, content = await self._retried(
            method, path + query, None if body is None else msgspec.json.encode(body)
        )
        if status == HTTPStatus.OK:
            try:
                return msgspec.json.decode(content, type=kind)
            except (msgspec.DecodeError, UnicodeError):
                raise RegistryError(f"The response to {path} is not a registry's. Check the URL.") from None
        code, reason = _refusal(status, content)
        if code in _NOT_FOUND:
            return None
        if status == HTTPStatus.CONFLICT:
            raise IncompatibleSchemaError(
                f"The schema is incompatible with subject {steps[1]!r}. Give new fields a default and keep "
                f"the types of old fields, or use another subject. The registry says: {reason}"
            )
        suspect = {401: "credentials", 403: "permissions", 422: "schema"}.get(status, "registry's URL")
        raise RegistryError(f"The schema registry refused {method} {path}: {reason}. Check the {suspect}.")

    async def _retried(self, method: str, path: str, body: bytes | None) -> tuple[int, bytes]:
        backoff, reason = Backoff(HTTP_RETRIES), "the registry is busy"
        for attempt in range(1, HTTP_ATTEMPTS + 1):
            wait, earliest = min((self._wait_of(each), each.url) for each in self._addresses)
            if wait > self._longest_wait:
                raise RegistryError(
                    f"The schema registry at {earliest} asks for a pause of {wait:.0f} s. Try again then."
                )
            if attempt > 1:
                RETRIES.info("retrying %s %s at the registry: %s (attempt %d)", method, path, reason, attempt)
                await backoff.pause(wait)
            elif wait:
                await asyncio.sleep(wait)
            for address in self._addresses:
                if address.url != earliest and self._wait_of(address):
                    continue
                try:
                    status, content = await self._request(address, method, path, body)
                except (aiohttp.ClientError, OSError) as error:
                    reason = failure_reason(error)
                    continue
                # Apicurio also reports a conflict when two clients register the same schema at once.
                may_be_race = status == HTTPStatus.CONFLICT and attempt < HTTP_ATTEMPTS
                if not is_passing_status(status) and not may_be_race:
                    return status, content
                _, reason = _refusal(status, content)
        urls = ", ".join(address.url for address in self._addresses)
        raise RegistryError(f"No schema registry serves at {urls}: {reason}. Check the URL and the registry.")

    def _wait_of(self, address: _Address) -> float:
        return max(0.0, self._busy_until.get(address.url, 0.0) - time.monotonic())

    async def _request(
        self, address: _Address, method: str, path: str, body: bytes | None
    ) -> tuple[int, bytes]:
        async with (
            aiohttp.ClientSession(timeout=self._timeout, headers=address.headers) as session,
            session.request(
                method, address.url + path, data=body, ssl=self._tls or True, allow_redirects=False
            ) as response,
        ):
            if is_passing_status(response.status):
                wait = retry_after(response.headers.get("Retry-After"), time.time())
                self._busy_until[address.url] = time.monotonic() + max(wait, self._wait_of(address))
            content = bytearray()
            async for chunk in response.content.iter_any():
                content += chunk
                if len(content) > MAX_RESPONSE_BYTES:
                    raise RegistryError(f"The response to {path} is larger than 16 MiB. Check the URL.")
            return response.status, bytes(content)


def _refusal(status: int, content: bytes) -> tuple[int, str]:
    """The error code of a response, and its reason in one line."""
    try:
        refusal = msgspec.json.decode(content, type=_Refusal)
    except (msgspec.DecodeError, UnicodeError):
        refusal = _Refusal()
    return refusal.error_code, " ".join(f"HTTP {status} {refusal.message or ''}".split()).rstrip(".")
