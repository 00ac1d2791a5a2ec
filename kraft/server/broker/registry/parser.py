"""Parses and checks schemas for the coordinator, a few at a time."""

import asyncio
import re
from collections.abc import Iterable
from typing import Final

import msgspec

from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.references import source_of
from coordinator.schemas.registering import Parsed, Plan
from coordinator.schemas.shard import RegistryShard
from coordinator.schemas.values import Content, Source, Version
from kraft.schemas import identity
from kraft.server.broker.registry.context import RunJob
from kraft.server.broker.registry.jobs import (
    MAX_FINDINGS,
    NO_PARSER,
    Check,
    Findings,
    Job,
    Parse,
    Read,
    ReadValues,
    Serialize,
    Write,
    WrittenValues,
)
from kraft.server.broker.registry.outcomes import KeptOutcomes

JOBS_AT_ONCE: Final = 2
"""More than one, so that one slow schema holds up no other."""
_SIGNS: Final = {
    "PROTOBUF": re.compile(r'syntax ?= ?"proto|edition ?= ?"20'),
    "JSON": re.compile(r'"(\$schema|properties)" ?:'),
}


class MissingParserError(RegistryError):
    """The node lacks an extra, so the schema may well be valid."""


def guid_of(content: Content) -> str:
    """See `identity.guid_of`."""
    references = [(reference.name, reference.subject, reference.version) for reference in content.references]
    metadata = msgspec.to_builtins(content.metadata)
    return str(identity.guid_of(content.schema, references, metadata, content.rule_set))


class Parser:
    """Each method raises RegistryError."""

    def __init__(self, run_job: RunJob) -> None:
        self._run_job = run_job
        self._slots = asyncio.Semaphore(JOBS_AT_ONCE)
        self._kept = KeptOutcomes(self._run_in_slot)

    async def parse(self, source: Source, *, normalize: bool = False) -> Parsed:
        """Validate and print a text."""
        return await self._run(Parse(source, normalize), Parsed)

    async def serialize(self, source: Source) -> str:
        """See `Serialize`."""
        return await self._run(Serialize(source), str)

    async def write(self, source: Source, documents: list[bytes | None], max_bytes: int) -> WrittenValues:
        """Encode JSON documents with a schema."""
        return await self._run(Write(source, documents, max_bytes), WrittenValues)

    async def read(self, source: Source, values: list[bytes], max_bytes: int) -> ReadValues:
        """Decode values to JSON with a schema."""
        return await self._run(Read(source, values, max_bytes), ReadValues)

    async def check(self, shard: RegistryShard, plan: Plan, versions: Iterable[Version]) -> Findings:
        """Check the plan's schema against each version, up to the first version that refuses it."""
        level = str(plan.config.compatibility_level)
        lenient = plan.config.compatibility_policy == "LENIENT"
        warnings: tuple[str, ...] = ()
        if level == "NONE":
            return Findings()
        for version in versions:
            if (stored := shard.schemas.get(version.schema_id)) is not None:  # None after a deletion
                old = source_of(shard, version.schema_id.context, stored.content)
                found = await self._run(Check(plan.source, old, version.number, level, lenient), Findings)
                warnings = (warnings + found.warnings)[:MAX_FINDINGS]
                if found.refusals:
                    return Findings(found.refusals, warnings)
        return Findings((), warnings)

    async def _run_in_slot(self, job: bytes) -> bytes:
        async with self._slots:
            return await self._run_job(job)

    async def _run[R](self, job: Job, expected: type[R]) -> R:
        run = self._kept.run if _is_repeated_and_costly(job) else self._run_in_slot
        result, problem = msgspec.msgpack.decode(await run(msgspec.msgpack.encode(job)))
        if result == NO_PARSER:
            raise MissingParserError(Code.INVALID_SCHEMA, f"{problem} on every broker.")
        if result is None:
            hint = _type_hint(job.source) if isinstance(job, Parse) else ""
            raise RegistryError(Code.INVALID_SCHEMA, f"Invalid schema: {problem}{hint}")
        return msgspec.convert(result, expected)


def _is_repeated_and_costly(job: Job) -> bool:
    """Each consumer asks for an id's descriptor, and each producer sends a descriptor. Both start protoc."""
    return isinstance(job, Serialize) or (isinstance(job, Parse) and job.source.schema_type == "PROTOBUF")


def _type_hint(source: Source) -> str:
    """A request without `schemaType` means Avro, so an invalid Avro schema often has another format."""
    if source.schema_type == "AVRO":
        for schema_type, sign in _SIGNS.items():
            if sign.search(source.text):
                return f". The text was read as Avro, but looks like the schemaType {schema_type}."
    return ""
