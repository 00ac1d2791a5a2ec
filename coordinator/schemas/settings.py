"""Configs and modes. A subject inherits from its context, and a context from `:.__GLOBAL:`."""

from typing import Final

from msgspec.structs import replace

from coordinator.schemas.contracts import check_size
from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.names import GLOBAL, checked_subject, context_of
from coordinator.schemas.shard import RegistryShard
from coordinator.schemas.values import Config, Mode

LEVELS: Final = (
    "NONE",
    *(level + reach for level in ("BACKWARD", "FORWARD", "FULL") for reach in ("", "_TRANSITIVE")),
)
POLICIES: Final = ("STRICT", "LENIENT")


def _widest_first(scope: str) -> tuple[str, ...]:
    return GLOBAL, context_of(scope), scope


def config_in(shard: RegistryShard, scope: str) -> Config:
    """The config that applies to a scope."""
    config = Config("BACKWARD")
    for wider in _widest_first(scope):
        own_fields = shard.configs.get(wider, Config()).given()
        config = replace(config, **{"alias": None, **own_fields})  # an alias is not inherited
    return config


def mode_in(shard: RegistryShard, scope: str) -> Mode:
    """The mode that applies to a scope. READONLY_OVERRIDE of the default context covers all contexts."""
    modes = [shard.modes[wider] for wider in _widest_first(scope) if wider in shard.modes]
    if Mode.READONLY_OVERRIDE in modes or shard.modes.get("") is Mode.READONLY_OVERRIDE:
        return Mode.READONLY_OVERRIDE
    return modes[-1] if modes else Mode.READWRITE


def check_writable(shard: RegistryShard, scope: str) -> None:
    """Raise RegistryError in a read-only mode."""
    if mode_in(shard, scope) in (Mode.READONLY, Mode.READONLY_OVERRIDE):
        name = f"Subject '{scope}'" if scope else "The registry"
        raise RegistryError(Code.NOT_PERMITTED, f"{name} is in read-only mode.")


def unaliased(shard: RegistryShard, subject: str) -> str:
    """The subject that a name stands for. An alias of an alias is not followed."""
    config = shard.configs.get(subject)
    return checked_subject(config.alias, context_of(subject)) if config and config.alias else subject


def checked_config(config: Config) -> Config:
    """The config with its words in upper case. Raises RegistryError."""
    check_size(config)
    if config.alias:
        checked_subject(config.alias)
    return replace(
        config,
        compatibility_level=_one_of(LEVELS, config.compatibility_level, "level"),
        compatibility_policy=_one_of(POLICIES, config.compatibility_policy, "policy"),
    )


def _one_of(words: tuple[str, ...], word: str | None, name: str) -> str | None:
    if word is not None and word.upper() not in words:
        raise RegistryError(Code.INVALID_LEVEL, f"Invalid compatibility {name}. Use {', '.join(words)}.")
    return word and word.upper()
