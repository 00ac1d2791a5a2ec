"""Makes the decoder of a registry's schema. Each format imports its library on first use."""

import asyncio
from collections import defaultdict
from collections.abc import Container, Iterator, Mapping
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from kafkawire.errors import KafkaError
from kraft.sdk.arrow.decoders.decoder import DecodedRows, Decoder, bad_row
from kraft.sdk.arrow.decoders.json_values import JsonDecoder, declared_by
from kraft.sdk.schemas.api import RegistryApi, StoredSchema

_MAX_REFERENCES: Final = 200


class MessageChooser:
    """Decodes the messages of a .proto file. Raises ValueError for an invalid file."""

    def __init__(self, text: str, referenced: Mapping[str, str]) -> None:
        from kraft.schemas.protobuf.compiling import compile_registered
        from kraft.schemas.protobuf.descriptors import message_indexes

        compiled, _ = compile_registered(text, referenced, is_stored=True)
        self._pool = compiled.pool
        self._names = {
            at: name for name, at in message_indexes(compiled.main, compiled.written_entries).items()
        }
        self._decoders: dict[tuple[int, ...], Decoder] = {}

    def decode(self, bodies: pa.Array, *, has_indexes: bool, is_careful: bool) -> Iterator[DecodedRows]:
        """Decode values. Without indexes before them, all values are the file's first message."""
        from kraft.schemas.protobuf.descriptors import split_indexes

        if not has_indexes or not pc.starts_with(bodies, "\0").false_count:
            bare = pc.binary_replace_slice(bodies, 0, 1, b"") if has_indexes else bodies
            yield from self._decode((0,), bare, is_careful)
            return
        groups: defaultdict[tuple[int, ...], dict[int, bytes]] = defaultdict(dict)
        for row, body in enumerate(bodies.to_pylist()):
            try:
                indexes, encoded = split_indexes(body)
                groups[tuple(indexes)][row] = encoded
            except (ValueError, LookupError, KafkaError) as error:
                yield bad_row(row, error)
        for chosen, group in groups.items():
            rows = pa.array(list(group), pa.int64())
            for part in self._decode(chosen, pa.array(list(group.values()), pa.binary()), is_careful):
                yield part._replace(rows=rows.take(part.rows))

    def decoders_of(self, names: Container[str]) -> list[Decoder]:
        """The decoders of the messages with these full names, or else of the first. Raises ValueError."""
        chosen = [indexes for indexes, name in self._names.items() if name in names]
        return list(map(self._decoder, chosen or [(0,)]))

    def _decoder(self, indexes: tuple[int, ...]) -> Decoder:
        from kraft.sdk.arrow.decoders.protobuf import ProtobufDecoder

        if indexes not in self._names:
            raise ValueError("the message indexes match no message of the schema")
        if indexes not in self._decoders:
            self._decoders[indexes] = ProtobufDecoder(self._pool.FindMessageTypeByName(self._names[indexes]))
        return self._decoders[indexes]

    def _decode(self, indexes: tuple[int, ...], bodies: pa.Array, is_careful: bool) -> Iterator[DecodedRows]:
        try:
            decoder = self._decoder(indexes)
        except ValueError as error:
            yield bad_row(0, error)._replace(rows=pa.array(range(len(bodies)), pa.int64()))
        else:
            yield from decoder.decode(bodies, is_careful=is_careful)


async def registered_decoder(registry: RegistryApi, stored: StoredSchema) -> Decoder | MessageChooser:
    """Raises ValueError for an unusable schema, and RegistryError."""
    if stored.schema_type == "AVRO":
        from kraft.sdk.arrow.decoders.avro import AvroDecoder
        from kraft.sdk.schemas.avro import parsed_writer

        return AvroDecoder(await parsed_writer(registry, stored))
    texts: dict[str, str] = {}
    references = list(stored.references or ())
    while references:
        reference = references.pop()
        if reference.name not in texts and (imported := await registry.referenced(reference)):
            texts[reference.name] = imported.schema
            references += imported.references or ()
        if len(texts) > _MAX_REFERENCES:
            raise ValueError(f"the schema has more than {_MAX_REFERENCES} references")
    if stored.schema_type == "JSON":
        return JsonDecoder(declared_by(stored.schema, texts))
    return await asyncio.to_thread(MessageChooser, stored.schema, texts)  # waits for protoc
