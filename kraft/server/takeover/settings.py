"""Chooses the settings and quotas that the new cluster keeps. The controller's own rules judge each."""

import re
from collections.abc import Iterable, Mapping
from typing import Final

from kafkawire.steps import run_to_end
from kraft.server.config.cordons import ALL_DIRECTORIES
from kraft.server.config.taken_over import OWN_FOLDER
from kraft.server.config.values import parse_items
from kraft.server.takeover.model import TakeoverError
from metadata.configs.broker_keys import CORDONED_LOG_DIRS
from metadata.configs.topic_keys import MIN_SEGMENT_BYTES, REMOTE_STORAGE
from metadata.controller.commands.client_commands import AlterClientQuotas, QuotaAlteration, QuotaOp
from metadata.controller.commands.config_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    ConfigAlteration,
    IncrementalAlterConfigs,
)
from metadata.controller.decision import View
from metadata.controller.settings.client_quotas import alter_quotas
from metadata.controller.settings.configs import alter_configs
from metadata.records import ClientQuotaRecord, ConfigRecord, ConfigResourceType

_POLICY: Final = "cleanup.policy"
_TIERING: Final = (REMOTE_STORAGE, "confluent.tier.enable")
_SEGMENT_SIZES: Final = ("segment.bytes", "log.segment.bytes")
_OLD_FORMAT: Final = re.compile(r"0\.(8|9|10)\b.*")
_MAY_KEEP_RECORDS: Final = re.compile(r"retention|cleanup|compaction\.lag")
"""Finds the keys without which records might be deleted, also among the keys of other vendors."""

_Resource = tuple[ConfigResourceType, str]


class SettingsFilter:
    """Collects the accepted `records`, and a phrase in `dropped` for everything else."""

    def __init__(self, view: View, node_ids: Iterable[int]) -> None:
        """`view` has the topics. The nodes `node_ids` may have settings of their own."""
        self._view = view
        self._node_ids = frozenset(node_ids)
        self.records: list[ConfigRecord | ClientQuotaRecord] = []
        self.dropped: list[str] = []

    def add_configs(self, configs: Iterable[ConfigRecord]) -> None:
        """Raises TakeoverError for a setting that the cluster can neither obey nor do without."""
        resources: dict[_Resource, dict[str, str]] = {}
        for config in configs:
            resources.setdefault((config.resource_type, config.resource_name), {})[config.name] = (
                config.value or ""
            )
        for resource, values in resources.items():
            is_topic = resource[0] is ConfigResourceType.TOPIC
            if is_topic and resource[1] not in self._view.image.topics:
                continue
            if is_topic:
                _check_topic(resource[1], values)
            accepted = self._accepted(resource, self._adapted(resource, values))
            self.records += (ConfigRecord(*resource, *config) for config in accepted.items())

    def add_quotas(self, quotas: Iterable[ClientQuotaRecord]) -> None:
        for quota in quotas:
            change = QuotaAlteration(quota.entity, (QuotaOp(quota.key, quota.value),))
            steps = alter_quotas(self._view, AlterClientQuotas((change,), validate_only=True))
            (result,) = run_to_end(steps, lambda _: self._view).reply.entries
            if result.error_code:
                entity = ", ".join(f"{kind} {name or 'default'}" for kind, name in quota.entity)
                self.dropped.append(f"the quota {quota.key} of {entity}: {result.error_message}")
            else:
                self.records.append(quota)

    def _adapted(self, resource: _Resource, values: Mapping[str, str]) -> dict[str, str]:
        """The settings with the nearest value that has the same meaning here."""
        adapted = dict(values)
        for name in _SEGMENT_SIZES:
            text = values.get(name, "").strip()
            if text.isdecimal() and int(text) < MIN_SEGMENT_BYTES:
                adapted[name] = str(MIN_SEGMENT_BYTES)
                self.dropped.append(f"{name}={text} of {_named(resource)}: it becomes {MIN_SEGMENT_BYTES}")
        if CORDONED_LOG_DIRS in values:
            adapted[CORDONED_LOG_DIRS] = ",".join(
                directory if directory == ALL_DIRECTORIES else f"{directory.rstrip('/')}/{OWN_FOLDER}"
                for directory in parse_items(values[CORDONED_LOG_DIRS])
            )
        return adapted

    def _accepted(self, resource: _Resource, values: dict[str, str]) -> dict[str, str]:
        if self._problem(resource, values) is None:
            return values
        accepted: dict[str, str] = {}
        protective = []
        for name, text in values.items():
            if (problem := self._problem(resource, accepted | {name: text})) is None:
                accepted[name] = text
                continue
            # Not the problem itself if it may quote a password.
            reason = problem if resource[0] is not ConfigResourceType.BROKER else "not supported at run time"
            self.dropped.append(f"{name} of {_named(resource)}: {reason.partition('. Did you')[0]}")
            protective += [name] if _MAY_KEEP_RECORDS.search(name) else []
        if protective and resource[0] is ConfigResourceType.TOPIC:
            accepted[_POLICY] = ""
            self.dropped.append(
                f"the {_POLICY} of {_named(resource)}: it keeps all records until you set one"
            )
        elif protective and resource[0] is ConfigResourceType.BROKER and self._is_known(resource[1]):
            raise TakeoverError(
                f"{protective[0]} of {_named(resource)} cannot be taken over, and records might be deleted "
                "without it. Start Kafka, and change or remove that setting."
            )
        return accepted

    def _is_known(self, broker: str) -> bool:
        return not broker or broker in map(str, self._node_ids)

    def _problem(self, resource: _Resource, values: Mapping[str, str]) -> str | None:
        changes = tuple(ConfigAlteration(name, AlterConfigOp.SET, text) for name, text in values.items())
        command = IncrementalAlterConfigs((AlterConfigsResource(*resource, changes),), validate_only=True)
        steps = alter_configs(self._view, command, self._node_ids)
        (result,) = run_to_end(steps, lambda _: self._view).reply.resources
        return (result.error_message or result.error_code.name) if result.error_code else None


def _check_topic(name: str, values: Mapping[str, str]) -> None:
    if any(values.get(key, "").strip().lower() == "true" for key in _TIERING):
        raise TakeoverError(
            f"the topic {name} is tiered, so some of its records are not on the disks. "
            "Move the cluster with `kraft mirrors` instead."
        )
    if _OLD_FORMAT.fullmatch(values.get("message.format.version", "").strip()):
        raise TakeoverError(
            f"the topic {name} has a message format from before Kafka 0.11. "
            "Delete the topic with Kafka, or move the cluster with `kraft copy`."
        )


def _named(resource: _Resource) -> str:
    kind, name = resource
    return f"{kind.name.lower().replace('_', ' ')} {name}" if name else "all brokers"
