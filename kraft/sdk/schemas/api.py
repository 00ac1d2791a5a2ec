"""Calls Confluent's API of schema registries."""

import asyncio
import re
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Hashable, Mapping
from copy import copy
from http import HTTPStatus
from urllib.parse import quote
from uuid import UUID
from weakref import WeakValueDictionary

import msgspec
from msgspec.structs import replace

from kraft.schemas.prefix import SchemaKey
from kraft.sdk.schemas.errors import IncompatibleSchemaError, RegistryError
from kraft.sdk.schemas.transport import RegistryTransport, refusal_in

DEFAULT_CONTEXT = ":.:"
"""The scope whose settings hold for each subject without a context."""
_CONTEXT = re.compile(r":\.[^:]*:")
_NOT_FOUND = (40401, 40402, 40403, 40408, 40409)
"""The error codes for a missing subject, version, schema, config and mode. A plain 404 is a wrong address."""

MAX_IDS = 1000


class _Registering(asyncio.Lock):
    failure: RegistryError | None = None


class SchemaIds:
    """The ids of the newest registrations. Several threads and event loops may share the ids."""

    def __init__(self) -> None:
        self._ids: OrderedDict[Hashable, int] = OrderedDict()
        self._locks: WeakValueDictionary[Hashable, _Registering] = WeakValueDictionary()
        self._generation = 0

    def enter_generation(self, generation: int) -> None:
        """Forget all ids if a client has found a new cluster, whose registry may be new too."""
        if generation > self._generation:
            self._generation = generation
            self._ids.clear()

    async def get(self, key: Hashable, register: Callable[[], Awaitable[int]]) -> int:
        """Return the id for `key`. Concurrent callers share one call of `register`, and its failure."""
        lock = self._locks.setdefault((asyncio.get_running_loop(), key), _Registering())
        earlier = lock.failure
        async with lock:
            if (schema_id := self._ids.get(key)) is not None:
                return schema_id
            if lock.failure is not None and lock.failure is not earlier:
                raise copy(lock.failure)
            try:
                schema_id = await register()
                self._ids[key] = schema_id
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
    guid: str | None = None
    metadata: object = None
    rule_set: object = None


def context_of(scope: str) -> str:
    """The context of a subject, such as `:.eu:`. A scope is a subject or a context."""
    return found[0] if (found := _CONTEXT.match(scope)) else DEFAULT_CONTEXT


def in_context_of(parent: str | None, subject: str) -> str:
    """Put a subject that names no context into the context of the subject `parent`, such as `:.eu:`."""
    context = _CONTEXT.match(parent or "")
    return subject if context is None or _CONTEXT.match(subject) else context[0] + subject


def _qualified(stored: StoredSchema | None, asked: str | None) -> StoredSchema | None:
    """Name the context in each reference. The registry may have found the schema in another context."""
    if stored is None or not stored.references:
        return stored
    parent = in_context_of(asked, stored.subject or "")
    references = (
        replace(reference, subject=in_context_of(parent, reference.subject))
        for reference in stored.references
    )
    return replace(stored, references=tuple(references))


class Registered(msgspec.Struct, rename="camel"):
    """The id of a schema. Only kraft-node's registry has `warnings`: allowed changes that alter values."""

    id: int
    warnings: tuple[str, ...] = ()
    rule_set: object = None


class ScopeConfig(msgspec.Struct, rename="camel"):
    """The config of a subject or a context."""

    compatibility_level: str | None = None
    compatibility_policy: str | None = None
    normalize: bool | None = None


class CheckResult(msgspec.Struct):
    """The registry's verdict on a new schema."""

    is_compatible: bool
    messages: list[str] | None = None
    warnings: tuple[str, ...] = ()

    @property
    def refusals(self) -> list[str]:
        return [] if self.is_compatible else self.messages or ["no reason is given"]


class SubjectVersion(msgspec.Struct, frozen=True, order=True):
    """The place of a schema."""

    subject: str
    version: int


class _Mode(msgspec.Struct):
    mode: str


def _scoped(route: str, scope: str) -> tuple[str, ...]:
    return (route,) if scope == DEFAULT_CONTEXT else (route, scope)


def _flags(**flags: bool) -> str:
    query = "&".join(f"{name}=true" for name, is_set in flags.items() if is_set)
    return query and f"?{query}"


class RegistryApi:
    """The requests to a registry. Each method raises RegistryError."""

    def __init__(self, transport: RegistryTransport) -> None:
        self._transport = transport
        self.ids = SchemaIds()

    async def by_id(self, schema_id: SchemaKey, subject: str | None) -> StoredSchema | None:
        """The schema with an id, or None. Ids are unique only within a context, which `subject` selects."""
        if isinstance(schema_id, UUID):
            return _qualified(await self._if_served(StoredSchema, ("schemas", "guids", str(schema_id))), None)
        query = "" if subject is None else f"?subject={quote(subject, safe='')}"
        stored = await self.call(StoredSchema, "GET", ("schemas", "ids", schema_id), query=query)
        return _qualified(stored, subject)

    async def referenced(self, reference: SchemaReference) -> StoredSchema | None:
        """The target of a reference, or None."""
        steps = ("subjects", reference.subject, "versions", reference.version)
        # Schemas that refer to a soft-deleted version stay readable.
        return _qualified(
            await self.call(StoredSchema, "GET", steps, query="?deleted=true"), reference.subject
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

    async def register(self, subject: str, schema: StoredSchema) -> Registered:
        """Add a schema to a subject unless the subject has the schema, and return the schema's id."""
        added = await self.call(
            Registered, "POST", ("subjects", subject, "versions"), schema, _flags(warnings=True)
        )
        if added is None:
            raise RegistryError(
                f"A schema that {subject!r} refers to is missing. Register that schema first."
            )
        return added

    async def config(self, scope: str, *, inherited: bool = False) -> ScopeConfig | None:
        """A scope's own config, or the config that applies."""
        return await self.call(
            ScopeConfig, "GET", _scoped("config", scope), query=_flags(defaultToGlobal=inherited)
        )

    async def configure(self, scope: str, fields: Mapping[str, object]) -> bool:
        """Set fields of a config. Returns False if the registry needs the subject to exist."""
        return await self.call(object, "PUT", _scoped("config", scope), fields) is not None

    async def mode(self, scope: str) -> str | None:
        """The mode that applies; None if the registry has no modes."""
        found = await self._if_served(_Mode, _scoped("mode", scope), _flags(defaultToGlobal=True))
        return None if found is None else found.mode

    async def set_mode(self, scope: str, mode: str) -> None:
        """Set a mode. Without `force`, IMPORT would remove the soft-deleted versions."""
        await self.call(object, "PUT", _scoped("mode", scope), _Mode(mode), _flags(force=True))

    async def inherit(self, scope: str) -> None:
        """Remove a scope's own mode and config."""
        for route in ("mode", "config"):
            await self.call(object, "DELETE", _scoped(route, scope))

    async def subjects(self, *, deleted: bool = False) -> list[str]:
        """The names of all subjects, on demand with the soft-deleted subjects."""
        return await self.call(list[str], "GET", ("subjects",), query=_flags(deleted=deleted)) or []

    async def scopes_with_settings(self) -> list[str]:
        """The scopes with their own config or mode. Other registries than kraft-node's list all subjects."""
        return await self.call(list[str], "GET", ("subjects",), query=_flags(withSettings=True)) or []

    async def versions(self, subject: str, *, deleted: bool = False) -> list[int]:
        """The versions of a subject; none for a missing subject."""
        steps = ("subjects", subject, "versions")
        return await self.call(list[int], "GET", steps, query=_flags(deleted=deleted)) or []

    async def holders(self, schema_id: int, scope: str) -> list[SubjectVersion]:
        """The versions that have an id of the scope's context."""
        context = context_of(scope)
        query = "" if context == DEFAULT_CONTEXT else f"?subject={quote(context, safe='')}"
        return (
            await self._if_served(list[SubjectVersion], ("schemas", "ids", schema_id, "versions"), query)
            or []
        )

    async def referrers(self, subject: str, version: int) -> list[int]:
        """The ids of the schemas that refer to a version."""
        return (
            await self._if_served(list[int], ("subjects", subject, "versions", version, "referencedby")) or []
        )

    async def version(self, subject: str, version: int | None = None) -> StoredSchema | None:
        """A version of a subject, by default the latest, or None."""
        steps = ("subjects", subject, "versions", version or "latest")
        return _qualified(await self.call(StoredSchema, "GET", steps), subject)

    async def find(self, subject: str, schema: StoredSchema) -> StoredSchema | None:
        """As `look_up`, with None if the subject does not have the schema."""
        found = await self.call(StoredSchema, "POST", ("subjects", subject), schema)
        return None if found is None or found.id < 0 else found

    async def check(self, subject: str, schema: StoredSchema, *, only_latest: bool) -> CheckResult:
        """Check a schema as a registration would. Older registries can check against `only_latest`."""
        steps = ("compatibility", "subjects", subject, "versions", *(["latest"] if only_latest else []))
        result = await self.call(CheckResult, "POST", steps, schema, _flags(verbose=True, warnings=True))
        return result or CheckResult(True)

    async def delete(self, subject: str, version: int | None = None, *, permanent: bool = False) -> None:
        """Delete a subject or a version. The ids stay readable until a `permanent` deletion follows."""
        steps = ("subjects", subject, *(() if version is None else ("versions", version)))
        await self.call(object, "DELETE", steps, query=_flags(permanent=permanent))

    async def _if_served[T](self, kind: type[T], steps: tuple[str | int, ...], query: str = "") -> T | None:
        """Read a route that older registries lack."""
        try:
            return await self.call(kind, "GET", steps, query=query)
        except RegistryError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return None

    async def call[T](
        self, kind: type[T], method: str, steps: tuple[str | int, ...], body: object = None, query: str = ""
    ) -> T | None:
        """Call the route with the path `steps`. Returns None if the registry lacks the named thing."""
        path = "".join(f"/{quote(str(step), safe='')}" for step in steps)
        status, content = await self._transport.exchange(
            method, path + query, None if body is None else msgspec.json.encode(body)
        )
        if status == HTTPStatus.OK:
            try:
                return msgspec.json.decode(content, type=kind)
            except msgspec.DecodeError, UnicodeError:
                raise RegistryError(
                    f"The response to {path} is not from a schema registry. Check the URL."
                ) from None
        code, reason = refusal_in(status, content)
        if code in _NOT_FOUND:
            return None
        if status == HTTPStatus.CONFLICT and method == "POST":
            error: RegistryError = IncompatibleSchemaError(
                f"The schema is incompatible with subject {steps[1]!r}. Give new fields a default and keep "
                f"the types of old fields, or use another subject. The registry says: {reason}"
            )
        else:
            error = RegistryError(
                f"The schema registry refused {method} {path}: {reason}.{_advice(status, code)}"
            )
        error.status = status
        error.error_code = code
        raise error


def _advice(status: int, code: int) -> str:
    """The next step, unless the error code belongs to a reason that speaks for itself, such as a mode."""
    if code // 100 in (404, 422, 500):
        return ""
    suspect = {401: "credentials", 403: "permissions", 422: "schema"}.get(status, "registry's URL")
    return f" Check the {suspect}."
