"""The messages of DeleteTopics (key 20)."""

from typing import Annotated
from uuid import UUID

from kafkawire.codec.declarations import Int16, Int32, Message, NullableSince, Since, Until


class DeleteTopicsRequest(Message):
    """Deletes topics by name or id."""

    class DeleteTopicState(Message):
        name: str | None = None
        topic_id: UUID | None = None

    topics: Annotated[list[DeleteTopicState], Since(6)] = []
    topic_names: Annotated[list[str], Until(5)] = []
    timeout_ms: Int32 = 0

    def after_decoding(self, version: int) -> None:
        """Versions before 6 list the topics in `topic_names`."""
        if version < 6:
            self.topics = [self.DeleteTopicState(name=name) for name in self.topic_names]

    def before_encoding(self, version: int) -> None:
        """Fill `topic_names` for versions before 6."""
        if version < 6 and not self.topic_names:
            self.topic_names = [topic.name or "" for topic in self.topics]


class DeleteTopicsResponse(Message):
    """The error code of each topic."""

    class DeletableTopicResult(Message):
        name: Annotated[str | None, NullableSince(6)] = ""
        topic_id: Annotated[UUID | None, Since(6)] = None
        error_code: Int16 = 0
        error_message: Annotated[str | None, Since(5)] = None

    throttle_time_ms: Int32 = 0
    responses: list[DeletableTopicResult] = []
