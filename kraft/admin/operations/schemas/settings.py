"""Reads and changes the config and the mode of a subject or a context. Failures are OperationError."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Final, get_args

import msgspec

from kraft.admin.operations.errors import FailureKind, OperationError, invalid, translated
from kraft.admin.operations.schemas.names import check_subject
from kraft.admin.operations.target import Target
from kraft.sdk.schemas.api import DEFAULT_CONTEXT, ScopeConfig
from kraft.sdk.schemas.errors import RegistryError
from kraft.sdk.schemas.framing import Compatibility

_SWITCHES: Final = ("normalize", "validateNewSchemas", "validateFields")
CHOICES: Final[Mapping[str, tuple[str, ...]]] = {
    "compatibility": get_args(Compatibility),
    "policy": ("STRICT", "LENIENT"),
    **dict.fromkeys(_SWITCHES, ("true", "false")),
    "mode": ("READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"),
}
CONFIG_DEFAULTS: Final = {"compatibility": "BACKWARD", "policy": "STRICT", "normalize": "false"}


class ScopeSettings(msgspec.Struct, frozen=True):
    """The settings that apply to a subject or a context. A hidden setting is None."""

    scope: str
    compatibility: str | None
    policy: str
    normalize: bool
    mode: str | None


def checked_setting(key: str, word: str) -> str:
    """One of the key's CHOICES, which may be written in any case."""
    spellings = {choice.upper().replace("_", ""): choice for choice in CHOICES[key]}
    if found := spellings.get(word.upper().replace("-", "").replace("_", "")):
        return found
    raise invalid(f"{key} cannot be {word[:40]!r}", f"Use {', '.join(CHOICES[key])}.")


async def read_config(target: Target, scope: str, *, inherited: bool) -> dict[str, str]:
    """The set values of a scope's own config, or of the config that applies."""
    with translated():
        config = await target.registry.config(scope, inherited=inherited) or ScopeConfig()
        if inherited and config.compatibility_level is None:
            config = await target.registry.config(DEFAULT_CONTEXT) or config
    values = {
        "compatibility": config.compatibility_level,
        "policy": config.compatibility_policy,
        "normalize": None if config.normalize is None else str(config.normalize).lower(),
    }
    return {key: value for key, value in values.items() if value}


async def describe_settings(target: Target, scope: str) -> ScopeSettings:
    """The config and the mode that apply."""
    check_subject(scope)
    config = await read_config(target, scope, inherited=True)
    mode = None
    with translated(), suppress(RegistryError):  # other registries have a separate permission for modes
        mode = await target.registry.mode(scope)
    policy = config.get("policy", "STRICT")
    normalize = config.get("normalize") == "true"
    return ScopeSettings(scope, config.get("compatibility"), policy, normalize, mode)


async def store_settings(target: Target, scope: str, values: Mapping[str, str]) -> None:
    """Store checked values. A read-only mode refuses configs, so that mode begins last and ends first."""
    target.require_unlocked()
    fields = {
        "compatibilityPolicy" if key == "policy" else key: value == "true" if key in _SWITCHES else value
        for key, value in values.items()
        if key != "mode"
    }
    mode = values.get("mode", "")
    with translated():
        if mode and not mode.startswith("READONLY"):
            await target.registry.set_mode(scope, mode)
        if fields and not await target.registry.configure(scope, fields):
            raise OperationError(
                FailureKind.NOT_FOUND, f"subject {scope!r} does not exist", "See `kraft schemas list`."
            )
        if mode.startswith("READONLY"):
            await target.registry.set_mode(scope, mode)
