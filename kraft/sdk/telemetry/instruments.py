"""The metrics. All clients of a meter provider share the instruments.

A meter keeps only the first callback of an observable instrument. That callback therefore reads every client.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from functools import lru_cache, partial
from typing import Protocol
from weakref import WeakValueDictionary

from opentelemetry.metrics import CallbackOptions, MeterProvider, Observation, get_meter_provider

from kraft.system.forks import at_fork
from kraft.version import __version__

SCOPE = "kraft"
SCHEMA_URL = "https://opentelemetry.io/schemas/1.45.0"

LAG = "kraft.client.lag"
CONNECTED = "kraft.client.connected"
CONNECTIONS = "kraft.client.connections"
REQUEST_RETRIES = "kraft.client.request.retries"

_BUCKETS = (0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10)
"""The bounds that the conventions advise for durations, in seconds."""

Attributes = Mapping[str, str | int | bool]


class Observed(Protocol):
    """A client, as the observable instruments see it."""

    meter_provider: MeterProvider | None

    def readings(self, metric: str) -> Iterable[tuple[Attributes, int]]:
        """The present values of a metric. An exporter's thread calls this method."""


CLIENTS: WeakValueDictionary[int, Observed] = WeakValueDictionary()
"""The open clients with telemetry, by their `id`."""

at_fork(after_in_child=CLIENTS.clear)


class Instruments:
    """The instruments of one meter provider. None stands for the global provider."""

    def __init__(self, provider: MeterProvider | None) -> None:
        meter = (provider or get_meter_provider()).get_meter(SCOPE, __version__, SCHEMA_URL)
        histogram = partial(meter.create_histogram, unit="s", explicit_bucket_boundaries_advisory=_BUCKETS)
        self.operation_duration = histogram(
            "messaging.client.operation.duration", description="Duration of a send, a poll or a commit."
        )
        self.process_duration = histogram(
            "messaging.process.duration", description="Duration of an attempt to handle a record or a batch."
        )
        messages = partial(meter.create_counter, unit="{message}")
        self.sent = messages("messaging.client.sent.messages", description="Records sent to the brokers.")
        self.consumed = messages("messaging.client.consumed.messages", description="Records read.")
        self.dead_letters = messages("kraft.client.dead_letters", description="Records set aside.")
        self.lost_locks = messages("kraft.client.lost_locks", description="Tasks that may run again.")
        self.retries = meter.create_counter(
            "kraft.client.handler.retries", "{retry}", "Failed attempts that a retry follows."
        )
        observables: tuple[tuple[Callable[..., object], str, str, str], ...] = (
            (meter.create_observable_gauge, LAG, "{message}", "Offsets that a reader has not finished."),
            (meter.create_observable_gauge, CONNECTED, "{client}", "Clients that reach a broker."),
            (meter.create_observable_up_down_counter, CONNECTIONS, "{connection}", "Open connections."),
            (meter.create_observable_counter, REQUEST_RETRIES, "{retry}", "Requests sent again."),
        )
        for create, name, unit, description in observables:
            create(name, [partial(_observe, provider, name)], unit, description)


instruments_of = lru_cache(16)(Instruments)


def _observe(provider: MeterProvider | None, metric: str, _: CallbackOptions) -> list[Observation]:
    """Read all clients of a provider. Readings with equal attributes add up; equal lags are one backlog."""
    totals: Counter[tuple[tuple[str, str | int | bool], ...]] = Counter()
    default = get_meter_provider()
    for reference in CLIENTS.valuerefs():
        if (client := reference()) and (client.meter_provider or default) is (provider or default):
            for attributes, value in client.readings(metric):
                key = tuple(attributes.items())
                totals[key] = max(totals[key], value) if metric == LAG else totals[key] + value
    return [Observation(value, dict(key)) for key, value in totals.items()]
