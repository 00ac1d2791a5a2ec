"""Chooses a command's cluster and settings.

The cluster comes from the first of: flags, KRAFT_CONTEXT, KRAFT_BOOTSTRAP, the current context, localhost.
A context's credentials go to another address only if the command names both the context and the address.
"""

import os
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import msgspec

from cli.contexts.client_settings import ADDRESS, canonical, read_client_file
from cli.contexts.store import ClusterContext, load_contexts
from cli.frame.stray_secrets import SPACING_ADVICE
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.safe_text import key_only
from kraft.admin.operations.target import DEFAULT_TIMEOUT, Target
from kraft.client.cluster import parse_bootstrap

_DEFAULT_ADDRESS: Final = "localhost:9092"
_LONGEST_TIMEOUT: Final = 86_400
"""Longer timeouts are capped at this many seconds: a request's `timeout_ms` has only 32 bits."""


class ConnectionOptions(msgspec.Struct, frozen=True):
    """The values of the connection flags; None for a flag that is not given."""

    bootstrap_server: str | None = None
    context: str | None = None
    command_config: Path | None = None
    client_settings: Sequence[str] | None = None
    timeout: float | None = None

    def over(self, defaults: ConnectionOptions | None) -> ConnectionOptions:
        """Fill the missing options from `defaults`, unless these options name a cluster."""
        if defaults is None or self.bootstrap_server or self.context or ADDRESS in self.given_settings():
            return self
        return msgspec.structs.replace(
            defaults,
            command_config=self.command_config or defaults.command_config,
            client_settings=[*(defaults.client_settings or ()), *(self.client_settings or ())],
            timeout=self.timeout or defaults.timeout,
        )

    def given_settings(self) -> dict[str, str]:
        """The settings of --command-config, overridden by -X and then by --bootstrap-server."""
        file = self.command_config
        settings = read_client_file(file) if file else {}
        if self.context is not None:  # a file for TLS and SASL must not override the context's address
            settings.pop(ADDRESS, None)
        if not all("=" in setting[1:] for setting in self.client_settings or ()):  # the text may be a secret
            raise invalid("-X: not of the form key=value", "Write it like -X security.protocol=SSL.")
        settings |= canonical(assignments(self.client_settings, "-X"))
        if self.bootstrap_server is not None:
            settings[ADDRESS] = checked_address(self.bootstrap_server, "--bootstrap-server")
        return settings


def assignments(texts: Iterable[str] | None, flag: str) -> dict[str, str]:
    """The keys and values of a repeated `KEY=VALUE` option. Raises OperationError."""
    values: dict[str, str] = {}
    previous = ""
    for text in texts or ():
        key, equals, value = text.partition("=")
        is_malformed = not equals or not key.strip() or key_only(key) != key.strip()
        is_detached_value = "." in previous and not values[previous] and "." not in key
        if previous and (is_malformed or is_detached_value):  # the text may be a part of a secret
            raise invalid(f"{flag} after {previous}: not of the form key=value", SPACING_ADVICE)
        if is_malformed:
            raise invalid(f"{flag} {key_only(text)}: not of the form key=value")
        is_login = key.strip().endswith(".config")  # sasl.jaas.config has keys of its own
        if not is_login and re.search(r"[,;\s](?:password|[a-z]+(?:\.[a-z0-9_-]+)+)=", value):
            raise invalid(
                f"{flag} {key_only(text)}: several settings are joined in one argument",
                "Pass each setting separately.",
            )
        previous = key.strip()
        values[previous] = value.strip()
    return values


def choose_target(options: ConnectionOptions) -> tuple[Target, ClusterContext | None]:
    """The unopened target, and the context that it comes from. Raises OperationError."""
    settings, timeout, context = choose_settings(options)
    return Target(settings, timeout=timeout), context


def choose_settings(options: ConnectionOptions) -> tuple[dict[str, str], float, ClusterContext | None]:
    """The unchecked settings, the timeout, and their context. Raises OperationError."""
    timeout = DEFAULT_TIMEOUT if options.timeout is None else options.timeout
    if not timeout > 0:
        raise invalid(f"--timeout: {timeout:g} is out of range", "Give a positive number of seconds.")
    given = options.given_settings()
    name = options.context
    if name is None and ADDRESS not in given:
        if os.environ.get("KRAFT_CONTEXT"):
            name = os.environ["KRAFT_CONTEXT"]
        elif os.environ.get("KRAFT_BOOTSTRAP"):
            given[ADDRESS] = checked_address(os.environ["KRAFT_BOOTSTRAP"], "KRAFT_BOOTSTRAP")
        else:
            name = load_contexts().current
    context = None if name is None else load_contexts().named(name)
    stored = context.client_settings if context else {ADDRESS: _DEFAULT_ADDRESS}
    return stored | given, min(timeout, _LONGEST_TIMEOUT), context


def checked_address(text: str, origin: str) -> str:
    """The text, if it lists brokers. Raises OperationError, which names the `origin`."""
    if "@" in text:
        raise invalid(
            f"{origin}: the address contains credentials", "Set sasl.username and sasl.password instead."
        )
    try:
        parse_bootstrap(text)
    except ValueError as error:
        raise invalid(f"{origin}: {error}", "Write it like localhost:9092.") from None
    return text
