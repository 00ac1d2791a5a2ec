"""Reads a whole registry, by its API or from its topic. Every failure is an OperationError."""

import asyncio
from collections.abc import Callable
from contextlib import aclosing
from http import HTTPStatus
from typing import Final
from urllib.parse import quote

import msgspec
from msgspec.structs import replace

from kafkawire.private.registry_values import Config, bare, context_of, qualified
from kraft.admin.operations.errors import invalid, translated
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.ranges import require_online
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import require_topic
from kraft.schemas.moving.schemas_topic import USUAL_TOPIC, SchemasTopic
from kraft.schemas.moving.snapshot import ForeignVersion, Snapshot
from kraft.sdk.schemas.api import RegistryApi
from kraft.sdk.schemas.errors import RegistryError

MAX_BYTES: Final = 1 << 30
SUBJECTS_AT_ONCE: Final = 8
_GLOBAL: Final = ":.__GLOBAL:"


class _Counter(msgspec.Struct, rename="camel"):
    max_id: int | None = None


async def read_registry(
    source: Target, topic: str | None, on_progress: Callable[[int, int], None]
) -> Snapshot:
    """Without `topic`, a registry with a URL or with subjects of its own comes before the usual topic."""
    with translated():
        if (
            not topic
            and await source.has_registry()
            and (source.has_registry_url or await source.registry.subjects(deleted=True))
        ):
            return await _ApiReader(source.registry).read(on_progress)
        return await _read_topic(source, topic or USUAL_TOPIC)


async def _read_topic(source: Target, topic: str) -> Snapshot:
    advice = "Check --topic, or give --source the registry's URL."
    if len((await require_topic(source, topic)).partitions) > 1:
        raise invalid(f"{topic} has several partitions, so it is not a schema registry's topic", advice)
    reader = SchemasTopic()
    scan = await TopicScan.prepare(source, RecordQuery(topic))
    require_online(topic, scan.resolved.offline)
    async with aclosing(scan.matches()) as steps:
        async for matches in steps:
            for _, (offset, _, key, value, _) in matches:
                reader.take(offset, key, value)
            _check_size(reader.snapshot)
    if problem := reader.problem():
        raise invalid(f"in {topic}, {problem}", advice)
    return reader.snapshot


def _check_size(snapshot: Snapshot) -> None:
    if snapshot.size > MAX_BYTES:
        raise invalid("the source has more than 1 GiB of schemas", "Delete unused subjects there.")


class _ApiReader:
    """Asks subject by subject, since older registries have no list of all schemas."""

    def __init__(self, api: RegistryApi) -> None:
        self._api = api
        self._snapshot = Snapshot()

    async def read(self, on_progress: Callable[[int, int], None]) -> Snapshot:
        names = {*await self._api.subjects(deleted=True), *await self._api.scopes_with_settings()}
        contexts = await self._if_served(list[str], ("contexts",))
        names |= {_GLOBAL, *(f":{context}:" for context in contexts)} if contexts else set()
        scopes = sorted({"", *map(qualified, names)})
        for start in range(0, len(scopes), SUBJECTS_AT_ONCE):
            on_progress(start, len(scopes))
            readings = map(self._read_scope, scopes[start : start + SUBJECTS_AT_ONCE])
            for failure in filter(None, await asyncio.gather(*readings, return_exceptions=True)):
                raise failure
        samples = {context_of(version.subject): version for version in self._snapshot.versions.values()}
        for context, version in samples.items():
            query = f"?fetchMaxId=true&subject={quote(version.subject, safe='')}"
            if found := await self._if_served(_Counter, ("schemas", "ids", version.id), query):
                self._snapshot.counters[context] = found.max_id or 0
        return self._snapshot

    async def _read_scope(self, scope: str) -> None:
        config = await self._if_served(Config, ("config", scope) if scope else ("config",))
        if config and config.given():
            self._snapshot.configure(scope, config)
        if config and config.alias:
            self._snapshot.warnings.append(
                f"{scope!r} is an alias, and the API hides any versions of its own"
            )
        elif bare(scope):
            # In this order, a version that is registered meanwhile cannot pass for a deleted version.
            numbers = await self._api.versions(scope, deleted=True)
            live = set(await self._api.versions(scope))
            for number in sorted({*numbers, *live}):
                await self._read_version(scope, number, is_deleted=number not in live)

    async def _read_version(self, subject: str, number: int, *, is_deleted: bool) -> None:
        steps = ("subjects", subject, "versions", number)
        found = await self._api.call(ForeignVersion, "GET", steps, query="?deleted=true")
        if found is None:
            reason = f"the source lists version {number} of {subject!r}, and does not show it"
            raise invalid(reason, "Try again, or import from the registry's topic.")
        self._snapshot.put(replace(found, deleted=is_deleted, md5=None).at(subject, number))
        _check_size(self._snapshot)

    async def _if_served[T](self, kind: type[T], steps: tuple[str | int, ...], query: str = "") -> T | None:
        """Older registries lack routes, and take the name of a context for an invalid subject."""
        try:
            return await self._api.call(kind, "GET", steps, query=query)
        except RegistryError as error:
            if error.status not in (HTTPStatus.NOT_FOUND, HTTPStatus.UNPROCESSABLE_ENTITY):
                raise
            return None
