"""The topic keys that make a leader validate the schema ids of records, with Confluent's names."""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from metadata.configs.types import ConfigKey, ConfigType, ConfigValue, OneOf
from metadata.levels import Level

_PACKAGE: Final = "io.confluent.kafka.serializers.subject."
_SUBJECTS: Final = {
    _PACKAGE + "TopicNameStrategy": "{topic}-{field}",
    _PACKAGE + "RecordNameStrategy": "{record}",
    _PACKAGE + "TopicRecordNameStrategy": "{topic}-{record}",
}
_FIELDS: Final = ("key", "value")
_SWITCH: Final = "confluent.{}.schema.validation"
_STRATEGY: Final = "confluent.{}.subject.name.strategy"

VALIDATION: Final = tuple(
    key
    for field in _FIELDS
    for key in (
        ConfigKey(
            _SWITCH.format(field),
            ConfigType.BOOLEAN,
            False,
            f"Refuses a record unless its {field} is null, or has a schema id of the topic's subject.",
            since=Level.SCHEMAS,
        ),
        ConfigKey(
            _STRATEGY.format(field),
            ConfigType.STRING,
            next(iter(_SUBJECTS)),
            f"Names the subject for `{_SWITCH.format(field)}`.",
            OneOf(tuple(_SUBJECTS)),
            since=Level.SCHEMAS,
        ),
    )
)


class SchemaRule(NamedTuple):
    """The `key` or the `value` of each record needs a schema of a subject that fits `pattern`."""

    field: str
    pattern: str

    def subjects(self, topic: str, record_names: Iterable[str]) -> set[str]:
        """The subjects that admit a schema with these record names to a topic."""
        names = record_names if "{record}" in self.pattern else ("",)
        return {self.pattern.format(topic=topic, field=self.field, record=name) for name in names}


def schema_rules(values: Mapping[str, ConfigValue]) -> tuple[SchemaRule, ...]:
    """The rules of a topic with this complete configuration."""
    return tuple(
        SchemaRule(field, _SUBJECTS[str(values[_STRATEGY.format(field)])])
        for field in _FIELDS
        if values[_SWITCH.format(field)]
    )
