"""OpenTelemetry's SDK with exporters in memory. No test touches the global providers."""

from typing import Any

from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import kraft


class Recorded:
    """The spans and metrics of the clients that connect with `telemetry`."""

    def __init__(self) -> None:
        self._exporter = InMemorySpanExporter()
        self._reader = InMemoryMetricReader()
        traces = TracerProvider(shutdown_on_exit=False)
        traces.add_span_processor(SimpleSpanProcessor(self._exporter))
        metrics = MeterProvider([self._reader], shutdown_on_exit=False)
        self.tracer = traces.get_tracer("application")
        self.telemetry = kraft.Telemetry(tracer_provider=traces, meter_provider=metrics)

    def spans(self, name: str) -> list[ReadableSpan]:
        return [each for each in self._exporter.get_finished_spans() if each.name == name]

    def ancestry(self, span: ReadableSpan) -> list[str]:
        """The names of a span and of its ancestors, from the root down."""
        parents = [
            each
            for each in self._exporter.get_finished_spans()
            if span.parent is not None and each.context.span_id == span.parent.span_id
        ]
        return [*(self.ancestry(parents[0]) if parents else []), span.name]

    def points(self, name: str, attributes: dict[str, object] | None = None) -> list[Any]:
        """The data points of a metric that have these attributes."""
        data = self._reader.get_metrics_data()
        return [
            point
            for resource in (data.resource_metrics if data else ())
            for scope in resource.scope_metrics
            for metric in scope.metrics
            for point in metric.data.data_points
            if metric.name == name
            and all(point.attributes.get(a) == b for a, b in (attributes or {}).items())
        ]

    def total(self, name: str, attributes: dict[str, object] | None = None) -> float:
        """The sum of a counter or a gauge, or the count of a histogram."""
        return sum(
            each.count if hasattr(each, "count") else each.value for each in self.points(name, attributes)
        )
