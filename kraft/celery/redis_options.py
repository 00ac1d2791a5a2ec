"""Decides each option of kombu's Redis transport that is no option of this transport."""

from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from kraft.client.errors import SettingsError

WITHOUT_EFFECT = frozenset(
    {
        *("sep", "body_encoding", "fanout_prefix", "fanout_patterns", "sentinel_fanout_compat"),
        *("unacked_key", "unacked_index_key", "unacked_mutex_key", "unacked_mutex_expire"),
        *("unacked_restore_limit", "unacked_restore_interval", "unacked_restore_throttle"),
        *("socket_keepalive", "socket_keepalive_options", "health_check_interval", "reauth_check_interval"),
        *("max_connections", "retry_on_timeout", "polling_interval"),
    }
)
"""These options name Redis's keys, or tune its connections. A program behaves the same without them."""

_NO_SENTINEL = "The client finds the brokers by itself. Remove the option."
REFUSED = {
    "visibility_timeout": (
        "A worker renews its locks, so a long task is never redelivered. Remove the option. "
        "The option lock is the time after which an unresponsive worker's tasks are redelivered."
    ),
    "global_keyprefix": "Put a namespace into the URL's path instead, as in kraft://host:9092/shop.",
    "ack_emulation": "The brokers always keep a task until its acknowledgement. Remove the option.",
    "master_name": _NO_SENTINEL,
    "sentinel_kwargs": _NO_SENTINEL,
    "min_other_sentinels": _NO_SENTINEL,
}


def translated(given: Mapping[str, Any]) -> dict[str, Any]:
    """The options in this transport's terms; raises SettingsError. An option's own name wins."""
    options: dict[str, Any] = {}
    for key, value in given.items():
        if key in REFUSED and (key, value) != ("ack_emulation", True):
            raise SettingsError(f"{key} is not a setting of this transport. {REFUSED[key]}")
        if key in REFUSED or key in WITHOUT_EFFECT:
            continue
        if key not in ("client_name", "socket_timeout", "socket_connect_timeout"):
            options[key] = value
        elif value is None:
            continue
        elif key == "client_name":
            options.setdefault("client_id", value)
        elif key == "socket_timeout":
            options.setdefault("publish_timeout", value)
        else:
            options.setdefault("socket_connection_setup_timeout_ms", round(positive(key, value) * 1000))
    return options


def positive(key: str, seconds: object) -> float:
    """Check an option's seconds."""
    if isinstance(seconds, timedelta):
        seconds = seconds.total_seconds()
    if not isinstance(seconds, int | float) or not 0 < seconds < 1e6:
        raise SettingsError(f"{key}={seconds!r} is wrong. Pass a positive number of seconds.")
    return seconds
