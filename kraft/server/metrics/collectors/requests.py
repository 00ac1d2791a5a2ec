"""Counts a broker's requests, and times the stages of a sample of them.

The meters wrap the handlers at the first scrape. A broker that nobody scrapes pays nothing.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from kafkawire.apis import SERVED_APIS, Api, ApiKey
from kafkawire.errors import ErrorCode
from kraft.server.broker.broker import BrokerServer
from kraft.server.broker.network.dispatch import FrameHandler, Request
from kraft.server.broker.network.outgoing import ResponsePart
from kraft.server.metrics.catalogue import RequestMetrics
from kraft.server.metrics.exposition import Exposition
from kraft.server.metrics.rates import WINDOW
from kraft.server.metrics.response_errors import ResponseErrors
from kraft.server.metrics.stage_times import StageTimes
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.scheduler import Scheduler

_STAGES: Final = (
    RequestMetrics.TOTAL_TIME,
    RequestMetrics.QUEUE_TIME,
    RequestMetrics.LOCAL_TIME,
    RequestMetrics.REMOTE_TIME,
    RequestMetrics.RESPONSE_QUEUE_TIME,
    RequestMetrics.SEND_TIME,
)
_ERROR_NAMES: Final = {int(code): code.name for code in ErrorCode}


class _TimedRequest(msgspec.Struct):
    """A request of the sample, until its response is sent. `queued` is a duration, the rest are moments."""

    times: StageTimes
    stride: int
    now: Callable[[], float]
    queued: float
    began: float
    handled: float
    finished: float

    def note_finished(self, parts: Sequence[ResponsePart]) -> Sequence[ResponsePart]:
        """An `Amend` that changes nothing."""
        self.finished = self.now()
        return parts

    def note_sent(self, written: float, sent: float) -> None:
        """Add the request to the sample, unless the sample was thinned out meanwhile.

        A full sample is thinned out, and its stride grows. Requests that were picked at the smaller stride
        are then too many: thousands of waiting fetches would fill the sample again and again.
        """
        if self.stride >= self.times.stride:
            began = self.began
            handled = self.handled
            finished = self.finished
            total = self.queued + sent - began
            self.times.add(
                (total, self.queued, handled - began, finished - handled, written - finished, sent - written)
            )


class _Meter:
    """Wraps the handler of one API and version."""

    def __init__(self, handler: FrameHandler, times: StageTimes, now: Callable[[], float]) -> None:
        self.count = 0
        self._handler = handler
        self._times = times
        self._now = now

    def handle(self, request: Request) -> Sequence[ResponsePart] | None:
        """Count each request, and time every `stride`-th request."""
        count = self.count + 1
        self.count = count
        if count % self._times.stride:
            return self._handler(request)
        connection = request.connection
        times = self._times
        earlier = connection.last_deferred()
        began = self._now()
        response = self._handler(request)
        slot = connection.last_deferred()
        handled = self._now()
        queued = connection.lane.waited(began)
        timed = _TimedRequest(times, times.stride, self._now, queued, began, handled, handled)
        if response is None and slot is earlier and request.header.api_key == ApiKey.PRODUCE:  # acks=0
            timed.note_sent(handled, handled)
            return None
        if slot is not None and slot is not earlier:
            slot.before_sending += (timed.note_finished,)
        connection.time_response(timed.note_sent)
        return response


class RequestCollector:
    """Collects the counts, errors, times and queues of requests."""

    def __init__(self, broker: BrokerServer) -> None:
        self._now = broker.context.clock.monotonic
        self._errors = broker.context.traffic.errors
        self._sessions = broker.fetch_sessions
        self._window_began = self._now()
        self._meters: dict[tuple[Api, int], _Meter] = {}
        self._times: dict[Api, StageTimes] = defaultdict(StageTimes)
        broker.dispatcher.wrap_handlers(self._wrap)
        broker.dispatcher.inspect_response = ResponseErrors(self._errors).count

    def _wrap(self, api: Api, version: int, handler: FrameHandler) -> FrameHandler:
        meter = _Meter(handler, self._times[api], self._now)
        self._meters[api, version] = meter
        return meter.handle

    async def __call__(self, out: Exposition) -> None:
        usage = Scheduler.current().usage()
        out.add(RequestMetrics.QUEUED, usage[WorkClass.REQUESTS].waiting_lanes)
        out.add(RequestMetrics.QUEUED_RESPONSES, usage[WorkClass.RESPONSES].waiting_lanes)
        out.add(RequestMetrics.SESSIONS, len(self._sessions))
        out.add(RequestMetrics.SESSION_PARTITIONS, self._sessions.partitions)
        out.add(RequestMetrics.EVICTIONS, self._sessions.evictions)
        for (api, version), meter in self._meters.items():
            if meter.count:
                for name in _names(api):
                    out.add(RequestMetrics.COUNT, meter.count, name, version)
        for (key, code), count in self._errors.items():
            out.add(RequestMetrics.ERRORS, count, SERVED_APIS[key].name, _ERROR_NAMES.get(code, code))
        await self._add_times(out)

    async def _add_times(self, out: Exposition) -> None:
        if self._now() - self._window_began >= WINDOW:
            self._window_began = self._now()
            for times in self._times.values():
                times.begin_window()
        for api, times in self._times.items():
            if quantiles := times.quantiles():
                for name in _names(api):
                    rows = [
                        (f'request="{name}",quantile="{quantile}"', stage_times)
                        for quantile, stage_times in quantiles.items()
                    ]
                    await out.add_rows(_STAGES, rows)


def _names(api: Api) -> tuple[str, ...]:
    """Kafka reports a consumer's fetch under two names."""
    return (api.name, "FetchConsumer") if api.key is ApiKey.FETCH else (api.name,)
