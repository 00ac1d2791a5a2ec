"""Turns a membership and the flags of `run` into ordinary settings. A setting that the user gives wins."""

from collections.abc import Iterator, Mapping
from typing import Final

import msgspec

from kraft.server.config import Address, NodeConfig, Role, Setting, build_config
from kraft.server.config.network import DEFAULT_KAFKA_PORT, DEFAULT_NODE_PORT
from kraft.server.config.start import MEMBERSHIP_FILE, Start
from kraft.server.config.values import (
    VoterAddress,
    parse_items,
    parse_listeners,
    parse_voters,
)
from kraft.server.joining.membership import MembershipFile
from kraft.server.joining.secure_layout import ADMIN, MECHANISMS, SecureLayout

ROLES: Final = "process.roles"
VOTERS: Final = "controller.quorum.voters"
STANDALONE: Final = "controller.quorum.standalone"
SECRET_KEYS: Final = frozenset({"cluster.secret", "cluster.secret.file"})

_BOOTSTRAP: Final = "controller.quorum.bootstrap.servers"
_PROTOCOLS: Final = "listener.security.protocol.map"
_CONTROLLER_NAMES: Final = "controller.listener.names"
_KEEP: Final = "secure.defaults.keep"
_ADDED: Final = {_PROTOCOLS: ",", _BOOTSTRAP: ","}
"""The separator of each key whose given items are added to ours."""
_OF_ADMIN: Final = {"super.users": ";", "sasl.enabled.mechanisms": ","}
"""Further keys like those, under `secure.defaults.keep`."""
_NO_VOTERS: Final = (
    "Start without these flags to keep the listed voters. "
    "To let a running cluster choose, remove the setting after `kraft features upgrade kraft.version`"
)


def given_roles(start: Start) -> tuple[Role, ...] | None:
    """The roles that the user has named. None without any, or if `build_config` will report a mistake."""
    names = parse_items(start.text(ROLES))
    return tuple(role for role in Role if role.value in names) or None


def member_config(start: Start, membership: MembershipFile) -> NodeConfig:
    """The configuration of a member at `membership.host`. Raises ConfigError."""
    if given_roles(start) not in (None, membership.roles):
        stored = " and a ".join(sorted(role.value for role in membership.roles))
        reason = (
            f"{start.directory} belongs to a {stored}. Remove the setting, or join with an empty directory"
        )
        raise start.mistake(ROLES, reason)
    own = _identity(start, membership) | _listeners(start, membership) | membership.restore
    if membership.is_secure:
        own |= _security(start, own.get("listeners", start.text("listeners")))
        own[_KEEP] = str(membership.keeps_defaults).lower()
    are_kept = (start.text(_KEEP) or own.get(_KEEP, "")).strip().lower() == "true"
    added = _ADDED | _OF_ADMIN if are_kept else _ADDED
    settings = {key: Setting(text, MEMBERSHIP_FILE) for key, text in own.items()}
    for key, setting in start.given.items():
        if key in added and key in own:
            items = _items(added[key].join((own[key], setting.text)), added[key])
            settings[key] = msgspec.structs.replace(setting, text=added[key].join(items))
        elif key not in {VOTERS, STANDALONE}:
            settings[key] = setting
    machine = start.machine._replace(host_name=lambda: membership.host, node_host=membership.host)
    config = build_config(settings, start.process, machine)
    plain = [name for name, protocol in config.network.protocols.items() if not protocol.uses_tls]
    if membership.is_secure and plain:
        raise start.mistake("listeners", f"{plain[0]} has no TLS, and the cluster is secure. Use SASL_SSL")
    warnings = (*config.warnings, *_omitted_defaults(start, own, are_kept=are_kept))
    return msgspec.structs.replace(
        config, is_member=True, requires_tls=membership.is_secure, warnings=warnings
    )


def _items(text: str, separator: str) -> list[str]:
    return list(dict.fromkeys(filter(None, map(str.strip, text.split(separator)))))


def _omitted_defaults(start: Start, own: Mapping[str, str], *, are_kept: bool) -> Iterator[str]:
    """Warn of each given value that leaves out a part of what `admin` needs."""
    for key, separator in _OF_ADMIN.items():
        if key not in own or key not in start.given:
            continue
        given = _items(start.text(key), separator)
        omitted = separator.join(item for item in _items(own[key], separator) if item not in given)
        if omitted and are_kept:
            yield f"{key} also has {omitted}. Add that to the value, or drop it with {_KEEP}=false."
        elif omitted:
            yield f"{key} replaces the default. Add {omitted} to the value if the user {ADMIN} is in use."


def _identity(start: Start, membership: MembershipFile) -> dict[str, str]:
    own = {
        "node.id": str(membership.node_id),
        "cluster.id": membership.cluster_id,
        ROLES: ",".join(sorted(role.value for role in membership.roles)),
    }
    if SECRET_KEYS.isdisjoint(start.given):
        own["cluster.secret"] = membership.secrets.link_secret
    if membership.is_founder:
        own["autopilot.enable"] = "true"
    if membership.others:  # then a founder that has lost its metadata log must not begin another log
        own[_BOOTSTRAP] = ",".join(map(str, membership.others))
    elif Role.CONTROLLER in membership.roles:
        own[STANDALONE] = "true"
    else:  # only for the checks before a broker has joined
        own[_BOOTSTRAP] = str(Address(membership.host, DEFAULT_NODE_PORT))
    return own


def _listeners(start: Start, membership: MembershipFile) -> dict[str, str]:
    port = start.flags.port or DEFAULT_KAFKA_PORT
    node_port = port + 1
    clients = Address(membership.host, port)
    if not clients.is_loopback:
        clients = clients._replace(host="")
    own = {}
    if "listeners" not in start.given and Role.BROKER in membership.roles:
        own["listeners"] = f"{'SASL_SSL' if membership.is_secure else 'PLAINTEXT'}://{clients}"
    voter = _single_voter(start, membership)
    if _listener_names(start.text("listeners")).isdisjoint(
        parse_items(start.text(_CONTROLLER_NAMES).upper())
    ):
        if voter is not None and start.flags.port is None:
            node_port = voter.address.port
        own["node.listener"] = str(clients._replace(port=node_port))
    return own


def _single_voter(start: Start, membership: MembershipFile) -> VoterAddress | None:
    """The entry of a single node's file, which may stay when the node founds a cluster."""
    try:
        voters = parse_voters(start.text(VOTERS))
    except ValueError as error:
        raise start.mistake(VOTERS, str(error)) from None
    if any(voter.node_id != membership.node_id for voter in voters):
        raise start.mistake(VOTERS, "with --init and --join, the cluster chooses its voters. " + _NO_VOTERS)
    return next(iter(voters), None)


def _listener_names(listeners: str) -> set[str]:
    try:
        return {listener.name for listener in parse_listeners(listeners)}
    except ValueError:
        return set()  # `build_config` reports the mistake


def _security(start: Start, listeners: str) -> dict[str, str]:
    layout = SecureLayout(start.directory)
    for_nodes = {"NODE", *parse_items(start.text(_CONTROLLER_NAMES).upper())}
    for_clients = _listener_names(listeners) - for_nodes - {"PLAINTEXT", "SASL_PLAINTEXT", "SSL"}
    protocols = dict.fromkeys(sorted(for_clients), "SASL_SSL") | dict.fromkeys(sorted(for_nodes), "SSL")
    return {
        _PROTOCOLS: ",".join(f"{name}:{protocol}" for name, protocol in protocols.items()),
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(layout.key_store),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(layout.trust_store),
        "sasl.enabled.mechanisms": ",".join(MECHANISMS),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": f"User:{ADMIN}",
        "console.writes.enable": "true",  # the ACLs decide
    }
