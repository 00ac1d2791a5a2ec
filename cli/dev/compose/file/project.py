"""Finds the services of Compose files, through `include`, `extends` and further files that override."""

import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from cli.dev.compose.file.service import Definition, Service, Source
from cli.dev.compose.file.variables import read_env_file, text_of_file
from kraft.admin.operations.as_code.yaml_tree import Node, read_documents
from kraft.admin.operations.errors import OperationError, invalid

_DEFAULT_NAMES: Final = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
_TAGS: Final = ("!reset", "!override")
_SERVICE_NAME: Final = re.compile(r"\w[\w.-]{0,127}", re.ASCII)
_MOST_FILES: Final = 1000
_LONGEST_CHAIN: Final = 20
"""Of files that include each other, and of services that extend each other."""


class Project(NamedTuple):
    """The services of all profiles. `repetitions` names keys that the first Compose let a file repeat."""

    services: list[Service]
    variables: Mapping[str, str]
    repetitions: list[str]


def read_project(paths: Sequence[Path], env_files: Sequence[Path], environment: Mapping[str, str]) -> Project:
    """The project of these files. A folder stands for its usual files."""
    files = [file for path in paths for file in _files_of(path)]
    reader = _Reader()
    variables = reader.add_project(files, files[0].parent, env_files, environment)
    services = [Service(name, tuple(definitions)) for name, definitions in reader.definitions.items()]
    return Project(
        services,
        variables,
        [f"{repetition.reason}, and the last counts" for repetition in reader.repetitions],
    )


def _files_of(path: Path) -> list[Path]:
    if not path.is_dir():
        return [path]
    for name in _DEFAULT_NAMES:
        if (path / name).exists():
            overrides = (path / default_name.replace(".", ".override.") for default_name in _DEFAULT_NAMES)
            return [path / name, *[override for override in overrides if override.exists()][:1]]
    raise invalid(f"{path} has no {_DEFAULT_NAMES[0]} or {_DEFAULT_NAMES[2]}", "Name the file.")


class _Reader:
    """Collects each service's definitions. A later definition overrides the earlier ones."""

    def __init__(self) -> None:
        self.definitions: dict[str, list[Definition]] = {}
        self.repetitions: list[OperationError] = []
        self._files_read = 0

    def add_project(
        self,
        files: Sequence[Path],
        directory: Path,
        env_files: Sequence[Path],
        environment: Mapping[str, str],
        depth: int = 0,
    ) -> Mapping[str, str]:
        """Add the services of files whose relative paths begin at `directory`; returns their variables."""
        variables = dict(environment)
        for env_file in env_files or filter(Path.is_file, [directory / ".env"]):
            variables |= read_env_file(env_file, variables) | dict(environment)
        variables.setdefault("COMPOSE_PROJECT_NAME", Path(os.path.abspath(directory)).name.lower())
        documents = [document for file in files for document in self._documents(file)]
        source = Source(directory, variables, _shared_files(documents))
        for document in documents:
            if "include" in document:
                for entry in document["include"].items():
                    self._include(entry, source, depth)
            services = _services_of(document)
            for name, node in services.items():
                if not _SERVICE_NAME.fullmatch(name):
                    raise node.place.mistake("not a name for a service", "Use letters, digits, _, . and -.")
                if node.tag:
                    self.definitions.pop(name, None)
                if node.tag != "!reset":
                    self.definitions.setdefault(name, []).extend(self._extended(name, services, source))
        return variables

    def _documents(self, file: Path) -> list[dict[str, Node]]:
        self._files_read += 1
        if self._files_read > _MOST_FILES:
            raise invalid(f"{file}: more than {_MOST_FILES} files are read", "Check include and extends.")
        documents = read_documents(text_of_file(file), str(file), _TAGS, self.repetitions.append)
        return [document.entries("the file") for document in documents]

    def _include(self, entry: Node, source: Source, depth: int) -> None:
        if depth == _LONGEST_CHAIN:
            raise entry.place.mistake("the files include each other", "Remove one include.")
        fields = entry.value if isinstance(entry.value, dict) else {"path": entry}
        files, env_files, directories = (
            [source.path(source.text(item, key)) for item in fields[key].items()] if key in fields else []
            for key in ("path", "env_file", "project_directory")
        )
        if not files:
            raise entry.place.mistake("the include has no path", "Name a file.")
        directory = directories[0] if directories else files[0].parent
        self.add_project(files, directory, env_files, source.variables, depth + 1)

    def _extended(
        self, name: str, services: Mapping[str, Node], source: Source, depth: int = 0
    ) -> list[Definition]:
        """The definition of a service, after the definitions that it extends."""
        own = Definition(services[name].entries(f"service {name}"), source)
        if (extends := own.fields.get("extends")) is None:
            return [own]
        if depth == _LONGEST_CHAIN:
            raise extends.place.mistake(f"service {name} extends itself", "Remove one extends.")
        fields = extends.value if isinstance(extends.value, dict) else {"service": extends}
        base = source.text(fields["service"], "service") if "service" in fields else ""
        if "file" in fields:
            file = source.path(source.text(fields["file"], "file"))
            services = {
                key: definition
                for document in self._documents(file)
                for key, definition in _services_of(document).items()
            }
            source = source._replace(directory=file.parent)
        if base not in services:
            raise extends.place.mistake(f"service {name} extends {base!r}, which is missing", "Correct it.")
        return [*self._extended(base, services, source, depth + 1), own]


def _services_of(document: Mapping[str, Node]) -> Mapping[str, Node]:
    if "services" in document:
        return document["services"].entries("services")
    # The first version of the format has the services at the top.
    return {
        name: definition
        for name, definition in document.items()
        if isinstance(definition.value, dict) and "image" in definition.value
    }


def _shared_files(documents: Sequence[Mapping[str, Node]]) -> dict[tuple[str, str], Node]:
    return {
        (section, name): node
        for document in documents
        for section in ("configs", "secrets")
        if section in document
        for name, node in document[section].entries(section).items()
    }
