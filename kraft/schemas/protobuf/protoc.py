"""Runs protoc in a child process, on files in a private temporary directory.

The compiler is native code: it prints its errors, and it may crash on a deeply nested text.
"""

import re
import shutil
import subprocess
import sys
from collections.abc import Mapping, Sequence
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from kraft.schemas.schema import InvalidSchemaError, MissingExtraError
from kraft.system import IS_LINUX

MAX_SECONDS: Final = 60
MAX_MEMORY_BYTES: Final = 512 << 20
MAX_OUTPUT_BYTES: Final = 16 << 20
MAX_NAME_LENGTH: Final = 255
MAX_REASON_LENGTH: Final = 300

_ASIDE: Final = re.compile(r"(?i)warning:|^\[libprotobuf WARNING|^[IW][0-9]{4} ")
"""The warnings and log lines that protoc may print before an error."""
_PREFIX: Final = re.compile(r"^sources/|^[EF][0-9]{4} .*?\] ")

_CHILD: Final = f"""
import sys
library, *limits = sys.argv[1:5]
sys.path.append(library)
from grpc_tools import _protoc_compiler
if {IS_LINUX}:
    from resource import *
    for kind, most in zip((RLIMIT_CPU, RLIMIT_AS, RLIMIT_FSIZE, RLIMIT_CORE), (*map(int, limits), 0)):
        if not 0 <= getrlimit(kind)[0] <= most:
            setrlimit(kind, (most, most))
sys.exit(_protoc_compiler.run_main([b"protoc", *(each.encode() for each in sys.argv[5:])]))
"""
"""Starts in a third of the time of `-m grpc_tools.protoc`. The limits also hold if the parent is killed."""


def run_protoc(main: str, texts: Mapping[str, bytes], descriptors: bytes, folders: Sequence[Path]) -> bytes:
    """The descriptor set of the file `main`, with its imports first and with source locations.

    Files come from `texts`, `folders`, Google's libraries and the set `descriptors`, in this order.
    protoc itself refuses an import that is absolute or has `..`.
    """
    command = _command(["-Isources", *(f"-I{folder.resolve()}" for folder in folders)])
    command += ["--include_imports", "--include_source_info", "--descriptor_set_out=compiled"]
    command += ["--descriptor_set_in=given"] if descriptors else []
    command.append(f"sources/{main}" if main in texts else main)
    try:
        with TemporaryDirectory(prefix="kraft-protoc-") as scratch:
            Path(scratch, "given").write_bytes(descriptors)
            for name, text in texts.items():
                path = Path(scratch, "sources", checked_name(name))
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(text)
            _run(command, Path(scratch))
            return Path(scratch, "compiled").read_bytes()
    except subprocess.TimeoutExpired:
        raise InvalidSchemaError(f"protoc: no result within {MAX_SECONDS} s") from None
    except OSError as error:
        raise InvalidSchemaError(f"cannot pass the schema's files to protoc: {error.strerror}") from None


def checked_name(name: str) -> str:
    """The name of an import; raises InvalidSchemaError unless the name is a plain relative path."""
    if len(name) > MAX_NAME_LENGTH:
        raise InvalidSchemaError(f"the name of an import has more than {MAX_NAME_LENGTH} characters")
    if Path(name).anchor or ".." in Path(name).parts:
        raise InvalidSchemaError(f"the import {name!r} leaves the schema's folder")
    if not name.isprintable() or {"", "."} & set(name.split("/")):
        raise InvalidSchemaError(f"the import {name!r} is not a file name")
    return name


def _run(command: list[str], scratch: Path) -> None:
    with (scratch / "log").open("w+", encoding="utf-8", errors="replace") as log:
        status = subprocess.call(
            command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=scratch, timeout=MAX_SECONDS
        )
        if status == 0:
            return
        log.seek(0)
        reason = next((line for line in log if not _ASIDE.search(line)), "")
    if not reason or reason.startswith(("terminate called", "compiled:")):
        reason = "the schema is too large or too deeply nested"
    words = _PREFIX.sub("", reason)[:MAX_REASON_LENGTH].split()
    raise InvalidSchemaError(f"protoc: {' '.join(words)}")


def _command(roots: list[str]) -> list[str]:
    common = [path for folder in _folders_of("google.type") for path in folder.glob("*.proto")]
    roots = [*roots, *(f"-Igoogle/type/{path.name}={path}" for path in common)]
    if tools := _folders_of("grpc_tools"):
        settings = map(str, (tools[0].parent, MAX_SECONDS, MAX_MEMORY_BYTES, MAX_OUTPUT_BYTES))
        return [sys.executable, "-I", "-S", "-c", _CHILD, *settings, *roots, f"-I{tools[0] / '_proto'}"]
    if program := shutil.which("protoc"):
        return [program, *roots]
    raise MissingExtraError(
        "Protobuf schemas need protoc: install kraft-node's extra `registry`", name="protoc"
    )


def _folders_of(package: str) -> list[Path]:
    spec = find_spec(package)
    return [
        Path(location).resolve() for location in (spec.submodule_search_locations if spec else None) or ()
    ]
