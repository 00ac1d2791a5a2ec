"""Finds a record's schema in the cluster's registry, as the caller, and encodes JSON with that schema.

Child processes encode, since a schema's patterns and unions can make one value take minutes.
"""

from collections.abc import Sequence
from typing import Annotated, Final, Literal, NamedTuple
from urllib.parse import quote

import msgspec

from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.values import Source
from kafkawire.private.registry import RegistryRequest
from kraft.server.broker.registry.parser import Parser
from kraft.server.broker.registry.workers import Workers
from kraft.server.http_api.call import RestCall
from kraft.server.http_api.errors import RestCode, RestError, RestFailure
from kraft.server.http_api.producing.sending import NULL

SCHEMA_TYPES: Final = {"AVRO": "AVRO", "PROTOBUF": "PROTOBUF", "JSONSCHEMA": "JSON"}
"""The registry's name for each of the proxy's formats."""
_KINDS: Final = {name: kind for kind, name in SCHEMA_TYPES.items()}

SchemaNumber = Annotated[int, msgspec.Meta(ge=0, lt=2**31)]
NameStrategy = Literal["TOPIC_NAME", "RECORD_NAME", "TOPIC_RECORD_NAME"]


class SchemaChoice(NamedTuple):
    """The fields of a request that choose a schema. Without a text, id or version, the latest counts."""

    type: str | None
    schema: str | None = None
    schema_id: int | None = None
    schema_version: int | None = None
    subject: str | None = None
    strategy: NameStrategy | None = None


class ChosenSchema(NamedTuple):
    """A version of a subject."""

    kind: str
    subject: str
    schema_id: int
    version: int
    source: Source


class _Described(msgspec.Struct):
    id: int
    subject: str
    version: int


class SchemaWriters:
    """`side` is `key` or `value`. Each method raises RestError."""

    def __init__(self) -> None:
        self._workers = Workers()
        self.parser = Parser(self._workers.run)

    async def find(self, call: RestCall, side: str, choice: SchemaChoice) -> ChosenSchema:
        """Register or look up the schema."""
        if (choice.schema, choice.schema_id, choice.schema_version).count(None) < 2:
            raise RestError(422, f"Choose the {side}'s schema in one way: by its text, id or version.")
        if choice.schema is not None and choice.type is None:
            raise RestError(422, f"The {side} has a schema's text, and so needs a type.")
        try:
            subject = choice.subject or await self._subject(call, side, choice)
            described = await _ask(call, side, _request(subject, choice))
            found = await call.context.registry.service.find(described.id, described.subject)
        except RegistryError as error:
            raise registry_refusal(side, error.code, error.message) from None
        if found is None:
            raise RestError(RestCode.BAD_SCHEMA, f"The {side}'s schema has been deleted.")
        if choice.type not in (None, kind := _KINDS[found.source.schema_type]):
            raise RestError(RestCode.BAD_SCHEMA, f"Schema {described.id} is {kind}, and not {choice.type}.")
        return ChosenSchema(kind, described.subject, described.id, described.version, found.source)

    async def _subject(self, call: RestCall, side: str, choice: SchemaChoice) -> str:
        topic = call.path["topic"]
        if choice.strategy in (None, "TOPIC_NAME") or choice.schema_id is not None:
            return f"{topic}-{side}"
        names: Sequence[str] = ()
        if choice.schema is not None and choice.type is not None:
            names = (
                await self.parser.parse(Source(SCHEMA_TYPES[choice.type], choice.schema, ()))
            ).forms.record_names
        if not names:
            raise RestError(422, f"{choice.strategy} needs the text or id of a schema that has a name.")
        return names[0] if choice.strategy == "RECORD_NAME" else f"{topic}-{names[0]}"

    async def write(
        self, call: RestCall, side: str, schema: ChosenSchema, data: Sequence[msgspec.Raw]
    ) -> list[bytes | None]:
        """Encode each document behind the schema's id. JSON's null stays a null key or value."""
        documents = [None if raw == NULL else bytes(raw) for raw in data]
        try:
            written = await self.parser.write(schema.source, documents, call.max_bytes)
        except RegistryError as error:
            raise registry_refusal(side, error.code, error.message) from None
        if written.misfit:
            which = f"{side} of record {len(written.values)}" if len(data) > 1 else side
            raise RestError(
                RestCode.MISFIT, f"The {which} does not fit schema {schema.schema_id}: {written.misfit}"
            )
        call.hold(sum(len(value or b"") for value in written.values))
        prefix = b"\0" + schema.schema_id.to_bytes(4)
        return [None if value is None else prefix + value for value in written.values]

    async def close(self) -> None:
        """End the child processes."""
        await self._workers.close()


def _request(subject: str, choice: SchemaChoice) -> RegistryRequest:
    name = quote(subject, safe="")
    if choice.schema is not None and choice.type is not None:
        body = {"schema": choice.schema, "schemaType": SCHEMA_TYPES[choice.type]}
        return RegistryRequest("POST", f"/subjects/{name}/versions", msgspec.json.encode(body))
    if choice.schema_id is not None:
        return RegistryRequest("GET", f"/schemas/ids/{choice.schema_id}?subject={name}")
    version = "latest" if choice.schema_version is None else choice.schema_version
    return RegistryRequest("GET", f"/subjects/{name}/versions/{version}")


async def _ask(call: RestCall, side: str, request: RegistryRequest) -> _Described:
    response = await call.context.registry.service.request(call.caller.audited, request)
    if response.status != 200:
        failure = msgspec.json.decode(response.body, type=RestFailure)
        raise registry_refusal(side, failure.error_code, failure.message)
    return msgspec.json.decode(response.body, type=_Described)


def registry_refusal(side: str, code: int, message: str) -> RestError:
    """The registry's codes mean other things in the proxy's API."""
    own = RestCode.RETRIABLE if f"{code:d}".startswith(("5", "429")) else RestCode.BAD_SCHEMA
    return RestError(RestCode.DENIED if code == Code.DENIED else own, f"The {side}'s schema: {message}")
