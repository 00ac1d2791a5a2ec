"""Runs the cases of a secured run with this project's SDK."""

from typing import Any

import kraft.sync
from interop.shared.cases import Case, walk_cases
from interop.shared.reporting import expect
from kraft.version import __version__


def _settings(case: Case) -> dict[str, Any]:
    return case.librdkafka() | ({"sasl_oauth_token_provider": lambda: case.token} if case.token else {})


def _metadata(case: Case) -> None:
    with kraft.sync.connect(_settings(case)) as client:
        expect("the topic is listed", case.topic in client.topics(), True)


def _produce(case: Case) -> None:
    with kraft.sync.connect(_settings(case)) as client:
        client.topic(case.topic, value=str).send(case.value)


def _consume(case: Case) -> None:
    with (
        kraft.sync.connect(_settings(case)) as client,
        client.topic(case.topic, value=str).read(group=case.group) as records,
    ):
        expect("value", next(iter(records)).value, case.value)
        records.commit()


if __name__ == "__main__":
    actions = {"metadata": _metadata, "produce": _produce, "consume": _consume}
    walk_cases(("kraft", __version__), actions, lambda error: getattr(error, "code", None))
