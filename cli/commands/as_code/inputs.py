"""Reads the files of `kraft diff` and `kraft apply`, and the passwords that those files name."""

import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, BinaryIO, Final

import typer

from cli.commands.as_code.folders import DescriptionFiles
from cli.contexts.client_settings import ADDRESS, read_client_file, read_text
from cli.terminal.streams import Terminal
from kafkawire.codec.text_files import NotTextError, decode_text
from kafkawire.private.mirrors import MirrorSource
from kraft.admin.operations.as_code.entries import at
from kraft.admin.operations.as_code.files import read_inventory
from kraft.admin.operations.as_code.mirror_entries import SOURCE
from kraft.admin.operations.as_code.resources import SECTIONS, Inventory, PasswordSource, Resource
from kraft.admin.operations.errors import OperationError, invalid
from kraft.admin.operations.mirrors.source import mirror_source
from kraft.admin.operations.target import Target

MAX_FILE_BYTES: Final = 32 * 1024 * 1024
_SECTION: Final = re.compile(rf"""(?i)\b({"|".join(SECTIONS)})["']?\s*:""")

Files = Annotated[
    list[Path] | None,
    typer.Argument(metavar="FILE", help="YAML files, or folders of them; - is stdin"),
]
FileOptions = Annotated[
    list[Path] | None, typer.Option("--file", "-f", metavar="FILE", help="The same as FILE")
]
Prune = Annotated[bool, typer.Option("--prune", help="Also delete everything that is not in the files")]


def wanted_resources(terminal: Terminal, *given: Sequence[Path] | None, prune: bool = False) -> Inventory:
    """The resources of all files. Raises OperationError or OSError.

    With `prune`, whatever is missing gets deleted. So a folder must then have no other description.
    """
    files = DescriptionFiles(path for paths in given for path in paths or ())
    if not files.chosen:
        raise invalid("no file was given", "Name the file that `kraft export` has written.")
    wanted = read_inventory(_text(terminal, path) for path in files.chosen)
    if prune:
        for path in files.skipped():
            _check_skipped(path, wanted)
    return wanted


def _check_skipped(path: Path, wanted: Inventory) -> None:
    """Raise OperationError if the file describes a resource that is not wanted."""
    with path.open("rb") as file:
        try:
            text = _decoded(file, str(path))
            resources = read_inventory([(str(path), text)]).resources if _SECTION.search(text) else {}
        except OperationError:
            return
    for key, resource in resources.items():
        if key not in wanted.resources:
            raise invalid(
                f"{path} describes {resource.label}, but a folder gives only its visible *.yaml and *.yml",
                "Name the file too, rename it, or move it away, so that --prune deletes nothing by mistake.",
            )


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
            settings = read_client_file(_path(login))
        return await mirror_source(Target(settings | {ADDRESS: mirror.values[SOURCE]}))


def _path(source: PasswordSource) -> Path:
    return Path(source.place.file).parent / os.path.expanduser(source.name)
