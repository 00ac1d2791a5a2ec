"""Defines a configuration key: its type, limits, scope and parsing."""

import re
from enum import Enum, Flag, IntEnum, auto
from ipaddress import ip_network
from math import inf, isinf
from typing import Final, NamedTuple, Protocol, assert_never

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from metadata.levels import Level

ConfigValue = bool | int | float | str | tuple[str, ...] | None
"""A typed value. None stands for an unset key without a default."""

INT_MAX: Final = 2**31 - 1
LONG_MAX: Final = 2**63 - 1

NO_EFFECT: Final = "Accepted, without effect."
"""Suffix for the descriptions of ignored keys."""


class ConfigType(IntEnum):
    """The type of a value, by the numbers of DescribeConfigs."""

    UNKNOWN = 0
    BOOLEAN = 1
    STRING = 2
    INT = 3
    SHORT = 4
    LONG = 5
    DOUBLE = 6
    LIST = 7
    CLASS = 8
    PASSWORD = 9


class ConfigSource(IntEnum):
    """A value's source, numbered as in DescribeConfigs. See `metadata.configs.keys` for precedence."""

    DYNAMIC_TOPIC_CONFIG = 1
    DYNAMIC_BROKER_CONFIG = 2
    DYNAMIC_DEFAULT_BROKER_CONFIG = 3
    STATIC_BROKER_CONFIG = 4
    DEFAULT_CONFIG = 5
    DYNAMIC_BROKER_LOGGER_CONFIG = 6
    DYNAMIC_CLIENT_METRICS_CONFIG = 7
    DYNAMIC_GROUP_CONFIG = 8


class KeyScope(Flag):
    """The target of a key: topics, groups, or nodes of a role."""

    TOPIC = auto()
    GROUP = auto()
    CLIENT_METRICS = auto()
    BROKER = auto()
    CONTROLLER = auto()
    NODE = BROKER | CONTROLLER


class UpdateMode(Enum):
    """A key's dynamic update mode (KIP-226)."""

    READ_ONLY = "read-only"
    PER_BROKER = "per-broker"
    CLUSTER_WIDE = "cluster-wide"
    PER_TOPIC = "per-topic"
    PER_GROUP = "per-group"


class Validator(Protocol):
    """Limits of a value. `str(validator)` describes them in the documentation."""

    def problem(self, value: ConfigValue) -> str | None:
        """The reason why a correctly typed value is invalid, or None."""


class Anything(msgspec.Struct, frozen=True):
    """Accepts any value of the type."""

    def problem(self, value: ConfigValue) -> str | None:
        del value  # any value is valid
        return None

    def __str__(self) -> str:
        return ""


class Between(msgspec.Struct, frozen=True):
    """A number within bounds, both inclusive; None is no bound."""

    low: float | None = None
    high: float | None = None

    def problem(self, value: ConfigValue) -> str | None:
        if not isinstance(value, (int, float)):
            return "Value must be a number"
        if self.low is not None and value < self.low:
            return f"Value must be at least {self.low}"
        if self.high is not None and value > self.high:
            return f"Value must be no more than {self.high}"
        return None

    def __str__(self) -> str:
        high = "..." if self.high in {None, INT_MAX, LONG_MAX} else self.high
        return f"[{self.low},{high}]"


class PositiveOrUnlimited(msgspec.Struct, frozen=True):
    """A positive number, or -1 for no limit."""

    def problem(self, value: ConfigValue) -> str | None:
        fits = isinstance(value, int) and (value == -1 or value >= 1)
        return None if fits else "Value must be unlimited (-1) or, greater than or equal to 1"

    def __str__(self) -> str:
        return "-1 or [1,...]"


class GzipLevel(msgspec.Struct, frozen=True):
    """A level from 1 to 9, or -1 for zlib's default."""

    def problem(self, value: ConfigValue) -> str | None:
        return None if value in {-1, *range(1, 10)} else "Value must be between 1 and 9 or equal to -1"

    def __str__(self) -> str:
        return "-1 or [1,9]"


class OneOf(msgspec.Struct, frozen=True):
    """One of the given texts."""

    choices: tuple[str, ...]

    def problem(self, value: ConfigValue) -> str | None:
        return None if value in self.choices else f"String must be one of: {', '.join(self.choices)}"

    def __str__(self) -> str:
        return f"[{', '.join(self.choices)}]"


class SomeOf(msgspec.Struct, frozen=True):
    """A list of distinct texts from the given choices. It may be empty only if explicitly allowed."""

    choices: tuple[str, ...]
    may_be_empty: bool = False

    def problem(self, value: ConfigValue) -> str | None:
        items = value if isinstance(value, tuple) else ()
        if not items and not self.may_be_empty:
            return "Configuration must not be empty"
        if not set(items) <= set(self.choices):
            return f"Each value must be one of: {', '.join(self.choices)}"
        return "Configuration must not have duplicate values" if len(set(items)) < len(items) else None

    def __str__(self) -> str:
        return f"[{', '.join(self.choices)}]"


class BuiltInClass(msgspec.Struct, frozen=True):
    """The name of a Java class whose behaviour is built in, or nothing."""

    name: str

    def problem(self, value: ConfigValue) -> str | None:
        return (
            None
            if value in {"", self.name}
            else f"Java classes cannot be loaded. Only {self.name} is built in"
        )

    def __str__(self) -> str:
        return f"{self.name}, or empty"


class NotEmpty(msgspec.Struct, frozen=True):
    """A text or list that is not empty."""

    def problem(self, value: ConfigValue) -> str | None:
        return None if value else "Value must not be empty"

    def __str__(self) -> str:
        return "non-empty"


class ThrottledReplicas(msgspec.Struct, frozen=True):
    """`*`, or a list of partition:broker (KIP-73)."""

    def problem(self, value: ConfigValue) -> str | None:
        items = tuple(filter(None, value)) if isinstance(value, tuple) else ()
        if items in {(), ("*",)} or all(re.fullmatch(r"\d+:\d+", item) for item in items):
            return None
        return "Value must be the literal '*' or a list of [partitionId]:[brokerId]"

    def __str__(self) -> str:
        return "[partitionId]:[brokerId],[partitionId]:[brokerId],..."


class IpNetworks(msgspec.Struct, frozen=True):
    """A list of IP addresses and networks."""

    def problem(self, value: ConfigValue) -> str | None:
        try:
            if isinstance(value, tuple):
                for item in value:
                    ip_network(item)
        except ValueError:
            return "Each value must be an address like 10.1.2.3, or a network like 10.0.0.0/8"
        return None

    def __str__(self) -> str:
        return "addresses, or networks in CIDR notation"


class Unsupported(msgspec.Struct, frozen=True):
    """Refuses each value that asks for a missing feature: all but `harmless` and the empty value."""

    harmless: ConfigValue
    reason: str

    def problem(self, value: ConfigValue) -> str | None:
        accepted = {"", (format_value(self.harmless) or "").lower()}
        return None if (format_value(value) or "").lower() in accepted else self.reason

    def __str__(self) -> str:
        return format_value(self.harmless) or "empty"


class KafkaKey(NamedTuple):
    """A broker key that only Kafka reads. Kafka can change a `dynamic` key at runtime."""

    name: str
    type: ConfigType
    default: ConfigValue
    dynamic: bool = False


class Synonym(NamedTuple):
    """A broker key that provides the default of a topic or group key.

    `factor` converts the unit (minutes to milliseconds: 60,000). Negative values mean "no limit" in every
    unit.
    """

    name: str
    factor: int = 1


class ConfigKey(msgspec.Struct, frozen=True):
    """A configuration key.

    A topic or group key falls back to the first broker key in `synonyms` that is set.
    """

    name: str
    type: ConfigType
    default: ConfigValue
    doc: str
    limits: Validator = Anything()
    scope: KeyScope = KeyScope.TOPIC
    update: UpdateMode = UpdateMode.PER_TOPIC
    synonyms: tuple[Synonym, ...] = ()
    hides_default: bool = False
    """Clients see the key only while it is set."""
    since: Level | None = None
    """The `cluster.version` from which every node obeys the key. Below that level, nobody can set the key.

    In a cluster of mixed releases, an old broker would ignore a new key of retention, and delete the records
    that the key protects. So each new key that can change at run time needs a level. A key that only a node's
    own file can set needs none, since the node that reads the file knows the key.
    """
    default_needs_level: bool = True
    """False for a key of Kafka that releases before `since` accepted, as long as it had its default."""
    is_implicit: bool = False
    """True for a topic key that Kafka lacks, and that this project sets without the user's choice.

    Clients see such a key as read-only, although they can change it. MirrorMaker copies every other key that
    a topic sets, and stops for all topics if Kafka refuses a copy.
    """

    @property
    def sensitive(self) -> bool:
        """Whether the value must never be disclosed."""
        return self.type in {ConfigType.PASSWORD, ConfigType.UNKNOWN}

    @property
    def obeyed(self) -> bool:
        """Whether the value changes a node's behaviour."""
        return not self.doc.endswith(NO_EFFECT) and not isinstance(self.limits, Unsupported)

    @property
    def read_only(self) -> bool:
        return self.update is UpdateMode.READ_ONLY


def needed_level(key: ConfigKey, text: str) -> Level | None:
    """The level that a cluster must have before `key` may get the valid value `text`."""
    if not key.default_needs_level and parse_value(key, text) == key.default:
        return None
    return key.since


def parse_value(key: ConfigKey, text: str) -> ConfigValue:
    """Parse `text` for `key`. Raises KafkaError(INVALID_CONFIG), naming key and value."""
    try:
        return checked_value(key, text)
    except ValueError as error:
        raise invalid_value(key, text, str(error)) from None


def checked_value(key: ConfigKey, text: str) -> ConfigValue:
    """As `parse_value`, but raises ValueError with the reason alone."""
    value = _parse(key.type, text.strip(_TRIMMED))
    problem = key.limits.problem(value)
    if problem is not None:
        raise ValueError(problem)
    return value


def invalid_value(key: ConfigKey, text: str, problem: str) -> KafkaError:
    """The error for an invalid value, in Kafka's words. A sensitive value is omitted."""
    shown = "[hidden]" if key.sensitive else without_credentials(text)
    return KafkaError(
        ErrorCode.INVALID_CONFIG, f"Invalid value {shown} for configuration {key.name}: {problem}"
    )


def without_credentials(text: str) -> str:
    """A refused value as an error may quote it. A URL loses its user, its password and its query."""
    scheme, mark, rest = text.partition("://")
    place, query, _ = rest.rpartition("@")[2].partition("?")
    return f"{scheme}{mark}{'***@' if '@' in rest else ''}{place}{query and '?***'}"


def format_value(value: ConfigValue) -> str | None:
    """Format a value for a config file or DescribeConfigs."""
    match value:
        case None:
            return None
        case bool():
            return "true" if value else "false"
        case tuple():
            return "," if value == ("",) else ",".join(value)  # the empty text is the empty list
        case float():
            return _format_double(value)
        case int() | str():
            return str(value)
        case _:
            assert_never(value)


_INTEGER_BITS: Final = {ConfigType.SHORT: 16, ConfigType.INT: 32, ConfigType.LONG: 64}
_WIDE_SPACES: Final = (0x85, 0xA0, 0x1680, *range(0x2000, 0x200B), 0x2028, 0x2029, 0x202F, 0x205F, 0x3000)
_TRIMMED: Final = "".join(map(chr, (*range(33), *_WIDE_SPACES)))
"""The characters that Java's `String.trim` removes, and Unicode's other spaces."""
_DECIMAL: Final = r"([+-]?(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:[eE][+-]?[0-9]++)?)[fFdD]?"
_HEXADECIMAL: Final = r"(?i)([+-]?0x(?:[0-9a-f]++\.?[0-9a-f]*+|\.[0-9a-f]++)p[+-]?[0-9]++)[fd]?"


def _parse(kind: ConfigType, text: str) -> ConfigValue:
    match kind:
        case ConfigType.BOOLEAN:
            if text.lower() not in {"true", "false"}:
                raise ValueError("Expected value to be either true or false")
            return text.lower() == "true"
        case ConfigType.SHORT | ConfigType.INT | ConfigType.LONG:
            return _parse_integer(kind, text)
        case ConfigType.DOUBLE:
            return _parse_double(text)
        case ConfigType.LIST:
            return tuple(dict.fromkeys(item.strip(_TRIMMED) for item in text.split(","))) if text else ()
        case ConfigType.STRING | ConfigType.CLASS | ConfigType.PASSWORD | ConfigType.UNKNOWN:
            return text
        case _:
            assert_never(kind)


def _parse_integer(kind: ConfigType, text: str) -> int:
    """Follows Java's `Long.parseLong`, which takes the digits of any script."""
    found = re.fullmatch(r"([+-]?)(?=\d)0*+(\d{0,20})", text)
    bound = 2 ** (_INTEGER_BITS[kind] - 1)
    if found is None or not -bound <= (value := int(f"{found[1]}0{found[2]}")) < bound:
        raise ValueError(f"Not a number of type {kind.name}")
    return value


def _parse_double(text: str) -> float:
    """Follows Java's `Double.parseDouble`, but refuses NaN, which would pass every limit."""
    if re.fullmatch(r"[+-]?Infinity", text):
        return float(text)
    if found := re.fullmatch(_DECIMAL, text):
        return float(found[1])
    if found := re.fullmatch(_HEXADECIMAL, text):
        try:
            return float.fromhex(found[1])
        except OverflowError:
            return -inf if text.startswith("-") else inf
    raise ValueError("Not a number of type DOUBLE")


def _format_double(value: float) -> str:
    """Follows Java's `Double.toString`."""
    if isinf(value):
        return "Infinity" if value > 0 else "-Infinity"
    if not value or 1e-3 <= abs(value) < 1e7:
        return repr(value)
    # The shortest digits that read back as the same value.
    shortest = next(text for digits in range(1, 17) if float(text := f"{value:.{digits}E}") == value)
    mantissa, _, exponent = shortest.partition("E")
    return f"{mantissa}E{int(exponent)}"
