"""Counts a broker's requests, and times a sample of them.

The meters wrap the handlers at the first scrape. A broker that nobody scrapes pays nothing.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from kafkawire.apis import Api, ApiKey
from kraft.server.broker.network.dispatch import Dispatcher, FrameHandler, Request
from kraft.server.broker.network.outgoing import ResponsePart
from kraft.server.metrics.catalogue import BrokerMetrics
from kraft.server.metrics.exposition import Exposition
from kraft.server.metrics.rates import WINDOW

MAX_SAMPLES: Final = 1000
QUANTILES: Final = ("0.50", "0.75", "0.95", "0.98", "0.99", "0.999")
"""Kafka's percentiles, as jmx_exporter's rules write them."""


class RequestTimes:
    """The milliseconds of every `stride`-th request of one API. A full sample is thinned out evenly."""

    def __init__(self) -> None:
        self.stride = 1
        self._current: list[float] = []
        self._previous: list[float] = []

    def add(self, milliseconds: float) -> None:
        """Add the time of a request."""
        self._current.append(milliseconds)
        if len(self._current) == MAX_SAMPLES:
            self._current = self._current[::3]
            self.stride *= 3

    def begin_window(self) -> None:
        """Forget the previous window, and begin a new sample."""
        self._previous, self._current, self.stride = self._current, [], 1

    def quantiles(self) -> dict[str, float]:
        """The quantiles of the current and the previous window; empty without requests."""
        times = sorted(self._previous + self._current)
        return {each: times[int(float(each) * len(times))] for each in QUANTILES if times}


class _Meter:
    """Wraps the handler of one API and version."""

    def __init__(self, handler: FrameHandler, times: RequestTimes, now: Callable[[], float]) -> None:
        self.count = 0
        self._handler = handler
        self._times = times
        self._now = now

    def handle(self, request: Request) -> Sequence[ResponsePart] | None:
        """Count each request, and time every `stride`-th request until its response is ready."""
        self.count = count = self.count + 1
        if count % self._times.stride:
            return self._handler(request)
        earlier, began = request.connection.last_deferred(), self._now()
        response = self._handler(request)
        slot = request.connection.last_deferred()
        if slot is None or slot is earlier or slot.parts is not None:  # no response is still to come
            self._record_time(began, self._times.stride)
        else:
            slot.before_sending += (partial(self._record_time, began, self._times.stride),)
        return response

    def _record_time(
        self, began: float, stride_at_start: int, parts: Sequence[ResponsePart] = ()
    ) -> Sequence[ResponsePart]:
        """Add a request's time to the sample, unless the sample was thinned out meanwhile. Returns `parts`.

        A full sample is thinned out, and its stride grows. Requests that were picked at the smaller stride
        are then too many: thousands of waiting fetches would fill the sample again and again.
        """
        if stride_at_start >= self._times.stride:
            self._times.add((self._now() - began) * 1000)
        return parts


class RequestCollector:
    """Collects request counts and times. `now` returns monotonic seconds."""

    def __init__(self, dispatcher: Dispatcher, now: Callable[[], float]) -> None:
        self._now = now
        self._window_began = now()
        self._meters: dict[tuple[Api, int], _Meter] = {}
        self._times: dict[Api, RequestTimes] = defaultdict(RequestTimes)
        dispatcher.wrap_handlers(self._wrap)

    def _wrap(self, api: Api, version: int, handler: FrameHandler) -> FrameHandler:
        meter = self._meters[api, version] = _Meter(handler, self._times[api], self._now)
        return meter.handle

    async def __call__(self, out: Exposition) -> None:
        for (api, version), meter in self._meters.items():
            for name in _names(api) if meter.count else ():
                out.add(BrokerMetrics.REQUESTS, meter.count, name, version)
        if self._now() - self._window_began >= WINDOW:
            self._window_began = self._now()
            for times in self._times.values():
                times.begin_window()
        for api, times in self._times.items():
            for quantile, milliseconds in times.quantiles().items():
                for name in _names(api):
                    out.add(BrokerMetrics.REQUEST_TIME, round(milliseconds, 3), name, quantile)
            await out.pause()


def _names(api: Api) -> tuple[str, ...]:
    """Kafka reports a consumer's fetch under two names."""
    return (api.name, "FetchConsumer") if api.key is ApiKey.FETCH else (api.name,)
