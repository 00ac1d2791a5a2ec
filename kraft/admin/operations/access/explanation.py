"""Explains which rule allows or denies an action, with the authorizer's own code."""

from collections.abc import Iterable, Iterator, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final

import msgspec

from kafkawire.access import acls as coded
from kafkawire.access.authorizer import Authorizer, Reason, parse_super_users
from kafkawire.access.hosts import host_matches, java_address, network_of
from kafkawire.access.index import AclIndex
from kafkawire.priorities import DELAY_PREFIX
from kraft.admin.operations.access.acl_selection import Acl, AclSelection
from kraft.admin.operations.access.acls import codes_of, list_acls
from kraft.admin.operations.configs.reading import ConfigScope, describe_configs
from kraft.admin.operations.errors import OperationError, invalid
from kraft.admin.operations.target import Target

_SUPER_USERS: Final = "super.users"
_ALLOW_EVERYONE: Final = "allow.everyone.if.no.acl.found"
_SENTENCES: Final = {
    Reason.SUPER_USER: f"the principal is in {_SUPER_USERS}",
    Reason.DENIED_BY_ACL: "an ACL denies the operation, and a deny rule overrides every allow rule",
    Reason.ALLOWED_BY_ACL: "an ACL allows the operation",
    Reason.OPEN_RESOURCE: f"the resource has no ACL, and {_ALLOW_EVERYONE} is true",
    Reason.NO_GRANT: "no ACL allows the operation",
}


class ExplainedAction(msgspec.Struct, frozen=True):
    """The decision on one action. `host` is `*` for every host that has no decision of its own."""

    principal: str
    operation: str
    resource_type: str
    resource_name: str
    host: str
    allowed: bool
    reason: str
    acl: Acl | None


class Explanation(msgspec.Struct, frozen=True):
    """The decisions, and the facts that could not be read and may change a decision."""

    actions: tuple[ExplainedAction, ...]
    doubts: tuple[str, ...] = ()


async def explain_access(target: Target, asked: AclSelection) -> Explanation:
    """Decide every combination of the selected principals, operations, resources and hosts."""
    if not (asked.principals and asked.resources and asked.operations):
        advice = "Pass --principal, --operation, and --topic, --group, --transactional-id or --cluster."
        raise invalid("an action needs a principal, an operation and a resource", advice)
    actions = asked.expand()
    for action in actions:
        if action.pattern == "prefixed" or action.resource_name == "*" or action.operation == "all":
            raise invalid(
                "an action must have exactly one operation and one resource", "Name both without * and all."
            )
    acls = await list_acls(target)
    settings, doubts = await authorizer_settings(target)
    decided = tuple(explain(actions, acls, settings))
    return Explanation(decided, (*doubts, *dict.fromkeys(_delay_doubts(actions, acls, settings))))


def _delay_doubts(actions: Sequence[Acl], acls: Sequence[Acl], settings: dict[str, str]) -> Iterator[str]:
    """The right that kraft-node demands for a delay topic, and Apache Kafka does not."""
    for action in actions:
        name = action.resource_name
        while (action.operation, action.resource_type) == ("write", "topic") and name.startswith(
            DELAY_PREFIX
        ):
            name = name.removeprefix(DELAY_PREFIX)
            served = msgspec.structs.replace(action, resource_name=name)
            if not all(decision.allowed for decision in explain([served], acls, settings)):
                yield (
                    f"kraft-node allows WRITE on {action.resource_name} only with WRITE on {name}, "
                    f"which {action.principal} lacks"
                )


def explain(
    actions: Sequence[Acl], acls: Sequence[Acl], settings: dict[str, str]
) -> Iterator[ExplainedAction]:
    """Decide actions, which are written as the ACLs that would allow them.

    An action from any host is also decided for each host or network whose outcome differs from the outcome
    around it.
    """
    by_codes = {codes: acl for acl in acls if (codes := _coded(acl))}
    authorizer = Authorizer(
        AclIndex.of(by_codes),
        parse_super_users(settings.get(_SUPER_USERS, "")),
        settings.get(_ALLOW_EVERYONE, "").strip().lower() == "true",
    )
    for action in actions:
        codes = _coded(action)
        assert codes is not None
        named = (acl.host for acl in acls if acl.covers(action.resource_type, action.resource_name))
        networks = {host: network for host in named if (network := _network(host))}
        widest_first = [
            host
            for _, host in sorted((named_network.prefixlen, host) for host, named_network in networks.items())
        ]
        shown: dict[str, bool] = {}
        for host in dict.fromkeys([action.host, *(widest_first if action.host == "*" else ())]):
            address = _address_in(host, networks.values())
            verdict = authorizer.decide(
                action.principal, address, codes.operation, codes.resource_type, codes.resource_name
            )
            around = (
                shown[named_host] for named_host in reversed(shown) if host_matches(named_host, address)
            )
            if verdict.allowed != next(around, None):
                shown[host] = verdict.allowed
                yield ExplainedAction(
                    principal=action.principal,
                    operation=action.operation,
                    resource_type=action.resource_type,
                    resource_name=action.resource_name,
                    host=host,
                    allowed=verdict.allowed,
                    reason=_SENTENCES[verdict.reason],
                    acl=by_codes[verdict.acl] if verdict.acl else None,
                )


async def authorizer_settings(target: Target) -> tuple[dict[str, str], tuple[str, ...]]:
    """The authorizer's keys on the first broker, and the doubts about them."""
    try:
        described = await describe_configs(target, ConfigScope.BROKER, keys=(_SUPER_USERS, _ALLOW_EVERYONE))
    except OperationError as error:
        return {}, (
            f"{_SUPER_USERS} and {_ALLOW_EVERYONE} are unknown, and are treated as unset: {error.reason}",
        )
    first, *others = described.resources
    hidden = [config.key for config in first.configs if config.sensitive]
    doubts = [f"the broker hides the value of {key}, which is treated as unset here" for key in hidden]
    doubts += (
        f"brokers {first.name} and {other.name} differ in {key}; "
        f"the value of broker {first.name} is used here"
        for other in others
        for key in (_SUPER_USERS, _ALLOW_EVERYONE)
        if other.values().get(key) != first.values().get(key)
    )
    return first.values(), tuple(doubts)


def _coded(acl: Acl) -> coded.Acl | None:
    """None for an ACL with a code of a later Kafka."""
    try:
        return coded.Acl.from_codes(*codes_of(acl))
    except ValueError:
        return None


def _network(host: str) -> IPv4Network | IPv6Network | None:
    """The addresses that an ACL's host names; None for `*`, and for a host that never matches."""
    return ip_network(host) if java_address(host) == host else network_of(host)


def _address_in(host: str, others: Iterable[IPv4Network | IPv6Network]) -> str:
    """The host itself, or an address of the network that lies in none of its smaller networks."""
    network = network_of(host)
    if network is None:
        return host
    offset = 0
    smaller = (other for other in others if other.prefixlen > network.prefixlen and other[0] in network)
    for start, size in sorted((int(subnet[0]) - int(network[0]), subnet.num_addresses) for subnet in smaller):
        if start <= offset:
            offset = max(offset, start + size)
    return str(network[offset % network.num_addresses])
