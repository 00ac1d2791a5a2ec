"""Names, in a few lines, the parts of a Compose file that have no effect under `dev`."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final

from cli.dev.compose.kinds import Kind, KnownService
from cli.dev.compose.nodes import ServiceNode
from kraft.admin.operations.errors import OperationError

_MOST_NAMES: Final = 12


def omission_lines(services: Sequence[KnownService], nodes: Sequence[ServiceNode]) -> Iterator[str]:
    """Each omission once, however many services have it."""
    if others := [known.service.name for known in services if known.kind is Kind.OTHER]:
        yield f"services left out: {_listed(others)}"
    if needless := [known.service.name for known in services if known.kind is Kind.ZOOKEEPER]:
        yield f"services not needed: {_listed(needless)}"
    programs = [
        f"{program} ({service.name})"
        for service, kind, script in services
        if kind not in {Kind.OTHER, Kind.ZOOKEEPER}
        for program in script.left_out
    ]
    if programs:
        yield f"commands not run: {_listed(programs)}"
    if ignored := [name for node in nodes for name in node.ignored]:
        yield f"unknown settings, ignored: {_listed(ignored)}"
    if unset := sorted(name for node in nodes for name in node.service.unset):
        yield f"variables not set, and therefore empty: {_listed(unset)}"
    yield from dict.fromkeys(warning for node in nodes for warning in node.warnings)


def unserved_ports(services: Sequence[KnownService], named: Collection[int]) -> Iterator[str]:
    """The published ports of Kafka's services, other than the `named` ports that are served or closed."""
    ports: list[str] = []
    for service in (known.service for known in services if known.kind is not Kind.OTHER):
        with suppress(OperationError):  # such a service does not run here, so its mistakes stop nothing
            ports += [f"{port} ({service.name})" for port in service.published_ports if port not in named]
    if ports:
        yield f"published ports that nothing serves: {_listed(ports)}"


def _listed(names: Iterable[str]) -> str:
    unique = list(dict.fromkeys(names))
    more = len(unique) - _MOST_NAMES
    return ", ".join(unique[:_MOST_NAMES]) + (f" and {more} more" if more > 0 else "")
