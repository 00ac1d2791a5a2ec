"""Reads the `OPTIONS` of a backend, and names its topics."""

import re
from bisect import bisect_left
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple, TypedDict, cast

from kraft.client.errors import SettingsError
from kraft.client.sharing.priorities import split_priority
from kraft.sdk.flows.durations import Duration, seconds
from kraft.sdk.queues.options import QueueOptions, queue_options, queue_settings
from kraft.sdk.settings import ClientSettings, parse_settings
from kraft.sdk.settings.from_text import options_from_text

_OF_GROUP = ("attempts", "lock", "backoff", "dead_letter", "configure")
_DEFAULTS = ClientSettings(client_id="django", group_protocol="classic", session_timeout_ms=10_000)
"""A killed worker holds up delayed tasks for the relays' session timeout, which a classic member chooses."""

_STEPS = (0, 1, 2, 3, 4, 5, 10, 25, 50, 100)
"""The highest of Django's priorities in each of the SDK's priorities from 0 to 9."""


class OwnOptions(TypedDict, total=False):
    """The keys of `OPTIONS` beside those of the group and the client. Their types decide how text is read."""

    namespace: str
    partitions: int | None
    replicas: int | None
    topic_config: Mapping[str, str | float | bool]
    send_timeout: Duration
    import_timeout: Duration
    settings_file: str | Path


class BackendOptions(NamedTuple):
    """The checked options of the backend `alias`."""

    alias: str
    settings: ClientSettings
    namespace: str
    """The name of the share group, and the start of each topic's name."""
    group: QueueOptions
    partitions: int | None
    replicas: int | None
    topic_config: Mapping[str, str | float | bool]
    send_timeout: float
    import_timeout: float

    def topic(self, queue: str) -> str:
        """The topic of a queue's tasks with priority 0."""
        return f"{self.namespace}.{queue}"


def checked_options(alias: str, options: Mapping[str, Any]) -> BackendOptions:
    """Check a backend's `OPTIONS`; raises SettingsError or UsageError."""
    given = options_from_text(dict(options), OwnOptions)
    namespace = given.pop("namespace", "django" if alias == "default" else f"django-{alias}")
    if not isinstance(namespace, str) or not re.fullmatch("[A-Za-z0-9][A-Za-z0-9_-]{0,49}", namespace):
        raise SettingsError(f"The namespace {namespace!r} is wrong. Use up to 50 letters, digits, - and _.")
    group = queue_options(cast(QueueOptions, {key: given.pop(key) for key in _OF_GROUP if key in given}))
    partitions = given.pop("partitions", None)
    replicas = given.pop("replicas", None)
    for word, count in (("partitions", partitions), ("replicas", replicas)):
        if count is not None and (type(count) is not int or count < 1):
            raise SettingsError(f"{word}={count!r} is wrong. Pass an int of at least 1.")
    if not isinstance(config := given.pop("topic_config", {}), Mapping):
        raise SettingsError(f"topic_config={config!r} is wrong. Pass a dict.")
    sending = seconds("send_timeout", given.pop("send_timeout", 5))
    importing = seconds("import_timeout", given.pop("import_timeout", 3600))
    if "kraft://" in str(given.get("bootstrap_servers")):
        raise SettingsError('bootstrap_servers is a URL for Celery. Write addresses like "a:9092,b:9092".')
    file = given.pop("settings_file", None)
    settings = _DEFAULTS | parse_settings(Path(file) if file else {}, given)
    queue_settings(settings, "", namespace, group)  # checks the values
    return BackendOptions(
        alias=alias,
        settings=settings,
        namespace=namespace,
        group=group,
        partitions=partitions,
        replicas=replicas,
        topic_config=config,
        send_timeout=sending,
        import_timeout=importing,
    )


def queue_problem(queue: str) -> str | None:
    """Why a queue's name cannot be a part of a topic's name."""
    if not re.fullmatch("[A-Za-z0-9._-]{1,160}", queue):
        return f"The queue's name {queue!r} is wrong. Use up to 160 letters, digits, dots, - and _."
    if split_priority(f"namespace.{queue}")[1]:
        return f"The queue's name {queue!r} ends with the suffix of a priority topic. Use another name."
    return None


def sdk_priority(priority: int) -> int:
    """The SDK's priority, from -9 to 9, for one of Django's, from -100 to 100."""
    step = bisect_left(_STEPS, abs(priority))
    return step if priority > 0 else -step
