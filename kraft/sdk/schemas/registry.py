"""The entry to schema registries. Each format loads its library on first use."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from ssl import SSLContext
from typing import TYPE_CHECKING, Any, Unpack, overload

import msgspec

from kraft.client.errors import SettingsError
from kraft.sdk.errors import UsageError
from kraft.sdk.schemas.api import RegistryApi
from kraft.sdk.schemas.framing import RegistrySerializer, SchemaFormat, SubjectOptions
from kraft.sdk.serializers import Serializer

if TYPE_CHECKING:
    from typing_extensions import TypeForm


class SchemaRegistry:
    """A Confluent-compatible registry, which makes serializers: `k.topic(name, value=registry.avro(Order))`.

    Without `url`, each topic uses the registry in its kraft-node cluster, with its client's settings.
    `url` may list several addresses, separated by commas. `username` and `password` are for basic
    authentication. `timeout` is the seconds that one request may take. A registry needs no closing.
    """

    def __init__(
        self,
        url: str | None = None,
        *,
        username: str | None = None,
        password: str = "",
        headers: Mapping[str, str] | None = None,
        ssl_context: SSLContext | None = None,
        timeout: float = 10.0,
    ) -> None:
        if not isinstance(timeout, int | float) or not timeout > 0:
            raise SettingsError("the registry's timeout is invalid. Pass a positive number of seconds.")
        self._api: RegistryApi | None = None
        if url is not None:
            from kraft.sdk.schemas.http_transport import HttpTransport

            credentials = None if username is None else f"{username}:{password}"
            self._api = RegistryApi(HttpTransport(str(url), credentials, headers or {}, ssl_context, timeout))
        elif username or password or headers or ssl_context:
            raise SettingsError(
                "the registry has a login but no URL. Pass the URL, or only log the client in."
            )

    @overload
    def avro[T](
        self,
        kind: type[T],
        *,
        schema: str | Mapping[str, object] | None = None,
        **options: Unpack[SubjectOptions],
    ) -> Serializer[T]: ...
    @overload
    def avro[T](
        self,
        kind: TypeForm[T],
        *,
        schema: str | Mapping[str, object] | None = None,
        **options: Unpack[SubjectOptions],
    ) -> Serializer[T]: ...
    def avro[T](
        self,
        kind: Any,
        *,
        schema: str | Mapping[str, object] | None = None,
        **options: Unpack[SubjectOptions],
    ) -> Serializer[T]:
        """Store `kind` as Avro. Without `schema`, the type is the schema. Needs the extra `avro`."""
        with _explained(kind, "avro"):
            from kraft.sdk.schemas.avro import avro_format

            form: SchemaFormat[T] = avro_format(kind, _text(schema))
        return RegistrySerializer(self._api, form, options)

    def protobuf[T](
        self, kind: type[T], *, schema: str | None = None, **options: Unpack[SubjectOptions]
    ) -> Serializer[T]:
        """Store the messages of a class that protoc has generated. Needs the extra `protobuf`.

        `schema` is the text of the class's .proto file. By default, the text is derived from the class.
        """
        with _explained(kind, "protobuf"):
            from kraft.sdk.schemas.protobuf import ProtobufFormat

            form = ProtobufFormat(kind, schema)
        return RegistrySerializer(self._api, form, options)

    @overload
    def json_schema[T](
        self,
        kind: type[T],
        *,
        schema: str | Mapping[str, object] | None = None,
        **options: Unpack[SubjectOptions],
    ) -> Serializer[T]: ...
    @overload
    def json_schema[T](
        self,
        kind: TypeForm[T],
        *,
        schema: str | Mapping[str, object] | None = None,
        **options: Unpack[SubjectOptions],
    ) -> Serializer[T]: ...
    def json_schema[T](
        self,
        kind: Any,
        *,
        schema: str | Mapping[str, object] | None = None,
        **options: Unpack[SubjectOptions],
    ) -> Serializer[T]:
        """Store `kind` as JSON. The type is the schema; your own `schema` needs the extra `json-schema`."""
        with _explained(kind, "json-schema"):
            from kraft.sdk.schemas.json_schema import JsonSchemaFormat

            form: SchemaFormat[T] = JsonSchemaFormat(kind, _text(schema))
        return RegistrySerializer(self._api, form, options)


def _text(schema: str | Mapping[str, object] | None) -> str | None:
    return schema if schema is None or isinstance(schema, str) else msgspec.json.encode(schema).decode()


@contextmanager
def _explained(kind: object, extra: str) -> Iterator[None]:
    try:
        yield
    except ImportError as error:
        raise UsageError(
            f"The module {error.name} is missing. Install kraft-node's extra `{extra}`."
        ) from error
    except (TypeError, ValueError, NameError) as error:
        raise UsageError(f"Cannot store {kind!r} as {extra}: {error}. Change the type or schema=.") from error
