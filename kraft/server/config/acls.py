"""Warns of settings for ACLs that protect less than they seem to."""

import re
from collections.abc import Mapping
from typing import Final

from kafkawire.access.acls import ANONYMOUS, ANY_PRINCIPAL
from kafkawire.access.authorizer import parse_super_users
from kraft.server.config.model import NetworkConfig
from kraft.server.config.reader import SettingsReader
from metadata.configs.acl_keys import STANDARD_AUTHORIZER
from metadata.configs.foreign_keys import listener_key_name
from metadata.configs.types import ConfigValue

_AUTHORIZER: Final = "authorizer.class.name"
_SUPER_USERS: Final = "super.users"
_ALLOW_EVERYONE: Final = "allow.everyone.if.no.acl.found"
_KEYWORDS: Final = frozenset({"CN", "C", "L", "ST", "STREET", "O", "OU", "UID", "DC"})


def check_acls(reader: SettingsReader, values: Mapping[str, ConfigValue], network: NetworkConfig) -> None:
    """Record the warnings. `values` has the given keys."""
    if not reader.valid(_AUTHORIZER, _SUPER_USERS, "listeners", "listener.security.protocol.map"):
        return
    super_users = parse_super_users(str(values.get(_SUPER_USERS) or ""))
    if not values.get(_AUTHORIZER):
        idle = {_SUPER_USERS: super_users, _ALLOW_EVERYONE: values.get(_ALLOW_EVERYONE) is False}
        for name in filter(idle.__getitem__, idle):
            remedy = f"Set {_AUTHORIZER}={STANDARD_AUTHORIZER}"
            reader.warn(
                name, f"has no effect without an authorizer: EVERY CLIENT MAY DO EVERYTHING. {remedy}"
            )
        return
    for principal in sorted(super_users):
        if slip := _slip(principal):
            reader.warn(_SUPER_USERS, slip)
    anonymous = [
        listener.name for listener in network.listeners if _admits_anonymous(listener.name, values, network)
    ]
    if anonymous and ANONYMOUS in super_users:
        reader.warn(
            _SUPER_USERS,
            f"clients of {', '.join(anonymous)} need no login, and MAY DO EVERYTHING as {ANONYMOUS}. "
            "Remove this principal once all clients log in",
        )
    elif anonymous and not any(_identifies(listener.name, values, network) for listener in network.listeners):
        reader.warn(
            _AUTHORIZER,
            f"no listener identifies its clients, so every client is {ANONYMOUS}, and ACLs can only tell "
            "addresses apart. Give a listener SASL, or TLS with ssl.client.auth=required",
        )


def _slip(principal: str) -> str | None:
    """The reason why no client will have this principal, or None."""
    if principal == ANY_PRINCIPAL:
        return f"{ANY_PRINCIPAL} is not a wildcard here. Name each user"
    if re.search(r"[,\s]User:", principal):
        return f"{principal} counts as one principal. Separate principals by semicolons"
    if not principal.startswith("User:"):
        return f"no client will be {principal}. Begin the principal with User:"
    return (
        _slip_in_name(principal)
        if re.match(r"User:(CN|OU?|C|L|ST?|DC|UID|E\w*|SERIALNUMBER) ?=", principal)
        else None
    )


def _slip_in_name(principal: str) -> str | None:
    """The same for a distinguished name. keytool and OpenSSL print names in other forms than RFC 2253."""
    bare = re.sub(r"\\.", "x", principal.removeprefix("User:"))
    if re.search(r"[,+=]\s|\s[,+=]", bare):
        return f"no certificate will be {principal}. Remove the spaces around commas and equals signs"
    for keyword in re.findall(r"(?:^|[,+])([A-Za-z][\w.]*)=", bare):
        if keyword not in _KEYWORDS:
            return (
                f"no certificate will be {principal}: a principal has {keyword} as numbers. "
                "Copy the principal from the client's audit.login line"
            )
    return None


def _client_auth(listener: str, values: Mapping[str, ConfigValue]) -> str:
    own = values.get(listener_key_name(listener, "ssl.client.auth"))
    return str(own or values.get("ssl.client.auth") or "none").lower()


def _identifies(listener: str, values: Mapping[str, ConfigValue], network: NetworkConfig) -> bool:
    protocol = network.protocols[listener]
    return protocol.uses_sasl or (protocol.uses_tls and _client_auth(listener, values) != "none")


def _admits_anonymous(listener: str, values: Mapping[str, ConfigValue], network: NetworkConfig) -> bool:
    protocol = network.protocols[listener]
    return not protocol.uses_sasl and not (protocol.uses_tls and _client_auth(listener, values) == "required")
