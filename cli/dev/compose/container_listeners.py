"""`--container-host`: gives the listeners that the file has for containers a twin on all interfaces.

One listener cannot serve both sides, because this machine may not know the name that containers use for it.
A twin has the protocol, the stores and the logins of its original, except for unsigned tokens.
"""

import ipaddress
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from cli.dev.compose.listeners import HostPorts, Listener
from cli.dev.compose.node_settings import HANDLER, config_of
from cli.dev.compose.nodes import ServiceNode
from cli.dev.planning import CONTAINER_PORT_DISTANCE
from kraft.client.security.jaas import format_sections, parse_sections
from kraft.launch import CONTAINER_LISTENER
from kraft.server.config import Address
from kraft.server.config.files import read_text
from metadata.configs.foreign_keys import listener_key_name
from metadata.configs.sasl_keys import JAAS_FILE


class Twins(NamedTuple):
    """A broker's further listeners, the settings that they need, and the listeners that get no twin."""

    listeners: list[Listener]
    settings: dict[str, str]
    kept_local: list[str]


def twins_of(
    node: ServiceNode, listeners: Sequence[Listener], settings: Mapping[str, str], host: str, ports: HostPorts
) -> Twins:
    """`listeners` are the file's. If none advertises a container's name, the published listeners count."""
    reachable = [listener for listener in listeners if not listener.is_bound_to_loopback]
    originals = [listener for listener in reachable if not listener.advertised.is_loopback]
    logins = config_of(node, settings).sasl.listeners
    twins = Twins([], {}, [])
    for original in originals or [listener for listener in reachable if listener.published is not None]:
        name = f"{CONTAINER_LISTENER}_{original.name}"
        before = listener_key_name(original.name, "")
        after = listener_key_name(name, "")
        own = {
            after + key.removeprefix(before): value
            for key, value in settings.items()
            if key.startswith(before)
        }
        if (sasl := logins.get(original.name)) and sasl.unsigned:
            twins.kept_local.append(original.name)
            own.pop(f"{after}oauthbearer.{HANDLER}", None)
            own[f"{after}sasl.enabled.mechanisms"] = ",".join(others := sasl.for_other_port().mechanisms)
            if not others:
                continue
        wanted = original.advertised.port
        port = ports.prefer(wanted, node.name, wanted + CONTAINER_PORT_DISTANCE)
        advertised = Address(original.advertised.host if _needs_own_name(original) else host, port)
        twins.listeners.append(Listener(name, original.protocol, advertised, port, is_for_containers=True))
        twins.settings.update(own)
    if (path := settings.get(JAAS_FILE)) and Path(path).exists():
        twins.settings[JAAS_FILE] = str(_with_sections_of_twins(path, node))
    return twins


def _needs_own_name(listener: Listener) -> bool:
    """A certificate is valid for the name that the file advertises."""
    address = listener.advertised
    try:
        ipaddress.ip_address(address.host)
    except ValueError:
        return listener.protocol.uses_tls and not address.is_loopback and not address.is_wildcard
    return False


def _with_sections_of_twins(path: str, node: ServiceNode) -> Path:
    """A listener may have a section of its own, such as `internal.KafkaServer`."""
    try:
        sections = parse_sections(read_text(path))
    except ValueError:  # no listener reads the file, or that listener would be closed
        return Path(path)
    further = {
        f"{CONTAINER_LISTENER.lower()}_{name}": modules for name, modules in sections.items() if "." in name
    }
    return node.files.derive(Path(path), format_sections(sections | further))
