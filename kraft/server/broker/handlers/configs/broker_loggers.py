"""Shows and changes this process's log levels as a config resource (KIP-412). A restart resets them."""

import logging

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.events import LEVELS, ROOT_LOGGER
from metadata.configs.keys import ConfigKey, ConfigSource, ConfigType, KeyScope, ResolvedConfig, UpdateMode
from metadata.controller.commands.all_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    AlterConfigsResult,
    ConfigAlteration,
)
from metadata.controller.decision import shorten_message


def describe_loggers(node_id: int, resource_name: str) -> dict[str, ResolvedConfig]:
    """The effective level of each logger. Raises KafkaError if another broker is meant."""
    return {
        name: ResolvedConfig(
            ConfigKey(
                name, ConfigType.STRING, None, "Log level.", scope=KeyScope.NODE, update=UpdateMode.PER_BROKER
            ),
            next((text for text, level in LEVELS.items() if level <= logger.getEffectiveLevel()), "TRACE"),
            ConfigSource.DYNAMIC_BROKER_LOGGER_CONFIG,
            (),
        )
        for name, logger in _loggers(node_id, resource_name).items()
    }


def alter_loggers(node_id: int, resource: AlterConfigsResource, *, validate_only: bool) -> AlterConfigsResult:
    """Apply all changes of a resource, or none."""
    try:
        loggers = _loggers(node_id, resource.name)
        levels = {change.name: _level(change, loggers) for change in resource.ops}
    except KafkaError as error:
        return AlterConfigsResult(resource.type, resource.name, error.code, shorten_message(error))
    if not validate_only:
        for name, level in levels.items():
            loggers[name].setLevel(level)
    return AlterConfigsResult(resource.type, resource.name)


def check_broker_id(node_id: int, resource_name: str) -> None:
    """Raise KafkaError(INVALID_REQUEST) unless the resource names this broker."""
    if resource_name != str(node_id):
        message = f"Unexpected broker id, expected {node_id}, but received {resource_name[:100]}"
        raise KafkaError(ErrorCode.INVALID_REQUEST, message)


def _loggers(node_id: int, resource_name: str) -> dict[str, logging.Logger]:
    check_broker_id(node_id, resource_name)
    names = [name for name in sorted(logging.root.manager.loggerDict) if name.startswith(f"{ROOT_LOGGER}.")]
    return {"root": logging.getLogger(ROOT_LOGGER), **{name: logging.getLogger(name) for name in names}}


def _level(change: ConfigAlteration, loggers: dict[str, logging.Logger]) -> int:
    if change.op not in {AlterConfigOp.SET, AlterConfigOp.DELETE}:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "A log level can only be set or deleted.")
    if change.name not in loggers:
        raise KafkaError(ErrorCode.INVALID_CONFIG, f"Logger {change.name} does not exist.")
    if change.op == AlterConfigOp.DELETE:
        if change.name == "root":
            raise KafkaError(ErrorCode.INVALID_REQUEST, "The level of the root logger cannot be deleted.")
        return logging.NOTSET
    if change.value not in LEVELS:
        raise KafkaError(ErrorCode.INVALID_CONFIG, f"Unknown log level. Use one of {', '.join(LEVELS)}.")
    return LEVELS[change.value]
