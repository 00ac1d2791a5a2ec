"""`kafka-acls`: --list, --add and --remove."""

import argparse
import sys
from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

from cli.image.tools.frame import ToolParser, run_connected
from kraft.admin.operations.access.acl_selection import CLUSTER_NAME, OPERATIONS, POSSIBLE, ROLES, Acl
from kraft.admin.operations.access.acls import apply_acl_deletion, create_acls, list_acls
from kraft.admin.operations.errors import OperationError, invalid
from kraft.admin.operations.target import Target
from kraft.process.complaints import FAILURE

_RESOURCE_FLAGS: Final = {
    "topic": "topic",
    "group": "group",
    "transactional-id": "transactional-id",
    "delegation-token": "delegation-token",
    "user-principal": "user",
}
_GRANT_FLAGS: Final = ("allow-principal", "allow-host", "deny-principal", "deny-host")
_SPELLINGS: Final = {name.replace("-", ""): name for name in OPERATIONS}


class Resource(NamedTuple):
    """The resource of ACLs. As a filter, it may also have the pattern `any` or `match`."""

    type: str
    name: str
    pattern: str

    def selects(self, acl: Acl) -> bool:
        """Whether the filter finds an ACL. `match` also finds the wildcard and the prefixes."""
        if self.pattern == "match":
            return acl.covers(self.type, self.name)
        is_named = (acl.resource_type, acl.resource_name) == (self.type, self.name)
        return is_named and self.pattern in ("any", acl.pattern)

    def __str__(self) -> str:
        kind = _constant(self.type)
        pattern = _constant(self.pattern)
        return f"ResourcePattern(resourceType={kind}, name={self.name}, patternType={pattern})"


class Entry(NamedTuple):
    """An ACL without its resource."""

    principal: str
    permission: str
    operation: str
    host: str

    def on(self, resource: Resource) -> Acl:
        """The whole ACL."""
        return Acl(self.principal, *resource, self.permission, self.operation, self.host)

    def __str__(self) -> str:
        return (
            f"(principal={self.principal}, host={self.host}, operation={_constant(self.operation)}, "
            f"permissionType={_constant(self.permission)})"
        )


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-acls", "kraft acls")
    options = _read_options(parser, arguments)
    resources = _resources(options)
    wanted = {} if options.list else _wanted(parser, options, resources)

    async def work(target: Target) -> int:
        try:
            stored = await list_acls(target)
            if options.list:
                _list(
                    [acl for acl in stored if not resources or any(r.selects(acl) for r in resources)],
                    options,
                )
            for resource, entries in wanted.items():
                if options.add:
                    await _add(target, resource, entries, stored)
                elif options.force or _is_confirmed(resource, entries):
                    await _remove(target, resource, entries, stored)
        except OperationError as error:
            print(f"Error while executing ACL command: {error}")
            return FAILURE
        return 0

    return run_connected(options, work)


def _read_options(parser: ToolParser, arguments: list[str]) -> argparse.Namespace:
    parser.add_connection()
    parser.add_switches("list", "add", "remove", "cluster", "producer", "consumer", "idempotent", "force")
    parser.add_lists(*_RESOURCE_FLAGS, *_GRANT_FLAGS, "principal")
    parser.add_argument("--operation", action="append", type=operation)
    patterns = ["literal", "prefixed", "any", "match"]
    parser.add_argument("--resource-pattern-type", type=str.lower, choices=patterns, default="literal")
    options = parser.read(arguments)
    action = parser.one_of(options, ("list", "add", "remove"))
    parser.refuse_beside(options, action, (*ROLES, *_GRANT_FLAGS) if options.list else ("principal",))
    for role in ROLES:
        parser.refuse_beside(options, role, ("operation", "deny-principal", "deny-host"))
    if options.producer and not options.topic:
        parser.error("With --producer you must specify a --topic")
    if options.consumer and not (options.topic and options.group):
        parser.error("With --consumer you must specify a --topic and a --group")
    if not options.producer:
        parser.refuse_beside(options, "consumer", ("cluster", "transactional-id"))
        if options.idempotent:
            parser.error("The --idempotent option is only available if --producer is set")
    if options.add and options.resource_pattern_type in {"any", "match"}:
        parser.error("--add needs the pattern type literal or prefixed")
    if any(
        ":" not in principal
        for principal in (*options.principal, *options.allow_principal, *options.deny_principal)
    ):
        parser.error("write a principal as type:name, such as User:alice")
    return options


def operation(text: str) -> str:
    """The operation for a spelling such as `DescribeConfigs`. Raises ValueError."""
    if (name := _SPELLINGS.get(text.strip().lower().replace("_", ""))) is None:
        raise ValueError(text)
    return name


def _resources(options: argparse.Namespace) -> list[Resource]:
    pattern = options.resource_pattern_type
    resources = [
        Resource(kind, name.strip(), pattern)
        for flag, kind in _RESOURCE_FLAGS.items()
        for name in getattr(options, flag.replace("-", "_"))
    ]
    if options.idempotent or (options.cluster and pattern == "literal"):
        resources.append(Resource("cluster", CLUSTER_NAME, "literal"))
    return resources


def _wanted(
    parser: ToolParser, options: argparse.Namespace, resources: Collection[Resource]
) -> dict[Resource, list[Entry]]:
    """The entries to add or to remove. For a removal, no entries stand for all entries of the resource."""
    if not resources:
        parser.error("You must provide at least one resource, such as --topic, --group or --cluster")
    wanted = {}
    for resource in resources:
        operations = _operations(options, resource.type)
        for name in operations:
            if (
                name != "all"
                and resource.type in POSSIBLE
                and OPERATIONS[name] not in POSSIBLE[resource.type]
            ):
                parser.error(f"a {resource.type} has no operation {_constant(name)}")
        if operations:
            wanted[resource] = sorted(_entries(options, operations))
    if options.add and not all(wanted.values()):
        parser.error("You must specify one of: --allow-principal, --deny-principal when trying to add ACLs")
    return wanted


def _operations(options: argparse.Namespace, resource_type: str) -> set[str]:
    roles = [role for role in ROLES if getattr(options, role)]
    if not roles:
        return set(options.operation or ["all"])
    if resource_type == "cluster" and options.idempotent:
        return {"idempotent-write"}
    return {name for role in roles for name in ROLES[role].get(resource_type, ())}


def _entries(options: argparse.Namespace, operations: Collection[str]) -> set[Entry]:
    return {
        Entry(principal.strip(), permission, name, host.strip())
        for permission in ("allow", "deny")
        for principal in getattr(options, f"{permission}_principal")
        for host in getattr(options, f"{permission}_host") or ["*"]
        for name in operations
    }


def _list(acls: Collection[Acl], options: argparse.Namespace) -> None:
    for principal in options.principal or [None]:
        if principal:
            print(f"ACLs for principal `{principal}`")
        entries: dict[Resource, list[Entry]] = {}
        for acl in acls:
            if principal in (None, acl.principal):
                resource = Resource(acl.resource_type, acl.resource_name, acl.pattern)
                entries.setdefault(resource, []).append(_entry_of(acl))
        for resource in sorted(entries):
            print(f"Current ACLs for resource `{resource}`:\n{_lines(entries[resource])}\n")


async def _add(target: Target, resource: Resource, entries: Iterable[Entry], stored: Collection[Acl]) -> None:
    new = []
    for entry in entries:
        if entry.on(resource) in stored:
            print(f"Acl (pattern={resource}, entry={entry}) already exists.")
        else:
            new.append(entry)
    if new:
        print(f"Adding ACLs for resource `{resource}`: \n {_lines(new)}\n")
        await create_acls(target, [entry.on(resource) for entry in new])


async def _remove(
    target: Target, resource: Resource, entries: Collection[Entry], stored: Iterable[Acl]
) -> None:
    if found := [
        acl for acl in stored if resource.selects(acl) and (not entries or _entry_of(acl) in entries)
    ]:
        await apply_acl_deletion(target, found)


def _is_confirmed(resource: Resource, entries: Collection[Entry]) -> bool:
    what = f"remove ACLs: \n {_lines(entries)}\n from" if entries else "delete all ACLs for"
    print(f"Are you sure you want to {what} resource filter `{resource}`? (y/n)", flush=True)
    if not (answer := sys.stdin.readline()):
        raise invalid("the input has no answer", "Pass --force.")
    return answer.strip().lower() == "y"


def _entry_of(acl: Acl) -> Entry:
    return Entry(acl.principal, acl.permission, acl.operation, acl.host)


def _lines(entries: Iterable[Entry]) -> str:
    return "\n".join(f"\t{entry}" for entry in entries)


def _constant(word: str) -> str:
    return word.upper().replace("-", "_")
