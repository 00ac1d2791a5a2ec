"""Turns a cluster's resources into the document that `files` reads."""

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

import msgspec

from kafkawire.protocol.configs.describe_configs import AWAITS_REPLICAS
from kraft.admin.operations.access.acl_selection import CLUSTER_NAME, Acl, AclSelection
from kraft.admin.operations.access.quotas import QuotaHolder
from kraft.admin.operations.access.users import ITERATIONS
from kraft.admin.operations.as_code.access_entries import ACL_RESOURCES
from kraft.admin.operations.as_code.comparison import PASSING_KEYS
from kraft.admin.operations.as_code.mirror_entries import mirror_entry
from kraft.admin.operations.as_code.resources import (
    CONFIG_SECTIONS,
    COUNTS,
    REPLICATION_FACTOR,
    Inventory,
    Kind,
    Resource,
    Scope,
)
from kraft.admin.operations.as_code.schema_entries import subject_entry
from kraft.admin.operations.as_code.schema_snapshot import read_subjects
from kraft.admin.operations.as_code.snapshot import take_snapshot
from kraft.admin.operations.configs.changes import HIDDEN
from kraft.admin.operations.configs.reading import ConfigScope, resource_values
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.target import Target
from kraft.admin.operations.units import format_config_value
from kraft.admin.operations.visibility import HIDDEN_TOPICS

Document = dict[str, object]


class Export(NamedTuple):
    """A document, and the labels of its resources.

    `gaps` name the parts that the document lacks. `warnings` name what no export by this login can have:
    secrets, and topics within the patterns that ACLs may hide.
    """

    document: Document
    labels: list[str]
    gaps: list[str]
    warnings: list[str]


async def export_cluster(target: Target, kinds: Collection[Kind], patterns: Sequence[str] = ()) -> Export:
    """The resources of some kinds whose names match `patterns`, or else all of those kinds."""
    scope = Scope(patterns)
    if patterns:
        kinds = set(kinds) - {Kind.CLUSTER, Kind.BROKER}
    snapshot = await take_snapshot(
        target, set(kinds) - {Kind.SUBJECT}, lambda name: scope.covers(Resource(Kind.TOPIC, name))
    )
    gaps = list(snapshot.gaps)
    if Kind.SUBJECT in kinds:
        gaps += await _add_subjects(target, scope, snapshot.inventory, is_required=len(kinds) == 1)
    everything = snapshot.inventory.resources
    chosen = {key: resource for key, resource in everything.items() if scope.covers(resource)}
    await _leave_out_growing_factors(target, chosen.values())
    warnings = [
        f"{key} of {resource.label} is left out, because the brokers hide its value"
        for resource in chosen.values()
        for key, value in resource.values.items()
        if value == HIDDEN and key not in PASSING_KEYS
    ]
    if patterns and HIDDEN_TOPICS in gaps:
        gaps.remove(HIDDEN_TOPICS)
        warnings.append(HIDDEN_TOPICS)
    return Export(
        document_of(Inventory(chosen, snapshot.inventory.kinds, scope)),
        [
            resource.label
            for resource in chosen.values()
            if resource.values or resource.versions or resource.kind is Kind.ACL
        ],
        gaps,
        warnings,
    )


async def _leave_out_growing_factors(target: Target, resources: Iterable[Resource]) -> None:
    """Remove the factor of each topic that awaits more replicas. Applying it would undo the growth."""
    topics = {resource.name: resource for resource in resources if resource.kind is Kind.TOPIC}
    small = [name for name, topic in topics.items() if topic.values[REPLICATION_FACTOR] in ("1", "2")]
    described, _ = await resource_values(target, ConfigScope.TOPIC, small, [AWAITS_REPLICAS])
    for name, values in described.items():
        if AWAITS_REPLICAS in values:
            del topics[name].values[REPLICATION_FACTOR]


async def _add_subjects(
    target: Target, scope: Scope, inventory: Inventory, *, is_required: bool
) -> list[str]:
    """Add the registry's subjects, and return the gaps. A registry outside the cluster may fail alone."""
    if not is_required and not await target.has_registry():
        return []
    try:
        subjects = await read_subjects(target, scope)
    except OperationError as error:
        if is_required or not target.has_registry_url:
            raise
        return [f"the schemas are left out: {error}"]
    inventory.kinds.add(Kind.SUBJECT)
    inventory.resources.update((subject.key, subject) for subject in subjects)
    return [
        f"the metadata and rules of {subject.label} are left out"
        for subject in subjects
        if any(schema.metadata or schema.rule_set for schema, _ in subject.versions)
    ]


def document_of(inventory: Inventory) -> Document:
    """The sections of the inventory's kinds, in a stable order."""
    found = {kind: sorted(inventory.of_kind(kind), key=lambda resource: resource.name) for kind in Kind}
    configs: Document = {}
    for section, kind in CONFIG_SECTIONS.items():
        by_name = {resource.name: values for resource in found[kind] if (values := _configs(resource))}
        if kind in inventory.kinds:
            configs[section] = by_name.get("", {}) if kind is Kind.CLUSTER else by_name
    sections: dict[Kind, tuple[str, object]] = {
        Kind.TOPIC: ("topics", {topic.name: _topic(topic) for topic in found[Kind.TOPIC]}),
        Kind.USER: ("users", {user.name: _user(user) for user in found[Kind.USER]}),
        Kind.ACL: (
            "acls",
            list(_acls(acl.subject for acl in found[Kind.ACL] if isinstance(acl.subject, Acl))),
        ),
        Kind.QUOTA: ("quotas", list(map(_quota, found[Kind.QUOTA]))),
    }
    if found[Kind.MIRROR] or inventory.kinds == {Kind.MIRROR}:  # releases before 0.8.0 refuse the section
        sections[Kind.MIRROR] = (
            "mirrors",
            {mirror.name: mirror_entry(mirror) for mirror in found[Kind.MIRROR]},
        )
    if found[Kind.SUBJECT] or inventory.kinds == {Kind.SUBJECT}:  # likewise before 0.9.0
        sections[Kind.SUBJECT] = (
            "schemas",
            {subject.name: subject_entry(subject) for subject in found[Kind.SUBJECT]},
        )
    head: Document = {"scope": list(inventory.scope.patterns), "configs": configs}
    listed = dict(section for kind, section in sections.items() if kind in inventory.kinds)
    return {key: value for key, value in head.items() if value} | listed


def _scalar(key: str, value: str) -> object:
    """A value with its unit, or in the type that YAML writes without quotes."""
    text = format_config_value(key, value)
    if re.fullmatch(r"0|-?[1-9][0-9]{0,18}", text) and abs(int(text)) < 2**63:
        return int(text)
    if re.fullmatch(r"[0-9]{1,9}\.[0-9]{1,3}", text):
        return float(text)
    return {"true": True, "false": False}.get(text, text)


def _configs(resource: Resource) -> Document:
    lasting = (config for config in sorted(resource.configs.items()) if config[0] not in PASSING_KEYS)
    return {key: _scalar(key, value) for key, value in lasting if value != HIDDEN}


def _topic(topic: Resource) -> Document:
    counts: Document = {key: int(topic.values[key]) for key in COUNTS if key in topic.values}
    return counts | {"configs": configs} if (configs := _configs(topic)) else counts


def _user(user: Resource) -> Document:
    entry: Document = {"mechanisms": sorted(user.values)}
    rounds, *others = set(map(int, user.values.values()))
    if rounds != ITERATIONS[0] and not others:
        entry["iterations"] = rounds
    return entry | {"password_env": "PASSWORD_" + re.sub("[^A-Z0-9]", "_", user.name.upper())}


def _quota(quota: Resource) -> Document:
    assert isinstance(quota.subject, QuotaHolder)
    names = {key: name for key, name in msgspec.structs.asdict(quota.subject).items() if name is not None}
    return names | _configs(quota)


def _acls(acls: Iterable[Acl]) -> Iterator[Document]:
    """An entry for the ACLs that differ only in their operation."""
    grouped: dict[Acl, list[Acl]] = {}
    for acl in sorted(acls):
        grouped.setdefault(msgspec.structs.replace(acl, operation=""), []).append(acl)
    for group in grouped.values():
        entry = _short_entry(group)
        yield from map(msgspec.structs.asdict, group) if entry is None else [entry]


def _short_entry(group: Sequence[Acl]) -> Document | None:
    """None if the short form cannot say exactly these ACLs, as for a literal name that ends in `*`."""
    first = group[0]
    operations = [acl.operation for acl in group]
    name = first.resource_name + ("*" if first.pattern == "prefixed" else "")
    resources: dict[str, Document] = {kind: {key: name} for key, kind in ACL_RESOURCES.items()}
    if (name, first.resource_type) == (CLUSTER_NAME, "cluster"):
        resources["cluster"] = {"cluster": True}
    if first.resource_type not in resources:
        return None
    with suppress(OperationError):
        parts = [first.principal], [(first.resource_type, name)], operations, [first.host]
        if list(AclSelection(*parts, first.permission).expand()) == list(group):
            entry = {"principal": first.principal, **resources[first.resource_type], "operations": operations}
            hosts: Document = {} if first.host == "*" else {"hosts": [first.host]}
            denial: Document = {} if first.permission == "allow" else {"permission": first.permission}
            return {**entry, **hosts, **denial}
    return None
