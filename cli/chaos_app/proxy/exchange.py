"""One request of the program on its way to a broker, and the response on its way back."""

import asyncio
from collections.abc import Awaitable, Callable

from cli.chaos_app.traffic import Commit, Write
from kafkawire.apis import ApiKey
from kafkawire.codec.declarations import Message
from kafkawire.errors import ErrorCode
from kafkawire.headers import RequestHeader
from kafkawire.messages import encode_response
from kafkawire.protocol.records.produce import ProduceRequest, ProduceResponse


class Exchange:
    """A write or a commit. While a fault holds the exchange, the later requests of its connection wait.

    `ask_broker` sends the request, and returns the frame of the response. A write with `acks=0` has an empty
    response.
    """

    def __init__(
        self,
        header: RequestHeader,
        request: Message,
        meaning: Write | Commit,
        ask_broker: Callable[[], Awaitable[bytes]],
    ) -> None:
        self.meaning = meaning
        self._header = header
        self._request = request
        self._ask_broker = ask_broker
        self._response: bytes | None = None
        self._is_cut = False
        self._released = asyncio.Event()

    def describe(self, outcome: str) -> None:
        """Say in the timeline what has become of the request."""
        self.meaning.moment.outcome = outcome

    async def store(self) -> None:
        """Let the broker carry out the request, and keep the response back."""
        try:
            self._response = await self._ask_broker()
        except OSError, EOFError:  # the instance has ended meanwhile
            self._is_cut = True

    def answer(self, error: ErrorCode) -> None:
        """Answer a write in the broker's place, and release it. The broker never gets the records."""
        assert isinstance(self._request, ProduceRequest)
        header = self._header
        response = _response_to(self._request, error)
        frame = encode_response(ApiKey.PRODUCE, header.api_version, header.correlation_id, response)
        self._response = frame if self._request.acks else b""
        self.release()

    def cut(self) -> None:
        """Close the connection without a response."""
        self._is_cut = True
        self.release()

    def release(self) -> None:
        """Let the exchange go on."""
        self._released.set()

    async def response(self) -> bytes:
        """Wait for the release, and return the response. Raises ConnectionError if the connection is cut."""
        await self._released.wait()
        if self._is_cut:
            raise ConnectionResetError
        return await self._ask_broker() if self._response is None else self._response


def _response_to(request: ProduceRequest, error: ErrorCode) -> ProduceResponse:
    topic_response = ProduceResponse.TopicProduceResponse
    base_offset = -1 if error else 0
    responses = []
    for topic in request.topic_data:
        partitions = [
            topic_response.PartitionProduceResponse(partition.index, error, base_offset)
            for partition in topic.partition_data
        ]
        responses.append(topic_response(topic.name, topic.topic_id, partitions))
    return ProduceResponse(responses)
