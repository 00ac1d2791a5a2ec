"""Defaults that come from the machine: its name, and the secret that the local nodes of a user share."""

import contextlib
import os
import secrets
import socket
import threading
from collections.abc import Callable, Mapping
from functools import cache
from typing import Final, NamedTuple

from kraft.server.config.values import Role, Secret, parse_secret
from kraft.system import files
from kraft.system.modes import under_rule
from kraft.system.user_folders import state_folder

_LOOKUP_TIMEOUT: Final = 1.0
_MAX_SECRET_LENGTH: Final = 4096


@cache
def canonical_host_name(look_up: Callable[[], str] = socket.getfqdn, timeout: float = _LOOKUP_TIMEOUT) -> str:
    """The name that Kafka advertises by default; the plain host name if DNS takes over `timeout` seconds."""
    names = [socket.gethostname()]
    thread = threading.Thread(target=lambda: names.append(look_up()), name="look up own name", daemon=True)
    thread.start()
    thread.join(timeout)
    return names[0] if names[-1].endswith(".arpa") else names[-1]


def is_own_host(host: str) -> bool:
    """Whether the name or address belongs to this machine."""
    try:
        family, kind, _, _, address = socket.getaddrinfo(host, 0, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as probe:
            probe.bind(address)
    except OSError, UnicodeError:
        return False
    return True


def random_secret() -> Secret:
    """A secret that no other node has."""
    return Secret(secrets.token_hex(32))


def read_secret(path: str) -> Secret:
    """The secret in a file. Raises ValueError."""
    try:
        with open(path, encoding="utf-8") as file:
            return parse_secret(file.read(_MAX_SECRET_LENGTH).strip())
    except OSError as error:
        raise ValueError(f"{error.strerror}. Check the path and its permissions") from None


def user_secret(environment: Mapping[str, str]) -> Secret:
    """The secret in the user's state directory, created on first use. Raises OSError, ValueError."""
    import tempfile

    path = state_folder(environment) / "cluster.secret"
    if not path.exists():
        path.parent.mkdir(mode=under_rule(0o700), parents=True, exist_ok=True)
        # Nodes may start at the same moment. Only one hard link succeeds, and its file is complete.
        descriptor, draft = tempfile.mkstemp(dir=path.parent)
        try:
            with open(descriptor, "wb", buffering=0) as file:
                files.set_mode(descriptor, files.PRIVATE)
                file.write(random_secret().reveal())
                files.sync_file(descriptor)
            with contextlib.suppress(FileExistsError):
                os.link(draft, path)
        finally:
            files.remove(draft)
    return read_secret(str(path))


class MachineDefaults(NamedTuple):
    """Sources of defaults. Each function is called only if the configuration needs its value."""

    host_name: Callable[[], str] = canonical_host_name
    local_secret: Callable[[], Secret] = random_secret
    environment: Mapping[str, str] = os.environ
    node_host: str = ""
    """The host to advertise for a `node.listener` on all interfaces, instead of the usual choice."""
    stands_in_for_kafka: bool = False
    """Whether the node runs in place of Kafka's image, whose controllers admit brokers without a secret."""
    meets_in_zookeeper: bool = False
    """Whether further brokers may come at any time, and take their voters from among themselves."""
    kafkas_file: tuple[str, ...] | None = None
    """For a node that takes over, the warnings about Kafka's settings. Its file may have unknown keys."""
    node_passwords: Mapping[Role, Secret] = {}
    """The passwords for controllers and between brokers that an image's start script would put into JAAS."""
