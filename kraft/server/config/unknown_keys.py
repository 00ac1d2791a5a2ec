"""Decides whether an unknown key is a mistake, a stray variable or the key of a plugin."""

from kraft.server.config.reader import SettingsReader
from kraft.server.config.setting import SettingSource
from kraft.server.config.sources import VARIABLE_PREFIXES
from metadata.configs.foreign_keys import foreign_keys, plugin_key
from metadata.configs.keys import BROKER_KEYS, TOPIC_KEYS, ConfigKey
from metadata.configs.near_names import near_name
from metadata.configs.types import Unsupported, checked_value

_TYPO_LENGTH = 4
"""Characters that a typo adds or drops. A vendor's prefix before a familiar name adds more."""
_SHARED_PREFIXES = {"kafka", "client", "metrics", "config"}
"""Prefixes that Kafka's keys share with the keys of plugins."""


def report_unknown(reader: SettingsReader, name: str, *, as_kafka: bool = False) -> bool:
    """Record a mistake or a warning. Returns True if the key is kept as a plugin's.

    `as_kafka` is for a file that Kafka has run with, and in which an unknown key has never had an effect.
    """
    setting = reader.given[name]
    if setting.source is SettingSource.STRAY_VARIABLE:
        reader.warn(name, "ignored. Set KAFKA_NODE_ID too if Kafka's variables are meant for this node")
        return False
    known = (*BROKER_KEYS, *foreign_keys())
    near = near_name(name, known)
    limits = plugin_key(name).limits
    advice = (
        limits.reason if isinstance(limits, Unsupported) else "See docs/configuration.md for all settings"
    )
    if prefix := VARIABLE_PREFIXES.get(setting.source):
        if near and not isinstance(limits, Unsupported):
            advice = f"Did you mean {prefix}{near.upper().replace('.', '_')}?"
        reader.warn(name, f"unknown setting, so the variable is ignored. {advice}")
    elif as_kafka and setting.source is SettingSource.FILE:
        hint = f". Did you mean {near}?" if near and not _may_be_of_plugin(name, near, known) else ""
        reader.warn(name, f"unknown setting, ignored as in Kafka{hint}")
    elif name in TOPIC_KEYS:
        reader.refuse(name, _about_topic_key(TOPIC_KEYS[name], setting.text))
    elif setting.source is SettingSource.FILE and _may_be_of_plugin(name, near, known):
        reader.warn(name, "unknown setting, kept without effect. Remove it: Kafka's plugins do not run here")
        return True
    elif near:
        reader.refuse(name, f"unknown setting. Did you mean {near}?")
    else:
        reader.refuse(name, f"unknown setting. {advice}")
    return False


def _may_be_of_plugin(name: str, near: str | None, known: tuple[str, ...]) -> bool:
    if near is not None and abs(len(near) - len(name)) <= _TYPO_LENGTH:
        return False
    first, dot, _ = name.lower().partition(".")
    reserved = {known_key.partition(".")[0] for known_key in known} - _SHARED_PREFIXES
    return bool(dot) and name.isprintable() and first.isalnum() and first not in reserved


def _about_topic_key(key: ConfigKey, text: str) -> str:
    advice = f"Use {key.synonyms[0].name} for a node" if key.synonyms else "Set it on a topic"
    try:
        checked_value(key, text)
    except ValueError as error:
        advice += f", and correct the value. {error}"
    return f"this is a topic setting. {advice}"
