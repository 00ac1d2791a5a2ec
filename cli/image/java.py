"""Names what a file asks of Kafka's Java process, and a node does not do."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

from cli.image.settings import Settings
from kraft.server.config import Setting
from kraft.server.config.setting import SettingSource

_JMX_VARIABLE: Final = re.compile(r"(KAFKA_)?JMX_\w+")
_OPTIONS_VARIABLE: Final = re.compile(r"KAFKA_(\w+_)?OPTS|EXTRA_ARGS|_?JAVA_(\w+_)?OPT(ION)?S")
_MONITORING_OPTION: Final = re.compile(r"-javaagent:|-Dcom\.sun\.management\.jmxremote")
_TUNING_VARIABLE: Final = re.compile(r"KAFKA_(HEAP_OPTS|JVM_PERFORMANCE_OPTS|GC_LOG_OPTS|LOG4J_\w+)")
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


def tuning_warnings(environment: Mapping[str, str]) -> list[str]:
    """One warning for the JVM's memory and logging."""
    names = ", ".join(
        name
        for name, text in sorted(environment.items())
        if text.strip() and _TUNING_VARIABLE.fullmatch(name) and not _is_for_monitoring(name, text)
    )
    return [f"{names}: ignored, since the node has no Java heap and no Log4j."] if names else []


def _is_for_monitoring(name: str, text: str) -> bool:
    if _JMX_VARIABLE.fullmatch(name):
        return bool(text.strip())
    return bool(_OPTIONS_VARIABLE.fullmatch(name) and _MONITORING_OPTION.search(text))


def without_reporters(given: Settings) -> dict[str, Setting]:
    """The settings without the reporters that `monitoring_options` names. `kraft-node run` refuses those."""
    return {key: each for key, each in given.items() if key not in _reporters(given)}


def _reporters(given: Settings) -> list[str]:
    of_kafka = {SettingSource.FILE, SettingSource.KAFKA_VARIABLE}
    return [
        key
        for key in _REPORTER_KEYS
        if key in given and given[key].source in of_kafka and given[key].text.strip()
    ]
