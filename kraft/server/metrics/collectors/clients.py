"""Collects the metrics that clients have pushed (KIP-714).

Clients choose the names. A reserved prefix keeps clients from forging a node's metrics.
"""

import re
from collections import defaultdict
from functools import lru_cache
from typing import Final

from kraft.server.broker.context import BrokerContext
from kraft.server.broker.monitoring.client_instances import ClientInstance
from kraft.server.broker.monitoring.otlp import Attributes
from kraft.server.metrics.exposition import Exposition, label
from kraft.server.metrics.naming import plain

MAX_NAMES: Final = 5000
"""Distinct metric names of all clients. Each name has a header in the scrape."""
_IDENTITY: Final = ("client_id", "client_instance_id", "client_software_name", "client_software_version")
_ILLEGAL: Final = re.compile("[^a-zA-Z0-9_]")


async def collect_clients(context: BrokerContext, out: Exposition) -> None:
    """Add the latest push of each client, and forget expired clients."""
    instances = context.telemetry
    series: dict[str, dict[str, float]] = defaultdict(dict)
    for instance in tuple(instances.by_id.values()):
        await out.pause()
        if instance.is_expired(context.clock.monotonic()):
            instances.forget(instance.instance_id)
            continue
        labels: dict[Attributes, str] = {}
        async for chunk in out.chunks(instance.points):
            for point in chunk:
                name = _metric_name(point.name, is_counter=point.is_counter)
                if name not in series and len(series) == MAX_NAMES:
                    out.dropped += 1
                    continue
                if point.attributes not in labels:
                    labels[point.attributes] = _labels(instance, point.attributes)
                series[name][labels[point.attributes]] = point.value
    while series:
        name, values = series.popitem()
        rows = ((text, [value]) for text, value in values.items())
        await out.add_rows([plain(name, "Pushed by clients (KIP-714).")], rows)


@lru_cache(MAX_NAMES)
def _metric_name(pushed: str, *, is_counter: bool) -> str:
    name = "kafka_client_" + _ILLEGAL.sub("_", pushed.removeprefix("org.apache.kafka."))
    return name.removesuffix("_total") + "_total" if is_counter else name


def _labels(instance: ClientInstance, attributes: Attributes) -> str:
    """A point's labels. Prometheus rejects a whole scrape for one illegal or repeated label name."""
    labels = {_ILLEGAL.sub("_", key).lstrip("_0123456789"): value for key, value in attributes}
    labels |= {key: instance.selectors[key] for key in _IDENTITY}
    return ",".join(label(key, value) for key, value in sorted(labels.items()) if key and value)
