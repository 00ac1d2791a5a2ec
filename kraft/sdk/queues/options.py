"""The keywords of `queue`."""

from collections.abc import Collection
from typing import Literal, TypedDict

from kraft.client.sharing.priorities import split_priority
from kraft.sdk.errors import UsageError
from kraft.sdk.flows.durations import Duration, seconds
from kraft.sdk.queues.priority_topics import checked_priority
from kraft.sdk.settings import ClientSettings, ConsumerSettings, with_overrides
from kraft.sdk.settings.from_text import options_from_text
from kraft.sdk.typed_topic import checked_name


class QueueOptions(TypedDict, total=False):
    """The keywords of `queue`. The first six are settings of the group, and apply to all its workers.

    A keyword replaces the group's setting. A default applies only where the group has no value of its own.

    - `start` is the first task of a topic that is new to the group: "earliest" by default, "latest", or the
      age of the oldest task.
    - `attempts` is the number of deliveries after which a task is set aside; the cluster's 5 by default.
    - `lock` is the time after which the tasks of a silent worker return; the cluster's 30 s by default.
    - `backoff` is the pause before a task's second delivery, 1 s by default, and doubles up to a minute.
    - `dead_letter` names the topic for rejected and exhausted tasks, by default "dlq." and the queue's name.
      With None, such tasks are dropped.
    - `isolation_level` is "read_committed" by default.
    - `configure=False` leaves all settings of the group to the cluster's operator.
    - `until_end` ends the queue when the group has finished the tasks that exist when the queue opens.
    - `stable_only` lets `until_end` leave out the tasks behind open transactions, as in `read`.
    - `deliver_delayed=False` leaves the delivery of the topic's delayed records to other clients.
    - `priorities` lists priorities whose topics the queue creates when it opens. The queue takes the tasks of
      all other priorities too, but needs up to 2 s to find a new priority's topic.
    - `order="strict"` takes a task from one of several topics only while the earlier topics have none. By
      default, the topics are served "in_turn". A higher priority comes first in both cases.

    The other keywords override the client's settings of the same names.
    """

    start: Literal["earliest", "latest"] | Duration
    attempts: int
    lock: Duration
    backoff: Duration
    dead_letter: str | None
    isolation_level: Literal["read_committed", "read_uncommitted"]
    configure: bool
    until_end: bool
    stable_only: bool
    deliver_delayed: bool
    priorities: Collection[int]
    order: Literal["in_turn", "strict"]
    drain_timeout_ms: int
    close_timeout_ms: int
    cleanup_timeout_ms: int
    default_api_timeout_ms: int
    fetch_max_bytes: int
    fetch_max_wait_ms: int


_OF_GROUP = ("start", "attempts", "lock", "backoff", "dead_letter", "isolation_level")


def queue_options(given: QueueOptions) -> QueueOptions:
    """The keywords of `queue`, with their text read; raises UsageError. Settings are read later."""
    return options_from_text(given, QueueOptions, UsageError, skipped=ConsumerSettings.__annotations__)


def queue_settings(of_client: ClientSettings, topic: str, name: str, options: QueueOptions) -> ClientSettings:
    """Check the result of `queue_options`, and merge its settings with the client's; raises UsageError."""
    if not isinstance(name, str) or not name.strip():
        raise UsageError(f"{name!r} is not the name of a queue. Pass the name that its workers share.")
    if unknown := sorted(options.keys() - QueueOptions.__annotations__.keys()):
        known = ", ".join(QueueOptions.__annotations__)
        raise UsageError(f"queue() has no keyword {unknown[0]}. Its keywords are {known}.")
    if not options.get("configure", True) and (
        given := [option for option in _OF_GROUP if option in options]
    ):
        raise UsageError(f"{given[0]}= is a setting of the group. Leave out either that or configure=False.")
    if (start := options.get("start", "earliest")) not in ("earliest", "latest"):
        seconds("start", start)
    if type(attempts := options.get("attempts", 1)) is not int or attempts < 1:
        raise UsageError(f"attempts={attempts!r} is wrong. Pass an int, by default from 2 to 10.")
    seconds("lock", options.get("lock", 0))
    seconds("backoff", options.get("backoff", 0))
    if (dead_letter := options.get("dead_letter")) is not None and topic in (
        checked_name(dead_letter),
        split_priority(dead_letter)[0],
    ):
        raise UsageError(
            f"The queue would consume its own dead letters. Use a name other than {dead_letter!r}."
        )
    if (order := options.get("order", "in_turn")) not in ("in_turn", "strict"):
        raise UsageError(f'order={order!r} is wrong. Pass "in_turn" or "strict".')
    if not isinstance(priorities := options.get("priorities", ()), Collection):
        raise UsageError(f"priorities={priorities!r} is wrong. Pass a list of ints from -9 to 9.")
    for priority in priorities:
        checked_priority(priority)
    overrides = {key: value for key, value in options.items() if key in ConsumerSettings.__annotations__}
    return with_overrides(of_client, overrides)
