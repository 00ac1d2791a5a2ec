"""Stores the options of a queue as the settings of its share group, before the first worker joins."""

import asyncio
import logging
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from kafkawire.access.acls import AclOperation
from kafkawire.apis import ApiKey
from kafkawire.errors import KafkaError
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.errors import SecurityError, SettingsError
from kraft.sdk.config_requests import (
    BROKER,
    GROUP,
    SILENT_BROKER,
    TOPIC,
    alter_configs,
    await_configs,
    describe_configs,
    describing,
    lacks_permission,
    leaders_of,
)
from kraft.sdk.errors import DENIED
from kraft.sdk.flows.durations import seconds
from kraft.sdk.flows.side_topics import REASON_BYTES, SideTopics
from kraft.sdk.queues.options import QueueOptions
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_OWN_VALUE = 8
"""The config source of a value that was set for the group."""
_OWN_TOPIC_VALUE = 1
"""The config source of a value that was set for the topic."""
KEEPS_TASKS = "retention.keep.unfinished.tasks"

_START = "share.auto.offset.reset"
_ISOLATION = "share.isolation.level"
_ATTEMPTS = "share.delivery.count.limit"
_LOCK = "share.record.lock.duration.ms"
_BACKOFF = "share.redelivery.backoff.ms"
_RENEWS = "share.renew.acknowledge.enable"
_DEAD_LETTER = "errors.deadletterqueue.topic.name"
_COPIES = "errors.deadletterqueue.copy.record.enable"
_ENABLED = "errors.deadletterqueue.group.enable"
_PREFIX = "errors.deadletterqueue.topic.name.prefix"

_USUAL_BACKOFF = 1.0
_NO_DEAD_LETTERS = (
    "queue %s drops a task after its last attempt, also if that attempt crashes the worker. Dead letters "
    "need share.version 2, as in Apache Kafka 4.4"
)


class GroupSettings(NamedTuple):
    """The settings in effect, as far as the client may see them.

    `own_backoff` is the first pause in seconds if the workers must keep it, because the broker cannot.
    """

    attempts: int | None = None
    dead_letter: str | None = None
    own_backoff: float = 0.0
    renews: bool = True
    starts_at_first: bool = False


async def configure_group(
    runtime: ClientRuntime,
    topic: str,
    group: str,
    options: QueueOptions,
    share_version: int,
    *,
    has_tasks: bool = True,
) -> GroupSettings:
    """Apply checked options. Raises KafkaError for a refused keyword, and for settings known to be unsafe.

    A topic that `has_tasks` must exist, and gets the setting that keeps unfinished tasks.
    """
    cluster = runtime.cluster
    given = _given(options)
    values: dict[str, str] = {}
    risks: dict[str, str] = {}
    defaults = safe_defaults(runtime.settings.get("isolation_level", "read_committed"))
    try:
        described = await describe_configs(cluster, GROUP, group)
        values = {config.name: config.value or "" for config in described}
        own = {config.name for config in described if config.config_source == _OWN_VALUE}
        risks = _unchosen_risks(values, own, defaults[_ISOLATION], share_version)
        if not options.get("configure", True):
            _report_unprepared(group, risks)
        else:
            if _BACKOFF not in values:
                given.pop(_BACKOFF, None)
            wanted = {key: value for key, value in defaults.items() if key in values.keys() - own}
            wanted |= given
            if share_version < 2 and not given.get(_DEAD_LETTER):
                wanted = {key: value for key, value in wanted.items() if key not in (_DEAD_LETTER, _COPIES)}
            _check_support(wanted, values, share_version)
            if share_version >= 2:
                wanted |= await _dead_letter_setting(runtime, topic, group, given, values, own)
            if changes := {key: value for key, value in wanted.items() if values[key] != value}:
                await _alter_group(cluster, group, changes)
                _report_replaced(group, {key: changes[key] for key in changes if key in own}, values)
                values |= changes
            brokers = cluster.brokers if changes else leaders_of(cluster, topic)
            # A leader that lags would start the group at `latest`.
            await await_configs(
                cluster, brokers, GROUP, group, {key: values[key] for key in (_START, *changes)}
            )
    except KafkaError as error:
        if error.code not in DENIED:
            raise
        if options.get("configure", True):
            _report_denied_change(error, group, given, risks, is_unread=not values)
        else:
            _log.info("queue %s has configure=False, and may not read the group's settings", group)
    if has_tasks and options.get("configure", True):
        await keep_unfinished_tasks(cluster, topic)
    if share_version < 2 and "dead_letter" not in options:
        _log.warning(_NO_DEAD_LETTERS, group)
    backoff = seconds("backoff", options.get("backoff", _USUAL_BACKOFF))
    return GroupSettings(
        attempts=int(values[_ATTEMPTS]) if values.get(_ATTEMPTS) else None,
        dead_letter=(values.get(_DEAD_LETTER) or None) if share_version >= 2 else None,
        own_backoff=0.0 if _BACKOFF in values or not options.get("configure", True) else backoff,
        renews=values.get(_RENEWS) != "false",
        starts_at_first=values.get(_START) == "earliest",
    )


async def _alter_group(cluster: ClusterClient, group: str, changes: Mapping[str, str]) -> None:
    try:
        await alter_configs(cluster, GROUP, group, changes)
    except SettingsError as error:
        if _LOCK not in error.message:
            raise
        advice = "Locks are renewed automatically, so a long task needs no lock=."
        raise SettingsError(f"{error.message.rstrip('.')}. {advice}") from None


def safe_defaults(isolation: str = "read_committed") -> dict[str, str]:
    """The settings that each of the project's ways to a queue gives its group, apart from dead letters."""
    return {_START: "earliest", _ISOLATION: isolation, _BACKOFF: f"{_USUAL_BACKOFF * 1000:.0f}"}


def usual_dead_letter_topic(group: str, prefix: str | None) -> str:
    """The name of a queue's dead letter topic by default, with the `prefix` that the cluster demands."""
    return f"{prefix or 'dlq.'}{re.sub('[^A-Za-z0-9._-]', '-', group)}"[:249]


async def may_start_keeping_tasks(cluster: ClusterClient, topic: str) -> bool:
    """Whether the topic lets unfinished tasks expire only by default, and the client may change that."""
    if await lacks_permission(cluster, topic, AclOperation.ALTER_CONFIGS):
        return False
    async with asyncio.timeout(cluster.options.request_timeout):  # the topic may have been deleted
        described = await describe_configs(cluster, TOPIC, topic, [KEEPS_TASKS])
    return any(
        entry.name == KEEPS_TASKS and entry.value == "false" and entry.config_source != _OWN_TOPIC_VALUE
        for entry in described
    )


async def keep_unfinished_tasks(cluster: ClusterClient, topic: str) -> None:
    """Let the topic keep its unfinished tasks, if the cluster has that setting and allows the change."""
    try:
        if await may_start_keeping_tasks(cluster, topic):
            await alter_configs(cluster, TOPIC, topic, {KEEPS_TASKS: "true"})
    except KafkaError as error:
        if error.code not in DENIED and not isinstance(error, SettingsError):
            raise
        _log.info("topic %s does not get %s: %s", topic, KEEPS_TASKS, error)


def _given(options: QueueOptions) -> dict[str, str]:
    """The group's keys for the keywords that the application has passed."""
    given = {}
    if (start := options.get("start")) is not None:
        given[_START] = start if isinstance(start, str) else f"by_duration:PT{seconds('start', start):.3f}S"
    if "isolation_level" in options:
        given[_ISOLATION] = options["isolation_level"]
    if "attempts" in options:
        given[_ATTEMPTS] = str(options["attempts"])
    if "lock" in options:
        given[_LOCK] = f"{seconds('lock', options['lock']) * 1000:.0f}"
    if "backoff" in options:
        given[_BACKOFF] = f"{seconds('backoff', options['backoff']) * 1000:.0f}"
    if "dead_letter" in options:
        given[_DEAD_LETTER] = options["dead_letter"] or ""
    return given


def _check_support(wanted: Mapping[str, str], values: Mapping[str, str], share_version: int) -> None:
    if wanted.get(_DEAD_LETTER) and share_version < 2:
        raise SettingsError(
            "The cluster has no dead letters for queues: they need share.version 2, as in Apache Kafka 4.4. "
            "Raise that feature, or leave out dead_letter=."
        )
    if missing := sorted(wanted.keys() - values.keys()):
        raise SettingsError(f"The cluster lacks the group setting {missing[0]}. Leave out its keyword.")


def _report_replaced(group: str, changes: Mapping[str, str], values: Mapping[str, str]) -> None:
    if changes:
        listed = ", ".join(f"{key} from {values[key]!r} to {changes[key]!r}" for key in sorted(changes))
        _log.warning("this worker replaces settings for all workers of queue %s: %s", group, listed)


def _unchosen_risks(
    values: Mapping[str, str], own: set[str], isolation: str, share_version: int
) -> dict[str, str]:
    """The harm of each of the cluster's defaults. An operator's own value for the group is a choice."""
    risks = {}
    if _START not in own and values.get(_START) != "earliest":
        risks[_START] = "may skip the tasks that were sent before now"
    if not own and share_version >= 2 and values.get(_DEAD_LETTER) == "":  # a prepared group may need none
        risks[_DEAD_LETTER] = "drops failed tasks"
    if _ISOLATION not in own and values.get(_ISOLATION) == "read_uncommitted" != isolation:
        risks[_ISOLATION] = "runs the tasks of aborted transactions"
    return risks


def _report_unprepared(group: str, risks: Mapping[str, str]) -> None:
    if risks:
        _log.warning(
            "queue %s has configure=False, and %s. Set %s for the group, or leave out that keyword",
            group,
            ", and ".join(risks.values()),
            " and ".join(risks),
        )


def _report_denied_change(
    error: KafkaError, group: str, given: Mapping[str, str], risks: Mapping[str, str], *, is_unread: bool
) -> None:
    """Raise SecurityError if the worker would lack a keyword's setting, or run with known `risks`."""
    advice = (
        f"Ask the cluster's operator for DESCRIBE_CONFIGS and ALTER_CONFIGS on group {group!r}, "
        "or let the operator set up the group, and pass configure=False."
    )
    if isinstance(error, SecurityError) and (given or risks):
        raise error
    if given or risks:
        reason = f"cannot set {', '.join(given or risks)}"
        if not given:
            reason += f", so queue {group!r} {', and '.join(risks.values())}"
        raise SecurityError(f"{error.code.name}: {reason}. {advice}", error.code) from None
    doubts = ""
    if is_unread:
        doubts = ", and may skip the tasks that were sent before now, and may drop failed tasks"
    _log.warning("queue %s keeps the cluster's settings%s: %s. %s", group, doubts, error.code.name, advice)


async def _dead_letter_setting(
    runtime: ClientRuntime,
    topic: str,
    group: str,
    given: Mapping[str, str],
    values: Mapping[str, str],
    own: set[str],
) -> dict[str, str]:
    """Prepare the dead letter topic, and return the group's keys for that topic."""
    name = given.get(_DEAD_LETTER, values[_DEAD_LETTER] if _DEAD_LETTER in own else None)
    if name == "":
        return {}
    if name != values[_DEAD_LETTER]:
        prefix = await _dead_letter_prefix(runtime.cluster)
        if name is None:
            name = usual_dead_letter_topic(group, prefix)
        elif prefix and not name.startswith(prefix):
            raise SettingsError(
                f"The cluster writes dead letters only to topics whose names begin with {prefix!r}. "
                f"Pass dead_letter={prefix + name!r}."
            )
    assert name is not None
    if (name := name[:249]) == topic:
        raise SettingsError(
            f"The queue would consume its own dead letters from {topic!r}. Pass dead_letter=."
        )
    try:
        await _prepare_topic(runtime, name, topic)
    except KafkaError as error:
        is_settled = name == values[_DEAD_LETTER]  # the operator has prepared the topic
        if error.code not in DENIED or (_DEAD_LETTER in given and not is_settled):
            raise
        if not is_settled and not own:
            raise SecurityError(
                f"{error.code.name}: queue {group!r} would drop failed tasks, because it cannot prepare the "
                f"topic {name!r}. Let the operator run `kraft queues create`, or pass dead_letter=None.",
                error.code,
            ) from error
        if not is_settled:
            _log.warning("queue %s has no dead letter topic, and drops failed tasks: %s", group, error)
        return {}
    return {_DEAD_LETTER: name} | ({} if _COPIES in own else {_COPIES: "true"})


async def _dead_letter_prefix(cluster: ClusterClient) -> str | None:
    """The start that the cluster demands of a dead letter topic's name; None if the client may not ask."""
    for broker in sorted(cluster.brokers):
        with suppress(KafkaError, *CONNECTION_FAILURES):
            request = describing(BROKER, str(broker), [_PREFIX])
            response = await cluster.call(broker, ApiKey.DESCRIBE_CONFIGS, request, SILENT_BROKER)
            return next((config.value or "" for config in response.results[0].configs), None)
    return None


async def _prepare_topic(runtime: ClientRuntime, name: str, served: str) -> None:
    config = {_ENABLED: "true", "cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
    await runtime.cluster.refresh([name])
    was_missing = await runtime.part(SideTopics).ensure(name, served, config, extra_bytes=REASON_BYTES)
    needed = "DESCRIBE_CONFIGS"
    try:
        described = await describe_configs(runtime.cluster, TOPIC, name, [_ENABLED])
        needed = "ALTER_CONFIGS"
        if [entry.value for entry in described] != ["true"]:
            await alter_configs(runtime.cluster, TOPIC, name, {_ENABLED: "true"})
    except KafkaError as error:
        if error.code not in DENIED:
            raise
        if not was_missing:  # a new topic is enabled already
            raise SecurityError(
                f"{error.code.name}: cannot enable topic {name!r} for dead letters. "
                f"Ask the cluster's operator for {needed} on that topic.",
                error.code,
            ) from None
