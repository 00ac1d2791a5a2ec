"""A client's operations as spans and durations, with the names of OpenTelemetry's conventions 1.45."""

import time
import traceback
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Literal

from opentelemetry.context import Context
from opentelemetry.metrics import Histogram, MeterProvider
from opentelemetry.propagate import get_global_textmap
from opentelemetry.propagators.textmap import TextMapPropagator
from opentelemetry.trace import (
    INVALID_SPAN,
    Link,
    Span,
    SpanContext,
    SpanKind,
    StatusCode,
    TracerProvider,
    get_current_span,
    get_tracer,
    set_span_in_context,
)

from kafkawire.errors import KafkaError
from kafkawire.priorities import DELAY_PREFIX
from kraft.client.cluster import ClusterClient, parse_bootstrap
from kraft.client.errors import SettingsError
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.telemetry.instruments import (
    CLIENTS,
    CONNECTED,
    CONNECTIONS,
    LAG,
    REQUEST_RETRIES,
    SCHEMA_URL,
    SCOPE,
    Attributes,
    instruments_of,
)
from kraft.sdk.telemetry.providers import Telemetry
from kraft.version import __version__

TOPIC = "messaging.destination.name"
PARTITION = "messaging.destination.partition.id"
GROUP = "messaging.consumer.group.name"
BATCH_SIZE = "messaging.batch.message_count"
BODY_SIZE = "messaging.message.body.size"
OFFSET = "kafka.offset"
TOMBSTONE = "kafka.message.tombstone"
ERROR = "error.type"
_NAME = "messaging.operation.name"

OperationName = Literal["send", "schedule", "cancel", "create", "poll", "process", "commit"]
_TYPES = {"schedule": "send", "cancel": "send", "poll": "receive", "commit": "settle"}
"""The conventions' type of each operation whose name is not a type."""


_KINDS: dict[str, type] = {
    "tracer_provider": TracerProvider,
    "meter_provider": MeterProvider,
    "propagator": TextMapPropagator,
}

Headers = Sequence[tuple[str, bytes | None]]


class ContextHeaders:
    """Writes the trace context into a record's headers, and reads the context back.

    A `propagator` of None stands for the global propagator at the time of each call.
    """

    def __init__(self, propagator: TextMapPropagator | None) -> None:
        self._propagator = propagator

    def context(self, headers: Headers, base: Context) -> Context:
        """Add the span and the baggage of the headers to `base`. Malformed headers add nothing."""
        if not headers:
            return base
        texts = {name: content.decode(errors="replace") for name, content in headers if content is not None}
        try:
            return (self._propagator or get_global_textmap()).extract(texts, base)
        except Exception:  # noqa: BLE001 - a propagator's failure at one record must not stop the reader
            return base

    def origin(self, headers: Headers) -> SpanContext | None:
        """The span that has created a record with these headers, if the headers name a span."""
        origin = get_current_span(self.context(headers, Context())).get_span_context()
        return origin if origin.is_valid else None

    def stamped(self, headers: Headers, span: Span) -> list[tuple[str, bytes | None]]:
        """Copy the headers, with `span` and the current baggage. These replace headers of the same names."""
        added: dict[str, str] = {}
        (self._propagator or get_global_textmap()).inject(added, set_span_in_context(span))
        kept = [header for header in headers if header[0] not in added]
        return [*kept, *((name, text.encode()) for name, text in added.items())]


def error_type(error: BaseException) -> str:
    """Kafka's name of an error code, or else the name of the exception's class."""
    kind = type(error)
    if isinstance(error, KafkaError) and kind is KafkaError:
        return error.code.name
    module = kind.__module__.partition(".")[0]
    is_plain = module in ("builtins", "asyncio", "kraft", "kafkawire")
    return kind.__qualname__ if is_plain else f"{kind.__module__}.{kind.__qualname__}"


def body_of(value: bytes | None) -> Attributes:
    """The attributes of a span for one record. Keys and values stay out of traces."""
    return {TOMBSTONE: True} if value is None else {BODY_SIZE: len(value)}


class Operation:
    """A running span. `attributes` are those of the operation's metrics, and may grow until the end."""

    def __init__(self, span: Span, attributes: Attributes, duration: Histogram | None) -> None:
        self.span = span
        self.attributes = dict(attributes)
        self._duration = duration
        self._began = time.perf_counter()

    def end(self, error: BaseException | str | None = None) -> None:
        """End the span, and record its duration. A text is the type of an unknown exception."""
        span = self.span
        summary = None
        if error is not None:
            self.attributes[ERROR] = error if isinstance(error, str) else error_type(error)
        if isinstance(error, BaseException) and span.is_recording():
            summary = traceback.TracebackException.from_exception(error)  # can always be printed
            details = {"type": error_type(error), "message": summary, "stacktrace": "".join(summary.format())}
            span.add_event(
                "exception", {f"exception.{name}": str(detail) for name, detail in details.items()}
            )
        if error is not None:
            span.set_status(StatusCode.ERROR, None if summary is None else str(summary))
        span.set_attributes(self.attributes)
        if self._duration is not None:
            self._duration.record(time.perf_counter() - self._began, self.attributes)
        span.end()


class ClientTelemetry:
    """The tracer and the metrics of one client."""

    def __init__(self, providers: Telemetry, cluster: ClusterClient, servers: str) -> None:
        for field, kind in _KINDS.items():
            if not isinstance(getattr(providers, field), kind | None):
                raise SettingsError(f"telemetry has an invalid {field}. Expected a {kind.__name__}.")
        self.meter_provider = providers.meter_provider
        self.instruments = instruments_of(providers.meter_provider)
        self.headers = ContextHeaders(providers.propagator)
        self.lags: dict[object, Sequence[tuple[Attributes, int]]] = {}
        """The latest measurement of each open reader."""
        self._tracer = get_tracer(SCOPE, __version__, providers.tracer_provider, SCHEMA_URL)
        self.cluster = cluster
        host, port = parse_bootstrap(servers)[0]
        self.common: Attributes = {
            "messaging.system.name": "kafka",
            "messaging.system": "kafka",  # the earlier name, by which back ends recognise messaging
            "server.address": host,
            "server.port": port,
        }
        self._client: Attributes = {"messaging.client.id": cluster.options.client_id}

    def open(self) -> None:
        """Show the client in the observable metrics."""
        CLIENTS[id(self)] = self

    def close(self) -> None:
        """Undo `open`."""
        CLIENTS.pop(id(self), None)

    def readings(self, metric: str) -> list[tuple[Attributes, int]]:
        """See `Observed`. Containers are copied in one step, since the event loop may change them."""
        cluster = self.cluster
        attributes = {**self.common, **self._client}
        if metric == LAG:
            return [lag for lags in self.lags.copy().values() for lag in lags]
        if metric == REQUEST_RETRIES:
            retries = dict(cluster.events.retries)
            return [({**attributes, "kraft.request": name}, count) for name, count in retries.items()]
        is_connected = cluster.reachability.reachable_brokers > 0 and not cluster.reachability.is_disconnected
        states = {CONNECTED: is_connected, CONNECTIONS: cluster.open_connections()}
        return [(attributes, int(states[metric]))]

    def attributes(self, name: OperationName, own: Attributes) -> Attributes:
        """All attributes of an operation's metrics."""
        return {**self.common, _NAME: name, "messaging.operation.type": _TYPES.get(name, name), **own}

    def begin(
        self,
        attributes: Attributes,
        kind: SpanKind,
        details: Attributes,
        *,
        parent: Context | None = None,
        links: Sequence[Link] = (),
        began_ns: int | None = None,
    ) -> Operation:
        """Start a span below `parent`, by default the current span. Only the span gets the `details`."""
        name = attributes[_NAME]
        title = f"{name} {attributes[TOPIC]}" if TOPIC in attributes else str(name)
        everything = {**attributes, **self._client, **details}
        span = self._tracer.start_span(title, parent, kind, everything, links, began_ns)
        durations = {"create": None, "poll": None, "process": self.instruments.process_duration}
        return Operation(span, attributes, durations.get(str(name), self.instruments.operation_duration))

    def begin_sending(
        self, name: OperationName, topic: str, headers: Headers | None, details: Attributes
    ) -> tuple[Operation, list[tuple[str, bytes | None]]]:
        """Start the span of outgoing records, and return their headers with the trace context.

        A context that the application has put into the headers stays, and the span links to that context.
        """
        if topic.startswith(DELAY_PREFIX):
            topic = topic.removeprefix(DELAY_PREFIX)
            if name == "send":
                name = "cancel" if TOMBSTONE in details else "schedule"
        attributes = self.attributes(name, {TOPIC: topic})
        headers = headers or ()
        if (origin := self.headers.origin(headers)) is not None:
            return self.begin(attributes, SpanKind.CLIENT, details, links=[Link(origin)]), list(headers)
        operation = self.begin(attributes, SpanKind.PRODUCER, details)
        return operation, self.headers.stamped(headers, operation.span)

    def created(self, record: EncodedRecord) -> EncodedRecord:
        """Give a transaction's record its trace context. The commit sends the record."""
        operation, headers = self.begin_sending("create", record.topic, record.headers, body_of(record.value))
        operation.end()
        return record._replace(headers=headers or None)

    def count_sent(self, topic: str) -> None:
        """Count a record that a transaction writes."""
        self.instruments.sent.add(1, self.attributes("send", {TOPIC: topic}))

    @contextmanager
    def committing(self, group: str | None = None) -> Iterator[None]:
        """Measure a commit. Groups commit in the background, where a span would belong to no trace."""
        if group is None:
            operation = self.begin(self.attributes("commit", {}), SpanKind.CLIENT, {})
        else:
            attributes = self.attributes("commit", {GROUP: group})
            operation = Operation(INVALID_SPAN, attributes, self.instruments.operation_duration)
        try:
            yield
        except BaseException as error:
            operation.end(error)
            raise
        operation.end()
