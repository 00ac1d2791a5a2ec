"""Checks the arguments of a test cluster, and derives the nodes' settings."""

from collections.abc import Mapping
from typing import Final, NamedTuple, TypedDict

from kraft.launch.development import timing_settings
from kraft.launch.local_cluster import MAX_NODES, PER_NODE_KEYS
from kraft.sdk.settings.from_text import options_from_text

ConfigValues = Mapping[str, str | float | bool]
"""Kafka's configuration keys and their values."""

_OWN_KEYS: Final = PER_NODE_KEYS | {"advertised.listeners", "advertised.node.listener"}


class ClusterLayout(NamedTuple):
    """The checked arguments of a cluster. Tests with equal layouts can share a cluster."""

    brokers: int
    controllers: int
    settings: tuple[tuple[str, str], ...]
    host: str
    secure: bool = False


class ClusterKeywords(TypedDict, total=False):
    """The arguments of a cluster. Their types decide how text is read."""

    brokers: int
    controllers: int
    config: ConfigValues | None
    host: str
    secure: bool
    kafka_timings: bool


def checked_layout(
    brokers: int,
    controllers: int,
    config: ConfigValues | None,
    host: str,
    secure: bool = False,
    kafka_timings: bool = False,
) -> ClusterLayout:
    """Check the arguments; raises ValueError. The nodes check the content of `config` when they start."""
    given = ClusterKeywords(
        brokers=brokers,
        controllers=controllers,
        config=config,
        host=host,
        secure=secure,
        kafka_timings=kafka_timings,
    )
    return _layout_of(**options_from_text(given, ClusterKeywords, ValueError))


def _layout_of(
    brokers: int = 1,
    controllers: int = 1,
    config: ConfigValues | None = None,
    host: str = "",
    secure: bool = False,
    kafka_timings: bool = False,
) -> ClusterLayout:
    for name, count in (("brokers", brokers), ("controllers", controllers)):
        if not isinstance(count, int) or not 1 <= count <= MAX_NODES:
            raise ValueError(f"{name}={count!r} is not allowed. Pass a number from 1 to {MAX_NODES}.")
    if host in ("", "0.0.0.0"):
        raise ValueError(f"host={host!r} cannot be advertised to clients. Pass one address of this machine.")
    for name, switch in (("secure", secure), ("kafka_timings", kafka_timings)):
        if not isinstance(switch, bool):
            raise ValueError(f"{name}={switch!r} is not allowed. Pass True or False.")  # noqa: TRY004
    given = config_texts(config)
    if own := sorted(_OWN_KEYS & given.keys()):
        raise ValueError(f"config has {own[0]}, which the test kit sets for each node. Remove the setting.")
    timings = timing_settings(kafka_timings=kafka_timings)
    settings = {**timings, **given}
    return ClusterLayout(brokers, controllers, tuple(sorted(settings.items())), host, secure)


def config_texts(config: ConfigValues | None) -> dict[str, str]:
    """The values as a properties file spells them. Raises ValueError."""
    if not isinstance(config, Mapping | None):
        raise ValueError(f"config={config!r} is not a mapping. Pass a dictionary of Kafka settings.")  # noqa: TRY004
    return {
        key: str(value).lower() if isinstance(value, bool) else str(value)
        for key, value in (config or {}).items()
    }
