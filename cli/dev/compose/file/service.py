"""The values of one service, merged from its definitions."""

import os
import posixpath
import re
import shlex
from collections.abc import Callable, Iterator, Mapping
from functools import cached_property
from pathlib import Path
from typing import Final, NamedTuple

from cli.dev.compose.file.dockerfile import BuiltImage, read_dockerfile
from cli.dev.compose.file.variables import interpolate, read_env_file, text_of_file
from kraft.admin.operations.as_code.yaml_tree import Node
from kraft.admin.operations.errors import OperationError

_RANGE: Final = r"(\d{1,5})(?:-(\d{1,5}))?"
_PORT: Final = re.compile(rf"(?:(?:.*:)?(?:{_RANGE})?:)?{_RANGE}(?:/(\w+))?", re.ASCII)
_VOLUME: Final = re.compile(r"((?:[A-Za-z]:[\\/])?[^:]+):(/[^:]*)(?::([^:]*))?")
_HOST_PATH: Final = re.compile(r"[./~\\]|[A-Za-z]:")


class Source(NamedTuple):
    """The surroundings of a definition. `shared_files` has the entries of `configs` and `secrets`."""

    directory: Path
    variables: Mapping[str, str]
    shared_files: Mapping[tuple[str, str], Node]

    def text(self, node: Node, what: str, on_unset: Callable[[str], None] = lambda _: None) -> str:
        """The interpolated scalar."""
        return interpolate(node.text(what), self.variables, node.place, on_unset)

    def path(self, text: str) -> Path:
        """A path of this machine."""
        return self.directory / os.path.expanduser(text)


class Definition(NamedTuple):
    """A service's entry in one file."""

    fields: Mapping[str, Node]
    source: Source


Mount = Path | str | None
"""A path of this machine, the content of a file, or None for a volume, which begins empty."""


class _Volume(NamedTuple):
    origin: Path | str
    target: str
    is_read_only: bool


class Service:
    """A service. `unset` collects the variables that the values read so far refer to in vain."""

    def __init__(self, name: str, definitions: tuple[Definition, ...]) -> None:
        self.name = name
        self.unset: set[str] = set()
        self._definitions = definitions

    @cached_property
    def image(self) -> str:
        """The image, or the base of the image that is built."""
        return self.built.base or self.text("image")

    @cached_property
    def profiles(self) -> set[str]:
        """The profiles, of which one must be active. Without any, the service always runs."""
        return {self._text(*item) for item in self._items("profiles")}

    @cached_property
    def replicas(self) -> str:
        """The number of containers, as it is written."""
        counts = [self._field(*deploy, "replicas") for deploy in self._values("deploy")]
        return next(filter(None, reversed(counts)), "") or self.text("scale") or "1"

    @cached_property
    def host_names(self) -> set[str]:
        """The names under which other services reach this service."""
        names = {self.name, self.text("hostname"), self.text("container_name")}
        for node, source in self._values("networks"):
            if isinstance(node.value, dict):
                for network in node.value.values():
                    aliases = network.entries("a network").get("aliases")
                    names |= {self._text(alias, source) for alias in (aliases.items() if aliases else ())}
                    names.add(self._field(network, source, "ipv4_address"))
        return {name.lower() for name in names if name}

    @cached_property
    def environment(self) -> dict[str, str]:
        """The container's variables: `environment` wins over `env_file`, and that over the Dockerfile."""
        variables = dict(self.built.environment)
        for node, source in self._items("env_file"):
            path = source.path(self._field(node, source, "path") or self._text(node, source))
            if path.exists() or self._field(node, source, "required").lower() != "false":
                is_raw = self._field(node, source, "format") == "raw"
                variables |= read_env_file(path, source.variables, is_raw=is_raw)
        given = {**variables, **self._assignments(self._values("environment"))}
        return {name: text for name, text in given.items() if text is not None}

    @cached_property
    def has_host_network(self) -> bool:
        """Whether the container's ports are the ports of this machine."""
        return self.text("network_mode") == "host"

    def published(self, port: int) -> list[int]:
        """The ports of this machine that lead to a port of the container. 0 is any free port."""
        return [port] if self.has_host_network else self._ports.get(port, [])

    @property
    def published_ports(self) -> list[int]:
        """The fixed ports of this machine that lead to the container."""
        return [port for ports in self._ports.values() for port in ports if port]

    @cached_property
    def needs(self) -> list[str]:
        """The services that Compose starts with this service."""
        names = [self._text(*item).partition(":")[0] for item in self._items("links")]
        for node, source in self._values("depends_on"):
            is_long = isinstance(node.value, dict)
            names += (
                node.entries("depends_on") if is_long else [self._text(item, source) for item in node.items()]
            )
        return names

    @cached_property
    def _ports(self) -> dict[int, list[int]]:
        ports: dict[int, list[int]] = {}
        for node, source in self._items("ports"):
            if isinstance(node.value, dict):
                keys = ("published", "target", "protocol")
                published, target, protocol = (self._field(node, source, key) for key in keys)
                text = f"{published}:{target}/{protocol or 'tcp'}"
            else:
                text = self._text(node, source)
            found = _PORT.fullmatch(text)
            if found is None or any(int(digits or 0) > 65535 for digits in found.groups()[:4]):
                raise node.place.mistake(f"{self.name}: {text!r} is not a port", 'Write it like "9092:9092".')
            first = int(found[3])
            host = int(found[1] or 0)
            if found[5] in {None, "tcp"}:
                for port in range(first, int(found[4] or first) + 1):
                    ports.setdefault(port, []).append(host and host + port - first)
        return ports

    @cached_property
    def mounts(self) -> dict[str, Mount]:
        """The files and folders that the container gets, by their paths in the container."""
        mounts: dict[str, Mount] = dict(self.built.copies)
        mounts |= {
            volume.target: volume.origin if isinstance(volume.origin, Path) else None
            for volume in self._volumes
        }
        for section, folder in (("configs", "/"), ("secrets", "/run/secrets")):
            for node, source in self._items(section):
                name = self._field(node, source, "source") or self._text(node, source)
                target = posixpath.join(folder, self._field(node, source, "target") or name)
                mounts[target] = self._shared_file(section, name)
        return {container_path(target): mount for target, mount in mounts.items()}

    @cached_property
    def origins(self) -> dict[str, Path | str]:
        """The folder of this machine, or the name of the volume, at each mount point."""
        return {volume.target: volume.origin for volume in self._volumes if volume.origin}

    def writes_to(self, origin: Path | str) -> bool:
        """Whether the container may write to one of another container's `origins`."""
        try:
            return any(volume.origin == origin and not volume.is_read_only for volume in self._volumes)
        except OperationError:  # Compose would not start this service
            return False

    @cached_property
    def _volumes(self) -> list[_Volume]:
        volumes = []
        for node, source in self._items("volumes"):
            if isinstance(node.value, dict):
                origin, target = (self._field(node, source, key) for key in ("source", "target"))
                is_bound = self._field(node, source, "type") == "bind"
                is_read_only = self._field(node, source, "read_only").lower() == "true"
            elif found := _VOLUME.fullmatch(self._text(node, source)):
                origin = found[1]
                target = found[2]
                is_bound = bool(_HOST_PATH.match(found[1]))
                is_read_only = "ro" in (found[3] or "").split(",")
            else:
                continue
            volumes.append(
                _Volume(source.path(origin) if is_bound else origin, container_path(target), is_read_only)
            )
        return volumes

    @cached_property
    def command_line(self) -> list[str]:
        """The words of the entry point and the command. Empty if those of the base image run."""
        entrypoint = self._words("entrypoint")
        command = self._words("command")
        if entrypoint is None:  # the file's entry point also clears the image's command
            entrypoint = self.built.entrypoint
            command = self.built.command if command is None else command
        return [word for word in (*entrypoint, *(command or ())) if word]

    @cached_property
    def directory(self) -> str:
        """The working directory, or an empty text for that of the base image."""
        return self.text("working_dir") or self.built.directory

    def _words(self, key: str) -> list[str] | None:
        for node, source in list(self._values(key))[-1:]:
            if isinstance(node.value, list):
                return [self._text(item, source) for item in node.value]
            try:
                return None if node.value is None else shlex.split(self._text(node, source))
            except ValueError:
                raise node.place.mistake(f"{self.name}: {key} has an open quote", "Close it.") from None
        return None

    def has(self, key: str) -> bool:
        """Whether any definition has the key."""
        return bool(list(self._values(key)))

    def text(self, key: str) -> str:
        """The value of a key that has a single value, or an empty text."""
        values = [self._text(*value) for value in self._values(key) if value[0].value is not None]
        return values[-1] if values else ""

    @cached_property
    def built(self) -> BuiltImage:
        """What the service's Dockerfile adds to its base image."""
        context = None
        file = "Dockerfile"
        inline = ""
        arguments: dict[str, str | None] = {}
        for node, source in self._values("build"):
            if isinstance(node.value, str):
                context = source.path(self._text(node, source))
            elif fields := node.entries("build"):
                if "context" in fields or context is None:
                    context = source.path(self._field(node, source, "context"))
                file = self._field(node, source, "dockerfile") or file
                inline = self._field(node, source, "dockerfile_inline") or inline
                arguments |= self._assignments(iter([(fields["args"], source)] if "args" in fields else []))
        if context is None:
            return BuiltImage()
        if not inline and not (context / file).is_file():
            return BuiltImage(unread=[f"the file {context / file}"])
        given = {name: text for name, text in arguments.items() if text is not None}
        return read_dockerfile(inline or text_of_file(context / file), context, given)

    def _shared_file(self, section: str, name: str) -> Mount:
        for _, source in reversed(self._definitions):
            if node := source.shared_files.get((section, name)):
                if file := self._field(node, source, "file"):
                    return source.path(file)
                variable = self._field(node, source, "environment")
                return self._field(node, source, "content") or source.variables.get(variable)
        return None

    def _assignments(self, values: Iterator[tuple[Node, Source]]) -> dict[str, str | None]:
        """Mappings, or lists of NAME=VALUE. A name without a value takes the project's variable, if any."""
        assigned: dict[str, str | None] = {}
        for node, source in values:
            if isinstance(node.value, dict):
                for name, value in node.value.items():
                    if value.tag == "!reset":
                        assigned.pop(name, None)
                    elif value.value is None:
                        assigned[name] = source.variables.get(name)
                    else:
                        assigned[name] = self._text(value, source)
                continue
            for item in node.items():
                name, equals, text = self._text(item, source).partition("=")
                assigned[name] = text if equals else source.variables.get(name)
        return assigned

    def _values(self, key: str) -> Iterator[tuple[Node, Source]]:
        """The values of a key in all definitions, from the last `!reset` or `!override` on."""
        values: list[tuple[Node, Source]] = []
        for fields, source in self._definitions:
            if node := fields.get(key):
                values = [] if node.tag else values
                values += [] if node.tag == "!reset" else [(node, source)]
        return iter(values)

    def _items(self, key: str) -> Iterator[tuple[Node, Source]]:
        return ((item, source) for node, source in self._values(key) for item in node.items())

    def _text(self, node: Node, source: Source) -> str:
        return source.text(node, f"this entry of {self.name}", self.unset.add)

    def _field(self, node: Node, source: Source, key: str) -> str:
        """A value of an entry in the long syntax, or an empty text."""
        field = node.value.get(key) if isinstance(node.value, dict) else None
        return "" if field is None or field.value is None else self._text(field, source)


def container_path(text: str) -> str:
    """An absolute path without `..`, which therefore stays inside the container."""
    return posixpath.normpath("/" + text.replace("\\", "/").lstrip("/"))
