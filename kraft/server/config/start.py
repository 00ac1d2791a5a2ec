"""The command line of a node that may found or join a cluster. `kraft.server.joining` acts on it."""

import contextlib
import os
from collections.abc import Mapping
from typing import Final

import msgspec

from kraft.server.config.machine import MachineDefaults
from kraft.server.config.model import ProcessConfig
from kraft.server.config.setting import ConfigError, Setting
from kraft.server.config.values import parse_address, parse_listeners, parse_node_id
from kraft.system import files
from metadata.configs.join_keys import JOIN_SECRET

MEMBERSHIP_FILE: Final = "membership.json"
"""In the metadata directory of each node that has founded or joined a cluster."""
JOIN_VARIABLE: Final = "KRAFT_JOIN"
PROCESS_PREFIX: Final = "process."
IDENTITY_SUFFIXES: Final = ("", ".copy")
"""An identity file counts as present while its copy is (see `logstore.identity_files`)."""


def identity_exists(path: str | os.PathLike[str]) -> bool:
    """As `os.path.exists`, for `meta.properties` and `membership.json`."""
    return any(os.path.exists(f"{path}{suffix}") for suffix in IDENTITY_SUFFIXES)


"""With a number from 2 on: the folder of a further process in each data directory."""


class StartFlags(msgspec.Struct, frozen=True):
    """The values of `--init`, `--join`, `--secure`, `--host` and `--port`."""

    init: bool = False
    join: str | None = None
    secure: bool = False
    host: str | None = None
    port: int | None = None


class Start(msgspec.Struct, frozen=True):
    """All that the user has said about a node. `directory` is the metadata directory."""

    flags: StartFlags
    given: Mapping[str, Setting]
    log_dirs: tuple[str, ...]
    directory: str
    process: ProcessConfig
    machine: MachineDefaults

    @property
    def join_variable(self) -> str:
        return self.machine.environment.get(JOIN_VARIABLE, "").strip()

    @property
    def has_token(self) -> bool:
        return self.flags.join is not None or bool(self.join_variable)

    @property
    def has_identity(self) -> bool:
        """Whether a token or `join.secret` names the node's cluster."""
        return self.has_token or bool(self.text(JOIN_SECRET))

    @property
    def has_membership(self) -> bool:
        """Whether the directory's node has founded or joined a cluster."""
        return identity_exists(f"{self.directory}/{MEMBERSHIP_FILE}")

    @property
    def may_have_membership(self) -> bool:
        """Like `has_membership`, but also true if the disk cannot tell."""
        try:
            return any(
                files.exists(f"{self.directory}/{MEMBERSHIP_FILE}{suffix}") for suffix in IDENTITY_SUFFIXES
            )
        except OSError:
            return True

    @property
    def has_process_folders(self) -> bool:
        """Whether the node has ever run with `--processes`."""
        for directory in self.log_dirs:
            with contextlib.suppress(OSError, ValueError):
                if any(name.startswith(PROCESS_PREFIX) for name in os.listdir(directory)):
                    return True
        return False

    @property
    def host(self) -> str | None:
        """The host that the user has given, by `--host` or in an address for nodes."""
        if self.flags.host is not None:
            return self.flags.host.removeprefix("[").removesuffix("]")
        for key in ("advertised.node.listener", "node.listener"):
            with contextlib.suppress(ValueError):
                if not (address := parse_address(self.text(key))).is_wildcard:
                    return address.host
        return None

    @property
    def loopback_host(self) -> str | None:
        """A host of `listeners`, if all the addresses that the user has named are loopback."""
        try:
            addresses = [listener.address for listener in parse_listeners(self.text("listeners"))]
        except ValueError:
            return None
        all_are_loopback = bool(addresses) and all(address.is_loopback for address in addresses)
        return addresses[0].host if all_are_loopback and "node.listener" not in self.given else None

    @property
    def node_id(self) -> int | None:
        """The id that the user has given."""
        for key in ("node.id", "broker.id"):
            with contextlib.suppress(ValueError):
                return parse_node_id(self.text(key))
        return None

    def text(self, key: str) -> str:
        """The given text of a key, or an empty text."""
        return self.given[key].text.strip() if key in self.given else ""

    def mistake(self, key: str, reason: str) -> ConfigError:
        """The error for a given key."""
        origin = f"{self.given[key].origin}: " if key in self.given else ""
        return ConfigError(f"{origin}{key}: {reason}.")
