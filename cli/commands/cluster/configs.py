"""`kraft configs`: the configuration of a running cluster, and of files."""

import os
from typing import Annotated, Final

import typer
from msgspec.structs import replace

from cli.commands.cluster.config_views import change_table, comparison_table, configs_view
from cli.commands.cluster.options import ChosenBrokers, ChosenTopics
from cli.frame.changes import Impact
from cli.frame.completion import complete_groups
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.options import assignments
from cli.frame.patterns import GROUPS
from kraft.admin.operations.configs.changes import (
    ConfigPlan,
    apply_config_change,
    plan_config_change,
    require_keys,
)
from kraft.admin.operations.configs.comparison import compare_configs
from kraft.admin.operations.configs.reading import ConfigScope, DescribedConfig, describe_configs
from kraft.admin.operations.errors import invalid

_Cluster = Annotated[bool, typer.Option("--cluster", help="The defaults of all brokers")]
_Groups = Annotated[
    list[str] | None,
    typer.Option(
        "--group",
        metavar="GROUP",
        help="A group or a pattern; can be repeated",
        autocompletion=complete_groups,
    ),
    GROUPS,
]
_Subscriptions = Annotated[
    list[str] | None,
    typer.Option("--client-metrics", metavar="NAME", help="A subscription to client metrics"),
]
_Every = Annotated[
    ConfigScope | None,
    typer.Option("--every", metavar="KIND", help="Every broker, topic, group or client-metrics"),
]
_File = Annotated[str | None, typer.Argument(help="A properties file, or TOML as *.toml")]
_Overrides = Annotated[
    list[str] | None, typer.Option("--set", metavar="KEY=VALUE", help="Override a setting; can be repeated")
]
_OfTopic = Annotated[bool, typer.Option("--topic", help="Read topic settings instead of node settings")]
_Force = Annotated[
    bool, typer.Option("--force", help="Allow unlisted settings, and changes that are refused as harmful")
]
_Choice = tuple[ConfigScope, list[str]]
_BUCKET_URL: Final = "object.storage.url"
_CHOOSE: Final = "Pass one of --topic, --broker, --cluster, --group and --client-metrics."

noun = Noun()


@noun.command(
    "get",
    task="read the configs",
    examples=[
        "kraft configs get --topic orders --all",
        "kraft configs get --topic orders retention.ms --explain",
        "kraft configs get --broker 1 --search retention",
    ],
)
async def get(
    session: Invocation,
    keys: Annotated[list[str] | None, typer.Argument(metavar="[KEY]...", help="Only these settings")] = None,
    *,
    topics: ChosenTopics = None,
    brokers: ChosenBrokers = None,
    cluster: _Cluster = False,
    groups: _Groups = None,
    subscriptions: _Subscriptions = None,
    every: _Every = None,
    all_keys: Annotated[
        bool, typer.Option("--all", help="Include settings that have their default value")
    ] = False,
    search: Annotated[
        str | None, typer.Option(metavar="TEXT", help="All settings whose name contains this text")
    ] = None,
    explain: Annotated[bool, typer.Option("--explain", help="Add each setting's documentation")] = False,
) -> None:
    """Show the settings that are set, with the source of each value; by default of every broker."""

    def is_wanted(config: DescribedConfig) -> bool:
        if keys or search:
            return config.key in (keys or ()) or bool(search and search in config.key)
        return all_keys or config.source != "default"

    scope, names = _to_read(_chosen(topics, brokers, cluster, groups, subscriptions), every)
    found = await describe_configs(session.target, scope, names, documented=explain)
    if found.resources and scope is not ConfigScope.CLUSTER:  # the cluster lists only the keys that are set
        require_keys(scope, keys or (), found.resources[0].values())
    resources = tuple(
        replace(resource, configs=tuple(filter(is_wanted, resource.configs))) for resource in found.resources
    )
    shown = replace(found, resources=resources)
    session.show(
        shown,
        lambda: configs_view(shown),
        sorted({key for resource in resources for key in resource.values()}),
    )
    session.warn(*found.gaps)


@noun.command(
    "set",
    task="set the configs",
    changes=True,
    examples=[
        "kraft configs set --topic orders retention.ms=30d",
        "kraft configs set --cluster message.max.bytes=2000000 --dry-run",
    ],
)
async def set_keys(
    session: Invocation,
    values: Annotated[list[str], typer.Argument(metavar="KEY=VALUE...", help="The new values")],
    *,
    topics: ChosenTopics = None,
    brokers: ChosenBrokers = None,
    cluster: _Cluster = False,
    groups: _Groups = None,
    subscriptions: _Subscriptions = None,
    force: _Force = False,
) -> None:
    """Change settings without a restart. Other settings keep their values."""
    scope, names = _only(_chosen(topics, brokers, cluster, groups, subscriptions))
    plan = await plan_config_change(
        session.target, scope, names, assignments(values, "argument"), force=force
    )
    await _change(session, plan)


@noun.command(
    "unset",
    task="unset the configs",
    changes=True,
    examples=["kraft configs unset --topic orders retention.ms"],
)
async def unset(
    session: Invocation,
    keys: Annotated[list[str], typer.Argument(metavar="KEY...", help="The settings to remove")],
    *,
    topics: ChosenTopics = None,
    brokers: ChosenBrokers = None,
    cluster: _Cluster = False,
    groups: _Groups = None,
    subscriptions: _Subscriptions = None,
    force: _Force = False,
) -> None:
    """Remove settings, so that the inherited value or the default applies."""
    scope, names = _only(_chosen(topics, brokers, cluster, groups, subscriptions))
    plan = await plan_config_change(session.target, scope, names, dict.fromkeys(keys), force=force)
    await _change(session, plan)


@noun.command(
    "diff",
    task="compare the configs",
    examples=["kraft configs diff", "kraft configs diff --every topic", "kraft configs diff --broker 1"],
)
async def diff(
    session: Invocation,
    *,
    topics: ChosenTopics = None,
    brokers: ChosenBrokers = None,
    cluster: _Cluster = False,
    groups: _Groups = None,
    subscriptions: _Subscriptions = None,
    every: _Every = None,
    all_keys: Annotated[
        bool, typer.Option("--all", help="Include ids, addresses, and shared changes of the default")
    ] = False,
) -> None:
    """Show the settings in which brokers or topics differ; by default of every broker.

    A single resource is compared with the defaults.
    """
    found = await compare_configs(
        session.target, *_to_read(_chosen(topics, brokers, cluster, groups, subscriptions), every)
    )
    if len(found.names) > 1 and not all_keys:
        between = (
            difference
            for difference in found.differences
            if len(difference.variants) > 1 and not difference.is_identity
        )
        found = replace(found, differences=tuple(between))
    session.show(
        found, lambda: [comparison_table(found)], [difference.key for difference in found.differences]
    )
    session.warn(*found.gaps)


@noun.plain(
    "check",
    examples=[
        "kraft configs check --topic --set retention.ms=1000",
        "kraft configs check server.properties  # needs the file",
    ],
)
def check_file(file: _File = None, set_: _Overrides = None, topic: _OfTopic = False) -> None:
    """List all mistakes in the file and the environment. Exit status 2 if there are any."""
    from cli.configs import ConfigsOptions, check

    raise typer.Exit(check(ConfigsOptions(file, os.environ, set_ or (), topic)))


@noun.plain(
    "show", examples=["kraft configs show --topic", "kraft configs show server.properties  # needs the file"]
)
def show_file(file: _File = None, set_: _Overrides = None, topic: _OfTopic = False) -> None:
    """Show each setting of a local file with its value and origin. For a cluster, use `get`."""
    from cli.configs import ConfigsOptions, show

    raise typer.Exit(show(ConfigsOptions(file, os.environ, set_ or (), topic)))


def _chosen(
    topics: list[str] | None,
    brokers: list[int] | None,
    cluster: bool,
    groups: list[str] | None,
    subscriptions: list[str] | None,
) -> list[_Choice]:
    given = {
        ConfigScope.TOPIC: topics,
        ConfigScope.BROKER: [str(broker) for broker in brokers or ()],
        ConfigScope.CLUSTER: [""] if cluster else None,
        ConfigScope.GROUP: groups,
        ConfigScope.CLIENT_METRICS: subscriptions,
    }
    return [(scope, names) for scope, names in given.items() if names]


def _only(choices: list[_Choice]) -> _Choice:
    if len(choices) != 1:
        raise invalid(
            "several kinds of resources were given" if choices else "no resource was given", _CHOOSE
        )
    return choices[0]


def _to_read(choices: list[_Choice], every: ConfigScope | None) -> _Choice:
    return _only([*choices, (every or ConfigScope.BROKER, [])] if every or not choices else choices)


async def _change(session: Invocation, plan: ConfigPlan) -> None:
    plan = session.previewed(plan)
    resources = ", ".join(dict.fromkeys(plan.scope.label(change.name) for change in plan.changes))
    session.warn(*plan.warnings, *plan.notes)
    for change in plan.changes:
        if change.key == _BUCKET_URL and change.after != change.before:
            from cli.commands.backups.new_url import left_behind

            session.warn(*await left_behind(session.target, change.after))
    impact = Impact.DESTROYS if plan.warnings else Impact.ALTERS
    if session.proceeds(f"change the configs of {resources}", impact):
        await apply_config_change(session.target, plan)
        session.done(f"changed the configs of {resources}")
        for change in plan.changes:
            if change.key == _BUCKET_URL and change.after:
                from cli.commands.backups.new_url import doubts_about

                session.warn(*await doubts_about(session.target, change.after))
    session.show(
        plan.redacted(), lambda: [change_table(plan)], dict.fromkeys(change.key for change in plan.changes)
    )
