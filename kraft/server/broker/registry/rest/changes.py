"""The routes of operators: deletes, configs and modes."""

from typing import Any, Final

import msgspec
from msgspec.structs import replace

from coordinator.schemas import deleting
from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.finding import find_version, subjects_with, versions_of
from coordinator.schemas.formats import Kind, record_of
from coordinator.schemas.names import bare, checked_subject
from coordinator.schemas.settings import check_writable, checked_config, config_in, mode_in
from coordinator.schemas.values import LATEST, Config, Mode
from kafkawire.access.acls import AclOperation
from kraft.server.broker.registry.rest.call import Call, context_named, version_number

_ALTER_CONFIGS: Final = AclOperation.ALTER_CONFIGS
_CONFIG_FIELDS: Final = {
    "compatibility": "compatibility_level",
    **{field.encode_name: field.name for field in msgspec.structs.fields(Config)},
}


class _ConfigBody(Config, frozen=True):
    compatibility: str | None = None


class _ModeBody(msgspec.Struct):
    mode: str = ""


async def delete_subject(call: Call, name: str) -> list[int]:
    """Returns the numbers of the deleted versions."""
    subject = _deletable(call, name)
    permanent = call.flag("permanent")
    numbers = [version.number for version in versions_of(call.shard, subject, deleted=permanent)]
    records = deleting.delete_subject(call.shard, subject, permanent=permanent)
    call.change(AclOperation.DELETE, subject, f"{_verb(call)} the subject {subject}", records)
    return numbers


async def delete_version(call: Call, name: str, text: str) -> int:
    """Returns the number of the deleted version."""
    subject = _deletable(call, name)
    permanent = call.flag("permanent")
    number = version_number(text)
    version = find_version(call.shard, subject, number, deleted=permanent or number != LATEST)
    records = deleting.delete_version(call.shard, version, permanent=permanent)
    call.change(AclOperation.DELETE, subject, f"{_verb(call)} version {version.number} of {subject}", records)
    return version.number


def _deletable(call: Call, name: str) -> str:
    """A delete follows no alias, which another user may have set."""
    subject = checked_subject(name, call.context)
    call.rights.require(AclOperation.DELETE, subject)
    return subject


def _verb(call: Call) -> str:
    return "permanently delete" if call.flag("permanent") else "delete"


async def delete_context(call: Call, name: str) -> None:
    """A context ends with its last subject, so this only checks."""
    call.rights.require(_ALTER_CONFIGS, "")
    if subjects_with(call.shard, context_named(name)):
        raise RegistryError(
            Code.CONTEXT_NOT_EMPTY, "The context has subjects. Delete them permanently first."
        )


def _scope(call: Call, name: str, needs: AclOperation = AclOperation.DESCRIBE) -> str:
    """Anybody may read the settings of a context, which all subjects inherit."""
    scope = call.scope(name)
    reads_context = needs is AclOperation.DESCRIBE and not bare(scope)
    if not reads_context:
        call.rights.require(needs, scope)
    return scope


def _shown(scope: str) -> str:
    return scope or "the registry"


async def config(call: Call, name: str = "") -> Config:
    """A scope's own config, or with `defaultToGlobal` the config that applies. Either has a level."""
    scope = _scope(call, name)
    applied = config_in(call.shard, scope)
    if not name or call.flag("defaultToGlobal"):
        return applied
    if (own := call.shard.configs.get(scope)) is None:
        message = f"Subject '{scope}' does not have subject-level compatibility configured"
        raise RegistryError(Code.NO_CONFIG, message)
    return replace(own, compatibility_level=applied.compatibility_level)


async def put_config(call: Call, name: str = "") -> dict[str, Any]:
    """Change the given fields, and return them, or else the level that applies. A null removes its field."""
    scope = _scope(call, name, _ALTER_CONFIGS)
    check_writable(call.shard, scope)
    body = call.decoded(_ConfigBody, Code.INVALID_LEVEL)
    level = body.compatibility_level if body.compatibility is None else body.compatibility
    given = checked_config(replace(Config(**body.given()), compatibility_level=level))
    # Only the raw body tells a field that is null from a field that is absent.
    named = call.decoded(dict[str, msgspec.Raw], Code.INVALID_LEVEL)
    changed = {field: getattr(given, field) for key, field in _CONFIG_FIELDS.items() if key in named}
    merged = checked_config(replace(call.shard.configs.get(scope, Config()), **changed))
    words = (
        f"{key}={value}" if isinstance(value, str | bool | None) else key for key, value in changed.items()
    )
    if not changed:
        return {"compatibility": config_in(call.shard, scope).compatibility_level}
    change = f"configure {_shown(scope)}: {', '.join(words)}"
    record = record_of(Kind.CONFIG, scope, merged if merged.given() else None)
    call.change(_ALTER_CONFIGS, scope, change, [record])
    return {key.removesuffix("Level"): value for key, value in msgspec.to_builtins(given).items()}


async def delete_config(call: Call, name: str = "") -> Config:
    """Returns the config that applied."""
    scope = _scope(call, name, _ALTER_CONFIGS)
    check_writable(call.shard, scope)
    before = config_in(call.shard, scope)
    _remove(call, Kind.CONFIG, scope, is_stored=scope in call.shard.configs)
    return before


async def mode(call: Call, name: str = "") -> dict[str, Mode]:
    """The mode that applies. A subject without its own mode needs `defaultToGlobal`."""
    scope = _scope(call, name)
    if name and scope not in call.shard.modes and not call.flag("defaultToGlobal"):
        raise RegistryError(Code.NO_MODE, f"Subject '{scope}' does not have subject-level mode configured")
    return {"mode": mode_in(call.shard, scope)}


async def put_mode(call: Call, name: str = "") -> dict[str, Mode]:
    """Set a mode. IMPORT needs an empty scope, or `force`."""
    scope = _scope(call, name, _ALTER_CONFIGS)
    if (new := Mode.__members__.get(call.decoded(_ModeBody, Code.INVALID_MODE).mode.upper())) is None:
        raise RegistryError(Code.INVALID_MODE, f"Invalid mode. Use {', '.join(Mode)}.")
    records = [record_of(Kind.MODE, scope, new)]
    if new is Mode.IMPORT:
        call.rights.require(AclOperation.ALTER, "")
        if mode_in(call.shard, scope) is not new and not call.flag("force"):
            records += deleting.clear_for_import(call.shard, scope)
    call.change(_ALTER_CONFIGS, scope, f"set the mode of {_shown(scope)} to {new}", records)
    return {"mode": new}


async def delete_mode(call: Call, name: str = "") -> dict[str, Mode]:
    """Returns the mode that applied."""
    scope = _scope(call, name, _ALTER_CONFIGS)
    before = mode_in(call.shard, scope)
    _remove(call, Kind.MODE, scope, is_stored=scope in call.shard.modes)
    return {"mode": before}


def _remove(call: Call, kind: Kind, scope: str, *, is_stored: bool) -> None:
    if is_stored:
        call.change(
            _ALTER_CONFIGS, scope, f"remove the {kind} of {_shown(scope)}", [record_of(kind, scope, None)]
        )
    elif bare(scope):
        raise RegistryError(Code.NO_SUBJECT, f"Subject '{scope}' has no {kind} of its own.")
