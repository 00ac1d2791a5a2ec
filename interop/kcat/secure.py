"""Runs the cases of a secured run with kcat."""

import json
import re

from interop.kcat.program import once
from interop.shared.cases import Case, walk_cases
from interop.shared.reporting import Unsupported, expect


def _run(case: Case, *words: str, given: str = "") -> str:
    if case.token:
        raise Unsupported("the program has no option that takes a signed token")
    settings = [word for key, value in case.librdkafka().items() for word in ("-X", f"{key}={value}")]
    return once(case.bootstrap, *settings, *words, given=given)


def _metadata(case: Case) -> None:
    (topic,) = json.loads(_run(case, "-L", "-J", "-m", "3", "-t", case.topic))["topics"]
    expect("partitions", len(topic["partitions"]), 1)


def _produce(case: Case) -> None:
    _run(case, "-P", "-t", case.topic, given=f"{case.value}\n")


def _consume(case: Case) -> None:
    printed = _run(case, "-X", "auto.offset.reset=earliest", "-c", "1", "-G", case.group, case.topic)
    expect("value", printed, f"{case.value}\n")


if __name__ == "__main__":
    version = re.findall(r"Version (\S+)", once("", "-V"))[0]
    walk_cases(("kcat", version), {"metadata": _metadata, "produce": _produce, "consume": _consume})
