"""Finds the files that a local Avro or JSON Schema file uses. Raises ValueError or OSError.

Avro uses a type by its name, so the files beside the schema are searched for its definition. A `$ref` is a
path from the schema's file, or the `$id` of a file beside it.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final
from urllib.parse import unquote, urlsplit

import msgspec

from kraft.admin.operations.records.decoding.values import MALFORMED
from kraft.admin.operations.schemas.texts import read_schema_file
from kraft.schemas.avro.parser import AvroNames, names_in
from kraft.schemas.avro.types import short_name
from kraft.sdk.schemas.framing import SchemaText

MAX_IMPORTS: Final = 200
_WITH_DATA: Final = ("const", "default", "enum", "examples")
_WITH_NAMES: Final = ("properties", "patternProperties", "definitions", "$defs")


class SchemaFiles:
    """One schema file, as `schema`, with the files that it uses as imports.

    `missing` has the types and the paths for which no file was found.
    """

    def __init__(self, path: Path, schema_type: str) -> None:
        self.missing: list[str] = []
        self.texts: dict[str, str] = {}
        """The direct and indirect imports by name, dependencies first."""
        self._type = schema_type
        self._imports: dict[str, tuple[Path, SchemaText]] = {}
        self._avro_files: dict[Path, AvroNames] | None = None
        self.schema = self._load(path, ())

    def _load(self, path: Path, importers: Sequence[Path]) -> SchemaText:
        if len(importers) + len(self._imports) > MAX_IMPORTS:
            raise ValueError(f"the schema has more than {MAX_IMPORTS} imports")
        text = read_schema_file(path)
        chain = (*importers, path.resolve())
        find = self._avro_imports if self._type == "AVRO" else self._json_imports
        imports = {}
        for name, file in find(path, text):
            if file.resolve() in chain:  # a registry's references cannot form a circle
                self.missing.append(name)
            else:
                imports[name] = self._imported(name, file, chain)
        return SchemaText(self._type, text, tuple(imports.items()))

    def _imported(self, name: str, file: Path, importers: Sequence[Path]) -> SchemaText:
        if name not in self._imports:
            schema = self._load(file, importers)
            self._imports.setdefault(name, (file, schema))
            self.texts[name] = schema.text
        known_file, schema = self._imports[name]
        if not file.samefile(known_file):
            raise ValueError(f"{name} stands for both {known_file} and {file}")
        return schema

    def _avro_imports(self, path: Path, text: str) -> Iterator[tuple[str, Path]]:
        for name in _avro_names(text).undefined:
            if self._avro_files is None:
                self._avro_files = _avro_files_beside(path)
            files = [file for file, names in self._avro_files.items() if name in names.defined]
            own_files = [file for file in files if self._avro_files[file].root == name] or files
            named_files = [file for file in own_files if file.stem in (name, short_name(name))] or own_files
            if len(named_files) > 1:
                raise ValueError(f"the type {name} is defined in {' and '.join(map(str, named_files))}")
            if named_files:
                yield name, named_files[0]
            else:
                self.missing.append(name)

    def _json_imports(self, path: Path, text: str) -> Iterator[tuple[str, Path]]:
        document = _document(text)
        own_ids = set(_keyword_values(document, "$id"))
        for name in dict.fromkeys(_keyword_values(document, "$ref")):
            if not name or any(known == name or known.endswith(f"/{name}") for known in own_ids):
                continue
            address = urlsplit(name)
            target = PurePosixPath(unquote(address.path))
            if address.scheme or target.is_absolute():
                if name in _ids_in(file := path.parent / target.name):
                    yield name, file
            elif (file := path.parent / target).is_file() and not _has_hidden_part(target):
                yield name, file
            elif target.suffix == ".json":
                self.missing.append(name)


def _has_hidden_part(path: PurePosixPath) -> bool:
    """Somebody else's schema must not send a file like `../.docker/config.json` to a registry."""
    return any(part.startswith(".") and part != ".." for part in path.parts)


def _avro_names(text: str) -> AvroNames:
    """An invalid text has no names. Its fault is reported when it is used."""
    with suppress(*MALFORMED):
        return names_in(text)
    return AvroNames(None, (), ())


def _avro_files_beside(path: Path) -> dict[Path, AvroNames]:
    files = {}
    for file in sorted(path.parent.iterdir()):
        if file.suffix.lower() in (".avsc", path.suffix.lower()) and file.is_file():
            with suppress(ValueError):
                files[file] = _avro_names(read_schema_file(file))
    return files


def _document(text: str) -> object:
    with suppress(*MALFORMED):
        return msgspec.json.decode(text)
    return None


def _ids_in(file: Path) -> list[str]:
    return list(_keyword_values(_document(read_schema_file(file)), "$id")) if file.is_file() else []


def _keyword_values(schema: object, keyword: str) -> Iterator[str]:
    """The addresses under a keyword in all subschemas, without their fragments."""
    if isinstance(schema, list):
        for part in schema:
            yield from _keyword_values(part, keyword)
    elif isinstance(schema, dict):
        for key, part in schema.items():
            if key == keyword and isinstance(part, str):
                yield part.partition("#")[0]
            elif key in _WITH_NAMES and isinstance(part, dict):
                yield from _keyword_values(list(part.values()), keyword)
            elif key not in _WITH_DATA:
                yield from _keyword_values(part, keyword)
