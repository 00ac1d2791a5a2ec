"""`kafka-configs`: --describe and --alter. `client_configs` has the users, clients and addresses."""

import argparse
import re
from collections.abc import Sequence
from typing import Final

from cli.image.tools import client_configs
from cli.image.tools.client_configs import Entity
from cli.image.tools.frame import ToolParser, properties, run_connected
from kafkawire.apis import ApiKey
from kafkawire.protocol.configs.describe_configs import DescribeConfigsResponse
from kraft.admin.operations.configs.changes import alter_configs
from kraft.admin.operations.configs.reading import ConfigScope, all_names, describe_request
from kraft.admin.operations.errors import check, invalid
from kraft.admin.operations.groups.listing import list_groups
from kraft.admin.operations.requests import ask_any, ask_broker
from kraft.admin.operations.target import Target

_SCOPES: Final = {
    "topics": ConfigScope.TOPIC,
    "brokers": ConfigScope.BROKER,
    "groups": ConfigScope.GROUP,
    "client-metrics": ConfigScope.CLIENT_METRICS,
}
_SHORT_FLAGS: Final = {
    "topic": "topics",
    "client": "clients",
    "user": "users",
    "broker": "brokers",
    "ip": "ips",
    "client-metrics": "client-metrics",
    "group": "groups",
}
"""`--topic NAME` stands for `--entity-type topics --entity-name NAME`."""
_WITH_DEFAULT: Final = ("clients", "users", "brokers", "ips")
_SOURCES: Final = {
    1: "DYNAMIC_TOPIC_CONFIG",
    2: "DYNAMIC_BROKER_CONFIG",
    3: "DYNAMIC_DEFAULT_BROKER_CONFIG",
    4: "STATIC_BROKER_CONFIG",
    5: "DEFAULT_CONFIG",
    7: "DYNAMIC_CLIENT_METRICS_CONFIG",
    8: "DYNAMIC_GROUP_CONFIG",
}
_OWN_SOURCE: Final = {
    ConfigScope.TOPIC: 1,
    ConfigScope.BROKER: 2,
    ConfigScope.CLUSTER: 3,
    ConfigScope.CLIENT_METRICS: 7,
    ConfigScope.GROUP: 8,
}
_OUTSIDE_BRACKETS: Final = r"(?=[^\]]*(?:\[|$))"


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-configs", "kraft configs")
    options = _read_options(parser, arguments)
    entity = _entity(parser, options)
    kind, name = next(iter(entity.items()))

    async def describe(target: Target) -> None:
        if kind in _SCOPES:
            await _describe(target, kind, name, shows_all=bool(options.all))
        else:
            await client_configs.describe(target, entity)

    async def alter(target: Target) -> None:
        changes = _changes(options)
        if kind in _SCOPES:
            await alter_configs(target, _SCOPES[kind] if name else ConfigScope.CLUSTER, {name or "": changes})
        else:
            await client_configs.alter(target, entity, changes)
        subject = f"config for {kind[:-1]} {name}" if name else f"default config for {kind} in the cluster"
        print(f"Completed updating {subject}.")

    return run_connected(options, alter if options.alter else describe)


def _read_options(parser: ToolParser, arguments: list[str]) -> argparse.Namespace:
    parser.add_connection()
    parser.add_switches("describe", "alter", "all", *(f"{kind[:-1]}-defaults" for kind in _WITH_DEFAULT))
    parser.add_argument("--entity-type", action="append", default=[], choices=_SHORT_FLAGS.values())
    parser.add_lists("entity-name", "delete-config")
    parser.add_argument("--entity-default", dest="entity_name", action="append_const", const="")
    for flag in _SHORT_FLAGS:
        parser.add_argument(f"--{flag}", metavar="NAME")
    parser.add_argument("--add-config", action="append", metavar="KEY=VALUE,KEY=[A,B]")
    parser.add_argument("--add-config-file", metavar="FILE")
    options = parser.read(arguments)
    parser.one_of(options, ("describe", "alter"))
    parser.refuse_beside(options, "describe", ("add-config", "add-config-file", "delete-config"))
    parser.refuse_beside(options, "add-config", ("add-config-file",))
    if options.alter and not (options.add_config or options.add_config_file or options.delete_config):
        parser.error("--alter needs --add-config, --add-config-file or --delete-config")
    return options


def _entity(parser: ToolParser, options: argparse.Namespace) -> Entity:
    given = vars(options)
    short = [(kind, given[flag.replace("-", "_")]) for flag, kind in _SHORT_FLAGS.items()]
    short += [(kind, "") for kind in _WITH_DEFAULT if given[f"{kind[:-1]}_defaults"]]
    short = [(kind, name) for kind, name in short if name is not None]
    if short and (options.entity_type or options.entity_name):
        parser.error("--entity-{type,name,default} cannot be used with a flag such as --topic")
    kinds = options.entity_type or [kind for kind, _ in short]
    names = options.entity_name or [name for _, name in short]
    if len(kinds) != 1 and sorted(kinds) != ["clients", "users"]:
        parser.error("give one entity type, or both users and clients")
    if len(names) > len(kinds) or (options.alter and len(names) < len(kinds)):
        parser.error("An entity name must be specified for every entity type")
    if "" in names and kinds[0] not in _WITH_DEFAULT:
        parser.error(f"{kinds[0]} have no default entity")
    if kinds == ["brokers"] and any(name and not name.isdecimal() for name in names):
        parser.error("The entity name for brokers must be a valid integer broker id")
    return dict.fromkeys(kinds) | dict(zip(kinds, names, strict=False))


def _changes(options: argparse.Namespace) -> dict[str, str | None]:
    """The new values. None removes a key. Raises OperationError."""
    removed = (key.strip() for keys in options.delete_config for key in keys.split(","))
    added = properties((), options.add_config_file)
    for text in options.add_config or ():
        added |= parse_additions(text)
    return {**dict.fromkeys(removed), **added}


def parse_additions(text: str) -> dict[str, str]:
    """The values of `a=1,b=[2,3]`. Raises OperationError, which quotes nothing: a value may be a password."""
    added = {}
    for item in re.split(f",{_OUTSIDE_BRACKETS}", text.rstrip(",")):
        parts = re.split(f"={_OUTSIDE_BRACKETS}", item)
        if len(parts) != 2 or not re.fullmatch(r"[$\w.-]+", parts[0].strip()):
            raise invalid("Invalid entity config", 'Write each config as "key=val" or "key=[val1,val2]".')
        added[parts[0].strip()] = re.sub(r"[][]", "", parts[1]).strip()
    return added


async def _describe(target: Target, kind: str, wanted: str | None, *, shows_all: bool) -> None:
    names: Sequence[str] = await _names(target, kind)
    if wanted is not None and wanted not in names and not shows_all:
        print(f"The {kind[:-1]} '{wanted}' doesn't exist and doesn't have dynamic config.")
        return
    for name in names if wanted is None else [wanted]:
        scope = _SCOPES[kind] if name else ConfigScope.CLUSTER
        if name:
            print(f"{'All' if shows_all else 'Dynamic'} configs for {kind[:-1]} {name} are:")
        else:
            print(f"Default configs for {kind} in the cluster are:")
        call = ApiKey.DESCRIBE_CONFIGS, describe_request(scope, [name], ()), DescribeConfigsResponse
        asking = (
            ask_broker(target, int(name), *call) if scope is ConfigScope.BROKER else ask_any(target, *call)
        )
        (result,) = (await asking).results
        check(result.error_code, result.error_message, needs="DESCRIBE_CONFIGS")
        for config in sorted(result.configs, key=lambda entry: entry.name):
            if shows_all or config.config_source == _OWN_SOURCE[scope]:
                synonyms = ", ".join(
                    f"{_SOURCES.get(synonym.source, 'UNKNOWN')}:{_assignment(synonym.name, synonym.value)}"
                    for synonym in config.synonyms
                )
                sensitive = str(config.is_sensitive).lower()
                assignment = _assignment(config.name, config.value)
                print(f"  {assignment} sensitive={sensitive} synonyms={{{synonyms}}}")


async def _names(target: Target, kind: str) -> list[str]:
    names = await all_names(target, _SCOPES[kind])
    if kind == "groups":
        return sorted({*names, *(group.group_id for group in (await list_groups(target, lag=False)).groups)})
    return [*names, ""] if kind == "brokers" else names


def _assignment(key: str, value: str | None) -> str:
    return f"{key}={'null' if value is None else value}"
