"""Finds and compiles the imports of a local .proto file. Raises ValueError or OSError."""

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from google.protobuf.descriptor_pb2 import FileDescriptorProto

from kraft.admin.operations.schemas.texts import read_schema_file
from kraft.schemas.protobuf.compiling import Compiled, compile_schema
from kraft.schemas.protobuf.descriptors import messages_of
from kraft.schemas.schema import InvalidSchemaError

_IMPORT: Final = re.compile(r"""\bimport\s*(?:public|weak)?\s*["']([\w./ -]{1,255})["']""")


def import_roots(path: Path, source: str, given: Sequence[Path]) -> list[Path]:
    """The folders in which imports lie. Like protoc's `-I`, `given` replaces the search.

    Otherwise imports lie beside the file, in `.`, or in the nearest folder above the file that has them.
    So `proto/shop/order.proto` finds `shop/money.proto` in `proto`.
    """
    if given:
        return list(given)
    roots = [path.parent, Path()]
    for name in _IMPORT.findall(source):
        if not any((root / name).is_file() for root in roots):
            roots += [folder for folder in path.resolve().parents if (folder / name).is_file()][:1]
    return list(dict.fromkeys(roots))


def compile_file(path: Path, source: str, given_roots: Sequence[Path]) -> tuple[Compiled, dict[str, str]]:
    """Compile a file. Also returns the texts that a registry needs as they are written, by file name."""
    roots = import_roots(path, source, given_roots)
    try:
        compiled = compile_schema(source, {}, path.name, roots)
    except InvalidSchemaError as error:
        if "not found" not in str(error):
            raise
        places = ", ".join(map(str, roots))
        advice = f"Imports were searched in {places}; `kraft schemas register -I FOLDER` names their root"
        raise InvalidSchemaError(f"{str(error).rstrip('.')}. {advice}") from None
    texts = {}
    for file in filter(_needs_own_text, compiled.files[:-1]):
        if found := [root / file.name for root in roots if (root / file.name).is_file()]:
            texts[file.name] = read_schema_file(found[0])
    return compiled, texts | {compiled.main.name: source}


def _needs_own_text(file: FileDescriptorProto) -> bool:
    """Whether the text that the SDK derives would lack something, such as the extension for an option."""
    messages = messages_of(file).values()
    has_extensions = bool(file.extension) or any(message.extension for message in messages)
    has_groups = any(field.type == field.TYPE_GROUP for message in messages for field in message.field)
    return has_extensions or has_groups or file.syntax == "editions"
