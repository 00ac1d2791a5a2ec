"""Reads the users, ACLs and quotas of a file."""

import re
from collections.abc import Collection, Mapping
from typing import Final

from kraft.admin.operations.access.acl_selection import (
    CLUSTER_NAME,
    OPERATIONS,
    PATTERNS,
    PERMISSIONS,
    RESOURCE_TYPES,
    Acl,
    AclSelection,
)
from kraft.admin.operations.access.quotas import QUOTA_KEYS, QuotaHolder, parse_quotas
from kraft.admin.operations.access.users import DEFAULT_MECHANISM, ITERATIONS, parse_mechanisms
from kraft.admin.operations.as_code.entries import at, whole_number, words
from kraft.admin.operations.as_code.resources import Kind, PasswordSource, Place, Resource, number_text
from kraft.admin.operations.as_code.yaml_tree import Node
from kraft.admin.operations.requests import check_lengths

ACL_RESOURCES: Final = {"topic": "topic", "group": "group", "transactional_id": "transactional-id"}
"""The resource type of each key of an entry that takes names."""
_ACL_KEYS: Final = ("principal", "operations", *ACL_RESOURCES, "cluster", "hosts", "permission")
_ACL_SYNONYMS: Final = {
    "principals": "principal",
    "operation": "operations",
    "host": "hosts",
    "topics": "topic",
    "groups": "group",
    "transactionalids": "transactional_id",
}
_WORDS: Final = {
    "resource_type": RESOURCE_TYPES,
    "pattern": PATTERNS,
    "permission": PERMISSIONS,
    "operation": OPERATIONS,
}
_MAX_COMBINATIONS: Final = 100_000
_SOURCES: Final = ("password_env", "password_file")


def read_user(name: str, node: Node) -> Resource:
    """A user. Without mechanisms or iterations, any credential of the user suffices."""
    if "password" in (entries := node.entries(f"user {name}")):
        advice = "Name a variable with password_env, or a file with password_file."
        raise entries["password"].place.mistake("a password does not belong in this file", advice)
    fields = node.fields(f"user {name}", ("mechanisms", "iterations", *_SOURCES), {"mechanism": "mechanisms"})
    sources = [
        PasswordSource(fields[key].text(key), key == "password_file", fields[key].place)
        for key in _SOURCES
        if key in fields
    ]
    if not name or sources[1:]:
        raise node.place.mistake("a user needs a name, and at most one source of the password", "Correct it.")
    rounds = (
        str(whole_number(fields["iterations"], "iterations", ITERATIONS)) if "iterations" in fields else ""
    )
    listed = fields.get("mechanisms", Node(node.place, DEFAULT_MECHANISM if rounds else None))
    texts = words(listed, "a mechanism")
    with at(listed.place):
        check_lengths([name])
        values = dict.fromkeys(parse_mechanisms(texts), rounds)
    return Resource(Kind.USER, name, values, node.place, password=next(iter(sources), None))


def read_quota(node: Node) -> Resource:
    """The limits of one entity."""
    fields = node.fields("a quota", (*QuotaHolder.__struct_fields__, *QUOTA_KEYS))
    holder = QuotaHolder(**{key: fields.pop(key).text(key) for key in list(fields) if key not in QUOTA_KEYS})
    if not fields or not holder.names:
        raise node.place.mistake("a quota needs user, client_id or ip, and a limit", "Complete the entry.")
    with at(node.place):
        check_lengths(holder.names.values())
        parse_quotas(holder, {})
    values = {}
    for key, field in fields.items():
        text = field.text(key)
        with at(field.place):
            values[key] = number_text(parse_quotas(holder, {key: text}).limits[key])
    return Resource(
        Kind.QUOTA, holder, values, node.place, {key: field.place for key, field in fields.items()}
    )


def read_acls(node: Node) -> list[Resource]:
    """The ACLs of an entry: all combinations of its parts, or one ACL in the words of `kraft acls list`."""
    is_verbatim = "resource_type" in node.entries("an ACL")
    acls = [_verbatim(node)] if is_verbatim else _combinations(node)
    with at(node.place):
        check_lengths({text for acl in acls for text in (acl.principal, acl.resource_name, acl.host)})
    return [Resource(Kind.ACL, acl, place=node.place) for acl in acls]


def _verbatim(node: Node) -> Acl:
    fields = node.fields("an ACL with resource_type", Acl.__struct_fields__)
    _require(fields, Acl.__struct_fields__, node.place)
    texts = {
        key: _choice(field, key, _WORDS[key]) if key in _WORDS else field.text(key)
        for key, field in fields.items()
    }
    return Acl(**texts)


def _combinations(node: Node) -> tuple[Acl, ...]:
    fields = node.fields("an ACL", _ACL_KEYS, _ACL_SYNONYMS)
    _require(fields, ("principal", "operations"), node.place)
    for key, field in fields.items():
        if not field.items():  # empty hosts would stand for all hosts
            raise field.place.mistake(f"{key} has no value", "Add a value, or remove the line.")
    resources = [
        (kind, name)
        for key, kind in ACL_RESOURCES.items()
        if key in fields
        for name in fields[key].texts(key)
    ]
    if "cluster" in fields and _choice(fields["cluster"], "cluster", ("true", "false")) == "true":
        resources.append(("cluster", CLUSTER_NAME))
    if not resources:
        raise node.place.mistake(
            "the ACL has no resource", "Add topic, group, transactional_id or `cluster: true`."
        )
    principals = fields["principal"].texts("principal")
    operations = [_spelled(word) for word in words(fields["operations"], "an operation")]
    hosts = words(fields["hosts"], "a host") if "hosts" in fields else ["*"]
    permission = _choice(fields["permission"], "permission", PERMISSIONS) if "permission" in fields else None
    if len(principals) * len(resources) * len(operations) * len(hosts) > _MAX_COMBINATIONS:
        raise node.place.mistake(
            f"the entry expands to more than {_MAX_COMBINATIONS:,} ACLs", "Use prefixes."
        )
    with at(fields["operations"].place):
        AclSelection(operations=operations)
    with at(node.place):
        return AclSelection(principals, resources, operations, hosts, permission).expand()


def _require(fields: Mapping[str, Node], keys: Collection[str], place: Place) -> None:
    for key in keys:
        if key not in fields:
            raise place.mistake(f"the ACL has no {key}", f"Add `{key}:`.")


def _spelled(word: str) -> str:
    """A word in the spelling of the commands, from `DESCRIBE_CONFIGS` or `DescribeConfigs`."""
    return re.sub("(?<=[a-z])(?=[A-Z])|_", "-", word).lower()


def _choice(node: Node, what: str, known: Collection[str]) -> str:
    if (word := _spelled(node.text(what))) not in known:
        raise node.place.mistake(f"{what} cannot be {word[:40]!r}", f"Choose from {', '.join(known)}.")
    return word
