"""Reads the files of `kraft diff` and `kraft apply`, and the passwords that those files name."""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Annotated, BinaryIO, Final

import typer

from cli.contexts.client_settings import (
    ADDRESS,
    of_connections,
    parse_client_file,
    read_properties_text,
    read_text,
)
from cli.terminal.streams import Terminal
from kafkawire.codec.text_files import NotTextError, decode_text
from kafkawire.private.mirrors import MirrorSource
from kraft.admin.operations.as_code.entries import at
from kraft.admin.operations.as_code.files import read_inventory
from kraft.admin.operations.as_code.mirror_entries import SOURCE
from kraft.admin.operations.as_code.resources import Inventory, PasswordSource, Resource
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.mirrors.source import mirror_source
from kraft.admin.operations.target import Target

MAX_FILE_BYTES: Final = 32 * 1024 * 1024

Files = Annotated[
    list[Path] | None,
    typer.Argument(metavar="FILE", help="YAML files, or folders of them; - is stdin"),
]
FileOptions = Annotated[
    list[Path] | None, typer.Option("--file", "-f", metavar="FILE", help="The same as FILE")
]
Prune = Annotated[bool, typer.Option("--prune", help="Also delete everything that is not in the files")]


def wanted_resources(terminal: Terminal, *given: Sequence[Path] | None) -> Inventory:
    """The resources of all files. Raises OperationError or OSError."""
    paths = dict.fromkeys(file for paths in given for path in paths or () for file in _files(path))
    if not paths:
        raise invalid("no file was given", "Name the file that `kraft export` has written.")
    return read_inventory(_text(terminal, path) for path in paths)


def _files(path: Path) -> Iterator[Path]:
    if not path.is_dir():
        yield path
        return
    found = [
        file
        for file in sorted(path.rglob("*"))
        if file.suffix.lower() in (".yaml", ".yml")
        and not any(part.startswith(".") for part in file.relative_to(path).parts)
    ]
    if not found:
        raise invalid(f"{path} has no *.yaml or *.yml", "Name a file.")
    yield from found


def _text(terminal: Terminal, path: Path) -> tuple[str, str]:
    if path != Path("-"):
        with path.open("rb") as file:
            return str(path), _decoded(file, str(path))
    buffer = getattr(terminal.stdin, "buffer", None)
    return "stdin", terminal.stdin.read() if buffer is None else _decoded(buffer, "stdin")


def _decoded(file: BinaryIO, name: str) -> str:
    data = file.read(MAX_FILE_BYTES + 1)
    if len(data) > MAX_FILE_BYTES:
        raise invalid(
            f"{name} is larger than {MAX_FILE_BYTES >> 20} MiB", "Check the path, or split the file."
        )
    try:
        return decode_text(data)
    except NotTextError as error:
        raise invalid(f"cannot read {name}: {error}", "Save it as UTF-8.") from None


def password_of(user: Resource) -> str:
    """The password from the user's source. A file's path counts from the YAML file. Raises OperationError."""
    source = user.password
    if source is None:
        raise user.place.mistake(f"user {user.name} needs a password", "Add password_env or password_file.")
    if source.is_file:
        with at(source.place):
            password = read_text(_path(source)).partition("\n")[0]
    else:
        password = os.environ.get(source.name, "")
    if not password:  # the name is not quoted: a password may stand there by mistake
        in_variable = "Set the environment variable that its password_env names."
        advice = "Write it into the file's first line." if source.is_file else in_variable
        raise source.place.mistake(f"user {user.name} needs a password", advice)
    return password


async def source_of(mirror: Resource) -> MirrorSource:
    """The mirror's address, with the login of its `source_config`. Raises OperationError."""
    login = mirror.password
    settings = {}
    with at(login.place if login else mirror.place):
        if login is not None:
            settings = of_connections(parse_client_file(read_properties_text(_path(login)), _path(login)))
        return await mirror_source(Target(settings | {ADDRESS: mirror.values[SOURCE]}))


def _path(source: PasswordSource) -> Path:
    return Path(source.place.file).parent / os.path.expanduser(source.name)
