"""Names what a file asks of Kafka's Java process, and a node does not do."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from cli.image.settings import Settings
from kraft.server.config import Setting
from kraft.server.config.setting import SettingSource

_JMX_VARIABLE: Final = re.compile(r"(KAFKA_)?JMX_\w+")
_OPTIONS_VARIABLE: Final = re.compile(r"KAFKA_(\w+_)?OPTS|EXTRA_ARGS|_?JAVA_(\w+_)?OPT(ION)?S")
_MONITORING_OPTION: Final = re.compile(r"-javaagent:|-Dcom\.sun\.management\.jmxremote")
_TUNING_VARIABLE: Final = re.compile(r"KAFKA_(HEAP_OPTS|JVM_PERFORMANCE_OPTS|GC_LOG_OPTS|LOG4J_\w+)")
_REPORTER_KEYS: Final = ("metric.reporters", "kafka.metrics.reporters")


def ignored_options(environment: Mapping[str, str], given: Settings) -> list[str]:
    """One warning for monitoring, and one for the JVM's memory and logging."""
    variables = {name: text for name, text in sorted(environment.items()) if text.strip()}
    monitoring = [
        name
        for name, text in variables.items()
        if _JMX_VARIABLE.fullmatch(name)
        or (_OPTIONS_VARIABLE.fullmatch(name) and _MONITORING_OPTION.search(text))
    ]
    monitoring += [given[key].origin for key in _reporters(given)]
    tuning = [name for name in variables if _TUNING_VARIABLE.fullmatch(name) and name not in monitoring]
    warnings = []
    if monitoring:
        warnings.append(
            f"{', '.join(monitoring)}: JMX, Java agents and metrics reporters are ignored, since the node "
            "runs no Java. Scrape /metrics on node.listener instead; see docs/metrics.md."
        )
    if tuning:
        warnings.append(f"{', '.join(tuning)}: ignored, since the node has no Java heap and no Log4j.")
    return warnings


def without_reporters(given: Settings) -> dict[str, Setting]:
    """The settings without the reporters that `ignored_options` names. `kraft-node run` refuses those."""
    return {key: each for key, each in given.items() if key not in _reporters(given)}


def _reporters(given: Settings) -> list[str]:
    of_kafka = {SettingSource.FILE, SettingSource.KAFKA_VARIABLE}
    return [
        key
        for key in _REPORTER_KEYS
        if key in given and given[key].source in of_kafka and given[key].text.strip()
    ]
