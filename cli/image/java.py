"""Names what a file asks of Kafka's Java process, and a node does not do."""

import re
from collections.abc import Iterable, Mapping
from typing import Final

from cli.image.settings import Settings, default
from kraft.server.config import Setting
from kraft.server.config.setting import SettingSource
from metadata.configs.node_keys import LOGGING_LEVEL, LOGGING_LEVELS
from metadata.configs.sasl_keys import JAAS_FILE, KRB5_FILE

_JMX_VARIABLE: Final = re.compile(r"(KAFKA_)?JMX_\w+")
_OPTIONS_VARIABLE: Final = re.compile(r"KAFKA_(\w+_)?OPTS|EXTRA_ARGS|_?JAVA_(\w+_)?OPT(ION)?S")
_MONITORING_OPTION: Final = re.compile(r"-javaagent:|-Dcom\.sun\.management\.jmxremote")
_TUNING_VARIABLE: Final = re.compile(r"KAFKA_(TOOLS_)?LOG4J_\w+")
_OBEYED_OPTION: Final = re.compile(rf"-D({JAAS_FILE}|{KRB5_FILE})=\S+")
_ROOT_LEVEL: Final = "KAFKA_LOG4J_ROOT_LOGLEVEL"
_LEVELS: Final = {level: level for level in LOGGING_LEVELS} | {"ALL": "TRACE", "OFF": "FATAL"}
_REPORTER_KEYS: Final = ("metric.reporters", "kafka.metrics.reporters")


def monitoring_options(environment: Mapping[str, str], given: Settings) -> tuple[str, ...]:
    """The variables and settings that ask for JMX, a Java agent or a metrics reporter."""
    variables = [name for name, text in sorted(environment.items()) if _is_for_monitoring(name, text)]
    return (*variables, *(given[key].origin for key in _reporters(given)))


def monitoring_warnings(options: Iterable[str], instead: str) -> list[str]:
    """One warning for all `monitoring_options`. `instead` says where the metrics are."""
    names = ", ".join(dict.fromkeys(options))
    reason = "JMX, Java agents and metrics reporters are ignored, since the node runs no Java"
    return [f"{names}: {reason}. Scrape {instead} instead; see docs/metrics.md."] if names else []


def logging_defaults(environment: Mapping[str, str]) -> dict[str, Setting]:
    """The node's log level, from that of Log4j's root logger."""
    level = _LEVELS.get(environment.get(_ROOT_LEVEL, "").strip().upper())
    return {LOGGING_LEVEL: default(level, _ROOT_LEVEL)} if level else {}


def tuning_warnings(environment: Mapping[str, str]) -> list[str]:
    """One warning for the JVM's other options, and for its logging."""
    names = ", ".join(
        name
        for name, text in sorted(environment.items())
        if _is_tuning(name, text) and not _is_for_monitoring(name, text)
    )
    return [f"{names}: ignored, since the node has no Java heap and no Log4j."] if names else []


def _is_tuning(name: str, text: str) -> bool:
    if name == "KAFKA_OPTS" and _OBEYED_OPTION.search(text):
        return False
    is_for_java = _TUNING_VARIABLE.fullmatch(name) or _OPTIONS_VARIABLE.fullmatch(name)
    return bool(text.strip() and is_for_java and not logging_defaults({name: text}))


def _is_for_monitoring(name: str, text: str) -> bool:
    if _JMX_VARIABLE.fullmatch(name):
        return bool(text.strip())
    return bool(_OPTIONS_VARIABLE.fullmatch(name) and _MONITORING_OPTION.search(text))


def without_reporters(given: Settings) -> dict[str, Setting]:
    """The settings without the reporters that `monitoring_options` names. `kraft-node run` refuses those."""
    return {key: setting for key, setting in given.items() if key not in _reporters(given)}


def _reporters(given: Settings) -> list[str]:
    of_kafka = {SettingSource.FILE, SettingSource.KAFKA_VARIABLE}
    return [
        key
        for key in _REPORTER_KEYS
        if key in given and given[key].source in of_kafka and given[key].text.strip()
    ]
